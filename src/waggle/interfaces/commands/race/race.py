"""The `race` command, from the request to the ranking."""

from __future__ import annotations

import asyncio
import shlex
from collections.abc import Iterator

import msgspec
from msgspec import Struct

from waggle.agents import acp, command_lines
from waggle.agents.races.leader_review import describe_open_choice
from waggle.agents.races.orchestration import get_race_dir
from waggle.agents.races.race import Race
from waggle.agents.races.race_status import lock_race
from waggle.agents.records.runs import Run, list_runs
from waggle.agents.reviews.hidden_tests import load_hidden_tests
from waggle.agents.tables.table_result import TableSummary
from waggle.base.errors import EXIT_FAILED, EXIT_PARTIAL, WaggleError
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import Draft
from waggle.core.state.task_entries import TaskRemove
from waggle.core.state.tasks import Task
from waggle.core.votes.answer_choice import is_answer
from waggle.core.votes.doubts import advise_on_missing_steps, count_ci_steps
from waggle.core.votes.outcome import Outcome
from waggle.core.winners import last_shown, leaderboard
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.store_setup import ensure_store
from waggle.interfaces.commands.local_time import format_time
from waggle.interfaces.commands.operation import operation
from waggle.interfaces.commands.price_checks import check_prices
from waggle.interfaces.commands.race.ci_steps import RaceCiSteps, find_race_doubt
from waggle.interfaces.commands.race.launch import (
    build_race_environment,
    resolve_race_config,
    run_race,
)
from waggle.interfaces.commands.race.options import (
    TABLE_FIELDS,
    RaceRequest,
    list_given_options,
    require_runnable_agent,
)
from waggle.interfaces.commands.race.output import (
    MAX_RANKS_SHOWN,
    RaceResult,
    RunShape,
    format_race,
)
from waggle.interfaces.commands.race.request import (
    create_race,
    find_race_to_resume_and_add_agents,
    merge_saved_request,
    save_request,
)
from waggle.interfaces.commands.race.review import (
    explain_owed_judgment,
    rank_race,
    review_race,
    review_winner_merge,
)
from waggle.interfaces.commands.race.table_output import format_table_summary
from waggle.interfaces.commands.results import choose
from waggle.interfaces.commands.results.output import CandidateShape
from waggle.interfaces.commands.results.question import QuestionShape, ask_questions
from waggle.interfaces.commands.tasks.output import build_claim_release
from waggle.isolation.clients import CLIENTS
from waggle.isolation.clients.endpoints.spec import PROVIDERS
from waggle.isolation.worktree import run_dirs
from waggle.isolation.worktree.diff import format_change_size
from waggle.testrunner.comparison.contenders import list_uncompared_pairs
from waggle.testrunner.suites import baselines
from waggle.testrunner.suites.baselines import has_baseline
from waggle.testrunner.suites.untested import describe_untested_parts
from waggle.workqueue.integration.work_settings import WorkSettings
from waggle.workqueue.landing.landing import HookRejectedError
from waggle.workqueue.landing.race_landing import require_committed_settings
from waggle.workqueue.settings.detection import announce_unrun_checks
from waggle.workqueue.settings.precedence import collect_test_options, warn_about_unused_settings
from waggle.workqueue.settings.suite_config import TestOptions
from waggle.workqueue.settings.task_suite import load_race_steps


class ClientInfo(Struct, frozen=True, kw_only=True):
    """A client that can be used as an agent."""

    name: str
    """The name to pass to `--agent`."""
    command: str
    """The command line with which waggle starts it."""
    source: str
    """The official page that documents it."""
    note: str
    """What else to know about it."""


class ClientList(Struct, frozen=True, kw_only=True):
    """The known clients."""

    agents: list[ClientInfo]
    """The clients and model providers that waggle knows by name."""


