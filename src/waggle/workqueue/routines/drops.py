"""The entries that give up a period, and those that undo this if a device knew too little.

The name under which a task is dropped records the cause. A note would change the task's text, and
with that outdate an answer that another device has just chosen.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import get_args

from msgspec.structs import replace

from waggle.base.utils.ids import get_writer_name
from waggle.base.utils.parsing import decode_json
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.fields import WORKER_NAME_PREFIX, FieldWrite
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.tasks import Task, build_state_edit, read_task_fields
from waggle.workqueue.routines.effect_progress import read_effect_progress
from waggle.workqueue.routines.history import Period
from waggle.workqueue.routines.rule import DropCause

REASON_BY_CAUSE: dict[DropCause, str] = {
    "removed": "its routine was removed from .waggle.toml",
    "late": "it is later than its routine allows (`max_delay`)",
    "replaced": "a newer run of its routine has replaced it",
}
_NAME_BY_CAUSE: dict[DropCause, str] = {
    cause: f"{WORKER_NAME_PREFIX}routines-{cause}" for cause in get_args(DropCause)
}
_CAUSE_BY_NAME = {name: cause for cause, name in _NAME_BY_CAUSE.items()}
_RESTORER = Agent(name=f"{WORKER_NAME_PREFIX}routines-restored")


def drop_tasks(space: LocalSpace, tasks: Sequence[str], cause: DropCause) -> None:
    """Drop `tasks`, all or none."""
    db = space.refresh_view()
    drafts = [Draft(body=build_state_edit(db, task, "dropped")) for task in tasks]
    space.append_all(drafts, Agent(name=_NAME_BY_CAUSE[cause]))


def explain_drop(view: ViewSnapshot, period: Period) -> str:
    """Return why `period` was dropped, or "" if it was not, or by a person or after a failure."""
    dropped = (task for task in period.tasks if task.state == "dropped")
    causes = (_get_cause(_list_state_heads(view, task)[0]) for task in dropped)
    for cause in causes:
        if cause is not None:
            return f"waggle dropped the run, because {REASON_BY_CAUSE[cause]}."
    return ""


def was_restored(view: ViewSnapshot, period: Period) -> bool:
    """Return whether a device has reopened `period`, because one of its effects had started."""
    heads = (_list_state_heads(view, task)[0] for task in period.list_open_tasks())
    return any(get_writer_name(head.by) == _RESTORER.name for head in heads)


def undo_mistaken_drops(space: LocalSpace, period: Period) -> None:
    """Restore the tasks of `period` that a device dropped without knowing how far they had come."""
    view = space.read_snapshot()
    suspects = (task for task in period.tasks if task.state == "dropped" or task.conflicts)
    edits = [edit for task in suspects if (edit := _build_restoration(view, period, task))]
    if edits:
        space.append_all([Draft(body=edit) for edit in edits], _RESTORER)


def _build_restoration(view: ViewSnapshot, period: Period, task: Task) -> TaskEdit | None:
    heads = _list_state_heads(view, task)
    causes = set(map(_get_cause, heads))
    if causes == {None} or not task.visible:
        return None
    others = [head for head in heads if _get_cause(head) is None]
    if len(others) == 1 and view.may_decide(others[0].by):
        state, result = decode_json(others[0].value, tuple[str, str | None])
        if state == "done":
            return replace(build_state_edit(view.db, task.id, "done"), result=result)
    if others or "removed" in causes:
        return None
    if any(effect.has_started for effect in read_effect_progress(view, period.tasks).values()):
        return build_state_edit(view.db, task.id, "open")
    return None


def _list_state_heads(view: ViewSnapshot, task: Task) -> tuple[FieldWrite, ...]:
    return read_task_fields(view.db, task.id, "state")["state"].heads


def _get_cause(write: FieldWrite) -> DropCause | None:
    return _CAUSE_BY_NAME.get(get_writer_name(write.by))
