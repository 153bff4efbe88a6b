"""The state of each task and its next attempt, as pure functions of the queue and the branch.

Task states are derived, never stored, so every device computes the same states from the same
entries. Times are arguments, so a whole queue run can be simulated instantly.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.actions import Reason, format_reason
from waggle.base.utils.grouping import group_by, group_pairs
from waggle.base.utils.text import format_count, join_sentences
from waggle.core.task_actions import TaskNotice, build_continue_action
from waggle.core.votes.findings import format_prompt_clause
from waggle.core.votes.stored_reasons import explain_reason, explain_verdict, summarize_note
from waggle.core.votes.verdicts import Verdict
from waggle.workqueue.integration.branch import Branch
from waggle.workqueue.integration.merge_order import list_prerequisites
from waggle.workqueue.integration.model import (
    Attempt,
    QueuedCandidate,
    QueuedTask,
    QueueState,
)
from waggle.workqueue.records.forge_entries import ForgeFeedback
from waggle.workqueue.scheduling import retries
from waggle.workqueue.scheduling.owed_reviews import explain_owed_review
from waggle.workqueue.scheduling.rounds import AttemptRound, find_open_round

_BROKEN = (
    "The tests fail with commits that someone else pushed to this task's pull request, so its "
    "change was left out of the merge queue."
)
REBASE_DELAY_MS = 60_000
"""The delay of a rebase while another candidate with the same conflict is being rebased. Two
concurrent rebases would conflict with each other.
"""
_NO_CHANGE_REASON = (
    "The agent found that nothing needs to change. The task will be marked as done as soon as "
    "`waggle work` or `waggle up` is running."
)

TEXT_CHANGED_REASON = (
    "The task was edited, or got a message or a new answer, after its change was made. An agent "
    "has to revise the change before it can land."
)
_TEXT_CHANGED_CLAUSE = (
    "it was edited or got a message or a new answer, so its candidate needs a revision"
)

TaskState = Literal[
    "waiting", "ready", "running", "review", "needs_input", "done", "failed", "dropped", "stopped"
]


class ScheduledTask(Struct, frozen=True, kw_only=True):
    """A task's state, and what its next attempt would be."""

    task: str
    state: TaskState
    reason: str = ""
    """What it waits for, or why it or its last attempt failed. If it is running, who has it."""
    failure_clause: str = ""
    """Why it has failed, on one line, in the words that are quoted to agents and on its issue."""
    waits_for: tuple[str, ...] = ()
    """Its dependencies that are not done."""
    candidate: str | None = None
    """The candidate that is accepted or awaits approval."""
    ready_ms: int = 0
    """The earliest start of its next attempt, if it is backing off after a failure."""
    failures: int = 0
    """The number of failed attempts on the current candidates of its dependencies."""
    was_rejected: bool = False
    """Whether its last attempt passed the tests, and a person, reviewer or hook rejected it."""
    candidate_to_rebase: str | None = None
    """A candidate that cannot be merged and that no agent has tried to rebase."""
    is_revision: bool = False
    """Whether its next attempt revises `candidate` in response to feedback."""
    shares_target_failure: bool = False
    """Whether it has failed only as the target does, and so is retried once that changes."""
    round: AttemptRound | None = None
    """Its independent attempts, until one of their results is chosen."""
    no_change_reply: str | None = None
    """The reply with which it is about to be completed, because it needs no change."""
    owed_review: TaskNotice | None = None
    """The review or the comparison that it waits for."""
    explains_conflict: bool = False
    """Whether `reason` says why its latest candidate cannot be merged."""

    @property
    def progress(self) -> str:
        """How many of its attempts have ended, if it waits for several."""
        has_several = self.round and (self.round.wanted > 1 or self.round.tally)
        if self.round and has_several and self.state in {"ready", "running"}:
            return self.round.describe_progress()
        return ""

    @property
    def is_retry(self) -> bool:
        """Whether its next attempt follows a failure that the work of other tasks may explain."""
        return self.failures > 0 and self.candidate_to_rebase is None and not self.was_rejected


