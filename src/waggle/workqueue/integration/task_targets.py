"""Read the targets of tasks from the log, without running git."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from waggle.base.utils.text import sanitize_line
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import list_tasks_by_id
from waggle.core.votes.candidates import list_landable
from waggle.workqueue.records.branch import read_landing_records
from waggle.workqueue.records.targets import Targets, read_targets
from waggle.workqueue.records.task_sets import filter_set_members


def load_targets(space: LocalSpace, tasks: Collection[str] | None = None) -> Targets:
    """Return what trusted devices have recorded about the targets of `tasks`, or of all tasks."""
    view = space.read_snapshot()
    return read_targets(view, tasks)


def find_task_target(space: LocalSpace, task: str) -> str:
    """Return the branch that `task` is meant for, or "" if it has none yet."""
    return load_targets(space, [task]).by_task.get(task, "")


def map_tasks_to_landings(space: LocalSpace) -> dict[str, set[str]]:
    """Return, for each task with a candidate, the branches that it has landed on or may have."""
    view = space.read_snapshot()
    records = read_landing_records(view)
    branches: dict[str, set[str]] = {}
    for candidate in list_landable(view):
        names = branches.setdefault(candidate.task, set())
        names.update(record.onto for record in records.get(candidate.id, ()) if record.onto)
    return branches


def count_tasks_of_other_targets(space: LocalSpace, onto: str) -> dict[str, int]:
    """Count the tasks that have yet to land on each target other than `onto`."""
    by_task = load_targets(space).by_task
    others = [task for task, name in by_task.items() if name not in {onto, ""}]
    if not others:
        return {}
    landings = map_tasks_to_landings(space)
    # The open tasks of a goal or a routine are reported with that, and many have nothing to land.
    in_sets = filter_set_members(space.read_snapshot(), others)
    others = [task for task in others if task in landings or task not in in_sets]
    unlanded = list_tasks_by_id(space.view.db, (task for task in others if not landings.get(task)))
    counts = Counter(
        by_task[task.id]
        for task in unlanded
        if task.visible and (task.state == "open" or (task.state == "done" and task.id in landings))
    )
    return dict(sorted(counts.items()))


def format_onto_option(onto: str) -> str:
    """Return what selects the branch `onto` at the end of a command line; nothing for ""."""
    import shlex  # imported lazily: every command on tasks loads this module

    return f" --onto {shlex.quote(sanitize_line(onto, len(onto)))}" if onto else ""
