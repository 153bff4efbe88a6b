"""Work out which tests a run skipped, and in which files nothing ran."""

from __future__ import annotations

import re
from collections.abc import Collection

from msgspec.structs import replace

from waggle.base.utils.text import sanitize_line
from waggle.core.log.space import LocalSpace
from waggle.core.votes.skipped_tests import FILES_MAX, TEXT_CHARS_MAX, SkippedFile, SkippedTests
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.suites.excuses import get_test_file
from waggle.testrunner.suites.suite_run import SuiteRun

_CARGO_TEST = re.compile(r"([\w-]+::[\w-]+) \S+")
"""Matches a crate, one of its test files, and a test."""


def find_skipped_tests(run: SuiteRun) -> SkippedTests | None:
    """Return what `run` skipped, or None if nothing. A test that any command ran is not skipped."""
    results = [command.results for command in run.commands.values()]
    ran = {
        name for item in results for name, outcome in item.outcomes.items() if outcome != "skipped"
    }
    running = _RunningTests(ran)
    reasons: dict[str, str] = {}
    for item in results:
        for name in item.list_skipped():
            # A name without an outcome is that of a whole file, which another command may load.
            has_run = name in ran or (name not in item.outcomes and name in running.files)
            if not has_run:
                reasons[name] = reasons.get(name) or item.skip_reasons.get(name, "")
    count = len(reasons) + sum(item.unnamed_skips for item in results)
    if not count:
        return None
    reason_by_file: dict[str, str] = {}
    for name, reason in sorted(reasons.items()):
        if file := running.find_idle_file(_remove_runner_prefix(name)):
            reason_by_file[file] = reason_by_file.get(file) or reason
    files = tuple(
        SkippedFile(name=_limit_text(file), reason=_limit_text(reason_by_file[file]))
        for file in sorted(reason_by_file)[:FILES_MAX]
    )
    return SkippedTests(count=count, files=files, file_count=len(reason_by_file))


def remove_secret_skips(space: LocalSpace, skipped: SkippedTests | None) -> SkippedTests | None:
    """Return `skipped` without the names and reasons that must not enter the log."""
    if skipped is None:
        return None
    files = []
    for file in skipped.files:
        if space.scan_for_secrets(file.name, place="name"):
            continue
        is_reason_secret = space.scan_for_secrets(file.reason, place="reason")
        files.append(replace(file, reason="") if is_reason_secret else file)
    return replace(skipped, files=tuple(files))


def _remove_runner_prefix(name: str) -> str:
    for ecosystem in ECOSYSTEMS:
        name = name.removeprefix(ecosystem.skipped_module_prefix)
    return name


def _limit_text(text: str) -> str:
    return sanitize_line(" ".join(text.split()), TEXT_CHARS_MAX)


class _RunningTests:
    """The files, packages and classes in which some test ran."""

    def __init__(self, names: Collection[str]) -> None:
        self.files = set(map(_get_file, names))
        self._classes = {name.rpartition(".")[0] for name in names if "::" not in name}
        self._scopes = {scope for name in self._classes for scope in _list_scopes(name)}

    def find_idle_file(self, name: str) -> str:
        """Return the file of the skipped test `name` if nothing ran there, or else ""."""
        file = _get_file(name)
        if file not in self.files and file not in self._scopes:
            return file
        if "::" in name:
            return ""
        # A dotted name does not say where its file ends. `file` is only a package if the name is
        # that of a skipped module or class, or if each class has a file of its own.
        for scope in _list_scopes(name):
            if scope not in self._scopes:
                parent = scope.rpartition(".")[0]
                is_within_file = parent in self._classes or _is_test_module(parent)
                return "" if is_within_file or not parent else scope
        return ""


def _get_file(name: str) -> str:
    match = _CARGO_TEST.fullmatch(name)
    return match[1] if match else get_test_file(name)


def _list_scopes(name: str) -> list[str]:
    """Return `a`, `a.b` and `a.b.c` for the `name` `a.b.c`."""
    parts = name.split(".")
    return [".".join(parts[:length]) for length in range(1, len(parts) + 1)]


def _is_test_module(scope: str) -> bool:
    return scope.rpartition(".")[2].startswith("test_")