def compute_task_states(
    queue_state: QueueState,
    accepted: Branch,
    now_ms: int,
    with_review: Branch | None = None,
    known: Mapping[str, ScheduledTask] | None = None,
) -> dict[str, ScheduledTask]:
    """Return the state of each task, given `waggle/next` and `waggle/review`.

    `known` are earlier results of this function that still apply.
    """
    branch = with_review or accepted
    known = known or {}
    attempts = group_by(queue_state.attempts, lambda attempt: attempt.task)
    candidate_ids = group_pairs((item.task, item.id) for item in queue_state.candidates.values())
    states = {
        task.id: known.get(task.id)
        or _compute_task_state(
            queue_state,
            branch,
            task,
            attempts.get(task.id, ()),
            candidate_ids.get(task.id, ()),
            now_ms,
        )
        for task in queue_state.tasks.values()
        if not task.is_for_other_target
    }
    states |= _compute_review_task_states(queue_state, accepted, branch)
    # A rebase would start without the others' changes, so their failure is feedback instead.
    broken = {
        item.task: item.id
        for item in map(queue_state.candidates.__getitem__, branch.excluded)
        if item.breaks and item.published_change and item.task not in branch.candidate_by_task
    }
    states |= {task: ScheduledTask(task=task, state="waiting", reason=_BROKEN) for task in broken}
    revisable = states | {task: replace(states[task], candidate=broken[task]) for task in broken}
    states |= _compute_revision_states(queue_state, branch, revisable, attempts, now_ms)
    states |= {
        task: replace(item, state="stopped", reason=_explain_stop(task), explains_conflict=False)
        for task, item in states.items()
        if item.state == "ready" and queue_state.tasks[task].is_stopped
    }
    active_rebases = map_exclusions_to_claimed_tasks(queue_state, branch)
    for task, item in states.items():
        to_rebase = item.candidate_to_rebase
        if to_rebase and item.state == "ready" and branch.excluded[to_rebase] in active_rebases:
            reason = (
                "This task's change has to be rebased. It waits until another change with the "
                "same conflict has been rebased, because the two would otherwise conflict again."
            )
            states[task] = replace(
                item, ready_ms=now_ms + REBASE_DELAY_MS, reason=reason, explains_conflict=False
            )
    return states


def _explain_stop(task: str) -> str:
    cause = "A person has stopped this task, so no agent will work on it."
    return format_reason(Reason(cause, (build_continue_action(task),)))


def _compute_review_task_states(
    queue_state: QueueState, accepted: Branch, with_review: Branch
) -> dict[str, ScheduledTask]:
    """Return the states of the tasks that are only on `waggle/review`: in review, or held."""
    states: dict[str, ScheduledTask] = {}
    in_review: list[str] = []
    for task, candidate in with_review.candidate_by_task.items():  # in the order of merging
        if task in accepted.candidate_by_task:
            continue
        queued = queue_state.candidates[candidate]
        if queued.awaits_review:
            in_review.append(task)
            states[task] = ScheduledTask(
                task=task, state="review", candidate=candidate, reason=explain_reason(queued.review)
            )
            continue
        needed = (
            states[other] for other in list_prerequisites(queue_state, queued) if other in states
        )
        blockers = [task for other in needed for task in other.waits_for or (other.task,)]
        states[task] = ScheduledTask(
            task=task,
            state="waiting",
            candidate=candidate,
            # Without a prerequisite, it is here because it merges only on top of one of them.
            waits_for=tuple(dict.fromkeys(blockers or in_review)),
            reason=(
                "This task is finished, but its change builds on changes that are waiting for "
                "approval. It can land once those are approved."
            ),
        )
    return states


def _compute_revision_states(
    queue_state: QueueState,
    branch: Branch,
    states: Mapping[str, ScheduledTask],
    attempts: Mapping[str, Sequence[Attempt]],
    now_ms: int,
) -> dict[str, ScheduledTask]:
    """Return the states of the tasks whose candidate awaits a revision."""
    revising = {}
    for scheduled in states.values() if queue_state.revisions else ():
        task = queue_state.tasks[scheduled.task]
        revision = queue_state.revisions.get(scheduled.candidate or "")
        if revision is None or scheduled.candidate in branch.landed:
            continue
        state: TaskState = "ready"
        reason = f"{_explain_revision(revision)} A worker will have an agent revise the change."
        holder = queue_state.holders.get(task.id)
        if holder is not None and holder.blocks_workers(now_ms):
            state, reason = "running", holder.writer
        elif question := _find_open_question(task, attempts.get(task.id, ())):
            state, reason = "needs_input", question
        elif task.hold:
            state, reason = "waiting", task.hold
        revising[task.id] = replace(
            scheduled, state=state, reason=reason, waits_for=(), is_revision=True
        )
    return revising


def _explain_revision(revision: Sequence[ForgeFeedback]) -> str:
    if any(feedback.redo_on for feedback in revision):
        return (
            "This task's change conflicts with commits that someone else pushed to its pull "
            "request."
        )
    if any(feedback.source == "review" for feedback in revision):
        return "A reviewer requested changes on this task's pull request."
    return "CI failed on this task's pull request."


