"""What the goals in progress add to a worker's configuration."""

from __future__ import annotations

import os
from collections.abc import Sequence

from msgspec import Struct

from waggle.base.utils import local_files
from waggle.base.utils.files import list_dir_if_present, read_saved_file
from waggle.core.log.space import LocalSpace
from waggle.workqueue.integration.goal_runs import (
    list_expected_failures,
    list_guarded_commits,
    list_open_goals,
)


class GoalNeeds(Struct, frozen=True, kw_only=True):
    """A worker builds its configuration again when these change."""

    expected_failures: tuple[str, ...] = ()
    readable: tuple[str, ...] = ()


def read_goal_needs(space: LocalSpace) -> GoalNeeds:
    """Return what the goals need now."""
    return GoalNeeds(
        expected_failures=list_expected_failures(space), readable=_list_readable_paths(space)
    )


def save_readable_paths(store_dir: str, first_question: str, paths: Sequence[str]) -> None:
    """Let this clone's workers read `paths` for a goal. No entry of a log may grant access."""
    local_files.GOAL_PATHS.save(store_dir, paths, first_question)


def load_readable_paths(store_dir: str, first_question: str) -> tuple[str, ...]:
    """Return the paths that were saved for a goal, as far as they still exist."""
    path = local_files.GOAL_PATHS.get_path(store_dir, first_question)
    saved = read_saved_file(
        path, list[str], "give `waggle work` access to the paths that the goal's test reads"
    )
    return tuple(filter(os.path.exists, saved or ()))


def _list_readable_paths(space: LocalSpace) -> tuple[str, ...]:
    if not list_dir_if_present(local_files.GOAL_PATHS.get_dir(space.store_dir)):
        return ()
    goals = [*list_open_goals(space.read_snapshot()), *list_guarded_commits(space)]
    paths = (load_readable_paths(space.store_dir, goal.first_question) for goal in goals)
    return tuple(sorted(set().union(*paths)))
