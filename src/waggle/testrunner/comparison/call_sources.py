"""Choose the files in which differential testing searches for calls."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Mapping, Sequence
from itertools import accumulate

from waggle.base.git.locate import Repository
from waggle.isolation.worktree.commits import get_object_sizes, read_blobs
from waggle.testrunner.ecosystems.calls import Language, Sources
from waggle.testrunner.suites.selection import drop_files_that_did_not_run, get_module_name

TEST_BYTES_MAX = 200_000
"""Once this much of the base's tests is searched, no further file is. Parsing them is slow."""
TRACED_FILES_MAX = 200
"""With more source files, nearly all depend on each other, so only direct calls are tried."""


def collect_sources(
    repository: Repository,
    language: Language,
    files: Mapping[str, str],
    changes: Sequence[tuple[str, str]],
    reported: Collection[str],
) -> Sources | None:
    """Return the files of `language` to search, or None if no source file of it changed.

    `files` has the base's blob ids by path, and `changes` the candidates' paths and blob ids.
    `reported` are the names of the tests that ran on the base.
    """

    def read_texts(entries: Sequence[tuple[str, str]]) -> list[tuple[str, str]]:
        texts = read_blobs(repository, [blob for _, blob in entries])
        return [(path, texts[blob].decode(errors="replace")) for path, blob in entries]

    changed_tests = [change for change in changes if language.tests.search(change[0])]
    changed = [
        change
        for change in changes
        if language.files.search(change[0]) and change not in changed_tests
    ]
    if not changed:
        return None
    changed_paths = {path for path, _ in changed}
    tests = sorted(
        filter(language.tests.search, drop_files_that_did_not_run(files, reported)),
        key=lambda test: max(_rate_closeness(test, path) for path in changed_paths),
        reverse=True,
    )
    offsets = accumulate(get_object_sizes(repository, map(files.__getitem__, tests)), initial=0)
    nearest = [
        (path, files[path])
        for path, offset in zip(tests, offsets, strict=False)
        if offset < TEST_BYTES_MAX
    ]
    others = [
        (path, blob)
        for path, blob in files.items()
        if language.files.search(path) and not language.tests.search(path)
    ]
    traced = read_texts(others if len(others) <= TRACED_FILES_MAX else ())
    return Sources(
        paths=frozenset(files) | changed_paths,
        changed=read_texts(changed),
        tests=read_texts([*nearest, *changed_tests]),
        dependents=_find_dependents(traced, changed_paths),
    )


def _rate_closeness(test: str, source: str) -> tuple[bool, int]:
    """Return whether `test` is named after `source`, and how many directories they share."""
    shared = posixpath.commonpath([test, source])
    return get_module_name(source) in test, len(shared.split("/")) if shared else 0


def _find_dependents(
    texts: Sequence[tuple[str, str]], changed_paths: set[str]
) -> list[tuple[str, str]]:
    """Return the `texts` that name a changed module, or a module that does so in turn."""
    affected, found = set(changed_paths), changed_paths
    while found:
        names = "|".join(re.escape(get_module_name(path)) for path in found)
        mention = re.compile(rf"(?<!\w)(?:{names})(?!\w)")
        # A file can import the package that it is in without naming it.
        found = {path for path, text in texts if mention.search(f"{path} {text}")} - affected
        affected |= found
    return [(path, text) for path, text in texts if path in affected - changed_paths]
