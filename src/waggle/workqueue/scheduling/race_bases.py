"""Find the races that started from commits which a target lacks, and so are not meant for it."""

from __future__ import annotations

from collections.abc import Collection
from functools import cache

from waggle.agents.records.runs import list_race_tasks
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import list_tasks_by_id
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration.model import QueueState
from waggle.workqueue.integration.target import Target


def find_races_outside_target(
    space: LocalSpace, queue: QueueState, target: Target, placed: Collection[str]
) -> dict[str, str]:
    """Return the base of each race of `queue` that started from a commit that `target` lacks.

    Such a race may be about a private branch. The `placed` tasks already have a target, and are
    left out, as are those that a worker has attempted and those that have nothing to land.
    """
    db = space.read_snapshot().db
    races = list_race_tasks(db).intersection(queue.tasks).difference(placed)
    landable = {item.task for item in queue.candidates.values() if item.is_acceptable}

    @cache
    def is_on_target(commit: str) -> bool:
        return open_common_git(space.repository).is_ancestor(commit, target.commit)

    bases = {}
    for stored in list_tasks_by_id(db, races):
        task, base = queue.tasks[stored.id], stored.body.base
        is_finished = task.dropped or (task.done_manually and task.id not in landable)
        if is_finished or task.wants_answer:  # an answer serves every branch
            continue
        if base and not is_on_target(base):
            bases[task.id] = base
    return bases