def map_exclusions_to_claimed_tasks(queue_state: QueueState, branch: Branch) -> dict[str, str]:
    """Map each reason for excluding a candidate to the first such task that a worker claimed."""
    excluded = {
        (reason, queue_state.candidates[item].task) for item, reason in branch.excluded.items()
    }
    claimed = [
        (queue_state.holders[task].since_ms, task, reason)
        for reason, task in excluded
        if task in queue_state.holders and queue_state.holders[task].is_worker
    ]
    return {reason: task for _, task, reason in sorted(claimed, reverse=True)}


def _compute_task_state(  # noqa: PLR0911 - one return for each rule
    queue_state: QueueState,
    branch: Branch,
    task: QueuedTask,
    attempts: Sequence[Attempt],
    candidate_ids: Sequence[str],
    now_ms: int,
) -> ScheduledTask:
    if task.dropped:
        return ScheduledTask(task=task.id, state="dropped")
    if task.id in branch.candidate_by_task:
        return ScheduledTask(
            task=task.id, state="done", candidate=branch.candidate_by_task[task.id] or None
        )
    missing = tuple(item for item in task.depends if item not in branch.candidate_by_task)
    if missing or task.hold:
        return ScheduledTask(
            task=task.id,
            state="waiting",
            waits_for=missing,
            reason=task.hold or _describe_missing_dependencies(queue_state, missing),
        )
    held_candidate = _find_held_candidate(queue_state, branch, candidate_ids)
    if held_candidate and task.id not in branch.due_reviews:
        blockers = tuple(
            other for other in held_candidate.held_for if other not in branch.candidate_by_task
        )
        return ScheduledTask(task=task.id, state="waiting", waits_for=blockers)
    if task.closed_pulls >= retries.CLOSED_PULLS_MAX:
        clause = f"{task.closed_pulls} pull requests were closed without being merged"
        reason = f"waggle has stopped retrying this task, because {clause}."
        return ScheduledTask(task=task.id, state="failed", reason=reason, failure_clause=clause)
    attempts = [attempt for attempt in attempts if not attempt.revises]
    based_on = get_dependency_candidates(branch, task)
    if current := find_open_round(queue_state, task, attempts, candidate_ids, based_on, now_ms):
        return _compute_round_state(queue_state, task, current, attempts, now_ms)
    return _compute_unblocked_task_state(queue_state, branch, task, attempts, candidate_ids, now_ms)


def _compute_round_state(
    queue_state: QueueState,
    task: QueuedTask,
    current: AttemptRound,
    attempts: Sequence[Attempt],
    now_ms: int,
) -> ScheduledTask:
    """Return the state of `task` while its round is open."""
    ready = ScheduledTask(
        task=task.id, state="ready", reason=current.describe_progress(), round=current
    )
    holder = queue_state.holders.get(task.id)
    if holder and not (holder.is_worker or holder.has_place) and holder.blocks_workers(now_ms):
        return replace(ready, state="running", reason=holder.writer)
    if current.missing and (question := _find_open_question(task, attempts)):
        return replace(ready, state="needs_input", reason=question)
    if current.claims and not current.has_free_place:
        return replace(ready, state="running", reason=next(iter(current.claims.values())))
    if current.hold:
        return replace(ready, state="waiting", reason=current.hold)
    return ready


