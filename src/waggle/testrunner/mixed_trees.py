"""Commits that mix the work of one commit with the test harness of another.

Everything is read from and written to git's object store; no work tree is touched. All methods
block, and may be called from several threads.
"""

from __future__ import annotations

import functools
import posixpath
import re
from collections.abc import Collection, Mapping, Sequence

from waggle.git.locate import Repository
from waggle.state.tasks import WorkPaths
from waggle.testrunner import checkout, path_classifier
from waggle.testrunner.changes import Change, ChangeSummary, Content
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.inspection.assertions import IMPLICIT_HELPERS
from waggle.testrunner.file_tree import FileTree
from waggle.worktree import commits

CACHED_COMMITS = 8
CACHED_BLOBS = 256
_STANDALONE_TEST = re.compile(
    "|".join(
        ecosystem.standalone_test_pattern
        for ecosystem in ECOSYSTEMS
        if ecosystem.standalone_test_pattern
    )
)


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
        self._get_blob = functools.lru_cache(CACHED_BLOBS)(self._read_blob)
        self._get_tree = functools.lru_cache(CACHED_COMMITS)(self._read_tree)
        self._get_change = functools.lru_cache(CACHED_COMMITS)(self._compare_commits)

    def summarize_change(self, base: str, commit: str) -> ChangeSummary:
        """Return what `commit` changes against `base`. Both are commit ids."""
        return self._get_change(base, commit).summarize()

    def build_mixed_commit(self, *, harness: str, work: str) -> str:
        """Return a commit with the harness of `harness` and everything else of `work`.

        It is `work` itself if the two have the same harness.
        """
        return self._write_commit(work, self._get_change(harness, work).build_old_harness_overlay())

    def build_tests_only_commit(self, base: str, commit: str) -> str:
        """Return a commit with the test files of `commit` and everything else of `base`."""
        return self._write_commit(base, self._get_change(base, commit).build_new_tests_overlay())

    def list_skippable_test_files(self, commit: str, keep: Collection[str]) -> list[str]:
        """Return the test files that can be emptied so that a run covers only `keep`.

        A file stays if a kept file or a test helper names it, directly or through another file,
        since that may be an import.
        """
        tree = self._get_tree(commit)
        standalone = {path for path in tree.paths if _STANDALONE_TEST.fullmatch(path)}
        others = {path for path in standalone.difference(keep) if tree.is_regular_file(path)}
        helpers = [
            path
            for path in tree.paths - standalone
            if posixpath.splitext(path)[1] in path_classifier.SOURCE_SUFFIXES
            and (path_classifier.is_test_path(path) or _get_module_name(path) in IMPLICIT_HELPERS)
            and _is_in_or_above_test_dir(path, keep)
        ]
        pending = [*keep, *helpers]
        while pending and others:
            names = set(re.findall(r"[\w-]+(?:\.(?:test|spec))?", tree.read_text(pending.pop())))
            named = {path for path in others if _get_module_name(path) in names}
            others -= named
            pending += named
        return sorted(others)

    @functools.cached_property
    def _installed_modules(self) -> frozenset[str]:
        root = self._repository.work_tree
        module_sets = (
            ecosystem.list_installed_modules(root, self._commands, self._environ)
            for ecosystem in ECOSYSTEMS
        )
        return frozenset().union(*filter(None, module_sets))

    def _read_blob(self, blob: str) -> bytes:
        return commits.read_blobs(self._repository, [blob])[blob]

    def _read_tree(self, commit: str) -> FileTree:
        return FileTree(checkout.read_tree_entries(self._repository, commit), self._get_blob)

    def _compare_commits(self, base: str, commit: str) -> Change:
        before, after = self._get_tree(base), self._get_tree(commit)
        return Change(before, after, self._commands, self._work_paths, self._installed_modules)

    def _write_commit(self, parent: str, files: Mapping[str, Content]) -> str:
        if not files:
            return parent
        tree = checkout.write_tree(self._repository, parent, files)
        return commits.commit_tree(self._repository, tree, parent, "Mixed tree for a test run")


def _get_module_name(path: str) -> str:
    return posixpath.splitext(posixpath.basename(path))[0]


def _is_in_or_above_test_dir(helper: str, tests: Collection[str]) -> bool:
    """Return whether `helper` is in the directory of one of `tests`, or in one above it."""
    directory = posixpath.join(posixpath.dirname(helper), "")
    return any(test.startswith(directory) for test in tests)
