"""Remove the directories of tasks that have ended."""

from __future__ import annotations

import os
from collections.abc import Collection

from waggle.agents.runs import uncaptured_files
from waggle.utils.files import list_dir_if_present
from waggle.worktree import run_dirs

TASK_DIR_CHARS = 16
"""The length of the task id prefix that names the directory of its attempts."""


def remove_task_dirs(directory: str, finished_tasks: Collection[str]) -> None:
    """Remove the directories of finished tasks, unless they hold files that no candidate has."""
    for task in finished_tasks:
        path = os.path.join(directory, task[:TASK_DIR_CHARS])
        if not any(
            uncaptured_files.read_uncaptured_work(os.path.join(path, name))
            for name in list_dir_if_present(path)
        ):
            run_dirs.remove_run_dir(path)
