"""The `remark` command, which redirects a running agent or sends a candidate back to its agent."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import zip_longest
from typing import TYPE_CHECKING, Annotated

from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.races import race_status, recipients, run_planning
from waggle.agents.races.revision_requests import (
    find_author_command,
    require_revisable,
    resolve_location,
)
from waggle.agents.races.single_attempt import end_abandoned_runs
from waggle.agents.records.remarks import Remark, list_comments_for_run
from waggle.agents.records.runs import RunPlan, list_race_tasks, list_runs
from waggle.agents.records.steering import AgentMessage, MessageReceipt, read_stop_decisions
from waggle.base.actions import UserAction
from waggle.base.errors import EXIT_FAILED, WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.model import Model
from waggle.base.utils.text import (
    escape_invisible,
    format_truncated_list,
    quote_title,
    sanitize_line,
    shorten_id,
    truncate_text,
)
from waggle.core.events import RunStatus
from waggle.core.log.format.device_labels import label_agent
from waggle.core.log.space import Draft
from waggle.core.state.decision_text import describe_lifted
from waggle.core.state.effects import list_reports
from waggle.core.state.reserved_questions import refuse_if_reserved
from waggle.core.state.tasks import Task
from waggle.core.votes import candidates
from waggle.core.votes.ballot import BallotCandidate, find_candidate_by_agent
from waggle.core.votes.candidates import CandidateOrigin
from waggle.core.votes.evidence import has_failed
from waggle.core.winners import leaderboard
from waggle.interfaces.commands.context import Context, Durable
from waggle.interfaces.commands.operation import Arg, Tool, arg, operation, opt
from waggle.interfaces.commands.output.verdict_text import format_verdict_sentences
from waggle.interfaces.commands.race import message
from waggle.interfaces.commands.race.launch import run_race_slots, try_run_in_active_race
from waggle.interfaces.commands.race.message import SentMessage
from waggle.interfaces.commands.race.options import require_runnable_agent
from waggle.interfaces.commands.results import lookup, output
from waggle.interfaces.commands.results.leading_candidate import find_leading_candidate
from waggle.interfaces.commands.results.output import CandidateShape
from waggle.interfaces.commands.states.status_refresh import refresh_snapshot
from waggle.interfaces.commands.tasks import goal_endings
from waggle.interfaces.commands.tasks.lifted_noes import describe_lifted_task_noes
from waggle.interfaces.commands.tasks.text_edits import has_worker
from waggle.interfaces.commands.worker.run_text import format_failed_run
from waggle.interfaces.commands.worker.single_run import run_single_attempt
from waggle.isolation.worktree import commits
from waggle.isolation.worktree.diff import build_patch, format_change_size, list_changed_lines
from waggle.workqueue.integration.goal_chains import read_person_decision
from waggle.workqueue.text_changes import require_open_task

if TYPE_CHECKING:
    from waggle.workqueue.scheduling.snapshot import Snapshot

CHANGED_LINES_MAX = 12
"""The most changed lines to show. For a larger change only the count is shown."""


class RevisionResult(Model, frozen=True, kw_only=True):
    """The outcome of sending a candidate back with review comments."""

    task: str
    """The id of the task."""
    remarks: list[str]
    """The ids of the review comments."""
    agent: str
    """The name under which the agent continued."""
    status: RunStatus
    """The status of the run."""
    note: str
    """Why there is no new candidate, or a note about it."""
    result: CandidateShape | None
    """The new candidate."""
    before: CandidateShape
    """The candidate that was sent back."""
    changed: str
    """The size of the difference between the two, such as `1 file, +2 -2`."""
    files: list[str]
    """The files that differ."""
    lines: list[str]
    """The changed lines, each prefixed with + or -. Empty if there are too many."""
    passed: bool
    """Whether the new candidate passes all tests."""
    worked: bool
    """Whether `waggle work` made the old candidate. If so, the new one needs approval."""
    durable: Durable = Durable()
    """Where the write has been stored."""
    title: str = ""
    """The task's title."""


SentBack = RevisionResult  # the released name


def _format_revision_result(result: RevisionResult | SentMessage) -> Iterator[str | UserAction]:
    if isinstance(result, SentMessage):
        yield from message.format_sent_message(result)
    elif result.result is None:
        yield from _format_failed_revision(result)
    else:
        yield from _format_new_candidate(result, result.result)


def _format_failed_revision(result: RevisionResult) -> Iterator[str | UserAction]:
    task = shorten_id(result.task)
    agent = sanitize_line(label_agent(result.agent), 80)
    summary = (
        f"{agent} made no new candidate for {quote_title(result.title)}, and the old one is "
        "unchanged."
    )
    yield from format_failed_run(summary, result.status, result.note)
    if result.status == "paused" and not result.worked:
        options = (("resume", ""), ("task", task))
        yield UserAction(label="Let the agent continue", command="race", options=options)
    else:
        yield UserAction(
            label="See the agent's output", command="show", operands=(task,), is_reading=True
        )


