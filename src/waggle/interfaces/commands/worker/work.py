"""The `work` command, which runs agents on the task queue and builds one tested branch."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, suppress
from datetime import datetime
from functools import partial

import msgspec

from waggle.agents.command_lines import is_endpoint
from waggle.agents.races.event_log import wrap_with_event_log
from waggle.agents.records.charges import read_budget_day
from waggle.base.actions import UserAction
from waggle.base.errors import EXIT_FAILED, EXIT_PARTIAL, InvalidError, WaggleError
from waggle.base.utils.local_time import find_next_time, list_instants
from waggle.base.utils.model import Model
from waggle.base.utils.text import (
    format_count,
    format_dollars,
    format_local_time,
    sanitize_line,
)
from waggle.core.events import Event
from waggle.core.log.space import LocalSpace
from waggle.core.membership import enrollment
from waggle.core.state.effect_shapes import EffectTask
from waggle.core.state.tasks import find_task
from waggle.core.winners.answer_news import list_answers_since, read_decisions
from waggle.core.winners.answer_shapes import TaskAnswers
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.effects.service import build_effect_context
from waggle.interfaces.commands.forge.poller import ForgePoller
from waggle.interfaces.commands.forge.rounds import ForgeProblem, format_problem
from waggle.interfaces.commands.landing.background_sync import build_background_sync
from waggle.interfaces.commands.landing.output import (
    BranchShape,
    build_branch_model,
    format_branch_status,
)
from waggle.interfaces.commands.landing.risky_changes import (
    RiskyChange,
    WarnedChange,
    format_risky_changes,
    format_warned_changes,
    list_risky_changes,
    list_warned_changes,
)
from waggle.interfaces.commands.members.enroll import (
    enroll_or_ensure_store,
)
from waggle.interfaces.commands.operation import operation
from waggle.interfaces.commands.output.answer_text import BRIEF, SUMMARY, format_answered_task
from waggle.interfaces.commands.output.denied_access import (
    format_denied_access,
    summarize_denied_access,
)
from waggle.interfaces.commands.output.goal_text import format_goals
from waggle.interfaces.commands.output.routine_text import format_routines
from waggle.interfaces.commands.shared_files.candidate_edits import keep_accepted_edits_in_thread
from waggle.interfaces.commands.states.effect_status import format_effect_tasks, list_effect_tasks
from waggle.interfaces.commands.states.forge_links import (
    LinkedTask,
    format_linked_tasks,
    list_active_linked_tasks,
)
from waggle.interfaces.commands.worker.config import (
    WorkRequest,
    build_work_settings,
    create_worker_factory,
    resolve_policy,
)
from waggle.interfaces.commands.worker.departure import Departure
from waggle.isolation.sandbox.backend import describe_isolation, needs_isolation_warning
from waggle.workqueue.attention.summary_shapes import DeniedAccess
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.goals.goal_status import list_goal_statuses
from waggle.workqueue.integration import target
from waggle.workqueue.integration.remote_branches import STALL_S
from waggle.workqueue.integration.task_targets import format_onto_option
from waggle.workqueue.integration.unpublished_edits import require_published_settings
from waggle.workqueue.integration.work_settings import WorkSettings
from waggle.workqueue.integration.worker_records import keep_worker_record
from waggle.workqueue.landing.host_notices import HostNotice, format_host_notice
from waggle.workqueue.monitoring.metrics import WorkerMetrics
from waggle.workqueue.monitoring.monitor import WorkerMonitor, monitor_worker
from waggle.workqueue.monitoring.notifier import Notifier
from waggle.workqueue.routines.routine_status import RoutineStatus, list_routine_statuses
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.policy import WorkPolicy
from waggle.workqueue.settings.precedence import (
    build_environment,
    build_idle_test_config,
    resolve_test_config,
)
from waggle.workqueue.settings.sandbox_access import StartsPrograms
from waggle.workqueue.settings.suite_config import TestConfig
from waggle.workqueue.workers.reservations import build_reservation_callbacks
from waggle.workqueue.workers.shutdown import Shutdown
from waggle.workqueue.workers.worker import Worker
from waggle.workqueue.workers.worker_factory import WorkerFactory
from waggle.workqueue.workers.worker_setup import (
    WorkerConfig,
    WorkerContext,
    WorkerOptions,
    WorkerSummary,
    acquire_worker_name,
)

NO_END_MS = 2**53
"""The end time of a worker that runs until it is stopped."""


class QueueRunResult(Model, frozen=True, kw_only=True):
    """The outcome of a queue run on this device."""

    started: int
    """The number of agents that it started."""
    landed: list[str]
    """The candidates that it landed on the target."""
    branch: BranchShape
    """The integration branch at the end of the run."""
    not_landed: str | None = None
    """Why the branch did not land, if landing was requested and failed or is held."""
    forge: tuple[LinkedTask, ...] = ()
    """The unfinished tasks that have an issue or a pull request."""
    forge_problems: tuple[ForgeProblem, ...] = ()
    """What failed in the last round with the forge."""
    not_started: str | None = None
    """Why no agent was started although tasks are ready, and what to do about it."""
    pushed: bool = True
    """False if agents ran and their candidates have not reached every remote."""
    effects: tuple[EffectTask, ...] = ()
    """The open tasks that are effects, with what they wait for."""
    answers: tuple[TaskAnswers, ...] = ()
    """The tasks that were answered, voted on or decided during the run."""
    not_reviewed: str | None = None
    """Which reviews stay owed because the reviewers failed, and what to do about it."""
    high_risk: tuple[RiskyChange, ...] = ()
    """Those of `landed` whose risk a reviewer graded as high."""
    warned: tuple[WarnedChange, ...] = ()
    """Those of `landed` that have warnings."""
    host_notices: tuple[HostNotice, ...] = ()
    """What the host said when it accepted the latest landings, with each text only once."""
    goals: tuple[GoalStatus, ...] = ()
    """The state of each goal."""
    routines: tuple[RoutineStatus, ...] = ()
    """The state of each routine."""
    not_achieved: tuple[str, ...] = ()
    """The goals that it could not advance, and the schedules that cannot run."""
    denied: DeniedAccess | None = None
    """The hosts that were denied during the run, if any."""


Worked = QueueRunResult  # the released name


def _summarize_work(result: QueueRunResult) -> str:
    started = f"This worker started {format_count(result.started, 'agent run')}."
    if not result.landed:
        return started
    landed = format_count(len(result.landed), "change")
    return f"{started} It landed {landed} on {result.branch.onto}."


def _format_queue_run_result(result: QueueRunResult) -> Iterator[str | UserAction]:
    yield _summarize_work(result)
    for answers in result.answers:
        yield from format_answered_task(answers, SUMMARY if len(result.answers) == 1 else BRIEF)
    yield from format_risky_changes(result.high_risk)
    yield from format_warned_changes(result.warned)
    yield from format_branch_status(result.branch)
    yield from format_effect_tasks(result.effects)
    yield from format_goals(result.goals)
    yield from format_routines(result.routines)
    yield from format_denied_access(result.denied)
    yield from format_linked_tasks(result.forge)
    yield from (f"not synced: {format_problem(problem)}" for problem in result.forge_problems)
    if result.forge_problems:
        yield (
            "Nothing was lost. To try syncing the issues and pull requests again, run `waggle "
            "forge sync`."
        )
    elif any(task.pull_request and task.pull_request.state == "open" for task in result.forge):
        yield (
            "Review and merge the open pull requests. If their CI fails or a reviewer asks for "
            "changes, `waggle work` has an agent revise them."
        )
    for notice in result.host_notices:
        yield from format_host_notice(notice)
    if result.not_started:
        yield f"not started: {sanitize_line(result.not_started, len(result.not_started))}"
    if result.not_reviewed and result.not_reviewed != result.not_landed:
        yield f"not reviewed: {result.not_reviewed}"
    if not result.pushed:
        yield (
            "not pushed: This worker's results have not reached every remote. Do not delete this "
            "clone. To push them, run `waggle sync`."
        )
    if result.not_landed:
        lines = f"not landed: {result.not_landed}".splitlines()  # some may be settings to paste
        yield from (sanitize_line(line, len(line)) for line in lines)
    elif any(not task.forge for task in result.branch.results) and not result.branch.stuck:
        onto = format_onto_option(result.branch.selector)
        yield (
            f"To see what would land, run `waggle next{onto}`. To land it on "
            f"{result.branch.onto}, run `waggle land{onto}`."
        )


def _get_exit_status(result: QueueRunResult) -> int:
    if not result.pushed:
        return EXIT_PARTIAL  # first, because it tells a job script to keep the clone
    if result.branch.counts.get("failed") or result.not_landed or result.not_started:
        return EXIT_FAILED
    if result.not_achieved or any(goal.limit not in {"", "budget"} for goal in result.goals):
        return EXIT_FAILED
    if result.not_reviewed or any(notice.cycle for notice in result.branch.notices):
        return EXIT_FAILED
    if any(effect.state in {"failed", "in doubt"} for effect in result.effects):
        return EXIT_FAILED
    return EXIT_PARTIAL if result.forge_problems else 0


@operation(
    "work",
    example="waggle work --agent claude --agent codex --until 07:00",
    show=_format_queue_run_result,
    progress_style="events",
    status=_get_exit_status,
    race_refusal="a running agent cannot start other agents",
)
def work(context: Context, request: WorkRequest) -> QueueRunResult:
    """Run agents on the task queue and merge passing changes.

    This starts a worker. The workers on all devices share the tasks, and merge the changes that
    pass into one tested branch, `waggle/next` (the merge queue). To update your own branch to it,
    run `waggle land`. If the repository has a remote, the worker builds on the remote's branch.
    waggle's log stays on this device unless you have chosen a remote for it.

    When no other task is left, an idle agent also attempts a task that another agent is working
    on, and the first change that passes is accepted. --no-join turns that off.

    If .waggle.toml has a [forge] section, the worker turns labelled issues into tasks, and their
    changes into pull requests. If a task is assigned to an effect, which is a command in this
    clone's effects.toml such as a deployment, the worker runs that command instead of an agent.
    The worker also adds tasks for goals that are not met yet, and starts routines when they are
    due.
    """
    metrics = WorkerMetrics(context.runtime.now_ms, request.health_timeout)
    notifier = None
    if request.notify:
        warn = partial(context.emit, "warning")
        project = _find_project_name(context)
        notifier = Notifier(request.notify, context.cwd, context.environ, warn, project=project)
    on_listening = partial(context.emit, "listening")
    with monitor_worker(metrics, notifier, request.listen, on_listening) as monitor:
        context.on_event = monitor.wrap_listener(context.on_event)
        started_ms = context.runtime.now_ms()
        until_ms = _parse_until(request.until, started_ms)
        enroll_or_ensure_store(context)
        departure = Departure(context)
        decisions = read_decisions(context.space)
        with departure.handle_errors(), ExitStack() as stack:
            if notifier is not None:
                _send_notifications(context, notifier, monitor, stack)
            result, snapshot = _process_queue(context, request, until_ms, monitor, departure)
        monitor.report_end(_get_exit_status(result))
    answers = list_answers_since(context.space, decisions, snapshot.waiting_questions)
    denied = summarize_denied_access(context.space, snapshot.target.commit, started_ms)
    return msgspec.structs.replace(result, answers=answers, denied=denied)


def _find_project_name(context: Context) -> str:
    with suppress(WaggleError):  # the worker fails on it later, and that is notified
        return context.repository.name
    return ""


def _send_notifications(
    context: Context, notifier: Notifier, monitor: WorkerMonitor, stack: ExitStack
) -> None:
    """Have `notifier` told what needs a person, until `stack` is closed."""
    from waggle.interfaces.commands.attention.outbox import run_outbox  # only --notify needs it

    outbox = stack.enter_context(run_outbox(context, notifier.deliver))
    context.on_event = outbox.wrap_listener(context.on_event)
    monitor.check_attention = outbox.check
    monitor.finish_notifications = outbox.finish


def _predict_programs(config: TestConfig, specs: tuple[str | None, ...]) -> StartsPrograms:
    if config.settings.commands or not all(map(is_endpoint, filter(None, specs))):
        return "yes"
    return "maybe"  # a question may have a check


def _fetch_first_target(context: Context, requested: str) -> target.Target:
    """Fetch the branch `requested`, or else the remote's default branch, and warn about it."""
    if not requested:
        target.learn_remote_default(context.repository, context.environ)
    onto = target.fetch_target_branch(
        context.repository, requested, context.environ, list_timeout_s=STALL_S
    )
    _warn_about_target(context, onto, is_requested=bool(requested))
    return onto


