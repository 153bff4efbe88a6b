"""Build the commit that a test run checks out: the base, with only the candidate's work applied.

Both are read from git objects, and the result is a commit of its own that is written to disk
verbatim. No filter, hook, attribute or replace ref can affect what is tested.
"""

from __future__ import annotations

import functools
import os
import posixpath
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import chain
from sys import intern

from msgspec import Struct

from waggle.base.git.locate import Repository
from waggle.base.git.lookups import is_partial_clone
from waggle.base.secretscan.scanner import scan_text
from waggle.base.utils.spelling import fold_path
from waggle.core.state.tasks import WorkPaths
from waggle.core.votes.checks import PATHS_MAX
from waggle.isolation.worktree import commits
from waggle.isolation.worktree.commits import LINK, SUBMODULE, read_blobs, to_display_path
from waggle.isolation.worktree.partial_clones import find_absent_paths
from waggle.testrunner.changes import path_classifier, script_deps
from waggle.testrunner.changes.path_classifier import PathClassifier, PathKind
from waggle.testrunner.changes.relative_paths import parse_leading_cd
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.project_files import collect_parent_dirs, list_parent_dirs

PATH_CHARS_MAX = 120
"""Maximum length of a path in a check. Longer paths are truncated at the start."""
EMPTIED_SIZE_RATIO = 10
"""A test file that shrinks to less than a tenth of its size counts as removed."""
CACHED_LISTINGS_MAX = 12
"""The listings of this many commits stay in memory. Judging a candidate needs about five."""
_REVERTED_ORDER: tuple[PathKind, ...] = ("merge", "driver", "hidden")
"""Reverted paths are listed in this order, with those most likely to affect a test first."""


class TreeEntry(Struct, frozen=True, gc=False):
    """A file in a commit: its mode and its blob id."""

    mode: str
    blob: str


Files = Mapping[str, TreeEntry]


class CandidateWork(Struct, frozen=True, kw_only=True):
    """A candidate's work: the files in which its test run differs from the base."""

    files: dict[str, TreeEntry | bytes | None]
    """The candidate's file, merged content, or None for a deleted file."""
    reverted: tuple[str, ...] = ()
    """The other paths that it changed, except tests. The test run uses the base's version."""
    edited_tests: tuple[str, ...] = ()
    """The base's tests that it changed or deleted. The test run uses the base's version."""


class TestCommit(Struct, frozen=True, kw_only=True):
    """The commit that a test run checks out, and the candidate's changes that it omits."""

    commit: str
    reverted: tuple[str, ...] = ()
    edited_tests: tuple[str, ...] = ()


def extract_candidate_work(
    classifier: PathClassifier, base: Files, candidate: Files, read: Callable[[str], bytes]
) -> CandidateWork:
    """Separate a candidate's work from what its test run takes from the base.

    `read` returns a blob's content; the function is otherwise pure. Paths are as git stores them,
    with bytes that are not valid UTF-8 as surrogates.
    """
    files: dict[str, TreeEntry | bytes | None] = {}
    reverted: dict[str, PathKind] = {}
    edited_tests = []
    for path in sorted(base.keys() | candidate.keys()):
        before, after = base.get(path), candidate.get(path)
        if before == after:
            continue
        kind = classify_path(classifier, path, before, after)
        content = _select_content_for_test_run(kind, path, before, after, read)
        if content != before:
            files[path] = content
        if content == after:
            continue
        if kind in {"work", "test"}:  # work may contain inline tests
            edited_tests += [path] if before else []
        else:
            reverted[path] = kind
    for path in find_conflicting_new_files(base, files):
        del files[path]
        reverted[path] = "driver"
    ordered = sorted(reverted, key=lambda path: (_REVERTED_ORDER.index(reverted[path]), path))
    return CandidateWork(files=files, reverted=tuple(ordered), edited_tests=tuple(edited_tests))


def count_tests_in_files(names: Iterable[str], edited: Iterable[str]) -> int:
    """Return how many of the test cases in `names` (`FILE::NAME`) are in the `edited` files.

    A candidate that changes what its tests expect necessarily breaks the base's versions of them.
    """
    files = set(edited)
    return sum(name.partition("::")[0] in files for name in names)


def truncate_paths_for_check(paths: Sequence[str]) -> tuple[str, ...]:
    """Return as many paths as a check may hold, with the last item counting the rest."""
    if len(paths) > PATHS_MAX:
        paths = (*paths[: PATHS_MAX - 1], f"and {len(paths) - PATHS_MAX + 1} more")
    names = (path[-PATH_CHARS_MAX:] for path in paths)
    return tuple(name for name in names if not scan_text(name, location="name"))


