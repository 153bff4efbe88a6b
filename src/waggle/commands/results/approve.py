"""The `approve` and `reject` commands, which record the operator's decisions on candidates."""

from __future__ import annotations

import sqlite3
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cache, partial
from typing import TYPE_CHECKING, Annotated

import msgspec

from waggle.agents.runs.answer_states import record_answer_states
from waggle.agents.runs.chosen_answers import AnswerReader
from waggle.commands.context import Context, Durable
from waggle.commands.operation import ReasonOpt, arg, operation
from waggle.commands.results import last_shown, lookup
from waggle.commands.results.answer_decisions import (
    AnswerConsequences,
    find_answer_to_approve,
    find_consequences,
    format_consequences,
    require_answer,
)
from waggle.commands.results.apply import find_leading_candidate
from waggle.commands.results.choose import (
    Ruled,
    find_other_landed_candidate,
    format_already_landed_warning,
    sign_ruling,
)
from waggle.commands.status_refresh import rebuild_queue_snapshot, refresh_snapshot
from waggle.commands.verdict_text import format_heading_with_reason
from waggle.errors import WaggleError
from waggle.log import statements
from waggle.ranking import candidates, rulings
from waggle.ranking.rulings import Rejection
from waggle.ranking.verdicts import Verdict
from waggle.state.branch import ResultReoffered
from waggle.state.fields import get_task_state_candidate
from waggle.state.task_entries import TaskEdit
from waggle.state.tasks import read_task_fields
from waggle.utils.model import Model
from waggle.utils.text import (
    format_count,
    format_truncated_list,
    quote_untrusted,
    sanitize_line,
    shorten_id,
)
from waggle.workqueue.integration.model import describe_due_review
from waggle.workqueue.integration.task_targets import find_task_target, format_onto_option
from waggle.workqueue.scheduling import leaderboard, status_cache

if TYPE_CHECKING:
    from waggle.workqueue.scheduling.snapshot import Snapshot

TITLE_BYTES_MAX = 120


class Decision(Model, frozen=True, kw_only=True):
    """A candidate that was approved or rejected, and the effect on its task."""

    candidate: str
    task: str
    title: str
    agent: str
    verdict: Verdict | None
    state: str | None = None
    """The task's current queue state; None if the candidate did not come from the queue."""
    why: str = ""
    waits_for: tuple[str, ...] = ()
    landed: str | None = None
    """Another candidate of the task that has landed, and stays until it is rejected."""
    answer: AnswerConsequences | None = None
    """What follows from the decision, if the task asks for an answer."""
    due_review: str | None = None
    """Another candidate of the task, which now waits for the reviewer."""


def _build_decision_model(context: Context, candidate: str, snapshot: Snapshot | None) -> Decision:
    summary = lookup.load_candidate(context, candidate)
    task = context.resolve_task(candidates.get_task_id(context.space.refresh_view(), candidate))
    if task.body.wants_answer:
        return Decision(
            candidate=candidate,
            task=task.id,
            title=task.body.title,
            agent=summary.name,
            verdict=None,
            answer=find_consequences(context.space, task),
        )
    queued = (
        snapshot.tasks.get(task.id)
        if snapshot and _is_from_queue_worker(context, candidate)
        else None
    )
    return Decision(
        candidate=candidate,
        task=task.id,
        title=task.body.title,
        agent=summary.name,
        verdict=summary.verdict,
        state=queued.state if queued else None,
        why=queued.reason if queued else "",
        waits_for=queued.waits_for if queued else (),
        landed=find_other_landed_candidate(context, task.id, candidate),
        due_review=snapshot.review_branch.due_reviews.get(task.id) if snapshot else None,
    )


def _format_decision(verb: str, decision: Decision) -> str:
    task = f"task {shorten_id(decision.task)} {quote_untrusted(decision.title, TITLE_BYTES_MAX)}"
    author = sanitize_line(decision.agent, 40)
    return f"{verb} {shorten_id(decision.candidate)} (from {author}) for {task}"


