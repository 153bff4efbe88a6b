"""Find candidates in commits that do not name them, such as squash merges and cherry-picks."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import EMPTY_TREE
from waggle.base.utils.grouping import group_pairs
from waggle.isolation.merge.tree_merge import MergeCache, write_commits
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration.branch import Branch, build_branches
from waggle.workqueue.integration.history import History
from waggle.workqueue.integration.model import QueuedCandidate, QueueState
from waggle.workqueue.integration.remote_branches import run_transfer


class SquashFinder(Struct, frozen=True):
    """Compares the changes of a queue's candidates with the commits of its target."""

    repository: Repository
    merge_cache: MergeCache
    queue: QueueState
    history: History
    unreadable: set[str] = set()
    """The candidates that could not be compared with some commit, for lack of objects."""

    def find_squashes(self, tip: str, since: Mapping[str, str]) -> dict[str, str]:
        """Return the commit below `tip` that introduced each candidate, for those that one did.

        `since` maps the candidates to look for to a commit whose history need not be searched.
        Every later commit is searched, because a revert hides the change from the tip.
        """
        if not self.history.foreign_parents:
            return {}
        pending = [self.queue.candidates[item] for item, start in since.items() if start != tip]
        self.merge_cache.prefetch_diffs((item.base, item.commit) for item in pending)
        since = {item.id: since[item.id] for item in pending if self._list_paths(item)}
        found: dict[str, str] = {}
        finished_tasks: set[str] = set()
        wanted_by_commit = self._group_by_unsearched_commit(tip, since)
        for commit, parent in self.history.foreign_parents.items():
            wanted = [
                candidate
                for candidate in wanted_by_commit.get(commit, ())
                if candidate.task not in finished_tasks and candidate.id not in self.unreadable
            ]
            for candidate in self._fetch_and_list_introduced(commit, parent, wanted):
                if candidate.task not in finished_tasks:
                    found[candidate.id] = commit
                    finished_tasks.add(candidate.task)
        return found

    def _group_by_unsearched_commit(
        self, tip: str, since: Mapping[str, str]
    ) -> dict[str, list[QueuedCandidate]]:
        history = self.history
        git = open_common_git(self.repository)
        groups: dict[str, list[QueuedCandidate]] = {}
        for start, ids in group_pairs((start, item) for item, start in since.items()).items():
            unsearched = git.run_text("rev-list", "--ignore-missing", tip, f"^{start}").split()
            for commit in history.foreign_parents.keys() & unsearched:
                groups.setdefault(commit, []).extend(
                    self.queue.candidates[item]
                    for item in ids
                    if history.positions[commit] > history.reverted_at.get(item, -1)
                )
        return groups

    def _fetch_and_list_introduced(
        self, commit: str, parent: str, wanted: Sequence[QueuedCandidate]
    ) -> list[QueuedCandidate]:
        """Do what `_list_introduced` does, also in a partial clone that lacks the files."""
        with suppress(WaggleError):  # an object is missing
            return self._list_introduced(commit, parent, wanted)
        if self.merge_cache.is_read_only:
            self.unreadable.update(item.id for item in wanted)
            return []
        # git fetches what it needs for a diff.
        changes = [(parent or EMPTY_TREE, commit), *((item.base, item.commit) for item in wanted)]
        for change in changes:
            run_transfer(self.repository, os.environ, "diff-tree", "-r", "--numstat", *change)
        try:
            return self._list_introduced(commit, parent, wanted)
        except WaggleError:
            self.unreadable.update(item.id for item in wanted)
            return []

    def _list_introduced(
        self, commit: str, parent: str, wanted: Sequence[QueuedCandidate]
    ) -> list[QueuedCandidate]:
        """Return those of `wanted` that `commit` has and its `parent` lacks, in landing order."""
        suspects = [item for item in wanted if self._may_introduce(commit, parent, item)]
        suspects.sort(key=lambda item: (not item.is_eligible_for_branch, not item.chosen, item.at))
        alone = [item for item in suspects if self._adds(commit, parent, item.base, item.commit)]
        paths = set[str]().union(*map(self._list_paths, suspects))
        related = [item for item in wanted if not paths.isdisjoint(self._list_paths(item))]
        if parent and len(related) > max(1, len(alone)):
            return [*self._find_introduced_prefix(commit, parent, related), *alone]
        return alone

    def _find_introduced_prefix(
        self, commit: str, parent: str, candidates: Sequence[QueuedCandidate]
    ) -> list[QueuedCandidate]:
        """Queue `candidates` on `parent`, and return the longest prefix that `commit` has.

        A single candidate is no longer recognizable once a later one has changed the same lines.
        """
        task_ids = {item.task for item in candidates}
        tasks = {
            task.id: replace(task, depends=tuple(task_ids & {*task.depends}), dropped=False)
            for task in map(self.queue.tasks.__getitem__, task_ids)
        }
        queue = QueueState(tasks=tasks, candidates={item.id: item for item in candidates})
        # An earlier version, which kept any two insertions, may have built the squashed branch.
        _, current = build_branches(self.merge_cache, queue, parent, ())
        _, replayed = build_branches(self.merge_cache, queue, parent, (), is_replay=True)
        prefix = self._match_prefix(commit, parent, current)
        if replayed.commits != current.commits:
            prefix = max(prefix, self._match_prefix(commit, parent, replayed), key=len)
        return [queue.candidates[item] for item in prefix]

    def _match_prefix(self, commit: str, parent: str, branch: Branch) -> tuple[str, ...]:
        """Return the candidates of the longest prefix of `branch` that `commit` introduces."""
        tips = write_commits(self.repository, parent, [item.new_commit for item in branch.commits])
        for length in range(len(tips), 0, -1):
            if self._adds(commit, parent, parent, tips[length - 1].commit):
                return branch.candidates[:length]
        return ()

    def _may_introduce(self, commit: str, parent: str, candidate: QueuedCandidate) -> bool:
        """Return whether the files that `commit` touches make it worth a merge with `candidate`."""
        find_file = self.merge_cache.trees.find_file
        is_touched = False
        for path in self._list_paths(candidate):
            file = find_file(commit, path)
            if file is None:  # it may have been renamed
                is_touched = is_touched or find_file(candidate.base, path) is not None
            elif not parent or file != find_file(parent, path):
                is_touched = True
            elif file == find_file(candidate.base, path):
                return False
        return is_touched

    def _list_paths(self, candidate: QueuedCandidate) -> frozenset[str]:
        """Return the paths that `candidate` changes. A damaged one must not affect the others."""
        change = candidate.base, candidate.commit
        try:
            self.merge_cache.require_blobs(change)
            return self.merge_cache.get_changed_paths(*change)
        except WaggleError:
            self.unreadable.add(candidate.id)
            return frozenset()

    def _adds(self, commit: str, parent: str, before: str, after: str) -> bool:
        """Return whether `commit` has the change from `before` to `after`, but `parent` has not."""
        create_tree = self.merge_cache.create_memory_tree
        if create_tree(commit).merge_strictly(before, after) != ():
            return False
        return not parent or create_tree(parent).merge_strictly(before, after) != ()
