"""The buttons that say no to a change, or take that back: what they show, and their guard.

Ask for changes, Drop and Undo run `task edit`, Revert runs `reject`, and Keep runs `approve`.
Each form has the field `change`, which names the task and says what the page knew about it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.records.runs import list_race_tasks
from waggle.base.errors import WaggleError
from waggle.base.utils.text import quote_title
from waggle.core.state.fields import FieldWrite, is_bookkeeping
from waggle.core.state.prompts import load_trusted_note
from waggle.core.state.task_lists import add_all_dependents
from waggle.core.state.tasks import find_task, list_tasks_by_id, read_task_fields
from waggle.core.votes import candidates, rulings
from waggle.interfaces.commands.states.status_refresh import rebuild_queue_snapshot
from waggle.interfaces.web.shown import build_changed_error, digest_subject
from waggle.workqueue.integration.task_targets import find_task_target

if TYPE_CHECKING:
    import sqlite3

    from waggle.core.log.space import LocalSpace
    from waggle.interfaces.commands.context import Context
    from waggle.workqueue.scheduling.snapshot import Snapshot

CHANGE_FIELD = "change"
_SEPARATOR = " "


class ChangeButtons(Struct, frozen=True, kw_only=True):
    """What the forms for the change of one task show and submit."""

    task: str
    title: str
    binding: str
    """The value of their field `change`."""
    note: str
    """The task's note, which a request for changes is added to."""
    dependents: Sequence[str]
    """The titles of the tasks that cannot land without it."""


def read_change_buttons(space: LocalSpace, task_id: str, *, has_landed: bool) -> ChangeButtons:
    """Return the buttons for a task. `has_landed` is whether the page shows it on its target."""
    db = space.refresh_view()
    task = find_task(db, task_id)
    dependents = list_tasks_by_id(db, add_all_dependents(db, [task.id]) - {task.id})
    place = "landed" if has_landed else "unlanded"
    return ChangeButtons(
        task=task.id,
        title=task.body.title,
        binding=_SEPARATOR.join([task.id, place, _digest_task(db, task.id)]),
        note=load_trusted_note(space, task),
        dependents=[
            other.body.title for other in dependents if other.visible and other.state != "dropped"
        ],
    )


def list_landed_tasks(snapshot: Snapshot) -> set[str]:
    """Return the tasks of `snapshot` that have a change on its target, even one to be reverted."""
    on_target = {*snapshot.branch.landed, *snapshot.branch.reverted}
    return {snapshot.queue.candidates[candidate].task for candidate in on_target}


def bind_change_request(
    context: Context, request: Struct, fields: Mapping[str, Sequence[str]]
) -> Struct:
    """Return the `request` to run for a button. Raise `busy` if its page is out of date."""
    task_id, _, rest = fields[CHANGE_FIELD][0].partition(_SEPARATOR)
    place, _, digest = rest.partition(_SEPARATOR)
    task = context.resolve_task(task_id)
    title = quote_title(task.body.title)
    # Only the branch itself shows a landing that the log of this device does not have yet.
    snapshot = rebuild_queue_snapshot(context, find_task_target(context.space, task.id), [task.id])
    has_landed = task.id in list_landed_tasks(snapshot)
    if has_landed and place != "landed":
        raise WaggleError(
            "busy",
            f"nothing was done, because {title} has landed since the page showed it",
            f"To take it out of {snapshot.target.name}, use Revert on the Queue page.",
        )
    if place == "landed" and not has_landed:
        raise build_changed_error("change", f". {title} is no longer on {snapshot.target.name}")
    db = context.space.refresh_view()
    if digest != _digest_task(db, task.id):
        detail = f". {title} has a new edit, a new decision or a new version of its change"
        raise build_changed_error("change", detail)
    if not hasattr(request, "supersedes"):
        return request
    # The digest proves that the page knew these edits, so none of them is left as a conflict.
    request = replace(request, supersedes=tuple(write.id for write in _list_edits(db, task.id)))
    if "note" in fields:
        earlier = load_trusted_note(context.space, task)
        request = replace(request, note=extend_note(earlier, fields["note"][0]))
    return request


def is_from_worker(context: Context, fields: Mapping[str, Sequence[str]]) -> bool:
    """Return whether a button's task is one that workers revise. They leave a race's alone."""
    if CHANGE_FIELD not in fields:
        return False
    task, _, _ = fields[CHANGE_FIELD][0].partition(_SEPARATOR)
    return task not in list_race_tasks(context.space.refresh_view())


def extend_note(earlier: str, typed: str) -> str:
    """Return the note `earlier` with the request `typed` below it. Raise `invalid` without one."""
    text = typed.replace("\r\n", "\n").strip()
    if not text:
        raise WaggleError(
            "invalid", "nothing was done, because the request is empty", "Say what should change."
        )
    if not earlier:
        return text
    return f"{earlier}\n\n{text}"


def _digest_task(db: sqlite3.Connection, task: str) -> str:
    """Return a value that changes with each edit of `task`, each decision and each candidate."""
    edits = [write.id for write in _list_edits(db, task)]
    decided_ms = rulings.get_latest_decision_time(db, task)
    return digest_subject([*edits, str(decided_ms), str(candidates.count_for_task(db, task))])


def _list_edits(db: sqlite3.Connection, task: str) -> list[FieldWrite]:
    """Return the edits in force. A worker's note that the task is done can come at any time."""
    edits = {
        write
        for name, register in read_task_fields(db, task).items()
        for write in register.heads
        if not is_bookkeeping(name, write) and write.id != task
    }
    return sorted(edits)
