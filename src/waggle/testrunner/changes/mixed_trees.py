"""Commits that mix the work of one commit with the test harness of another.

Everything is read from and written to git's object store; no work tree is touched. All methods
block, and may be called from several threads.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable, Mapping, Sequence

from waggle.base.git.locate import Repository
from waggle.core.state.tasks import WorkPaths
from waggle.isolation.worktree import commits
from waggle.testrunner.changes import checkout
from waggle.testrunner.changes.file_tree import FileTree
from waggle.testrunner.changes.summary import ChangeSummary, Content, TreeChange
from waggle.testrunner.ecosystems.placeholders import add_placeholders

CACHED_COMMITS = 8


class TreeMixer:
    """Summarizes changes and builds mixed trees for one set of test commands and work paths."""

    def __init__(
        self,
        repository: Repository,
        commands: Sequence[str],
        work_paths: WorkPaths,
        environ: Mapping[str, str],
    ) -> None:
        self._repository = repository
        self._commands = tuple(commands)
        self._work_paths = work_paths
        self._environ = environ
        self._written: dict[tuple[object, ...], str] = {}
        self.get_tree = functools.lru_cache(CACHED_COMMITS)(self._read_tree)
        self._get_change = functools.lru_cache(CACHED_COMMITS)(self._compare_commits)

    def summarize_change(self, base: str, commit: str) -> ChangeSummary:
        """Return what `commit` changes against `base`. Both are commit ids."""
        return self._get_change(base, commit).summarize()

    def build_mixed_commit(self, *, harness: str, work: str) -> str:
        """Return a commit with the harness of `harness` and everything else of `work`.

        It is `work` itself if the two have the same harness.
        """
        return self._write_commit(work, self._get_change(harness, work).build_old_harness_overlay())

    def replace_tests(self, commit: str, tests: str, omitted: Iterable[str] = ()) -> str:
        """Return `commit` with the test files of the commit `tests`, except the `omitted` ones."""
        overlay = self._get_change(commit, tests).build_new_tests_overlay()
        return self._write_commit(commit, overlay | dict.fromkeys(omitted))

    def build_tests_only_commit(self, base: str, commit: str) -> str:
        """Return a commit with the test files of `commit` and everything else of `base`.

        The names that those tests import from the change exist in it as placeholders. A test then
        fails there because it uses the change, and not because its file does not load.
        """
        tests = self._get_change(base, commit).build_new_tests_overlay()
        return self._write_over_base(base, self._build_placeholders(base, commit) | tests)

    def build_placeholders_commit(self, base: str, commit: str) -> str:
        """Return `base` with only those placeholders, which is `base` itself if there are none."""
        return self._write_over_base(base, self._build_placeholders(base, commit))

    def _build_placeholders(self, base: str, commit: str) -> dict[str, Content]:
        tests = self._get_change(base, commit).build_new_tests_overlay()
        before, after = self.get_tree(base), self.get_tree(commit)
        test_text = "\n".join(map(after.read_text, after.prefetch(tests)))
        sources = {
            path: add_placeholders(path, before.read_bytes(path), after.read_bytes(path), test_text)
            for path in before.prefetch(after.prefetch(before.list_changed_paths(after)))
            if path not in tests
            and after.is_regular_file(path)
            and (path not in before.paths or before.is_regular_file(path))
        }
        return {path: text for path, text in sources.items() if text is not None}

    def _write_over_base(self, base: str, files: dict[str, Content]) -> str:
        for path in checkout.find_conflicting_new_files(self.get_tree(base).files, files):
            del files[path]
        return self._write_commit(base, files)

    @functools.cached_property
    def _installed_modules(self) -> frozenset[str]:
        return checkout.list_installed_modules(self._repository, self._commands, self._environ)

    def _read_tree(self, commit: str) -> FileTree:
        read_blobs = functools.partial(commits.read_blobs, self._repository)
        files = checkout.read_tree_entries(self._repository, commit)
        present = checkout.read_present_entries(self._repository, commit)
        return FileTree(files, read_blobs, None if present is files else present)

    def _compare_commits(self, base: str, commit: str) -> TreeChange:
        before, after = self.get_tree(base), self.get_tree(commit)
        return TreeChange(before, after, self._commands, self._work_paths, self._installed_modules)

    def _write_commit(self, parent: str, files: Mapping[str, Content]) -> str:
        if not files:
            return parent
        key = (parent, *files.items())
        if key not in self._written:
            tree = checkout.write_tree(self._repository, parent, files)
            message = "Mixed tree for a test run"
            self._written[key] = commits.commit_tree(self._repository, tree, parent, message)
        return self._written[key]