def classify_path(
    classifier: PathClassifier, path: str, before: TreeEntry | None, after: TreeEntry | None
) -> PathKind:
    """Return the kind of a path that changes from `before` to `after`."""
    kind = classifier.classify_path(path)
    modes = {entry.mode for entry in (before, after) if entry is not None}
    # A symbolic link may point anywhere, and a submodule's content is the user's.
    return "driver" if kind in {"work", "merge"} and modes & {LINK, SUBMODULE} else kind


def _select_content_for_test_run(
    kind: PathKind,
    path: str,
    before: TreeEntry | None,
    after: TreeEntry | None,
    read: Callable[[str], bytes],
) -> TreeEntry | bytes | None:
    """Return what the test run has at a path that the candidate changed."""
    if kind == "merge" and after is not None:
        old = None if before is None else read(before.blob)
        merged = path_classifier.merge_manifest(path, old, read(after.blob))
    elif (
        kind == "work" and before and after and (restore_tests := _find_inline_test_restorer(path))
    ):
        old = read(before.blob)
        merged = restore_tests(old, read(after.blob))
    else:
        return after if kind in {"work", "opened"} else before
    if after is not None and merged == read(after.blob):
        return after
    return before if merged in {old, None} else merged


def _find_inline_test_restorer(path: str) -> Callable[[bytes, bytes], bytes] | None:
    """Return the function that restores the base's inline tests, if the language has them."""
    return next(
        (
            ecosystem.restore_inline_tests
            for ecosystem in ECOSYSTEMS
            if path.endswith(ecosystem.source_suffixes)
        ),
        None,
    )


def find_conflicting_new_files(base: Files, files: Mapping[str, object]) -> list[str]:
    """Return the new files that conflict with a remaining file or directory of the base.

    Some file systems treat `Makefile` and `makefile` as the same name.
    """
    remaining = {fold_path(path) for path in base if files.get(path, True) is not None}
    directories = collect_parent_dirs(remaining)
    new = {path: fold_path(path) for path in files if path not in base}
    return [
        path
        for path, name in new.items()
        if name in remaining
        or name in directories
        or not remaining.isdisjoint(list_parent_dirs(name))
    ]


# --- reading and writing git objects ---------------------------------------------------------


def build_test_commit(
    repository: Repository,
    base: str,
    commit: str,
    work_paths: WorkPaths,
    tests: Sequence[str],
    environ: Mapping[str, str],
) -> TestCommit:
    """Write the commit that a candidate's test run checks out, on top of `base`."""
    if commits.get_tree_id(repository, base) == commits.get_tree_id(repository, commit):
        return TestCommit(commit=commit)
    old, candidate = read_tree_entries(repository, base), read_tree_entries(repository, commit)
    installed = list_installed_modules(repository, tests, environ)
    candidate_work = read_candidate_work(repository, old, candidate, work_paths, tests, installed)
    tree = write_tree(repository, base, candidate_work.files)
    return TestCommit(
        commit=commits.commit_tree(repository, tree, base, "exam"),
        reverted=tuple(map(to_display_path, candidate_work.reverted)),
        edited_tests=tuple(map(to_display_path, candidate_work.edited_tests)),
    )


def list_installed_modules(
    repository: Repository, commands: Sequence[str], environ: Mapping[str, str]
) -> frozenset[str]:
    """Return the names of the modules that are installed for the test `commands`."""
    module_sets = (
        ecosystem.list_installed_modules(repository.work_tree, commands, environ)
        for ecosystem in ECOSYSTEMS
    )
    return frozenset().union(*filter(None, module_sets))


def read_candidate_work(
    repository: Repository,
    base: Files,
    candidate: Files,
    work_paths: WorkPaths,
    tests: Sequence[str],
    installed: frozenset[str] = frozenset(),
) -> CandidateWork:
    """Read the blobs that `extract_candidate_work` needs, and return its result."""

    @functools.cache
    def read_base_text(path: str) -> str:
        entry = base.get(path)
        if entry is None or entry.mode in {LINK, SUBMODULE}:
            return ""
        return read_blobs(repository, [entry.blob])[entry.blob].decode(errors="replace")

    classifier = build_path_classifier(tests, base, read_base_text, work_paths, installed)
    changed = [
        entry
        for path in base.keys() | candidate.keys()
        if base.get(path) != candidate.get(path)
        and (_find_inline_test_restorer(path) or classifier.classify_path(path) == "merge")
        for entry in (base.get(path), candidate.get(path))
        if entry is not None and entry.mode != SUBMODULE
    ]
    texts = read_blobs(repository, [entry.blob for entry in changed])
    return extract_candidate_work(classifier, base, candidate, texts.__getitem__)