def _is_from_queue_worker(context: Context, candidate: str) -> bool:
    """Return whether a queue worker produced `candidate`."""
    return bool(candidates.get_origin(context.space.refresh_view(), candidate).worked)


# --- approve -------------------------------------------------------------------------------------


class Approvals(Ruled, frozen=True, kw_only=True):
    """The approved candidates. The inherited fields describe the first one."""

    approved: list[Decision]
    released: list[str]
    """Finished tasks that were held for this approval and are now on `waggle/next`."""
    in_review: int = 0
    """The number of candidates that still need approval."""
    to_land: int = 0
    """The number of candidates that `waggle land` would land now."""
    onto: str = ""
    """The branch to pass to `--onto`; empty if it is this clone's primary target."""


def _format_approval(decision: Decision) -> Iterator[str]:
    yield _format_decision("approved", decision)
    if decision.answer:
        yield from format_consequences(decision.answer)
    if decision.verdict and decision.verdict.is_review_owed:
        yield "  the reviewer has not seen it; your approval replaces that review"
    if decision.landed:
        yield f"  {format_already_landed_warning(decision.landed)}"
    if decision.state == "waiting" and decision.waits_for:
        yield (
            "  waiting for task "
            f"{format_truncated_list([shorten_id(task) for task in decision.waits_for], 5)}"
        )
    elif decision.state not in {None, "done"}:
        heading = f"  not ready to land; its task is {decision.state}"
        yield from format_heading_with_reason(heading, decision.why)


def _format_approvals(result: Approvals) -> Iterator[str]:
    for decision in result.approved:
        yield from _format_approval(decision)
    if all(decision.state is None for decision in result.approved):
        return
    onto = format_onto_option(result.onto)
    if result.released:
        yield f"released {format_count(len(result.released), 'held dependent')}"
    if result.in_review:
        yield f"{format_count(result.in_review, 'candidate')} still in review: `waggle next{onto}`"
    if result.to_land:
        yield f"next: `waggle land{onto}` lands {format_count(result.to_land, 'candidate')}"


@operation(
    "approve",
    example='waggle approve 8c1d22aa 3fa2b1c0 --reason "the new expectations are right"',
    show=_format_approvals,
    writes=True,
    race_refusal="only the operator can approve candidates",
)
def approve(
    context: Context,
    result: Annotated[
        tuple[str, ...],
        arg("RESULT...", "candidate ids or agent names; a task id means its candidate in review"),
    ],
    *,
    reason: ReasonOpt = "",
) -> Approvals:
    """Approve candidates that are waiting for review.

    Only the operator can approve. Either all of the candidates are approved or none, and tasks that
    were held for them are released. No agents or tests are run. Approving also undoes a rejection,
    and offers a landed candidate again if its branch has lost it.
    """
    if not result:
        raise WaggleError(
            "usage",
            "no candidate was specified",
            "Run `waggle next` to see the candidates in review.",
        )
    key = context.load_operator_key()
    chosen, snapshots = _resolve_candidates_to_approve(context, result)
    bodies = [
        sign_ruling(context, key, task, candidate, reason) for task, candidate in chosen.items()
    ]
    offers = [
        ResultReoffered(candidates=(chosen[task],), commit=old.target.commit, onto=old.target.name)
        for task, old in snapshots.items()
        if chosen[task] in old.queue.absent and not old.target.is_stale
        if not old.queue.tasks[task].is_from_forge
    ]
    before = next(iter(snapshots.values()), None)
    written, _ = context.append(*bodies, *offers)
    record_answer_states(context.space)
    context.space.commit_journal()
    for task, candidate in chosen.items():
        last_shown.record_leader(context, task, candidate)
    after = refresh_snapshot(context, *chosen)
    decisions = [_build_decision_model(context, candidate, after) for candidate in chosen.values()]
    return Approvals(
        ruling=written.id,
        task=decisions[0].task,
        title=decisions[0].title,
        candidate=decisions[0].candidate,
        landed=decisions[0].landed,
        durable=Durable(frame=True),
        approved=decisions,
        released=_list_held_tasks_now_done(before, after, chosen) if before and after else [],
        in_review=sum(task.state == "review" for task in after.tasks.values()) if after else 0,
        to_land=len(after.for_landing().branch.candidates) if after else 0,
        onto=after.target.selector if after else "",
    )


