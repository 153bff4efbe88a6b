"""Applies and reverts the edits that candidates' authors made to shared files.

`keep_accepted_edits` follows every command and each of a worker's snapshots. It goes by the log, so
it also makes up for a process that was killed, and for a device that cannot save.
"""

from __future__ import annotations

import sqlite3
from typing import TYPE_CHECKING

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.text import sanitize_line, shorten_id
from waggle.core.log.view.mentions import MentionCursor, get_mention_cursor, read_mentions_since
from waggle.core.state.file_saves import (
    has_candidate_file_edits,
    has_offers,
    list_offering_candidates,
)
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.edit_upkeep import may_keep_edits
from waggle.interfaces.commands.shared_files.scan import sync_shared_files
from waggle.interfaces.registry import is_package_present

if TYPE_CHECKING:
    from waggle.core.events import Event
    from waggle.core.log.space import LocalSpace
    from waggle.workqueue.decisions.accepted_edits import EditStep

CURSOR_LAG_BATCHES_MAX = 100
"""Until it lags this far, reading the batches again is cheaper than saving the cursor."""


class AcceptanceProgress(msgspec.Struct, frozen=True, kw_only=True):
    """How far this device has followed the log for accepted candidates."""

    since_ms: int
    """When it began to."""
    cursor: MentionCursor = (0, 0)
    trust_digest: str = ""
    waiting: dict[str, str] = {}
    """The tasks with a step that is still to be taken, each with the warning that was given."""


def keep_accepted_edits(context: Context, started_ms: int) -> None:
    """Save the edits of newly accepted candidates, and write them to disk. Errors only warn.

    `started_ms` is when the caller began its work.
    """
    space = context.space
    try:
        progress, task_ids = _find_tasks_to_examine(space, started_ms)
        if task_ids and is_package_present("workqueue"):
            waiting = _take_due_steps(context, task_ids, progress)
            local_files.ACCEPTED_EDITS.save(
                space.store_dir, msgspec.structs.replace(progress, waiting=waiting)
            )
    except (WaggleError, OSError, sqlite3.Error) as error:
        context.emit(
            "warning",
            "waggle could not apply the agents' accepted edits to your shared files, and will "
            f"try again with the next command. The error was: {error}",
        )


async def keep_accepted_edits_in_thread(
    context: Context, started_ms: int, space: LocalSpace
) -> None:
    """Do as `keep_accepted_edits` for an event loop, which owns `space`."""
    import asyncio

    loop = asyncio.get_running_loop()

    def pass_event_to_loop(event: Event) -> None:
        loop.call_soon_threadsafe(context.on_event, event)  # the listener may read `space`

    def keep_edits() -> None:
        own = Context(  # a space belongs to one thread
            cwd=context.cwd,
            environ=context.environ,
            runtime=context.runtime,
            on_event=pass_event_to_loop,
        )
        try:
            keep_accepted_edits(own, started_ms)
        finally:
            own.close()

    if may_keep_edits(context, space) and _find_tasks_to_examine(space, started_ms)[1]:
        await asyncio.to_thread(keep_edits)


def _find_tasks_to_examine(
    space: LocalSpace, started_ms: int
) -> tuple[AcceptanceProgress, set[str]]:
    """Return the tasks with edits that may have news, and the progress once they are examined."""
    saved = local_files.ACCEPTED_EDITS.load(space.store_dir, AcceptanceProgress)
    if saved is None:
        saved = AcceptanceProgress(since_ms=started_ms)
        local_files.ACCEPTED_EDITS.save(space.store_dir, saved)
    if not has_offers(space.view.db):
        return saved, set()
    with space.hold_snapshot():
        view = space.read_snapshot()
        cursor = get_mention_cursor(view.db)
        mentioned = None
        if view.trust_digest == saved.trust_digest:
            mentioned = read_mentions_since(view.db, saved.cursor, with_dependencies=False)
        task_ids = _list_tasks_with_edits(view.db, mentioned) | saved.waiting.keys()
        progress = msgspec.structs.replace(saved, cursor=cursor, trust_digest=view.trust_digest)
    is_behind = mentioned is None or cursor[0] - saved.cursor[0] > CURSOR_LAG_BATCHES_MAX
    if is_behind and not task_ids:
        local_files.ACCEPTED_EDITS.save(space.store_dir, progress)
    return progress, task_ids


def _list_tasks_with_edits(db: sqlite3.Connection, mentioned: set[str] | None) -> set[str]:
    """Return those among the `mentioned` tasks and the tasks of such candidates, or among all."""
    from waggle.core.votes.candidates import get_ids_by_number, list_tasks_of

    if mentioned is None:
        return list_tasks_of(db, list_offering_candidates(db))
    tasks = set()
    for task in mentioned | list_tasks_of(db, mentioned):
        candidates = get_ids_by_number(db, task).values()
        if any(has_candidate_file_edits(db, candidate) for candidate in candidates):
            tasks.add(task)
    return tasks


