"""The `approve` and `reject` commands, which record the operator's decisions on candidates.

An answer needs no merge queue, so the queue's code is loaded only for changes.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import cache, partial
from typing import TYPE_CHECKING, Annotated

import msgspec

from waggle.agents.races.outdated_candidates import require_current_text
from waggle.base.actions import format_reason
from waggle.base.errors import WaggleError
from waggle.base.git.table_dirs import is_table_name
from waggle.base.utils.model import Model
from waggle.base.utils.text import (
    format_count,
    format_truncated_list,
    quote_untrusted,
    sanitize_line,
    shorten_id,
)
from waggle.core.log.format.device_labels import label_agent
from waggle.core.state.tasks import Task
from waggle.core.votes import candidates
from waggle.core.votes.verdicts import Verdict
from waggle.core.winners import last_shown, leaderboard, samples
from waggle.core.winners.answer_decisions import (
    AnswerConsequences,
    find_consequences,
    select_answer_to_approve,
)
from waggle.core.winners.answer_states import record_states_after_write
from waggle.core.winners.operator_decisions import (
    build_reopen_edits,
    find_other_landed_candidate,
    sign_rejection,
    sign_ruling,
)
from waggle.core.winners.publishing import Claims, publish_answer
from waggle.core.winners.representatives import find_landed_candidate
from waggle.interfaces.commands.context import Context, Durable
from waggle.interfaces.commands.operation import ReasonOpt, arg, operation, opt
from waggle.interfaces.commands.output.last_sync import find_last_sync
from waggle.interfaces.commands.output.verdict_text import format_heading_with_reason
from waggle.interfaces.commands.results import lookup
from waggle.interfaces.commands.results.choose import Ruled, format_already_landed_warning
from waggle.interfaces.commands.results.leading_candidate import find_candidate_to_reject
from waggle.interfaces.commands.states.queue_state import read_queue_tasks
from waggle.interfaces.commands.states.status_refresh import (
    rebuild_queue_snapshot,
    refresh_snapshot,
)
from waggle.interfaces.commands.table_lookup import find_table_stores
from waggle.interfaces.registry import is_package_present

if TYPE_CHECKING:
    from waggle.workqueue.scheduling.snapshot import Snapshot

TITLE_BYTES_MAX = 120
DEPENDENT_TITLE_BYTES_MAX = 60
SYNC_HINT = "other devices do not know of this until it is sent: `waggle sync` does that now"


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
    summary = lookup.load_candidate(context, candidate, with_track_records=False)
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
    queued = None
    if snapshot and candidates.get_origin(context.space.refresh_view(), candidate).is_from_worker:
        queued = snapshot.tasks.get(task.id)
    return Decision(
        candidate=candidate,
        task=task.id,
        title=task.body.title,
        agent=summary.name,
        verdict=summary.verdict,
        state=queued.state if queued else None,
        why=queued.reason if queued else "",
        waits_for=queued.waits_for if queued else (),
        landed=find_other_landed_candidate(context.space, task.id, candidate),
        due_review=snapshot.review_branch.due_reviews.get(task.id) if snapshot else None,
    )


def _format_consequences(result: AnswerConsequences, leader: str | None = None) -> Iterator[str]:
    """Yield the task's answer, or else its `leader`, and then each affected dependent."""
    if result.chosen:
        yield f"  the task's chosen answer is {shorten_id(result.chosen)}"
    elif leader:
        name = shorten_id(leader)
        yield f"  no answer is chosen; {name} now leads, and `waggle approve {name}` chooses it"
    else:
        yield "  no answer is left that can be chosen; `waggle status` shows what the task needs"
    for titles, state in (
        (result.outdated, "is out of date, and has to be done again with the chosen answer"),
        (result.landed, "has already landed with an earlier answer; this does not revert it"),
        (result.started, "has already started its effect with an earlier answer"),
    ):
        for task, title in titles.items():
            quoted = quote_untrusted(title, DEPENDENT_TITLE_BYTES_MAX)
            yield f"  task {shorten_id(task)} {quoted} {state}"
    if result.conflict:
        yield f"  {result.conflict}"


def _format_decision(verb: str, decision: Decision) -> str:
    task = f"task {shorten_id(decision.task)} {quote_untrusted(decision.title, TITLE_BYTES_MAX)}"
    author = label_agent(sanitize_line(decision.agent, 40))
    return f"{verb} {shorten_id(decision.candidate)} (from {author}) for {task}"


# --- approve -------------------------------------------------------------------------------------


