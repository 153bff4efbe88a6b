"""What a candidate changes: its work, its test harness, and what in them deserves a review.

Pure: file contents come from the two `FileTree` arguments.
"""

from __future__ import annotations

import posixpath
from collections import Counter
from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.globs import matched
from waggle.exam import layout, work
from waggle.exam.ecosystems.inspection.comments import differs_only_in_comments
from waggle.exam.ecosystems.inspection.inline_tests import (
    extract_inline_tests,
    transplant_inline_tests,
)
from waggle.exam.ecosystems.project import folders_of
from waggle.exam.file_tree import FileTree
from waggle.exam.layout import TreeEntry
from waggle.state.tasks import WorkPaths
from waggle.worktree.commits import readable

Content = TreeEntry | bytes | None
"""What a tree has at a path: an existing blob, new content, or nothing."""


class ChangeSummary(Struct, frozen=True, kw_only=True):
    """The paths that a change touches, sorted by what they mean for its verdict."""

    code: tuple[str, ...] = ()
    """Work whose behaviour may change: source, data beside source, and dependencies."""
    harness: tuple[str, ...] = ()
    """Changed paths that are not work, or not only work, and that could affect a test run."""
    test_files: tuple[str, ...] = ()
    """The tests and test data within `harness`, including source whose inline tests changed."""
    edited_tests: tuple[str, ...] = ()
    """Existing test files that are edited or deleted, but not those that only moved."""
    rewritten_tests: tuple[str, ...] = ()
    """The edited tests in which existing lines change or go."""
    opened_tests: tuple[str, ...] = ()
    """Paths that would be harness had the task not opened them.

    They are in no other field, except in `code` if the file also holds work that changed.
    """
    runner_settings: tuple[str, ...] = ()
    """Files that the test command runs, settings that it uses, and protected paths."""
    lost_assertions: int = 0
    """The net number of assertions removed from `test_files`."""


class PathChange(Struct, frozen=True, kw_only=True):
    """What the change of one path means."""

    mixed: Content
    """The path's content in a tree with the old harness and the new work."""
    is_code: bool = False
    is_harness: bool = False
    is_test: bool = False
    has_inline_tests: bool = False
    is_runner_setting: bool = False
    is_opened: bool = False