def _resolve_candidates_to_approve(
    context: Context, names: Sequence[str]
) -> tuple[dict[str, str], dict[str, Snapshot]]:
    """Return the candidate to approve for each task, and the snapshots of those in a queue."""
    chosen: dict[str, str] = {}
    snapshots = {}
    rebuild = cache(partial(rebuild_queue_snapshot, context))
    for name in names:
        task, candidate = context.resolve_task_or_candidate(name)
        ballot = leaderboard.load_ballot(context.space, task.id)
        cached = status_cache.find_task(context.space.store_dir, task.id)
        is_held = cached is not None and cached.state == "waiting"
        if task.body.wants_answer:
            candidate = candidate or find_answer_to_approve(context.space, task)
            require_answer(ballot.get_candidate(candidate), task)
        elif is_held or any(
            _is_from_queue_worker(context, entry.id) for entry in ballot.candidates
        ):
            snapshots[task.id] = rebuild(find_task_target(context.space, task.id))
        snapshot = snapshots.get(task.id)
        candidate = candidate or _find_candidate_in_review(context, task.id, snapshot)
        leaderboard.require_current_text(context.space, task.id, candidate, "nothing was approved")
        if snapshot is not None:
            _require_up_to_date_candidate(snapshot, candidate)
        if chosen.setdefault(task.id, candidate) != candidate:
            raise WaggleError(
                "invalid",
                f"{shorten_id(chosen[task.id])} and {shorten_id(candidate)} are both candidates "
                f"of task {shorten_id(task.id)}, which can accept only one",
                "Nothing was approved. Repeat the command with one of them.",
            )
    return chosen, snapshots


def _find_candidate_in_review(context: Context, task: str, snapshot: Snapshot | None) -> str:
    """Return the candidate of `task` that is in review; raise `not_found` or `ambiguous`."""
    ballot = leaderboard.load_ballot(context.space, task)
    if snapshot is not None and task in snapshot.tasks:
        queued = snapshot.queue.candidates
        finding = snapshot.queue.findings.get(task)
        if finding and finding.kind == "disagree":
            raise WaggleError(
                "ambiguous",
                f"task {shorten_id(task)} needs your choice: {sanitize_line(finding.line, 400)}",
                "Nothing was approved. Run "
                + " or ".join(f"`waggle approve {shorten_id(item)}`" for item in finding.candidates)
                + ".",
            )
        current = queued.get(snapshot.tasks[task].candidate or "")
        if current is not None and current.awaits_review:
            return current.id
        if current is None:  # It may conflict, which `_require_up_to_date_candidate` explains.
            waiting = [
                candidate
                for candidate in queued.values()
                if candidate.task == task and candidate.awaits_review
            ]
            if waiting:
                return max(waiting, key=lambda candidate: candidate.at).id
    for leader in leaderboard.rank_candidates(context.space, task).places[:1]:
        refusal = "nothing was approved"
        leaderboard.require_current_text(context.space, task, leader.candidate.id, refusal)
    in_review = [
        candidate.id
        for candidate in ballot.current
        if candidate.verdict and candidate.verdict.awaits_review and candidate.rejected is None
        if not candidate.ruled and not _is_from_queue_worker(context, candidate.id)
    ]
    if len(in_review) == 1:
        return in_review[0]
    if not in_review and ballot.rulings and ballot.rulings[0].candidate:
        return ballot.rulings[0].candidate  # Repeating an approval changes nothing.
    raise WaggleError(
        "ambiguous" if in_review else "not_found",
        f"task {shorten_id(task)} has several candidates in review: "
        f"{format_truncated_list([*map(shorten_id, in_review)], 10)}"
        if in_review
        else f"task {shorten_id(task)} has no candidate in review",
        f"Nothing was approved. Name a candidate's id: `waggle show {shorten_id(task)}` lists "
        "them.",
    )