def _process_queue(
    context: Context,
    request: WorkRequest,
    until_ms: int | None,
    monitor: WorkerMonitor,
    departure: Departure,
) -> tuple[QueueRunResult, Snapshot]:
    context.on_event = wrap_with_event_log(context.space, _wrap_listener_with_titles(context))
    repository = context.repository
    onto = _fetch_first_target(context, request.onto or "")
    loaded_policy = _read_first_policy(context, onto, may_wait=until_ms == NO_END_MS)
    effective_policy = resolve_policy(context, request, loaded_policy, onto.commit)
    settings = build_work_settings(context, request, onto.name)
    config = _resolve_first_tests(context, settings, loaded_policy, onto.commit)
    need = _predict_programs(config, (*effective_policy.agents, request.reviewer))
    test_env = build_environment(context.checkout, context.space, config, starts_programs=need)
    if needs_isolation_warning(test_env.sandbox):
        context.emit("warning", describe_isolation(test_env.sandbox))
    context.emit_web_link()
    with (
        acquire_worker_name(repository.store_dir) as name,
        keep_worker_record(repository.store_dir, name, context.runtime.now_ms) as record_failure,
    ):
        try:
            worker_factory = create_worker_factory(
                context, request, test_env, settings, until_ms, name
            )
            poller = ForgePoller(context, worker_factory, name, monitor.check_attention)
            # The target of a worker that stays may get a forge later.
            companion = poller if effective_policy.forge or until_ms else None
            if loaded_policy is None:
                build = partial(worker_factory.build_idle_config, config, effective_policy)
            else:
                build = partial(worker_factory.build_config, loaded_policy, effective_policy)
            worker_run = _run_worker(
                context, worker_factory, build, onto, companion, monitor, departure, record_failure
            )
            summary, branch, host_notices = context.run_async(worker_run)
        except (KeyboardInterrupt, asyncio.CancelledError) as error:
            raise WaggleError(
                "interrupted",
                "this worker was stopped before it could push its agents' progress",
                "To resume, run the same command in this clone.",
            ) from error
        finally:
            context.space.commit_journal()
    states = summary.snapshot.list_states()
    result = QueueRunResult(
        started=summary.started,
        landed=list(summary.landed),
        branch=branch,
        not_landed=(summary.not_landed or summary.not_reviewed) if request.land else None,
        not_reviewed=summary.not_reviewed,
        warned=list_warned_changes(context.space, summary.kept_both, {}),
        high_risk=list_risky_changes(context.space, summary.landed),
        forge=list_active_linked_tasks(context.space),
        forge_problems=poller.problems,
        not_started=summary.not_started,
        pushed=summary.is_pushed,
        effects=tuple(row for row in list_effect_tasks(context.space) if row.task in states),
        host_notices=host_notices,
        goals=tuple(goal for goal in list_goal_statuses(context.space) if goal.task in states),
        routines=list_routine_statuses(context.space),
        not_achieved=summary.not_achieved,
    )
    return result, summary.snapshot