def _conclude_race(
    context: Context,
    request: RaceRequest,
    touched: list[str],
    race: Race,
    questions: list[QuestionShape],
) -> RaceResult:
    """Return the result of a race. If it has no winner and no pending run, release its task."""
    task = race.task
    outcome = rank_race(context.space, task, request)
    choice = choose.build_ranking_model(context, task, outcome)
    finished_runs = list_runs(context.space.refresh_view(), task.id, context.space.replica)
    winner = outcome.winner
    if winner is not None:
        last_shown.record_leader(context.space, context.agent, task.id, winner.id)
    if choice.answers and choice.answers.chosen is None:  # one that merely leads has not won
        rivals = [place.candidate for place in choice.places]
        choice = msgspec.structs.replace(choice, winner=None, rivals=rivals)
    is_finished = winner is not None and is_answer(winner) and _is_done(context, task)
    awaits_apply = winner is not None and not task.body.wants_answer and not is_finished
    if not awaits_apply and not any(run.is_pending for run in finished_runs):
        release = build_claim_release(context, task.id)
        if release:
            context.space.append(Draft(body=release), context.agent)
    unfinished = [error.message for error in race.unfinished]
    return RaceResult(
        task=task.id,
        status=choice.status,
        winner=choice.winner,
        rivals=list(choice.rivals),
        why=choice.why,
        runs=[_build_run_model(run) for run in finished_runs],
        failures=race.failures,
        touched=touched,
        unfinished=unfinished,
        kept=race.kept_dirs,
        equals=len(outcome.equals),
        tied=bool(outcome.equals),
        brought=race.distinguishing_tests,
        untested=describe_untested_parts(context.space, task.id, task.body.base)
        if task.body.base and not task.body.wants_answer
        else [],
        changes=_describe_change_sizes(context, outcome),
        questions=questions,
        pending_slow_tests=() if task.body.wants_answer else race.settings.slow_commands,
        missing_ci_steps=find_race_doubt(context, task.id),
        choice=choice,
        answers=choice.answers,
        finding=outcome.finding,
        passed=winner is not None
        and bool(winner.checks.passed)
        and not winner.checks.failed
        and not (winner.verdict and winner.verdict.is_untested)
        and not unfinished
        and (bool(winner.checks.tests) or not baselines.is_baseline_empty(context.space, task.id)),
    )


def _is_done(context: Context, task: Task) -> bool:
    return context.resolve_task(task.id).state == "done"


def _describe_change_sizes(context: Context, outcome: Outcome) -> dict[str, str]:
    """Return a description of the size of each top candidate's change."""
    sizes = {}
    for place in outcome.places[:MAX_RANKS_SHOWN]:
        candidate = place.candidate
        if candidate.commit and context.space.objects.is_object_readable(candidate.commit):
            sizes[candidate.id] = format_change_size(
                context.repository, candidate.base, candidate.commit
            )
    return sizes


def _build_run_model(run: Run) -> RunShape:
    until = None
    if run.status == "paused" and run.until is not None:
        until = format_time(run.until)
    return RunShape(
        slot=run.slot,
        agent=run.name,
        status=run.status or "unfinished",
        duration_ms=run.duration_ms,
        candidate=run.candidate,
        note=run.note,
        until=until,
        tokens=run.tokens,
        cost_microusd=run.cost_microusd,
        model=run.used_model,
    )


def _has_no_failures(result: RaceResult) -> bool:
    """Return whether nothing failed, which also holds for a race without tests."""
    winner = result.winner
    if winner is None or (winner.verdict and winner.verdict.is_untested):
        return False
    return not winner.checks["failed"] and not result.unfinished


def _get_exit_status(result: RaceResult | ClientList | TableSummary) -> int:
    if isinstance(result, ClientList):
        return 0
    if isinstance(result, RaceResult):
        return 0 if _has_no_failures(result) and not result.not_landed else EXIT_FAILED
    if result.stopped or not result.is_complete:
        return EXIT_FAILED
    return EXIT_PARTIAL if result.not_shared else 0


def format_race_or_clients(result: RaceResult | ClientList | TableSummary) -> Iterator[str]:
    """Yield the outcome of a race or a table, or the list of clients."""
    if isinstance(result, TableSummary):
        yield from format_table_summary(result)
        return
    if isinstance(result, RaceResult):
        yield from format_race(result)
        return
    for client in result.agents:
        name_has_command = client.name.endswith(client.command)
        yield client.name if name_has_command else f"{client.name:<10} {client.command}"
        yield f"           {client.note}"
        yield f"           {client.source}"


