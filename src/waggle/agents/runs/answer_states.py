"""Keep the stored state of each answer task, which lists and older versions read, up to date."""

from __future__ import annotations

from collections.abc import Container

from waggle.agents.runs.chosen_answers import AnswerReader
from waggle.log.entry import Agent
from waggle.ranking import candidates
from waggle.space import Draft, LocalSpace
from waggle.state import fields
from waggle.state.fences import update_fences
from waggle.state.task_entries import TaskEdit, encode_field_value
from waggle.state.tasks import Task, list_answer_tasks, read_task_fields
from waggle.utils.ids import get_writer_replica
from waggle.view.trust import get_trusted_replicas

_BOOKKEEPER = Agent(name=f"{fields.WORKER_NAME_PREFIX}answers")
"""Under any other name than a worker's, a state would count as a person's decision."""


def record_answer_states(space: LocalSpace, settled: Container[str] = ()) -> bool:
    """Mark answer tasks as done or as open again, and return whether anything was written.

    The `settled` tasks are known to need neither.
    """
    drafts = []
    with space.lift_view_filter():
        reader = AnswerReader(space)
        for task in list_answer_tasks(space.refresh_view(), settled):
            chosen = reader.read_decision(task).chosen
            if edit := _build_state_edit(space, task, chosen.id if chosen else None):
                drafts.append(Draft(body=edit))
    if drafts:
        space.append_all(drafts, _BOOKKEEPER)
    has_written_fences = update_fences(space)
    return has_written_fences or bool(drafts)


def _build_state_edit(space: LocalSpace, task: Task, chosen: str | None) -> TaskEdit | None:
    """Return the edit that stores `chosen` as the result of `task`, if this device should."""
    db = space.refresh_view()
    task_fields = read_task_fields(db, task.id)
    state = task_fields["state"]
    stored = fields.get_task_state_candidate(task_fields)
    is_closed_by_hand = task.state == "done" and stored is None
    if is_closed_by_hand or (stored == chosen and not state.has_conflict):
        return None
    if stored and not chosen and not _can_judge_result(space, task, stored, state.latest_head.by):
        return None
    edit = TaskEdit(
        task=task.id,
        over=tuple(head.id for head in state.heads),
        state="done" if chosen else "open",
        result=chosen,
    )
    # Devices that trust different ones can disagree. Insisting would fill both logs.
    history = fields.list_field_history(db, task.id, "state")
    own = [write for write in history if write.by == f"{space.replica}/{_BOOKKEEPER.name}"]
    value = encode_field_value(edit, "state")
    return None if [write.value for write in own[:2]] == [value, value] else edit


def _can_judge_result(space: LocalSpace, task: Task, result: str, writer: str) -> bool:
    """Return whether this device has `result`, and trusts its author and the `writer` of it."""
    db = space.refresh_view()
    if result not in candidates.get_ids_by_number(db, task.id).values():
        return False
    devices = map(get_writer_replica, (writer, candidates.get_origin(db, result).author))
    return get_trusted_replicas(db, space.replica).issuperset(devices)
