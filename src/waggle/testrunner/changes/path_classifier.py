"""Classify paths as a candidate's work or as test harness that comes from the base. Pure.

A candidate must not control its own test run. Countless files could influence one, but few kinds of
file are work: source code, recognized by its suffix, documentation, lock files, and data in
directories that contain source. Only those come from the candidate. Everything else comes from the
base: tests, files that the task's commands depend on, hidden files, and drivers, which build,
configure or replace a test runner. A false "tests pass" is worse than a false "tests fail", and a
task that needs more can open further paths with a glob.
"""

from __future__ import annotations

import functools
import posixpath
import re
from collections.abc import Callable, Iterable
from typing import Literal

from waggle.base.utils.globs import compile_globs, filter_matching_paths, filter_protected_paths
from waggle.core.state.tasks import WorkPaths
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.base import BaseTree
from waggle.testrunner.ecosystems.manifests import PARSE_ERRORS
from waggle.testrunner.ecosystems.project_files import CACHED_PATHS_MAX, list_parent_dirs

PathKind = Literal["opened", "work", "merge", "test", "driver", "hidden"]
"""How a changed path is treated in a test run.

Paths that the task has opened come from the candidate unchanged. So does work, except for symbolic
links and inline tests. Manifests are merged key by key. Everything else comes from the base: tests,
drivers (files that control the test run, or might), and hidden files, which tools read implicitly.
"""

SOURCE_SUFFIXES = frozenset(
    ending for ecosystem in ECOSYSTEMS for ending in ecosystem.source_suffixes
)
_PROSE_SUFFIXES = frozenset(
    (".md", ".mdx", ".rst", ".txt", ".adoc", ".png", ".svg", ".jpg", ".jpeg", ".gif", ".webp",
     ".ico", ".pdf", ".1", ".3", ".5")
)  # fmt: skip
PROSE_FILE_NAME = re.compile(
    r"(?:readme|licen[cs]e|copying|notice|authors|contributors|maintainers|change(?:s|log)|history"
    r"|news|thanks|todo|version|unlicense|copyright|security|credits|release_?notes|manifest\.in)(?:[-_.].*)?",
    re.IGNORECASE,
)
_DOCS = re.compile(r"(?:^|/)(?:docs?|documentation|examples?|man|site|website)/", re.IGNORECASE)
_TEST_DATA = re.compile(
    r"(?:^|/)(?:test[-_]?data|data|_*fixtures?_*|golden|expected|_*snapshots_*|cases|resources|ui)/"
)
LOCK_FILES = frozenset(name for ecosystem in ECOSYSTEMS for name in ecosystem.lock_files)
MANIFEST_BYTES_MAX = 256 * 1024
"""Larger manifests are not parsed."""
_MANIFESTS = [
    (re.compile(rf"(?:^|/)(?:{pattern})$", re.IGNORECASE), merge)
    for ecosystem in ECOSYSTEMS
    for pattern, merge in ecosystem.manifest_mergers
]
_TEST_PATHS = compile_globs(
    (
        # Directory names that most languages and frameworks share. Snapshots contain expected
        # answers.
        "**/test/**",
        "**/tests/**",
        "**/spec/**",
        "**/specs/**",
        "**/__tests__/**",
        "**/e2e/**",
        "**/__snapshots__/**",
        "**/__mocks__/**",
        "**/testdata/**",
        "**/fixtures/**",
        "**/golden/**",
        "**/expected/**",
        "**/*.snap",
        "testing/**",
        "t/**",
        "**/test[-_]*/**",
        "**/*[-_]tests/**",
        # The usual names of assertion and setup helpers that live next to the code.
        "**/testutil*",
        "**/testutil*/**",
        "**/testhelper*",
        "**/testhelper*/**",
        "**/test[-_]util*",
        "**/test[-_]helper*",
        "**/internal/assert/**",
        # Tests next to the code, under the names that runners collect.
        "**/*.test.*",
        "**/*.spec.*",
        *(glob for ecosystem in ECOSYSTEMS for glob in ecosystem.test_globs),
    )
)
_DRIVER_PATHS = compile_globs(
    (
        # Files that build, configure or replace a runner, even if they look like source, prose or
        # data.
        *(glob for ecosystem in ECOSYSTEMS for glob in ecosystem.driver_globs),
        "**/dockerfile",
        "**/jenkinsfile",
        "**/*.so",
        "**/*.dll",
        "**/*.dylib",  # compiled, so their content cannot be inspected
    )
)
_HOSTING_CONFIG = re.compile(
    r"(?:appveyor|azure-pipelines|bitbucket-pipelines|circle|cloudbuild|codecov|netlify|renovate"
    r"|vercel)\.(?:ya?ml|toml|json)"
)


