"""Holds an effect whose imports left it unclear what it depends on.

The importing device may not know that an assignee is an effect, so it only records what it found.
The device that offers the effect draws the consequences.
"""

from __future__ import annotations

import sqlite3

from waggle.base.utils.ids import get_writer_replica
from waggle.base.utils.text import format_truncated_list, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.effect_tasks import (
    build_effect_key,
    list_all_dependencies,
)
from waggle.core.state.task_entries import DEPENDS_MAX, SUPERSEDED_MAX, TaskEdit
from waggle.core.state.task_lists import list_tasks_with_file_id
from waggle.core.state.tasks import Task, list_tasks_by_id, read_dependency_gaps, read_task_fields
from waggle.workqueue.effects.rule import EffectDecision, hold_effect
from waggle.workqueue.integration.duplicate_tasks import find_duplicate_tasks
from waggle.workqueue.integration.line_copies import has_same_prerequisites, list_other_copies

_NAMES_SHOWN_MAX = 3
_NAME_CHARS_MAX = 40


def explain_unclear_dependencies(space: LocalSpace, task: Task) -> EffectDecision | None:
    """Return why the dependencies of `task` may be incomplete, if they may."""
    db = space.refresh_view()
    if rival := _find_rival_copy(space, task):
        return _explain_rival_copy(db, task, rival)
    return _explain_lost_dependencies(db, task) or _explain_unknown_dependencies(space, task)


def _explain_lost_dependencies(db: sqlite3.Connection, task: Task) -> EffectDecision | None:
    for other in (task, *list_tasks_by_id(db, list_all_dependencies(db, [task]))):
        if lost := read_dependency_gaps(db, other.id).lost:
            cause = (
                "This effect might run too early, because two devices imported different versions "
                f"of the task file. In one, task {shorten_id(other.id)} depended on "
                f"{_format_names(lost)}. The later import removed that dependency."
            )
            return hold_effect("lost_depends", cause, other.id)
    return None


def _explain_unknown_dependencies(space: LocalSpace, task: Task) -> EffectDecision | None:
    db = space.refresh_view()
    unknown = read_dependency_gaps(db, task.id).unknown
    if not unknown:
        return None
    reason = (
        f"This effect depends on {_format_names(unknown)}, but the imported task file had no task "
        "of that name."
    )
    for name in unknown[:_NAMES_SHOWN_MAX]:
        for earlier in _list_named_tasks(space, name)[-1:]:
            if _was_closed_first(db, earlier, task):
                reason += (
                    f" Task {shorten_id(earlier.id)} had that name, but does not count, because it "
                    "was closed before the import."
                )
    return hold_effect("unknown_depends", reason, task.id)


def build_dependency_link(space: LocalSpace, task: Task) -> TaskEdit | None:
    """Return an edit that makes `task` depend on those of its unknown tasks that have arrived."""
    db = space.refresh_view()
    gaps = read_dependency_gaps(db, task.id)
    depends = set(task.body.depends)
    still_unknown = []
    for name in gaps.unknown:
        named = _list_named_tasks(space, name)
        arrived = {other.id for other in named if not _was_closed_first(db, other, task)}
        depends.update(arrived)
        if not arrived:
            still_unknown.append(name)
    if len(still_unknown) == len(gaps.unknown) or len(depends) > DEPENDS_MAX:
        return None
    heads = read_task_fields(db, task.id, "depends")["depends"].heads
    return TaskEdit(
        task=task.id,
        over=tuple(head.id for head in heads)[:SUPERSEDED_MAX],
        depends=tuple(sorted(depends)),
        unknown_depends=tuple(still_unknown),
        lost_depends=gaps.lost,
    )


def _list_named_tasks(space: LocalSpace, name: str) -> list[Task]:
    """Return the tasks that were imported as `name` by a device that may order effects."""
    db = space.refresh_view()
    devices = space.read_snapshot().deciders
    named = [
        task for task in list_tasks_with_file_id(db, name) if get_writer_replica(task.by) in devices
    ]
    if len(named) < 2:
        return named
    duplicates = find_duplicate_tasks(space)
    return [task for task in named if task.id not in duplicates]


def _was_closed_first(db: sqlite3.Connection, other: Task, task: Task) -> bool:
    """Return whether `other` was closed before an import gave `task` its dependencies.

    Lists reuse their numbers, and a mistyped number is often that of an old, finished line.
    """
    if other.state == "open":
        return False
    closed_at = read_task_fields(db, other.id, "state")["state"].latest_head.at
    return closed_at < read_task_fields(db, task.id, "depends")["depends"].latest_head.at


def _find_rival_copy(space: LocalSpace, task: Task) -> Task | None:
    """Return a copy of the line of `task` that waits for other work, or would run separately."""
    db = space.refresh_view()
    copies = list_other_copies(space, task)
    if not copies:
        return None
    duplicates = find_duplicate_tasks(space)
    for copy in copies:
        shares_run = build_effect_key(copy) == build_effect_key(task)
        is_equal = shares_run and has_same_prerequisites(db, task, copy)
        if not is_equal and copy.id not in duplicates:
            return copy
    return None


def _explain_rival_copy(db: sqlite3.Connection, task: Task, rival: Task) -> EffectDecision:
    difference = (
        "Two devices imported this effect's line of the task file differently, so there are two "
        f"tasks for it. This one depends on {_describe_needs(db, task)}. The duplicate, task "
        f"{shorten_id(rival.id)}, depends on {_describe_needs(db, rival)}."
    )
    if rival.state == "done":
        return hold_effect(
            "done_copy",
            f"{difference} The duplicate is already done, so this task would run the effect a "
            "second time.",
            rival.id,
        )
    return hold_effect("rival_copy", difference, rival.id)


def _describe_needs(db: sqlite3.Connection, task: Task) -> str:
    names = sorted(f'"{other.body.title}"' for other in list_tasks_by_id(db, task.body.depends))
    names += [f"the unknown {name}" for name in read_dependency_gaps(db, task.id).unknown]
    return _format_names(tuple(names)) or "nothing"


def _format_names(names: tuple[str, ...]) -> str:
    return format_truncated_list(names, _NAMES_SHOWN_MAX, _NAME_CHARS_MAX)