def _format_new_candidate(
    result: RevisionResult, new: CandidateShape
) -> Iterator[str | UserAction]:
    old = result.before
    names = output.build_display_names((new, old))
    files = format_truncated_list(result.files, 3)
    yield f"{names[new.id]} revised the change for {quote_title(result.title)}."
    yield f"Compared with {names[old.id]}, it changed {files or 'no files'} ({result.changed})."
    yield from (f"  {truncate_text(escape_invisible(row), 200)}" for row in result.lines)
    width = max(map(len, names.values()))
    for candidate in (new, old):
        yield f"  {names[candidate.id]:<{width}}  {candidate.tested}"
    if new.verdict is not None:
        yield format_verdict_sentences(new.verdict)
    yield from (f"Warning: {sanitize_line(flag, len(flag))}" for flag in new.flags)
    if result.worked:
        yield "The new candidate replaces the old one only if you approve it."
    operands = (shorten_id(new.id),)
    yield UserAction(
        label="See the full change", command="diff", operands=operands, is_reading=True
    )
    if result.worked:
        yield UserAction(label="Approve it", command="approve", operands=operands)
    else:
        yield UserAction(label="Copy it into your working tree", command="apply", operands=operands)


@operation(
    "remark",
    example='waggle remark claude "good, but rename this" --at ferry/fares.py:12',
    show=_format_revision_result,
    writes=True,
    progress_style="race",
    status=lambda result: 0 if isinstance(result, SentMessage) or result.passed else EXIT_FAILED,
    tool=Tool(
        "Message a task's or candidate's agent.",
        arguments=(Arg("result", "task or candidate id", name="target"), Arg("text", "messages")),
        hidden=("lifted", "continued_goal"),
    ),
    race_refusal="an agent that waggle started cannot start other agents",
)
def remark(
    context: Context,
    result: Annotated[str, arg("RESULT", "a task id, a candidate id or an agent's name")],
    text: Annotated[
        tuple[str, ...], arg("TEXT...", "what the agent should change; each TEXT is one comment")
    ],
    *,
    at: Annotated[
        tuple[str, ...],
        opt(
            "the file or line that a comment is about; the first --at belongs to the first TEXT, "
            "and so on",
            "PATH[:LINE]",
        ),
    ] = (),
    agent: Annotated[
        str | None,
        opt(
            "for a task, send the message only to this agent; for a candidate, have this agent "
            "revise it instead of its author",
            "CMD",
        ),
    ] = None,
) -> RevisionResult | SentMessage:
    """Send a message to a task's or candidate's agent.

    If the agent is running, it is interrupted, and then continues with your message.

    If you name a candidate, its agent revises it. The agent starts from the candidate's files, and
    keeps its earlier conversation if it supports that. The revision is a new candidate, and the
    old one is kept.
    """
    _require_comments(text, at)
    # Trying an id as an agent's name would search the other tasks for the default one.
    if task := _find_task_by_id(context, result):
        return _remark_on_task(context, task, text, at, agent)
    try:
        candidate_id = context.resolve_candidate(result, newest_race=True)
    except WaggleError as error:
        task = None
        with suppress(WaggleError):  # the error about the candidate says more
            task = context.resolve_task(result) if result else None
        if task is None or error.code == "ambiguous":
            raise
        return _remark_on_task(context, task, text, at, agent)
    return _revise_candidate(context, candidate_id, text, at, agent)


def _find_task_by_id(context: Context, name: str) -> Task | None:
    """Return the task whose id is `name`, at least as long as waggle prints it."""
    with suppress(WaggleError):  # then it may be a candidate or an agent
        task = context.resolve_task(name)
        if name.startswith(shorten_id(task.id)):
            return task
    return None