class Change:
    """The difference between two trees, split into work and harness."""

    def __init__(
        self,
        before: FileTree,
        after: FileTree,
        commands: Sequence[str],
        bounds: WorkPaths,
        installed: frozenset[str] = frozenset(),
    ) -> None:
        self._before, self._after, self._bounds = before, after, bounds
        self._classifier = _build_classifier(before, after, commands, bounds, installed)
        self._paths = {path: self._classify(path) for path in before.list_changed_paths(after)}
        mixed = {path: change.mixed for path, change in self._paths.items()}
        kept = {
            path: content for path, content in mixed.items() if content != before.files.get(path)
        }
        for path in layout.find_obstructed_paths(before.files, kept):
            self._paths[path] = replace(self._paths[path], mixed=None, is_harness=True)

    def summarize(self) -> ChangeSummary:
        """Return the changed paths by meaning, and the number of assertions lost."""

        def select(flag: str) -> list[str]:
            return [path for path, change in self._paths.items() if getattr(change, flag)]

        tests = select("is_test")
        edited = self._find_edited_tests(tests)
        return ChangeSummary(
            code=_make_readable(select("is_code")),
            harness=_make_readable(select("is_harness")),
            test_files=_make_readable(tests),
            edited_tests=_make_readable(edited),
            rewritten_tests=_make_readable([path for path in edited if self._is_rewritten(path)]),
            opened_tests=_make_readable(select("is_opened")),
            runner_settings=_make_readable(select("is_runner_setting")),
        )

    def list_old_harness(self) -> dict[str, Content]:
        """Return what to write over the new tree to give it the old harness."""
        return {
            path: change.mixed
            for path, change in self._paths.items()
            if change.mixed != self._after.files.get(path)
        }

    def list_new_tests(self) -> dict[str, Content]:
        """Return what to write over the old tree to give it the new test files."""
        files: dict[str, Content] = {}
        for path, change in self._paths.items():
            if not change.has_inline_tests:
                if change.is_test or (change.is_opened and work.is_test(path)):
                    files[path] = self._after.files.get(path)
            elif self._before.is_regular(path) and self._after.is_regular(path):
                old, new = self._read_versions(path)
                files[path] = transplant_inline_tests(path, tests=new, code=old)
        for path in layout.find_obstructed_paths(self._before.files, files):
            del files[path]
        return files

    def _read_versions(self, path: str) -> tuple[bytes, bytes]:
        return self._before.read_bytes(path), self._after.read_bytes(path)

    def _classify(self, path: str) -> PathChange:
        old, new = self._before.files.get(path), self._after.files.get(path)
        if matched([path], self._bounds.closed):
            return PathChange(
                mixed=old, is_harness=True, is_test=work.is_test(path), is_runner_setting=True
            )
        change = self._classify_by_kind(path)
        if not change.is_harness or not matched([path], self._bounds.opened):
            return change
        return PathChange(
            mixed=new,
            is_code=change.is_code,
            has_inline_tests=change.has_inline_tests,
            is_opened=True,
        )

    def _classify_by_kind(self, path: str) -> PathChange:
        old, new = self._before.files.get(path), self._after.files.get(path)
        kind = layout.classify_path(self._classifier, path, old, new)
        is_setting = kind != "test" and path in self._classifier.led_to
        is_setting |= posixpath.basename(path) == "conftest.py"
        if kind == "work" and not is_setting:
            return self._classify_work(path)
        if kind == "merge":
            return self._classify_manifest(path, is_setting=False)
        if old and new and self._is_comment_edit(path):
            return PathChange(mixed=new)
        if not is_setting and path.startswith(".github/"):
            return PathChange(mixed=new)
        return PathChange(
            mixed=old, is_harness=True, is_test=kind == "test", is_runner_setting=is_setting
        )

    def _classify_work(self, path: str) -> PathChange:
        entry = self._after.files.get(path)
        if work.is_prose(path, self._classifier.source_folders):
            return PathChange(mixed=entry, is_code=path in self._classifier.searched)
        if posixpath.splitext(path)[1].lower() not in work.SOURCE:
            return PathChange(mixed=entry, is_code=True)
        old, new = self._read_versions(path)
        tests = extract_inline_tests(path, old), extract_inline_tests(path, new)
        if tests[0] == tests[1] or (
            path.endswith(".rs") and differs_only_in_comments(path, *tests)
        ):
            return PathChange(mixed=entry, is_code=not self._is_comment_edit(path))
        mixed = transplant_inline_tests(path, tests=old, code=new)
        code = (transplant_inline_tests(path, tests=b"", code=text) for text in (old, new))
        return PathChange(
            mixed=mixed if entry and mixed != new else entry,
            is_code=not differs_only_in_comments(path, *code),
            is_harness=True,
            is_test=True,
            has_inline_tests=True,
        )

    def _classify_manifest(self, path: str, *, is_setting: bool) -> PathChange:
        old_entry, new_entry = self._before.files.get(path), self._after.files.get(path)
        if new_entry is None:
            return PathChange(
                mixed=old_entry, is_code=True, is_harness=True, is_runner_setting=is_setting
            )
        old, new = self._read_versions(path)
        merged = work.merge_manifest(path, old if old_entry else None, new)
        mixed = new_entry if merged == new else old_entry if merged in {old, None} else merged
        return PathChange(
            mixed=mixed,
            is_code=mixed != old_entry,
            is_harness=is_setting or mixed != new_entry,
            is_runner_setting=is_setting,
        )

    def _is_comment_edit(self, path: str) -> bool:
        """Return whether only comments change in `path`, which may be new but not deleted."""
        old, new = self._before.files.get(path), self._after.files.get(path)
        if new is None or not self._after.is_regular(path) or (old and old.mode != new.mode):
            return False
        if path in self._classifier.searched:  # the command reads its text, comments included
            return False
        return differs_only_in_comments(path, *self._read_versions(path))

    def _find_edited_tests(self, tests: Sequence[str]) -> list[str]:
        """Return the `tests` that existed and did not merely move."""
        before, after = self._before.files, self._after.files
        arrivals = Counter(after[path] for path in tests if path not in before)
        edited = []
        for path in tests:
            if path not in before:
                continue
            if path not in after and arrivals[before[path]] > 0:
                arrivals[before[path]] -= 1
            elif not self._paths[path].has_inline_tests or self._read_tests(self._before, path):
                edited.append(path)
        return edited

    def _read_tests(self, tree: FileTree, path: str) -> bytes:
        content = tree.read_bytes(path)
        return (
            extract_inline_tests(path, content) if self._paths[path].has_inline_tests else content
        )

    def _is_rewritten(self, path: str) -> bool:
        """Return whether the old lines of `path` are not all still there, in their order."""
        if not self._after.is_regular(path):
            return True
        remaining = iter(self._read_tests(self._after, path).splitlines())
        lines = self._read_tests(self._before, path).splitlines()
        return not all(line in remaining for line in lines if line.strip())


def _build_classifier(
    before: FileTree,
    after: FileTree,
    commands: Sequence[str],
    bounds: WorkPaths,
    installed: frozenset[str],
) -> work.PathClassifier:
    """Return the old tree's classifier, for which data in a wholly new package is work too."""
    protected = WorkPaths(closed=bounds.closed)
    classifier = layout.classifier_of(
        commands, before.paths, before.read_text, protected, installed
    )
    added = work.source_folders(after.paths - before.paths)
    if added:
        added -= {folder for path in before.paths for folder in folders_of(path)}
    return replace(classifier, source_folders=classifier.source_folders | added)


def _make_readable(paths: Sequence[str]) -> tuple[str, ...]:
    return tuple(map(readable, paths))