class Approvals(Ruled, frozen=True, kw_only=True):
    """The approved candidates. The inherited fields describe the first one."""

    approved: list[Decision]
    released: list[str]
    """Finished tasks that waited for this approval and are now on `waggle/next`."""
    in_review: int = 0
    """The number of candidates that still need approval."""
    to_land: int = 0
    """The number of candidates that `waggle land` would land now."""
    onto: str = ""
    """The branch to pass to `--onto`; empty if it is this clone's primary target."""
    needs_sync: bool = False
    """Whether it concerns an answer, and other devices may act before they have received it."""


def _needs_sync(context: Context, decisions: Sequence[Decision]) -> bool:
    if is_table_name(context.space.name):  # only a run with --share sends it
        return False
    return any(item.answer for item in decisions) and find_last_sync(context) is not None


def _format_approval(decision: Decision) -> Iterator[str]:
    yield _format_decision("approved", decision)
    if decision.answer:
        yield from _format_consequences(decision.answer)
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
    if result.needs_sync:
        yield SYNC_HINT
    if all(decision.state is None for decision in result.approved):
        return
    from waggle.workqueue.integration.task_targets import format_onto_option

    onto = format_onto_option(result.onto)
    if result.released:
        yield f"unblocked {format_count(len(result.released), 'dependent task')}"
    if result.in_review:
        yield f"{format_count(result.in_review, 'candidate')} still in review: `waggle next{onto}`"
    if result.to_land:
        yield f"next: `waggle land{onto}` lands {format_count(result.to_land, 'candidate')}"


def _publish_own_answer(
    context: Context, requested: Sequence[tuple[Task, str | None]], text: str
) -> tuple[Task, str]:
    """Publish `text` for the one question in `requested`. Raise `usage` or `invalid`."""
    task, candidate = requested[0]
    if len(requested) > 1 or candidate or not task.body.wants_answer:
        raise WaggleError(
            "usage",
            "--text needs exactly one task that asks for an answer; nothing was approved",
            "Name only that task, or omit --text.",
        )
    if problem := samples.build_sample(task, text, "").malformed:
        form = f" It must fit {sanitize_line(task.body.schema, 600)}" if task.body.schema else ""
        raise WaggleError(
            "invalid",
            f"the answer was not approved: {sanitize_line(problem, 300)}",
            f"Correct it.{form}",
        )
    key = context.get_stored_idempotency_key("answer")
    written = publish_answer(context.space, task, context.agent, text, claims=Claims(), key=key)
    return task, written.id


def _select_candidates(
    context: Context, requested: Sequence[tuple[Task, str | None]]
) -> tuple[dict[str, str], dict[str, Snapshot]]:
    """Return the candidate to approve for each task, and the snapshots of those in a queue."""
    space = context.space
    chosen: dict[str, str] = {}
    snapshots = {}
    queued = read_queue_tasks(space)
    task_ids = [task.id for task, _ in requested]
    rebuild = cache(partial(rebuild_queue_snapshot, context, tasks=task_ids))
    for task, named in requested:
        if task.body.wants_answer:
            candidate = select_answer_to_approve(space, task, named)
            require_current_text(space, task.id, candidate, "nothing was approved")
        else:
            from waggle.workqueue.decisions.approvals import select_change_to_approve

            state = queued.get(task.id)
            candidate, snapshot = select_change_to_approve(space, task.id, named, state, rebuild)
            if snapshot is not None:
                snapshots[task.id] = snapshot
        if chosen.setdefault(task.id, candidate) != candidate:
            raise WaggleError(
                "invalid",
                f"{shorten_id(chosen[task.id])} and {shorten_id(candidate)} are both candidates "
                f"of task {shorten_id(task.id)}, which can accept only one",
                "Nothing was approved. Repeat the command with one of them.",
            )
    return chosen, snapshots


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
    text: Annotated[
        str | None, opt("for one question, publish this answer and approve it", "ANSWER")
    ] = None,
) -> Approvals:
    """Pick a task's winner, or approve a change in review.

    Only the operator can approve, and an approval overrides the ranking. Either all of the
    candidates are approved or none, and tasks that waited for them are unblocked. No agents or
    tests are run. Approving also undoes a rejection, and offers a landed candidate again if its
    branch has lost it.
    """
    if not result:
        raise WaggleError(
            "usage",
            "no candidate was specified",
            "Run `waggle next` to see the candidates in review.",
        )
    if find_table_stores(context):
        # A row is approved by a second run in its table, and only that may ask for the passphrase.
        context.resolve_task_or_candidate(result[0])
    key = context.load_operator_key()
    requested = [context.resolve_task_or_candidate(name) for name in result]
    if text is not None:
        requested = [_publish_own_answer(context, requested, text)]
    chosen, snapshots = _select_candidates(context, requested)
    bodies = [
        sign_ruling(context.space, key, task, candidate, reason)
        for task, candidate in chosen.items()
    ]
    before = next(iter(snapshots.values()), None)
    reoffers = []
    if snapshots:
        from waggle.workqueue.decisions.approvals import build_reoffers

        reoffers = build_reoffers(chosen, snapshots)
    written, _ = context.append(*bodies, *reoffers)
    record_states_after_write(context.space, chosen)
    context.space.commit_journal()
    for task, candidate in chosen.items():
        last_shown.record_leader(context.space, context.agent, task, candidate)
    after = refresh_snapshot(context, *chosen)
    decisions = [_build_decision_model(context, candidate, after) for candidate in chosen.values()]
    released = []
    if before and after:
        from waggle.workqueue.decisions.approvals import list_held_tasks_now_done

        released = list_held_tasks_now_done(before, after, chosen)
    return Approvals(
        ruling=written.id,
        task=decisions[0].task,
        title=decisions[0].title,
        candidate=decisions[0].candidate,
        landed=decisions[0].landed,
        durable=Durable(frame=True),
        approved=decisions,
        needs_sync=_needs_sync(context, decisions),
        released=released,
        in_review=sum(task.state == "review" for task in after.tasks.values()) if after else 0,
        to_land=len(after.for_landing().branch.candidates) if after else 0,
        onto=after.target.selector if after else "",
    )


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
    needs_sync: bool = False
    """Whether it concerns an answer, and other devices may act before they have received it."""