@operation(
    "race",
    example='waggle race "make the tests pass" --agent claude --agent codex',
    show=format_race_or_clients,
    progress_style="race",
    writes=True,
    status=_get_exit_status,
    race_refusal="an agent that waggle started cannot start a race",
)
def race(context: Context, request: RaceRequest) -> RaceResult | ClientList | TableSummary:
    """Run several agents on one task and rank their changes.

    The agents work in parallel. waggle keeps every candidate, tests it, and shows the best. One
    of the agents then compares the changes that pass, and rates the risk of the best one, if it is
    a client that waggle knows, such as claude or codex. Your files stay as they are until you run
    `waggle apply`, unless you pass --land.

    With --answer, the agents answer a question in text, and then vote on the answers.

    With --rows, they answer the prompt for each row of a table, until one answer is 2 votes ahead.
    If you run the same command again, it continues where it stopped, and you pay only for new or
    changed rows. With a new --key, it asks about every row again.
    """
    if request.list_agents:
        return _list_clients()
    if request.rows is not None:
        from waggle.interfaces.commands.race.table_command import race_rows  # few races need it

        return race_rows(context, request)
    _refuse_table_options(request)
    _require_usable_judge(context, request)
    ensure_store(context)
    is_new = not (request.resume or request.task or context.earlier_write_with_same_key)
    resumed_task = find_race_to_resume_and_add_agents(context, request) if request.resume else None
    if resumed_task is not None:
        request = merge_saved_request(context, resumed_task, request)
    known_task = resumed_task or (context.resolve_task(request.task) if request.task else None)
    if known_task and not request.resume:
        request = _prepare_next_race(context, known_task.id, request)
    if request.land:
        require_committed_settings(context.repository)
    config = resolve_race_config(context, request)
    environment = build_race_environment(context, config, request, known_task)
    warn_about_unused_settings(context.checkout)
    check_prices(context, (*request.agent, request.judge), environment.test_env.budget)
    ci_steps = RaceCiSteps(context, environment.test_env)
    task = resumed_task or create_race(context, request, ci_steps)
    save_request(context, task, request)
    ci_steps.save(task)
    commands = (*task.body.tests, *config.settings.slow_commands)
    if not task.body.wants_answer:
        setup = task.body.setup or config.settings.setup
        has_tried_ci = bool(load_race_steps(context.space, task.id))
        announce_unrun_checks(context.checkout, commands, setup, has_tried_ci=has_tried_ci)
    try:
        running_race, touched = run_race(context, task, request, environment)
    except WaggleError as error:
        if is_new and error.code != "interrupted":
            _discard_unstarted_race(
                context, task, get_race_dir(context.worktrees_dir, context.space, task)
            )
        raise
    questions = _ask_questions_and_review(context, running_race, request)
    running_race.remove_run_dirs()  # Only now, because questions need the prepared environment.
    result = _conclude_race(context, request, touched, running_race, questions)
    is_text = result.winner is not None and result.winner.commit is None
    has_nothing_to_land = is_text and not task.body.wants_answer and _is_done(context, task)
    if not request.land or has_nothing_to_land:
        return result
    return _land_winner(context, running_race, request, result, config.options)


def _refuse_table_options(request: RaceRequest) -> None:
    options = list_given_options(request, TABLE_FIELDS)
    if options == ["--budget"]:
        raise WaggleError(
            "usage",
            "--budget can be used only with --rows; nothing was started",
            "To limit a race, write `budget.night = USD` (for a day) or `budget.task = USD` (for "
            "each task) at the top of .waggle.toml, and run the command without --budget.",
        )
    if options:
        raise WaggleError(
            "usage",
            f"{', '.join(options)} can be used only with --rows; nothing was started",
            "To ask about each row of a table, add --rows FILE. Otherwise omit "
            f"{', '.join(options)}.",
        )


def _require_usable_judge(context: Context, request: RaceRequest) -> None:
    if request.judge and request.no_reviewer:
        raise WaggleError(
            "usage",
            "--judge and --no-reviewer cannot be used together; nothing was started",
            "Pass only one of them.",
        )
    if request.judge:
        require_runnable_agent(context, [request.judge])


def _prepare_next_race(context: Context, task: str, request: RaceRequest) -> RaceRequest:
    """Return `request` with the hidden tests that `task` has, which must stay hidden.

    Raise `busy` if its race is running, before that race's runs and options are changed.
    """
    with lock_race(context.space, task):
        hidden = load_hidden_tests(context.space, task)
    if hidden is None or request.exam or request.exam_files:
        return request
    return msgspec.structs.replace(request, exam=hidden.tests, exam_files=hidden.directory)


