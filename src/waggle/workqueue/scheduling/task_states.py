"""Keep the stored state of tasks, which `waggle task list` shows, consistent with the queue."""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import cast

from msgspec.structs import replace

from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.task_lists import read_task_states
from waggle.core.state.tasks import build_state_edit, read_task_fields
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.winners.answer_states import record_answer_states
from waggle.workqueue.scheduling.snapshot import Snapshot

REPLY_ACCEPTOR = Agent(name="routine")
"""Not a worker's name, so that every version passes the reply on as if a person had accepted it."""
FENCE_REVIEW_MS = 3_600_000
"""How often a worker looks at the fences of unchanged tasks, which are renewed days ahead."""


class StateRecorder:
    """Records what one worker's snapshots show."""

    def __init__(self) -> None:
        self._waiting: Mapping[str, AnswerDecision] = {}
        """The waiting questions of the last snapshot that was recorded."""
        self._reviewed_ms = 0
        self._recorded: Snapshot | None = None

    def record_states(self, space: LocalSpace, worker: Agent, snapshot: Snapshot) -> bool:
        """Mark the tasks with an answer or a candidate from this device as done, or as open again.

        Return whether anything was written.
        """
        now_ms = space.runtime.now_ms()
        # A worker takes a new snapshot after any entry, and after any change of trust.
        if snapshot is self._recorded and not self._is_review_due(now_ms):
            return False
        to_fence = self._select_tasks_to_fence(snapshot, now_ms)
        has_written_answers = record_answer_states(space, snapshot.waiting_questions, to_fence)
        self._waiting = snapshot.waiting_questions
        has_written_changes = record_change_states(space, worker, snapshot, snapshot.tasks)
        has_written_replies = accept_no_change_replies(space, snapshot)
        self._recorded = snapshot
        return has_written_answers or has_written_changes or has_written_replies

    def _is_review_due(self, now_ms: int) -> bool:
        return not 0 <= now_ms - self._reviewed_ms < FENCE_REVIEW_MS

    def _select_tasks_to_fence(self, snapshot: Snapshot, now_ms: int) -> set[str] | None:
        """Return the tasks whose fences may be out of date, or None for all."""
        waiting = snapshot.waiting_questions.items()
        # A question that was loaded again has a new object.
        unchanged = {task for task, decision in waiting if self._waiting.get(task) is decision}
        if unchanged and not self._is_review_due(now_ms):
            return snapshot.queue.tasks.keys() - unchanged
        self._reviewed_ms = now_ms
        return None


def accept_no_change_replies(space: LocalSpace, snapshot: Snapshot) -> bool:
    """Complete the tasks that need no change, and return whether there were any."""
    replies = {
        task: item.no_change_reply for task, item in snapshot.tasks.items() if item.no_change_reply
    }
    if not replies or space.is_enrolled:
        return False
    db = space.refresh_view()
    edits = [
        replace(build_state_edit(db, task, "done"), result=replies[task])
        for task, state in read_task_states(db, replies).items()
        if state == "open"
    ]
    if edits:
        space.append_all([Draft(body=edit) for edit in edits], REPLY_ACCEPTOR)
    return bool(edits)


def record_change_states(
    space: LocalSpace, worker: Agent, snapshot: Snapshot, tasks: Container[str]
) -> bool:
    """Mark those of `tasks` that have a candidate from this device as done, or as open again.

    Return whether anything was written.
    """
    changed = False
    db, local_prefix = space.refresh_view(), f"{space.replica}/"
    candidates = snapshot.queue.candidates
    own_tasks = {
        candidate.task
        for candidate in candidates.values()
        if candidate.task in tasks and candidate.author.startswith(local_prefix)
    }
    for task, stored_state in read_task_states(db, own_tasks).items():
        scheduled = snapshot.tasks.get(task)
        if scheduled is None or "dropped" in {scheduled.state, stored_state}:
            continue
        if snapshot.queue.tasks[task].is_withheld:  # no agent should take it up again
            continue
        is_done = scheduled.state == "done"
        if is_done == (stored_state == "done"):
            continue
        heads = read_task_fields(db, task)["state"].heads
        state, stored_candidate = cast("tuple[str, str | None]", heads[0].decoded_value)
        if is_done == (state == "done") or (state == "done" and stored_candidate is None):
            continue
        # A worker of an older version sees some accepted candidates as in review and reopens their
        # tasks. Contradicting it would fill both logs.
        candidate = candidates.get(scheduled.candidate or "")
        by_other_worker = f"/{WORKER_NAME_PREFIX}" in heads[0].by and not heads[0].by.startswith(
            local_prefix
        )
        if is_done and candidate and by_other_worker and heads[0].at > candidate.at:
            continue
        edit = TaskEdit(
            task=task,
            over=tuple(head.id for head in heads),
            state="done" if is_done else "open",
            result=scheduled.candidate if is_done else None,
        )
        space.append(Draft(body=edit), worker)
        changed = True
    return changed