def _remark_on_task(
    context: Context, task: Task, text: Sequence[str], at: Sequence[str], agent: str | None
) -> RevisionResult | SentMessage:
    """Send a message to the agents of `task`. If its race has finished, request a revision."""
    space = context.space
    refuse_if_reserved(task, "there is no agent to send this to")
    require_open_task(context.space, task)
    is_race = task.id in list_race_tasks(space.refresh_view())
    runs = [run for run in list_runs(space.refresh_view(), task.id) if agent in {None, run.name}]
    if is_race and not any(run.is_pending for run in runs):
        return _revise_best_candidate(context, task, text, at, agent)
    recipients.list_addressed_runs(space, task, agent)
    joined = "\n\n".join(
        f"{place}: {part}" if place else part for part, place in zip_longest(text, at)
    )
    sent, waiting = message.append_and_send(
        context, AgentMessage(task=task.id, text=joined, to=agent)
    )
    if is_race and race_status.was_race_interrupted(space, task.id):
        run_race_slots(context, task, ())

    def is_delivered() -> bool:
        working = recipients.list_working_slots(space, task.id, agent)
        return working <= recipients.list_receivers(space, task.id, sent)

    if not context.run_async(recipients.wait_until(is_delivered)):
        waiting = "The race or worker that runs the agent has not responded yet."
    receivers = recipients.list_receivers(space, task.id, sent)
    local_runs = race_status.select_runs(space, task, ())
    others = [run for run in local_runs if run.slot not in receivers and agent in {None, run.name}]
    if not (receivers or waiting):
        if is_race and others and not any(run.is_pending for run in others):
            return _revise_best_candidate(context, task, text, at, agent, sent)
        # Its candidate is out of date now, or its stop is lifted.
        snapshot = refresh_snapshot(context, task.id)
        waiting = "The next agent that works on this task will get it."
        if not (is_race or has_worker(context)):
            waiting += " If no worker is running, start one with `waggle work`."
        if snapshot and _awaits_revision(snapshot, task):
            waiting += (
                " The task's finished change was made without your message, so that change stays "
                "out of the merge queue until an agent has revised it. So do the changes of any "
                "tasks that depend on it."
            )
        if list_reports(space.refresh_view(), [task.id]):
            waiting = (
                "The message waits for the device that offers this task's effect, which may then "
                "run the "
                "effect."
            )
    result = SentMessage(
        task=task.id,
        message=sent,
        lifted=tuple(describe_lifted_task_noes(space, task.id, sent)),
        delivered_to=[run.name for run in local_runs if run.slot in receivers],
        waiting=waiting,
        missed=[run.candidate for run in others if is_race and run.candidate],
    )
    return _add_continued_goal(context, result)


def _awaits_revision(snapshot: Snapshot, task: Task) -> bool:
    """Return whether `task` is out of the merge queue, and has an outdated accepted change."""
    if task.body.wants_answer or task.id in snapshot.review_branch.candidate_by_task:
        return False
    changes = (item for item in snapshot.queue.candidates.values() if item.task == task.id)
    return any(change.is_acceptable and change.is_outdated for change in changes)


def _add_continued_goal(context: Context, result: SentMessage) -> SentMessage:
    """Return `result` as the end of a goal's pause, if it is one."""
    goal = goal_endings.find_goal_of_question(context, result.task) if result.lifted else None
    if goal is None:
        return result
    view = context.space.read_snapshot()
    decision, _ = read_person_decision(view, goal)
    if decision:  # for example, it is also paused through the question of another round
        return result
    lifted = describe_lifted(read_stop_decisions(view, result.task), "this goal", view.replica)
    title = goal_endings.read_goal_title(context, result.task)
    return replace(result, continued_goal=title, lifted=lifted)


def _revise_best_candidate(
    context: Context,
    task: Task,
    text: Sequence[str],
    at: Sequence[str],
    agent: str | None,
    sent: str | None = None,
) -> RevisionResult:
    """Revise the candidate of `agent` in a finished race, or else its first-ranked one."""
    named = (
        find_candidate_by_agent(context.space.read_snapshot(), task.id, agent) if agent else None
    )
    candidate_id = named or find_leading_candidate(context.space, task).id
    return _revise_candidate(context, candidate_id, text, at, None if named else agent, sent)


def _revise_candidate(
    context: Context,
    candidate_id: str,
    text: Sequence[str],
    at: Sequence[str],
    agent: str | None,
    sent: str | None = None,
) -> RevisionResult:
    """Run the revision of a candidate. `sent` is a message with `text` that came too late."""
    task = context.resolve_task(candidates.get_task_id(context.space.refresh_view(), candidate_id))
    run_planning.require_raceable_task(context.space, task, allow_trusted=True)
    old = lookup.load_candidate(context, candidate_id)
    leaderboard.require_candidate_files(context.space, old)
    leaderboard.require_base_commit(context.space, task)
    origin = candidates.get_origin(context.space.refresh_view(), candidate_id)
    require_revisable(context.space, task, candidate_id, origin)
    spec = _resolve_revising_agent(context, task, candidate_id, agent)
    comments = _build_review_comments(context, task, candidate_id, origin, text, at)
    if origin.is_from_worker or not race_status.is_race_running(context.space, task.id):
        end_abandoned_runs(context.space, task)
    slot = _record_comments_and_plan_run(
        context, comments, run_planning.build_next_run_plan(context.space, task.id, spec), origin
    )
    if sent:  # the comments deliver it
        receipt = MessageReceipt(task=task.id, slot=slot, messages=(sent,))
        context.space.append(Draft(body=receipt), context.agent)
    if origin.is_from_worker:
        run_single_attempt(context, task, candidate_id, slot)
    elif not try_run_in_active_race(context, task, slot):
        run_race_slots(context, task, (slot,))
    return _build_revision_result(context, task, candidate_id, slot)


