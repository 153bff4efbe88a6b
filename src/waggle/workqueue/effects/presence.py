"""Finds out whether a commit still contains a change.

For the merge queue a landing is final, even after `git revert`. An effect acts on the files, so it
has to know more. A change that later commits have only edited is still present.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Literal

from msgspec import Struct

from waggle.base.git.locate import Repository
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration.branch import parse_trailers
from waggle.workqueue.integration.commit_message import CANDIDATE_TRAILER

ChangePresence = Literal["present", "reverted", "missing"]
_REVERT_NOTE = re.compile(r"^This reverts commit ([0-9a-f]{40,64})", re.MULTILINE)


class CandidateChange(Struct, frozen=True):
    """The change of a candidate."""

    candidate: str
    base: str
    commit: str


class ChangeFinder(Struct, frozen=True):
    """Looks for changes in the commit `tip`."""

    repository: Repository
    merge_cache: MergeCache
    tip: str

    def find_change(
        self, change: CandidateChange, successors: Collection[str] = ()
    ) -> ChangePresence:
        """Return what became of `change`. The candidates `successors` are allowed to undo it."""
        if self._has_all(self.tip, change):
            return "present"
        presence: ChangePresence = "missing"
        deciding_commit = ""
        is_superseded = False
        for commit, message in self._list_commits_since(change.base):
            landed = {name for key, name in parse_trailers(message) if key == CANDIDATE_TRAILER}
            # Only the message identifies a revert whose conflicts a person has resolved.
            undoes_last_step = deciding_commit in _REVERT_NOTE.findall(message)
            if presence != "present":
                if undoes_last_step or change.candidate in landed or self._has_all(commit, change):
                    presence, deciding_commit = "present", commit
            elif undoes_last_step or (not is_superseded and self.lacks_all(commit, change)):
                is_superseded = not landed.isdisjoint(successors)
                if not is_superseded:
                    presence, deciding_commit = "reverted", commit
        return presence

    def lacks_all(self, commit: str, change: CandidateChange) -> bool:
        """Return whether `commit` has no part of `change`."""
        tree = self.merge_cache.create_memory_tree(commit)
        return tree.merge_strictly(change.commit, change.base) == ()

    def _has_all(self, commit: str, change: CandidateChange) -> bool:
        tree = self.merge_cache.create_memory_tree(commit)
        return tree.merge_strictly(change.base, change.commit) == ()

    def _list_commits_since(self, base: str) -> list[tuple[str, str]]:
        """Return the commits that the branch has been at since `base`, with their messages."""
        options = ("--reverse", "--first-parent", "--ignore-missing", "--no-commit-header")
        output = open_common_git(self.repository).run_text(
            "rev-list", *options, "--format=%x00%H%n%B", self.tip, f"^{base}", "--"
        )
        records = (record.partition("\n") for record in output.split("\0")[1:])
        return [(commit, message) for commit, _, message in records]
