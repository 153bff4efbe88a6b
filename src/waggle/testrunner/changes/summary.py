"""What a candidate changes: its work, its test harness, and what in them deserves a review.

Pure: file contents come from the two `FileTree` arguments.
"""

from __future__ import annotations

import difflib
import functools
import posixpath
import re
from collections import Counter
from collections.abc import Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.utils.globs import filter_matching_paths, filter_protected_paths
from waggle.core.state.tasks import WorkPaths
from waggle.isolation.worktree.commits import to_display_path
from waggle.testrunner.changes import checkout, path_classifier
from waggle.testrunner.changes.checkout import TreeEntry
from waggle.testrunner.changes.command_trace import trace_commands
from waggle.testrunner.changes.file_tree import FileTree
from waggle.testrunner.changes.mutated_tests import list_test_names, split_into_tests
from waggle.testrunner.ecosystems.inspection import assertions, inline_tests, tools
from waggle.testrunner.ecosystems.inspection.comments import (
    differs_only_in_comments,
    has_known_comment_syntax,
)
from waggle.testrunner.ecosystems.inspection.runners import holds_tests
from waggle.testrunner.ecosystems.inspection.settings import list_changed_keys
from waggle.testrunner.ecosystems.project_files import collect_parent_dirs

_IMPORT = re.compile(rb"(?m)^(?:import|from|use) [^\n;({]*(?:[({][^(){}]*[)}][^\n;]*)?;?")
Content = TreeEntry | bytes | None
"""What a tree has at a path: an existing blob, new content, or nothing."""


class ChangeSummary(Struct, frozen=True, kw_only=True):
    """The paths that a change touches, sorted by what they mean for its verdict."""

    code: tuple[str, ...] = ()
    """Work whose behavior may change: source, data beside source, and dependencies."""
    harness: tuple[str, ...] = ()
    """Changed paths that are not work, or not only work, and that could affect a test run."""
    test_files: tuple[str, ...] = ()
    """The tests and test data within `harness`, including source whose inline tests changed."""
    edited_tests: tuple[str, ...] = ()
    """Existing test files that are edited or deleted, but not those that only moved."""
    extended_tests: tuple[str, ...] = ()
    """Those of them that only gained tests. They are judged like the others."""
    edited_cases: Mapping[str, tuple[str, ...]] = {}
    """For each of those files that declares tests, the names of the tests that lose a line."""
    new_tests: Mapping[str, tuple[str, ...]] = {}
    """The new files that hold tests, each with the names of those that waggle can recognize."""
    opened_tests: tuple[str, ...] = ()
    """Paths that would be harness had the task not opened them.

    They are in no other field, except in `code` if the file also holds work that changed.
    """
    runner_settings: tuple[str, ...] = ()
    """Files that the test command runs, settings that it uses, and protected paths."""
    lost_assertions: int = 0
    """The net number of assertions removed from `test_files`."""


class ClassifiedPath(Struct, frozen=True, kw_only=True):
    """What the change of one path means."""

    mixed: Content
    """The path's content in a tree with the old harness and the new work."""
    is_code: bool = False
    is_harness: bool = False
    is_test: bool = False
    has_inline_tests: bool = False
    is_runner_setting: bool = False
    is_opened: bool = False


