"""The buttons that say no to a change, or take that back: what they show, and their guard.

Ask for changes, Drop and Undo run `task edit`, Revert runs `reject`, and Keep runs `approve`.
Each form has the field `change`, which names the task and says what the page knew about it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, cast

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.records.runs import list_race_tasks
from waggle.base.errors import WaggleError
from waggle.base.utils.text import quote_title, shorten_id
from waggle.core.state.fields import is_bookkeeping
from waggle.core.state.prompts import load_trusted_note
from waggle.core.state.task_entries import State
from waggle.core.state.task_lists import add_all_dependents
from waggle.core.state.tasks import Task, find_task, list_tasks_by_id, read_task_fields
from waggle.core.votes import candidates, rulings
from waggle.interfaces.commands.device.after_write import execute_for_person
from waggle.interfaces.commands.operation import load_command
from waggle.interfaces.commands.states.status_refresh import rebuild_queue_snapshot
from waggle.interfaces.commands.tasks.edit import EditRequest
from waggle.interfaces.web.result_lines import list_result_lines
from waggle.interfaces.web.shown import build_changed_error, digest_subject
from waggle.workqueue.integration.task_targets import find_task_target
from waggle.workqueue.text_changes import list_candidates_outlasting_notes

if TYPE_CHECKING:
    import sqlite3

    from waggle.core.log.space import LocalSpace
    from waggle.interfaces.commands.context import Context
    from waggle.interfaces.commands.results.approve import Rejected
    from waggle.workqueue.scheduling.snapshot import Snapshot

CHANGE_FIELD = "change"
DROP_FIELD = "also_drop"
"""The checkbox with which Revert also gives up the task."""
_SEPARATOR = " "


class ChangeButtons(Struct, frozen=True, kw_only=True):
    """What the forms for the change of one task show and submit."""

    task: str
    title: str
    is_dropped: bool
    binding: str
    """The value of their field `change`."""
    note: str
    """The task's note, which a request for changes is added to."""
    dependents: Sequence[str]
    """The titles of the tasks that cannot land without it."""
    outlasting: Collection[str]
    """The candidates that a note would not hold back, and that have to be rejected instead."""


def read_change_buttons(space: LocalSpace, task_id: str) -> ChangeButtons:
    """Return the buttons for the task `task_id`, bound to its present state."""
    db = space.refresh_view()
    task = find_task(db, task_id)
    dependents = list_tasks_by_id(db, add_all_dependents(db, [task.id]) - {task.id})
    titles = [
        other.body.title for other in dependents if other.visible and other.state != "dropped"
    ]
    return ChangeButtons(
        task=task.id,
        title=task.body.title,
        is_dropped=task.state == "dropped",
        binding=_SEPARATOR.join([task.id, _digest_task(db, task.id)]),
        note=load_trusted_note(space, task),
        dependents=list(dict.fromkeys(titles)),
        outlasting=list_candidates_outlasting_notes(space, task),
    )


def bind_change_request(
    context: Context, command: str, request: Struct, fields: Mapping[str, Sequence[str]]
) -> Struct:
    """Return the `request` to run for a button. Raise `busy` if its page is out of date."""
    task = _find_bound_task(context, fields)
    # Only the branch itself shows a landing that the log of this device does not have yet.
    snapshot = rebuild_queue_snapshot(context, find_task_target(context.space, task.id), [task.id])
    _require_shown_place(snapshot, command, task)
    db = context.space.refresh_view()
    if fields[CHANGE_FIELD][0] != _SEPARATOR.join([task.id, _digest_task(db, task.id)]):
        title = quote_title(task.body.title)
        detail = f". {title} has a new edit, a new decision or a new version of its change"
        raise build_changed_error("change", detail)
    if command != "task edit":
        return request
    request = replace(request, supersedes=_list_edit_ids(db, task.id))
    if "note" in fields:
        _require_effective_note(context.space, snapshot, task)
        earlier = load_trusted_note(context.space, task)
        request = replace(request, note=extend_note(earlier, fields["note"][0]))
    return request