def _warn_about_target(context: Context, onto: target.Target, *, is_requested: bool) -> None:
    """Warn about local commits that the worker will not see."""
    for warning in target.list_target_warnings(
        context.repository, onto, context.environ, is_requested=is_requested
    ):
        context.emit("warning", warning)


def _read_first_policy(
    context: Context, onto: target.Target, *, may_wait: bool
) -> WorkPolicy | None:
    """Return the policy of `onto`, or None if it is unusable and the worker `may_wait`.

    It is unusable if it is invalid, or lacks the user's edits. The worker then reports that as it
    does a problem that arises later.
    """
    try:
        require_published_settings(context.repository, onto, "the worker did not start")
        loaded_policy = policy.read_policy(context.repository, onto.commit)
        policy.load_services(context.repository, loaded_policy, onto.commit)
    except InvalidError:
        if may_wait:  # a service is not restarted after an error in its settings
            return None
        raise
    return loaded_policy


def _resolve_first_tests(
    context: Context, settings: WorkSettings, loaded_policy: WorkPolicy | None, commit: str
) -> TestConfig:
    """Return the test environment that the worker starts with, and announce the project's tests."""
    if loaded_policy is None:
        return build_idle_test_config(context.space, settings, commit)
    for command in loaded_policy.tests:
        context.emit("tests", f"from {policy.POLICY_FILE}", command=command)
    return resolve_test_config(context.checkout, context.space, settings, commit)