def read_tree_entries(repository: Repository, commit: str) -> Files:
    """Return the files of `commit` by path."""
    if commits.is_object_id(commit):
        return _read_tree_entries(repository.common_dir, commit)
    return _read_tree_entries.__wrapped__(repository.common_dir, commit)


def read_present_entries(repository: Repository, commit: str) -> Files:
    """Return the files of `commit` to search: all but those that a partial clone does without."""
    files = read_tree_entries(repository, commit)
    if not is_partial_clone(repository.common_dir):
        return files
    blobs = {path: entry.blob for path, entry in files.items()}
    absent = find_absent_paths(repository, commit, blobs)
    return {path: entry for path, entry in files.items() if path not in absent}


@functools.lru_cache(CACHED_LISTINGS_MAX)
def _read_tree_entries(common_dir: str, commit: str) -> Files:
    files = {}
    for row in commits.run_ls_tree(Repository(common_dir, None), commit).split(b"\0")[:-1]:
        details, _, path = row.partition(b"\t")
        mode, _, blob = details.decode().split(" ")
        # Listings are mostly equal, so they share their strings.
        files[intern(os.fsdecode(path))] = TreeEntry(intern(mode), intern(blob))
    return files


def count_removed_test_files(repository: Repository, base: str, commit: str) -> int:
    """Return the number of test files that `commit` deletes or nearly empties."""
    changes = commits.list_file_changes(repository, base, commit)
    tests = [
        change
        for change in changes
        if path_classifier.is_test_path(change.path) and not change.is_submodule
    ]
    deleted, new = (
        sum(change.is_deleted for change in tests),
        sum(change.is_new for change in tests),
    )
    edited = [
        (change.old_blob, change.blob)
        for change in tests
        if not change.is_deleted and not change.is_new
    ]
    sizes = commits.get_object_sizes(repository, chain(*edited)) if edited else []
    pairs = zip(sizes[::2], sizes[1::2], strict=True)
    emptied = sum(after * EMPTIED_SIZE_RATIO < before for before, after in pairs)
    return emptied + (deleted if deleted > new else 0)  # otherwise they may have moved


def build_path_classifier(
    tests: Sequence[str],
    paths: Iterable[str],
    read: Callable[[str], str],
    work_paths: WorkPaths,
    installed: frozenset[str] = frozenset(),
) -> PathClassifier:
    """Return the classifier for a base with these `paths`. `read` returns a file's text."""
    base_paths = frozenset(paths)
    script_dependencies = script_deps.find_script_dependencies(tests, base_paths, read)
    settings = (path for ecosystem in ECOSYSTEMS for path in ecosystem.settings_files)
    scripts = [(posixpath.dirname(path), read(path)) for path in (*settings, *script_dependencies)]
    commands_by_dir = [*((parse_leading_cd(test), test) for test in tests), *scripts]
    return PathClassifier(
        paths=base_paths,
        source_dirs=path_classifier.find_source_dirs(base_paths),
        script_dependencies=script_dependencies,
        searched_files=script_deps.find_grepped_or_executed_files(commands_by_dir, base_paths),
        command_texts=tuple(text for _, text in commands_by_dir),
        installed=installed,
        work_paths=work_paths,
    )


def write_tree(
    repository: Repository, base: str, files: Mapping[str, TreeEntry | bytes | None]
) -> str:
    """Write the tree of `base` with `files` applied, and return its id."""
    git = commits.open_common_git(repository)
    deleted, entries = [], []
    for path, file in files.items():
        name = os.fsencode(path)
        if file is None:
            deleted.append(name)
            continue
        if isinstance(file, bytes):
            blob = git.run("hash-object", "-w", "--no-filters", "--stdin", data=file)
            file = TreeEntry("100644", blob.decode().strip())  # noqa: PLW2901 - the same file, as a git blob
        entries.append(b"%s %s\t%s\0" % (file.mode.encode(), file.blob.encode(), name))
    return commits.write_modified_tree(repository, base, b"".join(entries), deleted)