def _land_winner(  # noqa: C901 - one branch for each reason not to land
    context: Context, race: Race, request: RaceRequest, result: RaceResult, options: TestOptions
) -> RaceResult:
    """Land the winner on the user's branch, if the tests single it out."""
    from waggle.interfaces.commands.landing.land import land_race_candidate

    task, settings = race.task, race.settings
    outcome = leaderboard.rank_candidates(context.space, task.id, with_advice=False)
    open_choice = describe_open_choice(outcome)
    resume = f"waggle race --resume --task {shorten_id(task.id)} --land"
    if outcome.finding.needs_person:
        reason = open_choice
    elif result.winner is None or not result.passed:
        reason = _explain_missing_pass(result)
    elif list_uncompared_pairs(context.space, task.id):
        reason = (
            "The candidates were not compared with each other, so another one may be better. To "
            f"try the comparison again, run `{resume}`."
        )
    elif open_choice:
        reason = open_choice
    elif reviewer := _find_rejecting_reviewer(result.winner):
        approve = f"waggle approve {shorten_id(result.winner.id)}"
        reason = (
            f"The reviewer {reviewer} rejected it. To overrule the reviewer, run `{approve}`, and "
            f"then `{resume}`."
        )
    elif race.judge and (owed := explain_owed_judgment(context.space, outcome)):
        reason = owed
    elif doubt := result.missing_ci_steps:
        reason = (
            f"Only {count_ci_steps(doubt)}. To see why the others did not, run `waggle doctor`. "
            f"{advise_on_missing_steps(doubt)}\nThen run `{resume}`."
        )
    else:
        pending = settings.slow_commands
        if result.winner.verdict and len(result.winner.verdict.commands) < len(
            {*settings.commands}
        ):
            pending = (*settings.commands, *pending)  # a skipped one may need the others
        work_settings = msgspec.structs.replace(
            collect_test_options(context.cwd, options, WorkSettings),
            tests=settings.commands,
            slow_tests=tuple(dict.fromkeys(pending)),
            setup=settings.setup,
            results=settings.report_globs,
        )
        try:
            review_winner_merge(context, race, request, outcome, result.winner.id)
            landed = land_race_candidate(
                context, task, result.winner.id, work_settings, settings.excuses
            )
            return msgspec.structs.replace(result, landed=landed.commit, pending_slow_tests=())
        except HookRejectedError as error:
            remark = f"waggle remark {shorten_id(result.winner.id)} TEXT"
            reason = (
                f"A commit hook did not accept it: {error.rejection}\nTo have its agent correct "
                f"the files or the commit message, run `{remark}` with what the hook asks for. "
                f"Choose the new candidate with `waggle approve ID`, and then run `{resume}`."
            )
        except WaggleError as error:
            reason = f"The landing stopped with this error: {error.message}. {error.next_step}"
    return msgspec.structs.replace(result, not_landed=reason)


def _find_rejecting_reviewer(winner: CandidateShape) -> str:
    """Return the name of the reviewer whose rejection of `winner` nobody has overruled, or ""."""
    review, doubts = winner.briefing.review, winner.verdict.doubts if winner.verdict else ()
    if review is None or winner.decision == "approved":
        return ""
    # A judge votes against the candidate, while an agent that only advises leaves a doubt.
    is_doubted = any(doubt.code == "reviewer_rejected" for doubt in doubts)
    return review.reviewer if is_doubted or review.decision == "rejected" else ""


def _explain_missing_pass(result: RaceResult) -> str:
    """Return why `result` does not count as passed."""
    if result.winner is None or result.winner.checks["failed"]:
        return "No candidate passed all tests."
    if result.unfinished:
        return "Part of the race is unfinished."
    return "No test has shown that the change works."


def _discard_unstarted_race(context: Context, task: Task, directory: str) -> None:
    """Remove the task and directory of a race that started no agent."""
    if not has_baseline(context.space, task.id):
        context.space.append(Draft(body=TaskRemove(task=task.id)), context.agent)
        run_dirs.remove_run_dir(directory)


def _ask_questions_and_review(
    context: Context, race: Race, request: RaceRequest
) -> list[QuestionShape]:
    """Ask questions to break a tie, then have the candidates reviewed.

    If this is interrupted, the race's result still stands.
    """
    task = race.task
    questions: list[QuestionShape] = []
    if task.body.wants_answer:  # the race has held the vote
        return questions
    try:
        if len(leaderboard.rank_candidates(context.space, task.id).equals) > 1:
            questions.extend(ask_questions(context, task, race.test_env, request.judge))
    except WaggleError as error:
        message = (
            f"Several candidates pass the same tests, and they stay tied for now: {error.message}."
        )
        context.emit("warning", message, task.id)
    except KeyboardInterrupt, asyncio.CancelledError:
        message = (
            "The tie is unresolved, because you stopped waggle while it looked for differences "
            "between the candidates. To continue that, run `waggle question "
            f"{shorten_id(task.id)}`."
        )
        context.emit("warning", message, task.id)
        return questions
    review_race(context, race, request)
    return questions


def _list_clients() -> ClientList:
    builtin = [
        ClientInfo(
            name=client.name,
            command=shlex.join(command_lines.build_preset_argv(client)),
            source=client.source,
            note=client.note,
        )
        for client in CLIENTS
    ]
    acp_agents = [
        ClientInfo(
            name=f"{acp.PREFIX}{client.command}",
            command=client.command,
            source=client.source,
            note=f"Uses the Agent Client Protocol. To install it: {client.install}",
        )
        for client in acp.AGENTS
    ]
    endpoints = [
        ClientInfo(
            name=f"{provider.name}:MODEL",
            command=f"POST {provider.default_url}/chat/completions",
            source=provider.source,
            note=f"{provider.note} To use another server, set {provider.url_variable}.",
        )
        for provider in PROVIDERS.values()
    ]
    return ClientList(agents=[*builtin, *acp_agents, *endpoints])
