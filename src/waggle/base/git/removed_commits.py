"""The commits that a history filter has removed from the logs, as far as this clone has noticed.

Git keeps them until they are pruned. They may contain what the filter removed, so they are neither
merged nor pushed in the meantime.
"""

from __future__ import annotations

from waggle.base.git.subprocess_git import MissingObjectError
from waggle.base.utils import local_files


class RemovedCommitError(MissingObjectError):
    """A commit counts as missing, as it is in a fresh clone, although git may still have it."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.message = (
            f"commit {name[:12]}, which held an agent's change, can no longer be used, because it "
            "was removed from waggle's log when the git history was rewritten"
        )
        self.next_step = "Run `waggle work` or a new race to have an agent redo the task."


def load_removed_commits(store_dir: str) -> set[str]:
    return local_files.REMOVED_COMMITS.load(store_dir, set[str]) or set()


def record_removed_commits(store_dir: str, commits: set[str]) -> None:
    """Durably add `commits` to the removed ones. The caller must hold the commit lock."""
    known = load_removed_commits(store_dir)
    if not commits <= known:
        local_files.REMOVED_COMMITS.save(store_dir, sorted(known | commits))