class PathClassifier(BaseTree, frozen=True, kw_only=True):
    """Distinguishes a candidate's work from the test harness, using facts about the base."""

    source_dirs: frozenset[str] = frozenset()
    script_dependencies: frozenset[str] = frozenset()
    """Files that the task's commands run, include or compare with (script_deps.py)."""
    searched_files: frozenset[str] = frozenset()
    """Files that the commands only search with grep or run for their output."""
    work_paths: WorkPaths = WorkPaths()

    def classify_path(self, path: str) -> PathKind:
        """Return the kind of a path that a candidate added, changed or deleted."""
        rules: tuple[tuple[PathKind, Callable[[str], object]], ...] = (
            ("driver", lambda path: filter_protected_paths([path], self.work_paths.closed)),
            ("opened", lambda path: filter_matching_paths([path], self.work_paths.opened)),
            ("test", is_test_path),
            ("hidden", is_dotfile_or_tool_config),
            ("driver", _DRIVER_PATHS.fullmatch),
            (
                "driver",
                lambda path: any(
                    ecosystem.configures_or_replaces_runner(self, path) for ecosystem in ECOSYSTEMS
                ),
            ),
            ("merge", lambda path: any(pattern.search(path) for pattern, _ in _MANIFESTS)),
            ("driver", self.script_dependencies.__contains__),
            ("work", self.searched_files.__contains__),
            ("work", self._looks_like_work),
        )
        return next((kind for kind, applies in rules if applies(path)), "driver")

    def is_candidate_work(self, path: str) -> bool:
        """Return whether `path` counts as a candidate's work."""
        return self.classify_path(path) == "work"

    def is_source(self, path: str) -> bool:
        """Return whether `path` is anything other than a test, documentation or a lock file."""
        kind = self.classify_path(path)
        if kind == "test" or posixpath.basename(path).lower() in LOCK_FILES:
            return False
        return kind != "work" or not is_prose(path, self.source_dirs)

    def _looks_like_work(self, path: str) -> bool:
        name = posixpath.basename(path).lower()
        suffix = posixpath.splitext(name)[1]
        if (
            suffix in SOURCE_SUFFIXES
            or suffix in _PROSE_SUFFIXES
            or name in LOCK_FILES
            or PROSE_FILE_NAME.fullmatch(name)
        ):
            return True
        # Data next to source belongs to it. Elsewhere, there is no way to know what reads it.
        return not list_parent_dirs(path).isdisjoint(self.source_dirs)


def merge_manifest(path: str, base: bytes | None, candidate: bytes) -> bytes | None:
    """Return a manifest with the candidate's work and the base's settings, or None for no file.

    If the merged content equals one of the two versions, that version is returned byte for byte.
    """
    merge = next((merge for pattern, merge in _MANIFESTS if pattern.search(path)), None)
    if merge is None or max(len(base or b""), len(candidate)) > MANIFEST_BYTES_MAX:
        return base
    try:
        return merge(base, candidate)
    except PARSE_ERRORS:  # the project's tools could not parse it either
        return base


@functools.lru_cache(CACHED_PATHS_MAX)
def is_test_path(path: str) -> bool:
    """Return whether `path` is a test or belongs to tests, judging by its name."""
    return bool(_TEST_PATHS.fullmatch(path))


def is_test_data(path: str) -> bool:
    """Return whether `path` is in a directory of files that tests read instead of running them."""
    return bool(_TEST_DATA.search(path))


def is_prose(path: str, dirs_with_source: frozenset[str]) -> bool:
    """Return whether `path` is documentation, as opposed to text that a program may load."""
    name = posixpath.basename(path).lower()
    suffix = posixpath.splitext(name)[1]
    if suffix in _PROSE_SUFFIXES:
        is_beside_source = not list_parent_dirs(path).isdisjoint(dirs_with_source)
        return bool(not is_beside_source or PROSE_FILE_NAME.fullmatch(name) or _DOCS.search(path))
    return suffix in {"", ".in"} and bool(PROSE_FILE_NAME.fullmatch(name))


def find_source_dirs(paths: Iterable[str]) -> frozenset[str]:
    """Return the directories, except the root, that contain source files other than tests."""
    source_dirs: set[str] = set()
    visited = {""}
    for path in paths:
        directory = posixpath.dirname(path)
        if directory in visited or posixpath.splitext(path)[1].lower() not in SOURCE_SUFFIXES:
            continue
        if is_test_path(posixpath.join(directory, "any")):
            visited.add(directory)
        elif not is_test_path(path):
            visited.add(directory)
            source_dirs.add(directory)
    return frozenset(source_dirs)


def is_dotfile_or_tool_config(path: str) -> bool:
    """Return whether `path` is a dotfile or other configuration for tools, hosts or editors."""
    return path.startswith(".") or "/." in path or bool(_HOSTING_CONFIG.fullmatch(path))
