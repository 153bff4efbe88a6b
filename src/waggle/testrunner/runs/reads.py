"""Which files a test command read, and what follows from that. Pure.

A read proves little: runners, coverage tools and build systems read files that no test uses, and a
warm build reads none. So a read never counts as evidence for a change. Only a missing read, or the
read of old build output, raises a suspicion.
"""

from __future__ import annotations

import functools
import operator
import posixpath
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator

from msgspec import Struct
from msgspec.structs import astuple

from waggle.testrunner.changes.path_classifier import (
    SOURCE_SUFFIXES,
    PathClassifier,
    is_test_data,
    is_test_path,
)
from waggle.testrunner.ecosystems import ECOSYSTEMS, MARKERS
from waggle.testrunner.ecosystems.inspection.runners import is_static_check, list_working_steps

_FILE_CHECKS = ("true", "false", ":", "sleep", "test", "[", "grep", "cat", "touch")
_DATABASE_CLIENTS = ("psql", "mysql", "redis-cli")


class FileReads(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The files of its checkout that one run of one command read.

    Build output is named by its topmost untracked directory, or by the file if there is none.
    """

    tracked: frozenset[str] = frozenset()
    """The files of the commit that it read."""
    prebuilt: frozenset[str] = frozenset()
    """The developer's build output that it read, or may have read through a mount.

    Output that the setup or a test command has written to does not count.
    """
    precompiled: frozenset[str] = frozenset()
    """The part of `prebuilt` of which it read only compiled files."""
    from_setup: frozenset[str] = frozenset()
    """The build output of the setup that it read."""
    generated: frozenset[str] = frozenset()
    """The developer's ignored source code that it read or may have, and that nothing rewrote."""
    compared_with: frozenset[str] = frozenset()
    """The target's commit, if it read one of the target's refs."""
    is_assumed: bool = False
    """Whether reads were not recorded. Then `tracked` is empty, and all else counts as read."""
    may_have_built: bool = True
    """Whether it left files that a later command could use, or that was not observed."""


class IgnoredFileUse(Struct, frozen=True, kw_only=True):
    """The untracked paths that a run was given, and that one command needed or may have."""

    read: frozenset[str] = frozenset()
    unobserved: frozenset[str] = frozenset()
    """Directories and mounts, and the files that the setup had. Their reads leave no trace."""


def merge_reads(observations: Collection[FileReads | None]) -> FileReads | None:
    """Return what any of the `observations` read, or None if one of them is missing."""
    known = [reads for reads in observations if reads is not None]
    if not known or len(known) < len(observations):
        return None
    columns = zip(*map(astuple, known), strict=True)
    merged = (functools.reduce(operator.or_, column) for column in columns)
    return FileReads(**dict(zip(FileReads.__struct_fields__, merged, strict=True)))


def drop_assumed_reads(reads: FileReads | None) -> FileReads | None:
    """Return `reads` if they were observed, and otherwise None."""
    return None if reads is None or reads.is_assumed else reads


def claims_to_run_code(command: str) -> bool:
    """Return whether `command` is more than a static check, or a shell test such as `test -f x`."""
    return not all(map(is_static_check, list_working_steps(command, _FILE_CHECKS)))


def only_queries_services(command: str) -> bool:
    """Return whether `command` is nothing but a database's own client and shell tests."""
    return not list_working_steps(command, (*_FILE_CHECKS, *_DATABASE_CLIENTS))


def has_loaded_tests(reads: FileReads | None) -> bool:
    """Return whether test code of the checkout was read. A shell script may only be a wrapper."""
    tests = filter(is_test_path, reads.tracked if reads else ())
    return any(_find_language_suffixes(path) != ("",) for path in tests)


def has_source_suffix(path: str) -> bool:
    """Return whether `path` is named like code in a known language."""
    return posixpath.splitext(path)[1].lower() in SOURCE_SUFFIXES


class PackageLayout:
    """The packages of one commit. A package is the root, or a directory with a project's marker."""

    def __init__(self, classifier: PathClassifier) -> None:
        self._classifier = classifier
        self._packages = {
            posixpath.dirname(path)
            for path in classifier.paths
            if posixpath.basename(path) in MARKERS and not _is_harness_marker(path)
        }
        self._code: dict[str, list[str]] = defaultdict(list)
        for path in sorted(classifier.paths):
            if has_source_suffix(path):
                self._code[self.find_package(path)].append(path)

    def find_package(self, path: str) -> str:
        """Return the directory of the innermost package that contains `path`; the root is ""."""
        directory = path.rpartition("/")[0]
        while directory and directory not in self._packages:
            directory = directory.rpartition("/")[0]
        return directory

    def is_source(self, path: str) -> bool:
        """Return whether `path` is code, except tests, runner settings and test scripts."""
        return has_source_suffix(path) and self._classifier.is_candidate_work(path)

    def select_sources(self, paths: Iterable[str]) -> list[str]:
        """Return the sources among `paths`, sorted."""
        return sorted(filter(self.is_source, paths))

    def group_by_tests(
        self, reads: FileReads, sources: Iterable[str]
    ) -> Iterator[tuple[str, list[str], list[str]]]:
        """Yield each package of `sources`, with its tests and all its code in their language."""
        groups = {
            (self.find_package(path), _find_language_suffixes(path))
            for path in sources
            if not (path in reads.tracked and _may_contain_tests(path))
        }
        for package, suffixes in sorted(groups):
            code = [path for path in self._code[package] if path.endswith(suffixes)]
            tests = [path for path in code if is_test_path(path) and not is_test_data(path)]
            yield package, tests, code

    def find_unread_tests(self, reads: FileReads, sources: Iterable[str]) -> dict[str, list[str]]:
        """Return the test files by package, where none in the language of `sources` was read."""
        unread: dict[str, list[str]] = {}
        for package, tests, _ in self.group_by_tests(reads, sources):
            if tests and reads.tracked.isdisjoint(tests):
                unread.setdefault(package, []).extend(tests)
        return unread

    def find_prebuilt_output(self, reads: FileReads, sources: Iterable[str]) -> list[str]:
        """Return the developer's build output that was read in the packages of `sources`.

        Compiled output does not stand in for a file that was read itself, such as the interpreted
        code next to an extension module.
        """
        outputs: dict[str, set[str]] = defaultdict(set)
        for output in reads.prebuilt:
            outputs[self.find_package(output)].add(output)
        return sorted(
            {
                output
                for path in sources
                for output in outputs[self.find_package(path)]
                if output not in reads.precompiled or path not in reads.tracked
            }
        )

    def list_unread_sources(self, reads: FileReads, sources: Iterable[str]) -> list[str]:
        """Return the existing `sources` that were read neither directly nor as new build output."""
        rebuilt = set(map(self.find_package, reads.from_setup))
        return [
            path
            for path in sources
            if path in self._classifier.paths
            and path not in reads.tracked
            and self.find_package(path) not in rebuilt
        ]


def _is_harness_marker(path: str) -> bool:
    """Return whether a marker only configures the tests of the package around it."""
    return is_test_path(path) or (has_source_suffix(path) and "test" in posixpath.basename(path))


def _find_language_suffixes(path: str) -> tuple[str, ...]:
    """Return the suffixes of the tests that could cover `path`. Any test may cover a template."""
    languages = (item.source_suffixes for item in ECOSYSTEMS if item.is_one_language)
    return next((suffixes for suffixes in languages if path.endswith(suffixes)), ("",))


def _may_contain_tests(path: str) -> bool:
    return any(
        ecosystem.restore_inline_tests and path.endswith(ecosystem.source_suffixes)
        for ecosystem in ECOSYSTEMS
    )