def finish_change_request(
    context: Context, command: str, result: Struct, fields: Mapping[str, Sequence[str]]
) -> list[str]:
    """Do what else a button's form asks for, and return the lines that say what it has done."""
    task = _find_bound_task(context, fields)
    title = quote_title(task.body.title)
    operation = load_command(command)
    if command == "reject":
        rejection = cast("Rejected", result)
        lines = list_result_lines(operation, result)
        if rejection.landed:  # the page shows the rest, on the card of the revert
            lines = [f"The next landing will revert {title}.", *rejection.deployed]
        if DROP_FIELD in fields:
            lines.append("Its task is dropped, so no agent will try again.")
            lines += _set_task_state(context, task, "dropped")
        return lines
    if "note" in fields:
        # Workers leave the task of a race alone, so its report has to say who revises it.
        is_queued = task.id not in list_race_tasks(context.space.refresh_view())
        return list_result_lines(operation, result, is_retry=is_queued)
    outcome, *warnings = list_result_lines(operation, result)
    if command == "task edit" and task.state == "dropped":
        outcome = f"Dropped {title}. No agent will work on it."
    elif command == "task edit":
        outcome = f"{title} is no longer dropped."
    elif task.state == "dropped":  # it was given up together with the revert
        warnings.append("Its task is no longer dropped.")
        warnings += _set_task_state(context, task, "open")
    return [outcome, *warnings]


def _set_task_state(context: Context, task: Task, state: State) -> Sequence[str]:
    """Give `task` the `state` after a decision on its change, and return any notices.

    Raise `unfinished` if that fails, because the decision itself is recorded.
    """
    context.key = None  # the form's key belongs to that decision
    supersedes = _list_edit_ids(context.space.refresh_view(), task.id)
    request = EditRequest(task=task.id, state=state, supersedes=supersedes)
    try:
        _, notices = execute_for_person(context, load_command("task edit"), request)
    except WaggleError as error:
        verb, button = ("drop", "Drop") if state == "dropped" else ("reopen", "Reopen")
        raise WaggleError(
            "unfinished",
            f"your decision on the change was recorded, but the step to {verb} its task failed: "
            f"{error.message}",
            f"Open the task's page. If it has the button {button}, use that.",
        ) from error
    return notices


def _find_bound_task(context: Context, fields: Mapping[str, Sequence[str]]) -> Task:
    task, _, _ = fields[CHANGE_FIELD][0].partition(_SEPARATOR)
    return context.resolve_task(task)


def _require_shown_place(snapshot: Snapshot, command: str, task: Task) -> None:
    """Raise `busy` if a landing has made `command` come too late for the change of `task`."""
    branch, onto = snapshot.branch, snapshot.target.name
    own = [item for item in snapshot.queue.candidates.values() if item.task == task.id]
    title = quote_title(task.body.title)
    is_staying = any(item.id in branch.landed and not item.must_be_reverted for item in own)
    if command == "task edit" and is_staying:
        raise WaggleError(
            "busy",
            f"nothing was done, because {title} has landed since the page showed it",
            f"To take it out of {onto}, use Revert on the Queue page.",
        )
    on_target = {*branch.landed, *branch.reverted}
    is_revert_pending = any(item.id in on_target and item.must_be_reverted for item in own)
    if command == "approve" and not is_revert_pending:
        raise build_changed_error(
            "change", f". The revert of {title} has landed, or was taken back"
        )


def _require_effective_note(space: LocalSpace, snapshot: Snapshot, task: Task) -> None:
    """Raise `not_allowed` if a change for `task` could land in spite of a new note."""
    for name in list_candidates_outlasting_notes(space, task):
        candidate = snapshot.queue.candidates.get(name)
        if candidate and candidate.is_acceptable and not candidate.is_outdated:
            raise WaggleError(
                "not_allowed",
                f"nothing was done, because a note would not keep candidate {shorten_id(name)} of "
                f"{quote_title(task.body.title)} from landing",
                "Reject that candidate on the task's page, and give your request as the reason.",
            )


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
    decided_ms = rulings.get_latest_decision_time(db, task)
    count = candidates.count_for_task(db, task)
    return digest_subject([*_list_edit_ids(db, task), str(decided_ms), str(count)])


def _list_edit_ids(db: sqlite3.Connection, task: str) -> tuple[str, ...]:
    """Return the edits in force, which a button replaces because its page has known them."""
    edits = set()
    for name, register in read_task_fields(db, task).items():
        for write in register.heads:
            # A worker's note that the task is done can come at any time.
            if write.id != task and not is_bookkeeping(name, write):
                edits.add(write.id)
    return tuple(sorted(edits))
