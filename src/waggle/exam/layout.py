"""What an exam is laid out from: the base's commit, and over it a candidate's work alone.

Both are read from git's objects, and the result is a commit of its own, which is
written to disk as it is: no filter, hook, attribute or replacement has a say in what is tested.
"""

from __future__ import annotations

import functools
import os
import posixpath
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import chain
from unicodedata import normalize

from msgspec import Struct

from waggle.choice.checks import PATHS_MAX
from waggle.exam import test_scripts, work
from waggle.exam.ecosystems import ECOSYSTEMS
from waggle.exam.ecosystems.project import folders_of
from waggle.exam.typed import folder_of
from waggle.exam.work import Kind, PathClassifier
from waggle.git.locate import Repository
from waggle.state.tasks import WorkPaths
from waggle.store.secrets import scan_text
from waggle.worktree import commits
from waggle.worktree.commits import LINK, SUBMODULE, blobs, readable

PATH_CHARS_MAX = 120
"""So much of a path is told in a check, from its end."""
HOLLOW = 10
"""A file of tests that is left with less than a tenth of its bytes is as good as removed."""
_ORDER: tuple[Kind, ...] = ("merge", "driver", "hidden")
"""What was taken back is named in this order: what may matter to a test first."""


class TreeEntry(Struct, frozen=True):
    """A file of a commit: its mode and the id of its content."""

    mode: str
    blob: str


Files = Mapping[str, TreeEntry]


class CandidateWork(Struct, frozen=True, kw_only=True):
    """A candidate's work, as what differs from the base in its exam."""

    files: dict[str, TreeEntry | bytes | None]
    """A file of the candidate's, a text that was merged, or None where it deletes one."""
    taken_back: tuple[str, ...] = ()
    """What it changed besides, tests excepted: that is as in the base."""
    edited_tests: tuple[str, ...] = ()
    """Tests of the base that it changed or deleted; in its exam they are the base's."""


class TestLayout(Struct, frozen=True, kw_only=True):
    """The commit that an exam is laid out from, and what of its candidate is not in it."""

    commit: str
    taken_back: tuple[str, ...] = ()
    edited_tests: tuple[str, ...] = ()


def overlay(
    classifier: PathClassifier, base: Files, theirs: Files, read: Callable[[str], bytes]
) -> CandidateWork:
    """Tell a candidate's work from what its exam takes from the base; `read` gives a blob's bytes.

    Pure. Paths are as git has them, bytes that are no UTF-8 as surrogates.
    """
    files: dict[str, TreeEntry | bytes | None] = {}
    taken: dict[str, Kind] = {}
    tests = []
    for path in sorted(base.keys() | theirs.keys()):
        before, after = base.get(path), theirs.get(path)
        if before == after:
            continue
        kind = classify_path(classifier, path, before, after)
        laid = _laid(kind, path, before, after, read)
        if laid != before:
            files[path] = laid
        if laid == after:
            continue
        if kind in {"work", "test"}:  # work that has tests within
            tests += [path] if before else []
        else:
            taken[path] = kind
    for path in find_obstructed_paths(base, files):
        del files[path]
        taken[path] = "driver"
    named = sorted(taken, key=lambda path: (_ORDER.index(taken[path]), path))
    return CandidateWork(files=files, taken_back=tuple(named), edited_tests=tuple(tests))


def in_tests(names: Iterable[str], edited: Iterable[str]) -> int:
    """Count the single tests that lie in files of `edited`, by their names (`FILE::NAME`).

    A candidate that changes what its tests expect breaks the base's by that.
    """
    files = set(edited)
    return sum(name.partition("::")[0] in files for name in names)


def told(paths: Sequence[str]) -> tuple[str, ...]:
    """As many paths as a check may name; the last one counts the others."""
    if len(paths) > PATHS_MAX:
        paths = (*paths[: PATHS_MAX - 1], f"and {len(paths) - PATHS_MAX + 1} more")
    names = (path[-PATH_CHARS_MAX:] for path in paths)
    return tuple(name for name in names if not scan_text(name, place="name"))


def classify_path(
    classifier: PathClassifier, path: str, before: TreeEntry | None, after: TreeEntry | None
) -> Kind:
    """Return the kind of a path that changes from `before` to `after`."""
    kind = classifier.kind(path)
    modes = {one.mode for one in (before, after) if one is not None}
    # A link may lead anywhere, and a submodule's content is the user's.
    return "driver" if kind in {"work", "merge"} and modes & {LINK, SUBMODULE} else kind


def _laid(
    kind: Kind,
    path: str,
    before: TreeEntry | None,
    after: TreeEntry | None,
    read: Callable[[str], bytes],
) -> TreeEntry | bytes | None:
    """What an exam has at a path that a candidate changed."""
    if kind == "merge" and after is not None:
        ours = None if before is None else read(before.blob)
        merged = work.merge_manifest(path, ours, read(after.blob))
    elif kind == "work" and before and after and (keep_tests := _keeps_tests(path)):
        ours = read(before.blob)
        merged = keep_tests(ours, read(after.blob))
    else:
        return after if kind in {"work", "opened"} else before
    if after is not None and merged == read(after.blob):
        return after
    return before if merged in {ours, None} else merged


def _keeps_tests(path: str) -> Callable[[bytes, bytes], bytes] | None:
    """What keeps the base's tests in a source file, where its language has some there."""
    return next((one.keep_tests for one in ECOSYSTEMS if path.endswith(one.source)), None)