def _require_up_to_date_candidate(snapshot: Snapshot, candidate: str) -> None:
    """Raise `invalid` if `candidate` conflicts with accepted work or has been rebased."""
    queue = snapshot.queue
    queued = queue.candidates.get(candidate)
    if queued is None or queued.breaks or queued.task not in snapshot.tasks:
        return  # Approval is how the operator clears the blame for failing branch tests.
    scheduled = snapshot.tasks[queued.task]
    conflict = snapshot.review_branch.excluded.get(candidate)
    if candidate in queue.absent:
        return
    was_rebased = any(attempt.rebases == candidate for attempt in queue.attempts)
    if conflict is None and (not was_rebased or scheduled.candidate == candidate):
        return
    name, task = shorten_id(candidate), shorten_id(queued.task)
    replacement = queue.candidates.get(scheduled.candidate or "")
    if replacement is not None and replacement.id != candidate:
        new = shorten_id(replacement.id)
        hint = (
            f"Read `waggle show {new}`, then run `waggle approve {new}`."
            if replacement.awaits_review
            else f"{new} needs no approval: see `waggle show {new}`."
        )
        message = f"{name} is outdated: candidate {new} replaces it for task {task}"
        raise WaggleError("invalid", message, f"Nothing was approved. {hint}")
    if conflict is None:
        return
    hint = "Run `waggle work` to have an agent rebase it, then approve the new candidate."
    if scheduled.state == "failed":
        hint = (
            f"No agent could rebase it: `waggle task edit {task} --note TEXT` allows new attempts."
        )
    raise WaggleError(
        "invalid",
        f"{name} of task {task} conflicts with other changes and needs a rebase: {conflict}",
        f"Nothing was approved. {hint}",
    )


def _list_held_tasks_now_done(
    before: Snapshot, after: Snapshot, approved: Collection[str]
) -> list[str]:
    """Return the tasks that were held in `before` and are done in `after`."""
    return [
        task
        for task, scheduled in before.tasks.items()
        if scheduled.state == "waiting" and task not in approved
        if task in after.tasks and after.tasks[task].state == "done"
    ]


# --- reject --------------------------------------------------------------------------------------


class Rejected(Model, frozen=True, kw_only=True):
    """The rejected candidates."""

    results: list[str]
    instead: dict[str, str | None]
    """The new top candidate of each task; None if no candidate is left."""
    landed: list[str] = msgspec.field(default_factory=list)
    """Rejected candidates that have already landed. The next landing reverts them."""
    durable: Durable = Durable()
    rejected: list[Decision] = msgspec.field(default_factory=list)
    onto: str = ""
    """The branch to pass to `--onto`; empty if it is this clone's primary target."""
    deployed: list[str] = msgspec.field(default_factory=list)
    """A sentence for each effect that has run with a rejected change, or may have."""


def _format_rejections(result: Rejected) -> Iterator[str]:
    for decision in result.rejected:
        yield _format_decision("rejected", decision)
        if decision.answer:
            yield from format_consequences(decision.answer, result.instead[decision.task])
        else:
            yield f"  {_format_task_after_rejection(decision, result.instead)}"
    if result.landed:
        names = format_truncated_list(list(map(shorten_id, result.landed)), 3)
        onto = format_onto_option(result.onto)
        yield f"`waggle land{onto}` will revert {names} on the target branch"
    yield from (sanitize_line(line, len(line)) for line in result.deployed)
    yield f"to undo this: `waggle approve {shorten_id(result.results[0])}`"