def _compute_unblocked_task_state(
    queue_state: QueueState,
    branch: Branch,
    task: QueuedTask,
    attempts: Sequence[Attempt],
    candidate_ids: Sequence[str],
    now_ms: int,
) -> ScheduledTask:
    """Return the state of an unfinished task that waits for no other, judged by its attempts."""
    dependency_candidates = get_dependency_candidates(branch, task)
    relevant = [item for item in attempts if item.is_for(task, dependency_candidates)]
    failed = [item for item in relevant if item.outcome == "spent"]
    conflicts = sum(
        item in branch.excluded and queue_state.candidates[item].at > task.edited_at
        for item in candidate_ids
    )
    outdated = {item for item in candidate_ids if queue_state.candidates[item].is_outdated}
    # This also ends the revisions if devices disagree about the text.
    conflicts_or_outdated = conflicts + sum(item.candidate in outdated for item in relevant)
    failures = (
        len(failed)
        + retries.count_kills_without_progress(relevant)
        + conflicts_or_outdated // retries.CONFLICTS_PER_FAILURE
    )
    holder = queue_state.holders.get(task.id)
    if holder is not None and holder.blocks_workers(now_ms):
        return ScheduledTask(task=task.id, state="running", reason=holder.writer, failures=failures)
    if owed := explain_owed_review(queue_state, branch, task.id):
        reason = format_reason(owed.reason)
        return ScheduledTask(task=task.id, state="waiting", reason=reason, owed_review=owed)
    if replied := _compute_state_after_reply(task, attempts, relevant):
        return replace(replied, failures=failures)
    excluded = sorted(
        (queue_state.candidates[item] for item in candidate_ids if item in branch.excluded),
        key=lambda item: item.at,
    )
    last = max(failed, key=lambda item: item.ended_ms, default=None)
    if futile := _fail_if_retry_is_futile(queue_state, branch, task, last, excluded):
        return replace(futile, failures=failures)
    to_rebase = retries.find_candidate_to_rebase(attempts, excluded, conflicts)
    conflicting = excluded[-1].id if conflicts else None
    reason, clause = _explain_retry(
        queue_state, last, branch, conflicting, is_outdated=bool(outdated)
    )
    explains_conflict = conflicting is not None and last is None
    if failures >= retries.ATTEMPTS_MAX and to_rebase is None:
        count = len(failed) + conflicts
        spent = _fail_after_attempts(queue_state, task.id, count, reason, clause)
        return replace(spent, failures=failures, explains_conflict=explains_conflict)
    if explains_conflict:
        reason = join_sentences(reason, "A worker will have an agent update the change.")
    if task.assignee and not reason:
        reason = f"This task is assigned to {task.assignee}, so no other agent will take it."
    return ScheduledTask(
        task=task.id,
        state="ready",
        reason=reason,
        ready_ms=retries.compute_retry_time_ms(failed, attempts) if to_rebase is None else 0,
        failures=failures,
        was_rejected=last is not None and last.is_rejected,
        candidate_to_rebase=to_rebase,
        explains_conflict=explains_conflict,
    )


def describe_failed_attempts(count: int, last_reason: str) -> str:
    """Return that a task has failed after `count` attempts, and the reason of the last one."""
    summary = f"waggle has stopped retrying this task after {format_count(count, 'attempt')}."
    if not count:
        summary = (
            "waggle has stopped retrying this task, because its attempts kept being interrupted "
            "or becoming out of date."
        )
    return join_sentences(summary, last_reason)


def _fail_after_attempts(
    queue_state: QueueState, task: str, count: int, last_reason: str, last_clause: str
) -> ScheduledTask:
    """Return `task` as failed after `count` attempts, of which the last had that outcome."""
    reason = describe_failed_attempts(count, last_reason)
    clause = format_count(count, "attempt")
    if last_clause:
        clause += f", last: {last_clause}"
    if finding := queue_state.findings.get(task):
        reason = join_sentences(reason, finding.line)
        clause = f"{format_prompt_clause(finding)}; {clause}"
    return ScheduledTask(task=task, state="failed", reason=reason, failure_clause=clause)


def _compute_state_after_reply(
    task: QueuedTask, attempts: Sequence[Attempt], relevant: Sequence[Attempt]
) -> ScheduledTask | None:
    """Return the state of `task` if an agent has asked something or found nothing to change."""
    if question := _find_open_question(task, attempts):
        return ScheduledTask(task=task.id, state="needs_input", reason=question)
    replies = (attempt for attempt in relevant if attempt.no_change_reply)
    first = min(replies, key=lambda attempt: (attempt.at, attempt.replica), default=None)
    if first is None:
        return None
    # It is done only once its state names the reply, from where its dependents get that.
    return ScheduledTask(
        task=task.id,
        state="waiting",
        reason=_NO_CHANGE_REASON,
        no_change_reply=first.no_change_reply,
    )


