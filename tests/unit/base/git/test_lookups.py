"""Objects that are read from their files are those that git reports, however they are stored."""

from __future__ import annotations

import random
from collections.abc import Callable
from pathlib import Path

import pygit2  # noqa: F401 - packs are read in process only once it is loaded
import pytest
from tests.conftest import git
from tests.support.fast_tier import limit_processes
from tests.support.git.oracle import assert_same_as_git

from waggle.base.git import lookups
from waggle.base.git.libgit2 import Objects
from waggle.base.git.object_files import SMALL_OBJECT_BYTES_MAX
from waggle.base.git.subprocess_git import Git, TooLargeError

PATHS = ("file", "dir", "dir/run", "dir/", "./file", "link", "file/x", "none", "dir/none")


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    clone = tmp_path / "clone"
    (clone / "dir").mkdir(parents=True)
    git(clone, "init", "-q", "-b", "main")
    git(clone, "commit", "-q", "--allow-empty", "-m", "old")
    (clone / "file").write_text("content\n")
    (clone / "dir/run").write_text("exit 0\n")
    (clone / "dir/run").chmod(0o755)
    (clone / "link").symlink_to("file")
    git(clone, "add", ".")
    git(clone, "commit", "-q", "-m", "new")
    return clone


def damage_object(clone: Path, revision: str, change: Callable[[bytes], bytes] | None) -> None:
    oid = git(clone, "rev-parse", revision)
    path = clone / ".git/objects" / oid[:2] / oid[2:]
    content = path.read_bytes()
    path.unlink()
    if change:
        path.write_bytes(change(content))


def truncate(content: bytes) -> bytes:
    return content[:-8]


def borrow_truncated_object(clone: Path) -> None:
    damage_object(clone, "HEAD:dir", truncate)
    (clone / ".git/objects").rename(clone / "lender")
    (clone / ".git/objects/info").mkdir(parents=True)
    (clone / ".git/objects/info/alternates").write_text(f"{clone}/lender\n")


def make_partial_clone(clone: Path) -> None:
    git(clone, "config", "uploadpack.allowFilter", "true")
    source = clone.rename(clone.with_name("source"))
    git(source, "clone", "-q", "--no-checkout", "--filter=blob:none", source.as_uri(), str(clone))


def write_head_to(clone: Path, name: str) -> None:
    (clone / ".git" / name).write_text(git(clone, "rev-parse", "HEAD") + "\n")


LAYOUTS: dict[str, Callable[[Path], object]] = {
    "loose": lambda _clone: None,
    "packed": lambda clone: git(clone, "repack", "-adq"),
    "replaced": lambda clone: git(clone, "replace", "HEAD", "HEAD^"),
    "shallow": lambda clone: write_head_to(clone, "shallow"),
    "grafted": lambda clone: write_head_to(clone, "info/grafts"),
    "partial": make_partial_clone,
    "borrowed": borrow_truncated_object,
    "truncated commit": lambda clone: damage_object(clone, "HEAD", truncate),
    "truncated tree": lambda clone: damage_object(clone, "HEAD:dir", truncate),
    "empty blob file": lambda clone: damage_object(clone, "HEAD:file", lambda _content: b""),
    "missing tree": lambda clone: damage_object(clone, "HEAD^{tree}", None),
    "missing parent": lambda clone: damage_object(clone, "HEAD^", None),
}


def read_tree(runner: Git, name: str) -> bytes:
    with lookups.open_tree_reader(runner) as read:
        return read(name)


@pytest.mark.parametrize("layout", LAYOUTS)
def test_lookups_agree_with_git(clone: Path, layout: str) -> None:
    new, old, blob = git(clone, "rev-parse", "HEAD", "HEAD^", "HEAD:file").split()
    LAYOUTS[layout](clone)
    runner = Git(str(clone / ".git"))
    for path in PATHS:
        assert_same_as_git(lookups.find_tree_entry, runner, "HEAD", path)
        assert_same_as_git(lookups.read_committed_file, runner, new, path)
    for oid in (new, blob):
        assert_same_as_git(runner.find_commit, oid)
        assert_same_as_git(runner.has_object, oid)
        assert_same_as_git(lookups.read_commit, runner, oid)
        assert_same_as_git(lookups.resolve_tree_id, runner, oid)
    for read in (lookups.read_objects, lookups.read_object_sizes, lookups.filter_present_blobs):
        assert_same_as_git(read, runner, [new, blob])
    assert_same_as_git(runner.filter_present_objects, [new, old, blob])
    assert_same_as_git(read_tree, runner, "HEAD^{tree}")
    for pair in ((old, new), (new, old), (new, new)):
        assert_same_as_git(lookups.find_merge_base, runner, *pair)


@pytest.mark.parametrize(
    "rows",
    [
        (b"100644 a", b"100755 a"),
        (b"100644 b", b"100644 a"),
        (b"100664 a",),
        (b"100644 a/b",),
    ],
)
def test_a_tree_that_git_would_not_write_is_left_to_git(
    clone: Path, rows: tuple[bytes, ...]
) -> None:
    blob = bytes.fromhex(git(clone, "rev-parse", "HEAD:file"))
    objects = Objects(str(clone / ".git"))
    tree = objects.write_object("tree", b"".join(row + b"\0" + blob for row in rows))
    for path in ("a", "a/b"):
        assert_same_as_git(lookups.find_tree_entry, objects.git, tree, path)


def test_a_malformed_commit_is_not_found(clone: Path) -> None:
    objects = Objects(str(clone / ".git"))
    assert objects.git.find_commit(objects.write_commit(b"tree nonsense\n\n")) == ""


@pytest.mark.parametrize("layout", ["loose", "packed"])
def test_ordinary_lookups_start_no_git(clone: Path, layout: str) -> None:
    new, old = git(clone, "rev-parse", "HEAD", "HEAD^").split()
    LAYOUTS[layout](clone)
    runner = Git(str(clone / ".git"))
    with limit_processes(0):
        assert lookups.read_committed_file(runner, "HEAD", "dir/run") == b"exit 0\n"
        assert lookups.find_tree_entry(runner, new, "none") is None
        assert lookups.find_merge_base(runner, old, new) == old
        assert lookups.list_submodules(runner) == []
        assert read_tree(runner, f"{new}^{{tree}}")


@pytest.mark.parametrize(
    "command",
    [
        ("update-index", "--index-version=2"),
        ("update-index", "--index-version=4"),
        ("update-index", "--split-index"),
        ("sparse-checkout", "set", "--cone", "--sparse-index", "other"),
    ],
)
def test_submodules_are_found_in_every_kind_of_index(clone: Path, command: tuple[str, ...]) -> None:
    git(clone, "update-index", "--add", "--cacheinfo", f"160000,{'1' * 40},dir/module")
    git(clone, "commit", "-q", "-m", "submodule")
    git(clone, *command)
    assert lookups.list_submodules(Git(str(clone / ".git"), str(clone))) == ["dir/module"]


def test_the_size_limit_holds_when_the_header_follows_long_compression_tables(clone: Path) -> None:
    # Bytes with very different frequencies need the longest tables.
    generator = random.Random(1)
    weights = [generator.random() ** 8 for _ in range(256)]
    content = bytes(generator.choices(range(256), weights, k=SMALL_OBJECT_BYTES_MAX))
    oid = git(clone, "hash-object", "-w", "--stdin", data=content)
    with pytest.raises(TooLargeError):
        Objects(str(clone / ".git")).read_object(oid, 1000)