def _format_rejections(result: Rejected) -> Iterator[str]:
    for decision in result.rejected:
        yield _format_decision("rejected", decision)
        if decision.answer:
            yield from _format_consequences(decision.answer, result.instead[decision.task])
        else:
            yield f"  {_format_task_after_rejection(decision, result.instead)}"
    if result.landed:
        from waggle.workqueue.integration.task_targets import format_onto_option

        names = format_truncated_list(list(map(shorten_id, result.landed)), 3)
        onto = format_onto_option(result.onto)
        yield f"`waggle land{onto}` will revert {names} on the target branch"
    yield from (sanitize_line(line, len(line)) for line in result.deployed)
    if result.needs_sync:
        yield SYNC_HINT
    approve = f"`waggle approve {shorten_id(result.results[0])}`"
    answer = next((item.answer for item in result.rejected), None)
    if answer and answer.chosen:  # that may have been the chosen one before, too
        yield f"to choose the rejected answer instead: {approve}"
    else:
        yield f"to undo this: {approve}"


def _format_task_after_rejection(decision: Decision, instead: Mapping[str, str | None]) -> str:
    """Describe what happens to the task of a rejected candidate."""
    if decision.state == "failed":
        edit = f"waggle task edit {shorten_id(decision.task)} --note TEXT"
        return f"the task has no attempts left: `{edit}` allows new ones"
    leader = instead[decision.task]
    if decision.due_review:
        from waggle.workqueue.scheduling.owed_reviews import explain_due_review

        return format_reason(explain_due_review(decision.due_review))
    if decision.state in {"ready", "running"} or (decision.state == "waiting" and not leader):
        return "`waggle work` will retry the task, and its agent will be given your reason"
    return f"{shorten_id(leader)} now ranks first" if leader else "no passing candidate is left"


def _describe_deployments(context: Context, rejected: Sequence[str]) -> Iterator[str]:
    if not is_package_present("workqueue"):
        return
    from waggle.workqueue.effects.deployments import describe_deployments

    for candidate in rejected:
        yield from describe_deployments(context.space, candidate)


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
    space = context.space
    key = context.load_operator_key()
    if not results:
        raise WaggleError(
            "usage", "no candidate was specified", "Run `waggle choose` to see the candidates."
        )
    rejected = dict.fromkeys(
        candidate or find_candidate_to_reject(space, task)
        for task, candidate in map(context.resolve_task_or_candidate, results)
    )
    bodies = [sign_rejection(space, key, candidate, reason) for candidate in rejected]
    task_ids = dict.fromkeys(body.task for body in bodies)
    landed = {find_landed_candidate(space, task) for task in task_ids}
    context.append(*bodies, *build_reopen_edits(space, task_ids, rejected))
    record_states_after_write(space, task_ids)
    space.commit_journal()
    snapshot = refresh_snapshot(context, *task_ids)
    new_leaders = {}
    for task in task_ids:
        winner = leaderboard.rank_candidates(space, task).winner
        new_leaders[task] = winner.id if winner else None
    decisions = [_build_decision_model(context, body.candidate, snapshot) for body in bodies]
    return Rejected(
        results=list(rejected),
        instead=new_leaders,
        onto=snapshot.target.selector if snapshot else "",
        landed=sorted(rejected.keys() & landed),
        deployed=list(_describe_deployments(context, [body.candidate for body in bodies])),
        durable=Durable(frame=True),
        rejected=decisions,
        needs_sync=_needs_sync(context, decisions),
    )