class TreeChange:
    """The difference between two trees, split into work and harness."""

    def __init__(
        self,
        before: FileTree,
        after: FileTree,
        commands: Sequence[str],
        work_paths: WorkPaths,
        installed: frozenset[str] = frozenset(),
    ) -> None:
        self._before, self._after, self._bounds = before, after, work_paths
        self._classifier = _build_classifier(before, after, commands, work_paths, installed)
        self._traces = old, new = [
            trace_commands(tree, tuple(commands)) for tree in (before, after)
        ]
        script = f"{old.text}\n{new.text}"
        self._tools = tools.ToolSettings(script, old.directories | new.directories)
        settings = map(before.read_text, inline_tests.DOCTEST_SETTINGS)
        self._runs_doctests = inline_tests.runs_doctests(script, settings)
        paths = before.prefetch(after.prefetch(before.list_changed_paths(after)))
        self._paths = {path: self._classify_path(path) for path in paths}
        mixed = {path: change.mixed for path, change in self._paths.items()}
        changed = {
            path: content for path, content in mixed.items() if content != before.files.get(path)
        }
        for path in checkout.find_conflicting_new_files(before.files, changed):
            self._paths[path] = replace(self._paths[path], mixed=None, is_harness=True)

    def summarize(self) -> ChangeSummary:
        """Return the changed paths by meaning, and the number of assertions lost."""

        def select_paths(flag: str) -> list[str]:
            return [path for path, change in self._paths.items() if getattr(change, flag)]

        tests = select_paths("is_test")
        edited = self._find_edited_tests(tests)
        return ChangeSummary(
            code=_to_display_paths(select_paths("is_code")),
            harness=_to_display_paths(select_paths("is_harness")),
            test_files=_to_display_paths(tests),
            edited_tests=_to_display_paths(edited),
            extended_tests=_to_display_paths([*filter(self._only_gains_tests, edited)]),
            edited_cases={
                to_display_path(path): names
                for path in edited
                if (names := self._list_edited_cases(path)) is not None
            },
            new_tests=self._find_new_tests([*tests, *select_paths("is_opened")]),
            opened_tests=_to_display_paths(select_paths("is_opened")),
            runner_settings=_to_display_paths(select_paths("is_runner_setting")),
            lost_assertions=self._count_lost_assertions(tests),
        )

    def build_old_harness_overlay(self) -> dict[str, Content]:
        """Return what to write over the new tree to give it the old harness."""
        return {
            path: change.mixed
            for path, change in self._paths.items()
            if change.mixed != self._after.files.get(path)
        }

    def build_new_tests_overlay(self) -> dict[str, Content]:
        """Return what to write over the old tree to give it the new test files."""
        files: dict[str, Content] = {}
        for path, change in self._paths.items():
            if not change.has_inline_tests:
                if change.is_test or (change.is_opened and path_classifier.is_test_path(path)):
                    files[path] = self._after.files.get(path)
            elif self._before.is_regular_file(path) and self._after.is_regular_file(path):
                old, new = self._read_old_and_new_content(path)
                files[path] = inline_tests.transplant_tests(path, tests=new, code=old)
        for path in checkout.find_conflicting_new_files(self._before.files, files):
            del files[path]
        return files

    def _read_old_and_new_content(self, path: str) -> tuple[bytes, bytes]:
        return self._before.read_bytes(path), self._after.read_bytes(path)

    def _classify_path(self, path: str) -> ClassifiedPath:
        old, new = self._before.files.get(path), self._after.files.get(path)
        if filter_protected_paths([path], self._bounds.closed):
            return ClassifiedPath(
                mixed=old,
                is_harness=True,
                is_test=path_classifier.is_test_path(path),
                is_runner_setting=True,
            )
        change = self._classify_by_kind(path)
        if not change.is_harness or not filter_matching_paths([path], self._bounds.opened):
            return change
        return ClassifiedPath(
            mixed=new,
            is_code=change.is_code,
            has_inline_tests=change.has_inline_tests,
            is_opened=True,
        )

    def _classify_by_kind(self, path: str) -> ClassifiedPath:
        old, new = self._before.files.get(path), self._after.files.get(path)
        kind = checkout.classify_path(self._classifier, path, old, new)
        if any(path in trace.tests for trace in self._traces) and kind != "work":
            kind = "test"
        read = functools.partial(self._read_old_and_new_content, path)
        if (
            kind == "driver"
            and self._is_regular_file_edit(path)
            and tools.changes_only_dependencies(path, read)
        ):
            return ClassifiedPath(mixed=new, is_code=True)
        is_setting = self._changes_runner(path, kind)
        if kind == "merge":
            return self._classify_manifest(path, is_setting=is_setting)
        is_inert = not is_setting and kind != "test" and self._has_no_effect_on_run(path)
        if kind == "work" and not is_setting and not is_inert:
            return self._classify_work(path)
        if is_inert or (self._is_regular_file_edit(path) and self._is_cosmetic_harness_edit(path)):
            return ClassifiedPath(mixed=new)
        return ClassifiedPath(
            mixed=old, is_harness=True, is_test=kind == "test", is_runner_setting=is_setting
        )

    def _changes_runner(self, path: str, kind: path_classifier.PathKind) -> bool:
        """Return whether the change of `path` alters what the commands run, or their settings."""
        old, new = (trace.reached_parts.get(path) for trace in self._traces)
        if old is not None and new is not None:
            if old != new or not self._is_regular_file_edit(path):
                return True
        elif any(path in trace.scripts for trace in self._traces):
            return True
        return (
            self._tools.is_settings_file(path)
            or self._tools.changes_settings(
                path, functools.partial(self._read_old_and_new_content, path)
            )
            or (kind == "driver" and self._tools.replaces_runner(self._classifier, path))
        )

    def _is_cosmetic_harness_edit(self, path: str) -> bool:
        """Return whether only comments, or the layout of settings, change in `path`."""
        if path_classifier.is_test_data(path):  # its comments may be what is tested
            return False
        if self._tools.is_settings_file(path):
            return not list_changed_keys(path, *self._read_old_and_new_content(path))
        return self._is_comment_edit(path) and not self._changes_inline_tests(path)

    def _has_no_effect_on_run(self, path: str) -> bool:
        is_named = any(path in trace.text or path in trace.scripts for trace in self._traces)
        return self._tools.is_inert_file(path) and not is_named

    def _classify_work(self, path: str) -> ClassifiedPath:
        entry = self._after.files.get(path)
        if path_classifier.is_prose(path, self._classifier.source_dirs):
            if self._runs_doctests and self._changes_inline_tests(path):
                return ClassifiedPath(
                    mixed=self._before.files.get(path), is_harness=True, is_test=True
                )
            return ClassifiedPath(mixed=entry, is_code=path in self._classifier.searched_files)
        if posixpath.splitext(path)[1].lower() not in path_classifier.SOURCE_SUFFIXES:
            return ClassifiedPath(mixed=entry, is_code=True)
        if not self._changes_inline_tests(path):
            return ClassifiedPath(mixed=entry, is_code=not self._is_comment_edit(path))
        old, new = self._read_old_and_new_content(path)
        mixed = inline_tests.transplant_tests(path, tests=old, code=new)
        code = (inline_tests.transplant_tests(path, tests=b"", code=text) for text in (old, new))
        return ClassifiedPath(
            mixed=mixed if entry and mixed != new else entry,
            is_code=not differs_only_in_comments(path, *code),
            is_harness=True,
            is_test=True,
            has_inline_tests=True,
        )

    def _classify_manifest(self, path: str, *, is_setting: bool) -> ClassifiedPath:
        old_entry, new_entry = self._before.files.get(path), self._after.files.get(path)
        old, new = self._read_old_and_new_content(path)
        merged = (
            path_classifier.merge_manifest(path, old if old_entry else None, new)
            if new_entry
            else old
        )
        withheld = list_changed_keys(path, merged or b"", new)
        is_harness = is_setting or not self._tools.are_inert_keys(path, withheld)
        mixed: Content = new_entry
        if is_harness and merged != new:
            mixed = old_entry if merged in {old, None} else merged
        return ClassifiedPath(
            mixed=mixed,
            is_code=tools.has_program_affecting_key(path, list_changed_keys(path, old, new)),
            is_harness=is_harness,
            is_runner_setting=is_setting,
        )

    def _is_regular_file_edit(self, path: str) -> bool:
        """Return whether `path` is a regular file with the same mode in both trees."""
        old, new = self._before.files.get(path), self._after.files.get(path)
        return bool(old and new and old.mode == new.mode) and self._after.is_regular_file(path)

    def _changes_inline_tests(self, path: str) -> bool:
        return inline_tests.differ_in_tests(path, *self._read_old_and_new_content(path))

    def _count_lost_assertions(self, tests: Sequence[str]) -> int:
        if not any(path in self._before.paths for path in tests):
            return 0
        before, after = (
            {
                path: self._read_test_source(tree, path)
                for path in filter(assertions.can_count_assertions, tests)
                if not (self._paths[path].has_inline_tests and inline_tests.can_hold_doctests(path))
            }
            for tree in (self._before, self._after)
        )
        unchanged = [
            path
            for path in self._before.present_paths - self._paths.keys()
            if path_classifier.is_test_path(path)
        ]
        lost = assertions.count_lost_assertions(
            before, after, unchanged, self._before.read_bytes, self._before.prefetch
        )
        for path in filter(inline_tests.can_hold_doctests, tests if self._runs_doctests else ()):
            old, new = (
                inline_tests.count_doctests(path, text)
                for text in self._read_old_and_new_content(path)
            )
            lost += old - new
        return max(lost, 0)

    def _is_comment_edit(self, path: str) -> bool:
        """Return whether only comments change in `path`, which may be new but not deleted."""
        is_new = path not in self._before.paths and self._after.is_regular_file(path)
        if not has_known_comment_syntax(path) or not (is_new or self._is_regular_file_edit(path)):
            return False
        if (
            path in self._classifier.searched_files
        ):  # the command reads its text, including comments
            return False
        return differs_only_in_comments(path, *self._read_old_and_new_content(path))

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
            elif not self._paths[path].has_inline_tests or self._read_test_source(
                self._before, path
            ):
                edited.append(path)
        return edited

    def _find_new_tests(self, paths: Sequence[str]) -> dict[str, tuple[str, ...]]:
        """Return the new files among `paths` that are not helpers or data, with their tests."""
        found = {}
        for path in paths:
            is_new = path not in self._before.paths and self._after.is_regular_file(path)
            if not is_new or path_classifier.is_test_data(path):
                continue
            source = self._read_test_source(self._after, path)
            names = list_test_names(path, source)
            if holds_tests(path, source.decode(errors="replace"), names):
                found[to_display_path(path)] = tuple(names)
        return found

    def _list_edited_cases(self, path: str) -> tuple[str, ...] | None:
        """Return the tests in `path` that lose a line, or None if it has no recognizable tests."""
        old, new = (self._read_test_source(tree, path) for tree in (self._before, self._after))
        tests = split_into_tests(path, old)
        if not tests:
            return None
        # Without white space, a test that was only formatted still occurs in the new text.
        remaining = b"".join(new.split())
        return tuple(
            name
            for name, body in tests
            if any(b"".join(line.split()) not in remaining for line in body.splitlines())
        )

    def _only_gains_tests(self, path: str) -> bool:
        """Return whether each edit of `path` inserts a new test, or is about imports."""
        old, new = (self._read_test_source(tree, path) for tree in (self._before, self._after))
        added = dict(split_into_tests(path, new)).keys() - dict(split_into_tests(path, old))
        if not added:
            return False
        old_lines, new_lines = (
            [line for line in _IMPORT.sub(b"", text).splitlines() if line.strip()]
            for text in (old, new)
        )
        edits = difflib.SequenceMatcher(None, old_lines, new_lines).get_opcodes()
        for kind, _, _, start, end in edits:
            lines = b"\n".join(new_lines[start:end])
            adds_test = kind == "insert" and any(name.encode() in lines for name in added)
            if kind != "equal" and not adds_test:
                return False
        # An import may gain names, but one that loses a name makes the tests use other code.
        old_imports, new_imports = (b" ".join(_IMPORT.findall(text)) for text in (old, new))
        return {*re.findall(rb"\w+", old_imports)} <= {*re.findall(rb"\w+", new_imports)}

    def _read_test_source(self, tree: FileTree, path: str) -> bytes:
        content = tree.read_bytes(path)
        return (
            inline_tests.extract_tests(path, content)
            if self._paths[path].has_inline_tests
            else content
        )


def _build_classifier(
    before: FileTree,
    after: FileTree,
    commands: Sequence[str],
    work_paths: WorkPaths,
    installed: frozenset[str],
) -> path_classifier.PathClassifier:
    """Return the old tree's classifier, for which data in a wholly new package is work too."""
    protected = WorkPaths(closed=work_paths.closed)
    classifier = checkout.build_path_classifier(
        commands, before.paths, before.read_text, protected, installed
    )
    added = path_classifier.find_source_dirs(after.paths - before.paths)
    if added:
        added -= collect_parent_dirs(before.paths)
    return replace(classifier, source_dirs=classifier.source_dirs | added)


def _to_display_paths(paths: Sequence[str]) -> tuple[str, ...]:
    return tuple(map(to_display_path, paths))