def _announce_next_budget(context: Context, options: WorkerOptions) -> None:
    """Warn if a worker with a fixed end spans two budgets, since it looks as if it had one."""
    day = read_budget_day(context.space.read_snapshot(), context.runtime.now_ms())
    renewal_ms = day.window.end_ms
    if options.budget.day and renewal_ms < (options.until_ms or 0) < NO_END_MS:
        amount = format_dollars(options.budget.day)
        renewal = format_local_time(renewal_ms, context.runtime.now_ms())
        message = (
            f"This worker may spend more than {amount} in all. The daily budget starts again at "
            f"{renewal}, before the worker ends, so it can then spend another {amount}."
        )
        context.emit("warning", message)


def _wrap_listener_with_titles(context: Context) -> Callable[[Event], None]:
    """Return the context's listener, wrapped so that each event carries its task's title."""
    listen, titles = context.on_event, dict[str, str]()

    def on_event(event: Event) -> None:
        if event.task and event.task not in titles:
            titles[event.task] = find_task(context.space.refresh_view(), event.task).body.title
        listen(msgspec.structs.replace(event, title=titles.get(event.task)))

    return on_event


def _parse_until(text: str, now_ms: int) -> int | None:
    """Parse `--until` into milliseconds since the epoch (None for `empty`), or raise `usage`."""
    if text in {"empty", "stopped"}:
        return NO_END_MS if text == "stopped" else None
    with suppress(ValueError):
        clock = datetime.strptime(text, "%H:%M").time()  # noqa: DTZ007 - the user's local time
        return find_next_time(clock, now_ms)
    try:
        instants = list_instants(datetime.fromisoformat(text))
    except (ValueError, OverflowError) as error:
        raise WaggleError(
            "usage",
            f"{text!r} is not a valid end time for --until",
            "Use `--until empty`, `--until stopped` or a time such as 07:00. Nothing was started.",
        ) from error
    return next((instant for instant in instants if instant > now_ms), instants[-1])