def _fail_if_retry_is_futile(
    queue_state: QueueState,
    branch: Branch,
    task: QueuedTask,
    last_failure: Attempt | None,
    excluded: Sequence[QueuedCandidate],
) -> ScheduledTask | None:
    """Return `task` as failed if another attempt would only repeat the last one's failure."""
    if (
        excluded
        and excluded[-1].repeats
        and excluded[-1].breaks
        and excluded[-1].at > task.edited_at
    ):
        candidate = excluded[-1].id
        reason = join_sentences(
            "waggle has stopped retrying this task, because the agent that was asked to fix its "
            "change made the same change again.",
            branch.excluded[candidate],
        )
        clause = f"rebasing gave the same change, and {branch.exclusion_clauses.get(candidate, '')}"
        return ScheduledTask(
            task=task.id,
            state="failed",
            reason=reason,
            failure_clause=clause,
            explains_conflict=True,
        )
    tried = queue_state.candidates.get(last_failure.candidate or "") if last_failure else None
    if tried is None or tried.verdict is None or not tried.verdict.shares_target_failure:
        return None
    if tried.base != branch.onto or branch.commits:  # either may have fixed the target
        return None
    reason = join_sentences(
        _explain_failed_tests(tried.verdict),
        "Fix the branch that this task is for first, because it has the same failure. waggle will "
        "retry the task once that branch has changed.",
    )
    clause = f"{tried.verdict.reason}; the target fails too, so it is retried once that changes"
    return ScheduledTask(
        task=task.id,
        state="failed",
        reason=reason,
        failure_clause=clause,
        shares_target_failure=True,
    )


def _explain_retry(
    queue_state: QueueState,
    last_failure: Attempt | None,
    branch: Branch,
    conflicting: str | None,
    *,
    is_outdated: bool,
) -> tuple[str, str]:
    """Return why a task needs another attempt, for people and for agents, if anything went wrong.

    `conflicting` is its candidate that `branch` has left out, if any.
    """
    if last_failure:
        # Test output follows the first line of its note.
        clause = last_failure.note.partition("\n")[0].removesuffix(":")
        return _explain_failed_attempt(queue_state, last_failure), clause
    if conflicting is not None:
        return branch.excluded[conflicting], branch.exclusion_clauses.get(conflicting, "")
    if is_outdated:
        return TEXT_CHANGED_REASON, _TEXT_CHANGED_CLAUSE
    return "", ""


def _explain_failed_attempt(queue_state: QueueState, attempt: Attempt) -> str:
    if attempt.explanation or not attempt.note:
        return attempt.explanation
    tried = queue_state.candidates.get(attempt.candidate or "")
    if tried and tried.verdict and tried.verdict.failing_tests:
        return _explain_failed_tests(tried.verdict)
    return summarize_note(attempt.note)


def _explain_failed_tests(verdict: Verdict) -> str:
    """Return that the last attempt has failed, with the failing tests of its `verdict`."""
    sentences = explain_verdict(verdict)
    if sentences == verdict.reason:
        return summarize_note(verdict.reason)
    return join_sentences("The last attempt failed.", sentences)


def _find_held_candidate(
    queue_state: QueueState, branch: Branch, candidate_ids: Iterable[str]
) -> QueuedCandidate | None:
    """Return a passing candidate that waits for a rejected change below it to be replaced."""
    candidates = (
        queue_state.candidates[candidate]
        for candidate in candidate_ids
        if candidate not in branch.excluded
    )
    return next(
        (item for item in candidates if item.is_eligible_for_branch or item.awaits_review), None
    )


def _find_open_question(task: QueuedTask, attempts: Iterable[Attempt]) -> str:
    """Return the unanswered questions of `task`. Editing the task answers them too."""
    asking = (attempt for attempt in attempts if attempt.outcome == "asked")
    questions = (attempt.question for attempt in asking if not attempt.no_change_reply)
    unanswered = (
        question.text
        for question in questions
        if question and question.answer is None and question.at > task.edited_at
    )
    return "\n\n".join(dict.fromkeys(unanswered))


def get_dependency_candidates(branch: Branch, task: QueuedTask) -> frozenset[str]:
    """Return the candidates that currently represent the task's dependencies."""
    return task.given_answers.union(
        branch.candidate_by_task[dependency]
        for dependency in task.depends
        if branch.candidate_by_task.get(dependency)
    )


def _describe_missing_dependencies(queue_state: QueueState, missing: Sequence[str]) -> str:
    known = [queue_state.tasks[task] for task in missing if task in queue_state.tasks]
    if any(task.dropped for task in known):
        return (
            "This task cannot start, because a task that it depends on was dropped. Reopen that "
            "task, or change what this one depends on with `waggle task edit TASK --depends "
            "OTHER`."
        )
    if other := next((task.onto for task in known if task.is_for_other_target), None):
        return (
            "This task cannot start, because it depends on a task that is meant for another "
            f"branch, {other}. Use `waggle task edit` to change what it depends on (`--depends`), "
            "or to put both tasks on the same branch (`--onto`)."
        )
    if len(known) < len(missing):
        return (
            "This task cannot start yet, because a task that it depends on has not been synced to "
            "this device."
        )
    return ""
