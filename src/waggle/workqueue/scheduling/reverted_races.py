"""Find the races whose change a person has reverted or rejected, which no worker may take up."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

import msgspec

from waggle.agents.races.undecided import is_raced_candidate
from waggle.base.actions import Reason
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.grouping import group_by
from waggle.core.log.view.decision_log import list_recorded
from waggle.core.log.view.last_word import Decisions, RecordedDecision
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.fields import FieldWrite, is_bookkeeping
from waggle.core.state.tasks import read_latest_edits, read_task_fields
from waggle.core.task_actions import (
    TaskNotice,
    build_choose_action,
    build_note_action,
    build_remove_action,
)
from waggle.core.votes import rulings
from waggle.workqueue.integration.model import QueuedCandidate, QueueState


def explain_reverted_races(
    view: ViewSnapshot, queue: QueueState, on_target: Collection[str]
) -> dict[str, TaskNotice]:
    """Return why each reverted race of `queue` waits for a person, by task.

    The wait ends once a person who knows of that approves a candidate, or changes the task's text.
    """
    by_task = group_by(queue.candidates.values(), lambda candidate: candidate.task)
    landed = (queue.candidates[item] for item in on_target)
    finished = {candidate.task for candidate in landed if not candidate.rejected}
    finished.update(task.id for task in queue.tasks.values() if task.dropped or task.done_manually)
    unfinished = [task for task in by_task if task in queue.tasks and task not in finished]
    edits = read_latest_edits(view.db, ("state", "prompt", "note"), unfinished)
    notices = {}
    for task in unfinished:
        candidates = by_task[task]
        holder = queue.holders.get(task)
        is_claimed = holder is not None and not holder.is_worker
        rejected_ms = 0
        if not is_claimed:  # a race's claim keeps workers away while its person is choosing
            rejected_ms = _find_rejection_ms(candidates)
        reopenings = _list_reopenings(view, task, edits.get((task, "state")))
        reverted_ms = max([rejected_ms, *(timestamp_to_millis(edit.at) for edit in reopenings)])
        if not (reverted_ms and _is_after_race(view, candidates, reverted_ms)):
            continue
        if any(candidate.merged_at > reverted_ms for candidate in candidates):
            continue
        past = rulings.list_past_decisions(view.db, [task])
        noes = [item.record for item in past if item.made == rejected_ms]
        noes += list_recorded(view.db, (edit.id for edit in reopenings))
        if Decisions(noes, _list_yeses(view, task, candidates, past, edits)).list_standing():
            notices[task] = TaskNotice(
                _explain_wait(task, is_claimed=is_claimed),
                since_ms=reverted_ms,
                # Only an operator can reject, whereas an agent can reopen a task too.
                is_own_decision=any(item.rejected_at >= reverted_ms for item in candidates),
            )
    return notices


def _list_yeses(
    view: ViewSnapshot,
    task: str,
    candidates: Sequence[QueuedCandidate],
    past: Sequence[rulings.PastDecision],
    edits: Mapping[tuple[str, str], FieldWrite],
) -> list[RecordedDecision]:
    """Return the decisions by which a person can have the queue take up `task` after its race."""
    approvals = {(candidate.id, candidate.approved_at) for candidate in candidates}
    yeses = [item.record for item in past if (item.candidate, item.made) in approvals]
    # An edit that only corrects the text would let an earlier approval land.
    if not any(item.approved and not item.is_outdated for item in candidates):
        texts = filter(None, (edits.get((task, "prompt")), edits.get((task, "note"))))
        yeses += list_recorded(view.db, (edit.id for edit in texts if _is_by_person(view, edit)))
    return yeses


def _list_reopenings(view: ViewSnapshot, task: str, state: FieldWrite | None) -> list[FieldWrite]:
    """Return people's current edits that reopen `task`, whose latest edit of its state is given."""
    if state is None or is_bookkeeping("state", state):
        return []
    # A later edit by someone who had not synced leaves an undo among the current states.
    states = read_task_fields(view.db, task, "state")["state"].heads
    edits = (edit for edit in states if edit.id != task)
    return [edit for edit in edits if msgspec.json.decode(edit.value)[0] == "open"]


def _find_rejection_ms(candidates: Sequence[QueuedCandidate]) -> int:
    """Return when a person last rejected a possible winner without approving another, or 0."""
    if any(candidate.approved for candidate in candidates):
        return 0
    times = [0]
    for candidate in candidates:
        has_failed = candidate.verdict is not None and candidate.verdict.kind == "failed"
        if candidate.approved_at or not has_failed:
            times.append(0 if candidate.is_declined else candidate.rejected_at)
    return max(times)


def _is_after_race(view: ViewSnapshot, candidates: Sequence[QueuedCandidate], at_ms: int) -> bool:
    """Return whether the newest of `candidates` at `at_ms` came from a race, not from the queue."""
    earlier = [item for item in candidates if timestamp_to_millis(item.at) <= at_ms]
    newest = max(earlier, key=lambda item: item.at, default=None)
    return newest is not None and is_raced_candidate(view.db, newest.id)


def _is_by_person(view: ViewSnapshot, edit: FieldWrite) -> bool:
    return edit.mark != "sandbox" and view.trusts(edit.by, edit.at)


def _explain_wait(task: str, *, is_claimed: bool) -> Reason:
    actions = []
    if not is_claimed:
        actions.append(
            build_note_action(
                task, "Retry with a note", "let a worker try the task again with your instructions"
            )
        )
    actions.append(build_remove_action(task, "Dismiss", "remove the task"))
    actions.append(
        build_choose_action(task, "list the candidates that you can still apply or approve")
    )
    cause = (
        "This task was reopened, or its change was rejected, after its race. No worker will pick "
        "it up unless you ask for that. An approval that was given without knowing this does not "
        "count."
    )
    return Reason(cause, tuple(actions))
