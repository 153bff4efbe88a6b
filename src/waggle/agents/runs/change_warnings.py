"""The warnings that a candidate gets for what its change contains."""

from __future__ import annotations

from collections.abc import Iterator

from waggle.base.git.locate import Repository
from waggle.base.utils.text import format_count
from waggle.core.state.tasks import Task
from waggle.core.votes.warning_list import STRAY_FILES_START
from waggle.isolation.worktree import capture
from waggle.isolation.worktree.commits import format_paths
from waggle.testrunner.changes.checkout import count_removed_test_files
from waggle.testrunner.changes.stray_files import list_leftovers, load_stray_files


def iter_change_warnings(
    repository: Repository, base: str, commit: str, task: Task
) -> Iterator[str]:
    """Yield the warnings about the change from `base` to `commit`, made for `task`."""
    if local_lfs_files := capture.list_changed_lfs_files(repository, base, commit):
        yield (
            "The change has Git LFS files whose content other devices get only after the device "
            f"that made it has synced: {format_paths(local_lfs_files)}."
        )
    if removed_count := count_removed_test_files(repository, base, commit):
        yield f"The change removes {format_count(removed_count, 'test file')}."
    if leftovers := list_leftovers(load_stray_files(repository, base, commit, task)):
        yield (
            f"{STRAY_FILES_START} that look like leftovers, such as backups or logs: "
            f"{format_paths(leftovers)}."
        )