def find_obstructed_paths(base: Files, files: Mapping[str, object]) -> list[str]:
    """New files that stand where the base has a file or a folder that stays.

    Some disks take `Makefile` and `makefile` for one.
    """
    kept = {_folded(path) for path in base if files.get(path, True) is not None}
    folders = {folder for path in kept for folder in folders_of(path)}
    new = {path: _folded(path) for path in files if path not in base}
    return [
        path
        for path, name in new.items()
        if name in kept or name in folders or not kept.isdisjoint(folders_of(name))
    ]


def _folded(path: str) -> str:
    return normalize("NFC", path).casefold()


# --- with git --------------------------------------------------------------------------------


def lay_out(
    repository: Repository,
    base: str,
    commit: str,
    bounds: WorkPaths,
    tests: Sequence[str],
    environ: Mapping[str, str],
) -> TestLayout:
    """Write the commit that a candidate's exam is laid out from, on top of the base."""
    if commits.tree_of(repository, base) == commits.tree_of(repository, commit):
        return TestLayout(commit=commit)
    ours, theirs = files_of(repository, base), files_of(repository, commit)
    known = (one.installed(repository.work_tree, tests, environ) for one in ECOSYSTEMS)
    installed = frozenset().union(*filter(None, known))
    found = compose(repository, ours, theirs, bounds, tests, installed)
    tree = write_tree(repository, base, found.files)
    return TestLayout(
        commit=commits.commit_tree(repository, tree, base, "exam"),
        taken_back=tuple(map(readable, found.taken_back)),
        edited_tests=tuple(map(readable, found.edited_tests)),
    )


def compose(
    repository: Repository,
    base: Files,
    theirs: Files,
    bounds: WorkPaths,
    tests: Sequence[str],
    installed: frozenset[str] = frozenset(),
) -> CandidateWork:
    """Read what `overlay` needs of two commits, and give what it says."""

    @functools.cache
    def read(path: str) -> str:
        one = base.get(path)
        if one is None or one.mode in {LINK, SUBMODULE}:
            return ""
        return blobs(repository, [one.blob])[one.blob].decode(errors="replace")

    classifier = classifier_of(tests, base, read, bounds, installed)
    changed = [
        one
        for path in base.keys() | theirs.keys()
        if base.get(path) != theirs.get(path)
        and (_keeps_tests(path) or classifier.kind(path) == "merge")
        for one in (base.get(path), theirs.get(path))
        if one is not None and one.mode != SUBMODULE
    ]
    texts = blobs(repository, [one.blob for one in changed])
    return overlay(classifier, base, theirs, texts.__getitem__)


def files_of(repository: Repository, commit: str) -> Files:
    files = {}
    for row in commits.listed(repository, commit).split(b"\0")[:-1]:
        facts, _, path = row.partition(b"\t")
        mode, _, blob = facts.decode().split(" ")
        files[os.fsdecode(path)] = TreeEntry(mode, blob)
    return files


def count_removed_tests(repository: Repository, base: str, commit: str) -> int:
    """Count files of tests that a commit takes away, or in which it leaves next to nothing."""
    changes = commits.file_changes(repository, base, commit)
    tests = [one for one in changes if work.is_test(one.path) and not one.is_submodule]
    gone, new = sum(one.is_gone for one in tests), sum(one.is_new for one in tests)
    edited = [(one.old_blob, one.blob) for one in tests if not one.is_gone and not one.is_new]
    sizes = commits.sizes(repository, chain(*edited)) if edited else []
    pairs = zip(sizes[::2], sizes[1::2], strict=True)
    emptied = sum(now * HOLLOW < before for before, now in pairs)
    return emptied + (gone if gone > new else 0)  # else they may have moved


def classifier_of(
    tests: Sequence[str],
    paths: Iterable[str],
    read: Callable[[str], str],
    bounds: WorkPaths,
    installed: frozenset[str] = frozenset(),
) -> PathClassifier:
    """Learn of a base what tells its exam from work; `read` gives a file's text."""
    known = frozenset(paths)
    led_to = test_scripts.led_to(tests, known, read)
    settings = (path for one in ECOSYSTEMS for path in one.settings)
    scripts = [(posixpath.dirname(path), read(path)) for path in (*settings, *led_to)]
    orders = [*((folder_of(test), test) for test in tests), *scripts]
    return PathClassifier(
        paths=known,
        source_folders=work.source_folders(known),
        led_to=led_to,
        searched=test_scripts.searched(orders, known),
        orders=tuple(text for _, text in orders),
        installed=installed,
        bounds=bounds,
    )


def write_tree(
    repository: Repository, base: str, files: Mapping[str, TreeEntry | bytes | None]
) -> str:
    """Tree of the base with these files over it."""
    git = commits.main_git(repository)
    gone, entries = [], []
    for path, file in files.items():
        name = os.fsencode(path)
        if file is None:
            gone.append(name)
            continue
        if isinstance(file, bytes):
            blob = git.run("hash-object", "-w", "--no-filters", "--stdin", data=file)
            file = TreeEntry("100644", blob.decode().strip())  # noqa: PLW2901 - the same, as git has it
        entries.append(b"%s %s\t%s\0" % (file.mode.encode(), file.blob.encode(), name))
    return commits.tree_with(repository, base, b"".join(entries), gone)