def _format_task_after_rejection(decision: Decision, instead: Mapping[str, str | None]) -> str:
    """Describe what happens to the task of a rejected candidate."""
    if decision.state == "failed":
        edit = f"waggle task edit {shorten_id(decision.task)} --note TEXT"
        return f"the task has no attempts left: `{edit}` allows new ones"
    leader = instead[decision.task]
    if decision.due_review:
        return describe_due_review(decision.due_review)
    if decision.state in {"ready", "running"} or (decision.state == "waiting" and not leader):
        return "`waggle work` will retry the task, and its agent will be given your reason"
    return f"{shorten_id(leader)} now ranks first" if leader else "no passing candidate is left"


@operation(
    "reject",
    example='waggle reject 8c1d22aa --reason "ids must be text"',
    show=_format_rejections,
    writes=True,
    race_refusal="only the operator can reject candidates",
)
def reject(
    context: Context,
    results: Annotated[
        tuple[str, ...],
        arg("RESULT...", "candidate ids; a task id means its queued or top-ranked candidate"),
    ],
    *,
    reason: ReasonOpt,
) -> Rejected:
    """Reject candidates.

    Only the operator can reject. The next best candidate takes over, or the task is retried.
    """
    from waggle.workqueue.effects.deployments import describe_deployments  # slow to load

    space = context.space
    key = context.load_operator_key()
    if not results:
        raise WaggleError(
            "usage", "no candidate was specified", "Run `waggle choose` to see the candidates."
        )
    bodies = []
    for candidate in dict.fromkeys(_resolve_candidate_to_reject(context, name) for name in results):
        task = candidates.get_task_id(space.refresh_view(), candidate)
        timestamp = space.next_decision_time(
            rulings.get_latest_decision_time(space.refresh_view(), task)
        )
        unsigned = Rejection(
            task=task, candidate=candidate, reason=reason, made=timestamp, operator="", signature=""
        )
        bodies.append(
            statements.sign_statement(key, unsigned, unsigned.get_bytes_to_sign(space.name))
        )
    rejected, task_ids = {body.candidate for body in bodies}, {body.task for body in bodies}
    reopened = [
        _build_reopen_edit(space.refresh_view(), task, rejected) for task in sorted(task_ids)
    ]
    landed = {
        status_cache.find_accepted_candidate(space.store_dir, task, landed=True)
        for task in task_ids
    }
    context.append(*bodies, *filter(None, reopened))
    record_answer_states(space)
    space.commit_journal()
    snapshot = refresh_snapshot(context, *(body.task for body in bodies))
    new_leaders = {}
    for task in dict.fromkeys(body.task for body in bodies):
        winner = leaderboard.rank_candidates(space, task).winner
        new_leaders[task] = winner.id if winner else None
    return Rejected(
        results=[body.candidate for body in bodies],
        instead=new_leaders,
        onto=snapshot.target.selector if snapshot else "",
        landed=sorted(rejected & landed),
        deployed=[line for body in bodies for line in describe_deployments(space, body.candidate)],
        durable=Durable(frame=True),
        rejected=[_build_decision_model(context, body.candidate, snapshot) for body in bodies],
    )


def _build_reopen_edit(
    db: sqlite3.Connection, task: str, rejected: Collection[str]
) -> TaskEdit | None:
    """Return an edit that reopens `task` if one of the `rejected` candidates completed it."""
    fields = read_task_fields(db, task)
    if get_task_state_candidate(fields) not in rejected:
        return None
    return TaskEdit(task=task, over=tuple(head.id for head in fields["state"].heads), state="open")


def _resolve_candidate_to_reject(context: Context, name: str) -> str:
    """Return the candidate that `name` means; for a task, the one that `status` shows."""
    task, candidate = context.resolve_task_or_candidate(name)
    if candidate is not None:
        return candidate
    if task.body.wants_answer:
        in_review = AnswerReader(context.space).read_decision(task).in_review
        return (in_review or find_leading_candidate(context, task)).id
    queue_task = status_cache.find_task(context.space.store_dir, task.id)
    return (queue_task.result if queue_task else None) or find_leading_candidate(context, task).id