async def _run_worker(
    context: Context,
    worker_factory: WorkerFactory,
    build_config: Callable[[str], Awaitable[WorkerConfig]],
    onto: target.Target,
    companion: ForgePoller | None,
    monitor: WorkerMonitor,
    departure: Departure,
    record_failure: Callable[[str], None],
) -> tuple[WorkerSummary, BranchShape, tuple[HostNotice, ...]]:
    background_sync = build_background_sync(context, departure.remote_errors)

    def review_news(space: LocalSpace) -> None:
        enrollment.raise_if_revoked(space)
        background_sync.remove_duplicate_tasks(space)

    config = await build_config(onto.commit)
    worker_context = WorkerContext(
        repository=context.repository,
        environ=context.environ,
        open_space=context.open_space,
        sync=monitor.wrap_sync(background_sync.sync_logs),
        review_news=review_news,
        send=background_sync.send_own_log,
        get_failed_fetch=background_sync.get_failed_fetch,
        sign_off=departure.sign_off,
        reload_config=worker_factory.reload_config,
        now_ms=context.runtime.now_ms,
        random_below=lambda limit: int.from_bytes(context.runtime.entropy(4)) % limit,
        notify=context.emit,
        keep_accepted_edits=partial(
            keep_accepted_edits_in_thread, context, context.runtime.now_ms()
        ),
        companion=companion,
        effects=build_effect_context(
            context, onto=config.options.onto, labels=config.options.labels
        ),
        observe=monitor.observe,
        check_attention=monitor.check_attention,
        finish_notifications=monitor.finish_notifications,
        record_failure=record_failure,
        **build_reservation_callbacks(context.space, context.open_space, worker_factory.by.name),
    )
    _announce_next_budget(context, config.options)
    worker = Worker(worker_context, config, onto)
    has_remote = bool(context.space.list_log_remotes())
    shutdown = Shutdown(
        worker_context.sign_off, partial(context.emit, "warning"), has_remote=has_remote
    )
    async with worker_factory.logins.keep_synced():
        summary = await departure.run_supervised(worker, shutdown)
    branch = build_branch_model(context.space, summary.snapshot)
    return summary, branch, tuple(worker.branch_tester.host_notices)