def _resolve_revising_agent(
    context: Context, task: Task, candidate_id: str, requested: str | None
) -> str:
    """Return the agent that will revise a candidate. Raise `environment` if there is none."""
    base = task.body.base or ""
    if requested is not None:
        spec = run_planning.anchor_command_paths(requested, context.repository, base, context.cwd)
    else:
        spec = find_author_command(context.space, task.id, candidate_id)
    if not task.body.wants_answer:
        command_lines.refuse_endpoints([spec], "revise a change")
    require_runnable_agent(context, [spec], base)
    return spec


# --- review comments -----------------------------------------------------------------------------


def _require_comments(text: Sequence[str], at: Sequence[str]) -> None:
    """Raise `usage` if a comment is empty, or a location has none."""
    if not text or not all(map(str.strip, text)) or len(at) > len(text):
        problem = (
            "there are more --at options than comments"
            if len(at) > len(text) > 0
            else "a review comment is missing or empty"
        )
        raise WaggleError(
            "usage",
            f"nothing was started, because {problem}",
            'Say what the agent should change, as in `waggle remark claude "rename this" --at '
            "ferry/fares.py:12`.",
        )


def _build_review_comments(
    context: Context,
    task: Task,
    candidate_id: str,
    origin: CandidateOrigin,
    text: Sequence[str],
    at: Sequence[str],
) -> list[Remark]:
    """Return the review comments with their locations, for a run that is not planned yet."""
    locations = [
        resolve_location(context.repository, origin, location, context.subdirectory)
        for location in (*at, *[""] * (len(text) - len(at)))
    ]
    return [
        Remark(task=task.id, candidate=candidate_id, text=comment, path=path, line=line, slot=1)
        for comment, (path, line) in zip(text, locations, strict=True)
    ]


def _record_comments_and_plan_run(
    context: Context, comments: Sequence[Remark], plan: RunPlan, origin: CandidateOrigin
) -> int:
    """Append the comments and the run that addresses them, and return the run's slot.

    If the idempotency key was used before, return the slot from the first call.
    """
    before = context.earlier_write_with_same_key
    if before is not None:
        return context.read_recorded_body(before, Remark).slot
    if origin.is_from_worker:
        plan = replace(plan, base=origin.base)
    first, *more = (replace(comment, slot=plan.slot) for comment in comments)
    context.append(first, *more, plan)
    return plan.slot


# --- the outcome ---------------------------------------------------------------------------------


def _build_revision_result(
    context: Context, task: Task, candidate_id: str, slot: int
) -> RevisionResult:
    space, repository = context.space, context.repository
    (run,) = race_status.select_runs(space, task, [slot])
    ballot = leaderboard.load_ballot(space, task.id)
    old, new = (
        ballot.get_candidate(candidate_id),
        ballot.get_candidate(run.candidate) if run.candidate else None,
    )
    comments = list_comments_for_run(space.refresh_view(), task.id, space.replica, slot)
    changed, files, lines = "", list[str](), list[str]()
    if new is not None and new.commit and old.commit:
        changed = format_change_size(repository, old.commit, new.commit)
        files = [
            item.path for item in commits.list_file_changes(repository, old.commit, new.commit)
        ]
        lines = _list_changed_lines(repository, old.commit, new.commit)
    is_from_queue = candidates.get_origin(space.refresh_view(), candidate_id).is_from_worker
    return RevisionResult(
        task=task.id,
        title=task.body.title,
        remarks=[item.id for item in comments],
        agent=run.name,
        status=run.status or "unfinished",
        note=run.note,
        result=output.build_candidate_model(new) if new else None,
        before=output.build_candidate_model(old),
        changed=changed,
        files=[commits.to_display_path(item) for item in files],
        lines=lines,
        passed=new is not None and _has_passed(new, is_from_queue=is_from_queue),
        worked=is_from_queue,
    )


def _has_passed(candidate: BallotCandidate, *, is_from_queue: bool) -> bool:
    verdict = candidate.verdict
    if is_from_queue and verdict is not None:  # the queue excuses tests that fail on the target
        return verdict.is_accepted or verdict.awaits_review
    return not has_failed(candidate) and not (verdict and verdict.is_untested)


def _list_changed_lines(repository: Repository, old: str, new: str) -> list[str]:
    """Return the lines that differ, or nothing if there are too many to show."""
    changed = list_changed_lines(build_patch(repository, old, new))
    return changed if len(changed) <= CHANGED_LINES_MAX else []