def _take_due_steps(
    context: Context, task_ids: set[str], progress: AcceptanceProgress
) -> dict[str, str]:
    """Take the steps that the rule asks for, and return the tasks that still have one."""
    from waggle.core.state.tasks import list_tasks_by_id
    from waggle.workqueue.decisions.accepted_edits import plan_edit_steps

    space = context.space
    with space.hold_snapshot():
        tasks = list_tasks_by_id(space.refresh_view(), sorted(task_ids))
        tasks.sort(key=lambda task: task.at)
        steps = [
            (task.id, step)
            for task in tasks
            for step in plan_edit_steps(space, task, progress.since_ms)
        ]
    waiting = {task: "" for task, step in steps if step.is_left_to_others}
    due = [(task, step) for task, step in steps if not step.is_left_to_others]
    if any(not progress.waiting.get(task) for task, _ in due):
        sync_shared_files(context, wait_until_stable=True)  # Save pending local edits first.
    for task_id, step in due:
        if warning := _take_step(context, task_id, step):
            waiting[task_id] = warning
            if warning != progress.waiting.get(task_id):
                context.emit("warning", warning, task_id)
    # Another device may have taken the step for a task that is done.
    changed = {task for task, _ in due} | {task.id for task in tasks if task.state == "done"}
    if changed - waiting.keys():
        sync_shared_files(context, wait_until_stable=True)
    return waiting


def _take_step(context: Context, task: str, step: EditStep) -> str:
    """Take `step` and say so, or return a warning."""
    from waggle.agents.runs.edit_offers import format_edited_paths, take_edit_step

    verb = "reverted" if step.reverts else "applied"
    subject = f"the edits of {sanitize_line(step.candidate.name, 60)} to shared files"
    name = shorten_id(step.candidate.id)
    if step.needs_person:
        accept = f"waggle task done {shorten_id(task)} --result {name}"
        return (
            f"waggle has not applied {subject} yet (candidate {name}), because only invited "
            f"workers have accepted them. To apply them, run `{accept}`."
        )
    try:
        paths = take_edit_step(context.space, step.candidate.id, step.number, context.agent)
    except WaggleError as error:
        return (
            f"waggle has not {verb} {subject} yet (candidate {name}), and will try again with the "
            f"next command. The error was: {error.message}. {error.next_step}"
        )
    if paths:
        context.emit("notice", f"waggle {verb} {subject}: {format_edited_paths(paths)}", task)
    return ""


# --- `apply`, which the log does not record ------------------------------------------------------


def apply_shared_edits(context: Context, candidate: str, *, has_changed_files: bool) -> list[str]:
    """Save the edits of `candidate` once, and return their paths. Errors only warn."""
    from waggle.agents.runs.edit_offers import read_edit_state

    state = read_edit_state(context.space.read_snapshot(), candidate)
    if state.may_be_undone and has_changed_files:  # so an earlier version has undone the apply
        return _take_step_by_hand(context, candidate, 0)
    if state.is_applied:
        return []
    return _take_step_by_hand(context, candidate, state.steps)


def revert_shared_edits(context: Context, task: str, candidate: str) -> list[str]:
    """Revert the edits of `candidate` unless it has landed, and return the paths."""
    from waggle.agents.runs.edit_offers import read_edit_state
    from waggle.workqueue.decisions.accepted_edits import find_landing

    view = context.space.read_snapshot()
    state = read_edit_state(view, candidate)
    if not state.is_applied or find_landing(view, task, candidate):
        return []
    return _take_step_by_hand(context, candidate, state.steps)


def _take_step_by_hand(context: Context, candidate: str, step: int) -> list[str]:
    from waggle.agents.runs.edit_offers import list_offers, take_edit_step

    if not list_offers(context.space.read_snapshot(), candidate):
        return []
    sync_shared_files(context, wait_until_stable=True)  # Save pending local edits first.
    try:
        paths = take_edit_step(context.space, candidate, step, context.agent)
    except WaggleError as error:
        verb = "reverted" if step % 2 else "applied"
        retry = (
            ""
            if step % 2
            else f" Then run `waggle apply {shorten_id(candidate)}` again to apply them."
        )
        message = (
            f"The candidate's edits to shared files were not {verb}: {error.message}. "
            f"{error.next_step}"
        )
        context.emit("warning", message + retry)
        return []
    sync_shared_files(context, wait_until_stable=True)
    return paths
