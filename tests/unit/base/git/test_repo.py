"""Contract tests for the on-disk and in-memory repositories."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from tests.support.git.memory import MemoryRepo

from waggle.base.errors import WaggleError
from waggle.base.git.commit_objects import encode_commit
from waggle.base.git.libgit2 import Objects
from waggle.base.git.repo import ObjectType, Repo, parse_plain_tree
from waggle.base.git.subprocess_git import GitFailedError, MissingObjectError, TooLargeError

if TYPE_CHECKING:
    from tests.conftest import World

REF = "refs/waggle/main/one"


def make_disk_repo(world: World) -> Repo:
    return Objects(world.create_repository().common_dir)


def make_memory_repo(_world: World) -> Repo:
    return MemoryRepo()


@pytest.fixture(params=[make_disk_repo, make_memory_repo])
def repo(request: pytest.FixtureRequest, world: World) -> Repo:
    make: Callable[[World], Repo] = request.param
    return make(world)


def write_commit(repo: Repo, text: str, *parents: str) -> str:
    """Write a commit with one file."""
    tree = repo.write_tree({"notes/a.txt": text.encode()})
    author = b"waggle one <one@waggle.invalid> 1767225600 +0000"
    return repo.write_commit(encode_commit(tree=tree, parents=parents, author=author, text=text))


def test_object_ids_match_git(repo: Repo) -> None:
    assert repo.write_blob(b"content") == "6b584e8ece562ebffc15d38808cd6b98fc3d97ea"
    assert repo.write_tree({}) == "4b825dc642cb6eb9a060e54bf8d69288fbee4904"


def test_written_objects_can_be_read(repo: Repo) -> None:
    written: dict[ObjectType, bytes] = {"blob": b"x" * 100, "tree": b""}
    for kind, data in written.items():
        oid = repo.write_object(kind, data)
        assert repo.write_object(kind, data) == oid, "again"
        assert repo.read_object(oid) == repo.read_object(oid, 100) == (kind, data)
    repo.fsync_objects()


def test_oversized_and_missing_objects_raise(repo: Repo) -> None:
    oid = repo.write_blob(b"x" * 100)
    with pytest.raises(TooLargeError):
        repo.read_object(oid, 99)
    for missing in ("0" * 40, "", "../config"):
        assert not repo.is_object_readable(missing)
        with pytest.raises(MissingObjectError):
            repo.read_object(missing)


def test_files_are_found_by_path(repo: Repo) -> None:
    tree = repo.write_tree({"a.b": b"1", "a/c": b"2", "a0": b"3"})
    assert [is_tree for is_tree, _ in parse_plain_tree(repo.read_bytes(tree))] == [
        False,
        True,
        False,
    ]
    oid = write_commit(repo, "hello")
    assert repo.read_file(oid, "notes/a.txt") == b"hello"
    assert repo.is_commit(oid)
    assert not repo.is_commit(tree)
    for path in ("notes", "notes/b.txt", "a.txt"):
        with pytest.raises(MissingObjectError):
            repo.read_file(oid, path)


def test_compare_and_swap_requires_expected_value(repo: Repo) -> None:
    first, second = write_commit(repo, "1"), write_commit(repo, "2")
    repo.refs.compare_and_swap(REF, first, None)
    for old in (None, second):
        with pytest.raises(GitFailedError):
            repo.refs.compare_and_swap(REF, second, old)
    assert repo.refs.get(REF) == first
    repo.refs.compare_and_swap(REF, second, first)
    assert repo.refs.get(REF) == second
    with pytest.raises(GitFailedError):
        repo.refs.compare_and_swap(REF, "1" * 40, second)  # there is no such object


def test_ref_prefixes_match_whole_components(repo: Repo) -> None:
    oid = write_commit(repo, "1")
    repo.refs.set_refs({REF: oid, "refs/waggle/main2/x": oid})
    repo.refs.set_ref("refs/waggle-held/main/y", oid)
    assert repo.refs.list_refs("refs/waggle/main") == {REF: oid}
    assert repo.refs.list_refs("refs/waggle/main/") == {REF: oid}
    assert len(repo.refs.list_refs("refs/waggle", "refs/waggle-held/")) == 3
    repo.refs.set_ref("refs/waggle-held,main,y", oid)
    for _ in range(2):
        assert repo.refs.list_refs("refs/waggle-held,main,*") == {"refs/waggle-held,main,y": oid}
        assert repo.refs.list_refs("refs/waggle-held,other,*", "refs/waggle-fork/") == {}
        if isinstance(repo, Objects):
            repo.git.run("pack-refs", "--all")
    repo.refs.delete_refs([REF])
    assert repo.refs.get(REF) is None
    assert repo.refs.list_refs("refs/waggle/main/") == {}


def test_is_ancestor_follows_all_parents(repo: Repo) -> None:
    first = write_commit(repo, "1")
    second = write_commit(repo, "2", first)
    third = write_commit(repo, "3", write_commit(repo, "aside"), second)
    assert repo.is_ancestor(first, third)
    assert repo.is_ancestor(first, first)
    assert not repo.is_ancestor(third, first)
    assert not repo.is_ancestor("1" * 40, third)


def test_unpublished_commits_are_listed_oldest_first(repo: Repo) -> None:
    first = write_commit(repo, "first")
    second = write_commit(repo, "second", first)
    side = write_commit(repo, "side", first)
    merge = write_commit(repo, "merge", second, side)
    assert list(repo.list_unpublished_commits([merge]))[0::3] == [first, merge]
    repo.refs.set_ref("refs/heads/main", merge)
    assert len(repo.list_unpublished_commits([merge])) == 4, (
        "a local branch does not count as published"
    )
    repo.refs.set_ref("refs/remotes/origin/main", second)
    assert repo.list_unpublished_commits([merge]) == {side: [first], merge: [second, side]}
    repo.refs.set_ref(REF, side)
    assert repo.list_unpublished_commits([merge, first]) == {merge: [second, side]}
    repo.refs.set_ref(f"{REF}x", merge)
    assert repo.list_unpublished_commits([merge]) == {}


def run_gc(repo: Repo) -> Repo:
    """Prune unreferenced objects and reopen the repository, as libgit2 keeps packs open."""
    if isinstance(repo, Objects):
        repo.git.run("gc", "-q", "--prune=now")
        return Objects(repo.common_dir)
    assert isinstance(repo, MemoryRepo)
    repo.collect_garbage()
    return repo


def test_pinned_commits_survive_gc_until_unpinned(repo: Repo) -> None:
    lost, pinned = (
        write_commit(repo, "lost"),
        write_commit(repo, "kept", write_commit(repo, "before")),
    )
    repo.pin_commits([pinned])
    assert not repo.is_gc_running()
    repo = run_gc(repo)
    assert not repo.is_object_readable(lost)
    assert repo.read_file(pinned, "notes/a.txt") == b"kept"
    repo.unpin_commits([pinned])
    assert not run_gc(repo).is_object_readable(pinned)


def test_incomplete_commit_cannot_be_pinned(repo: Repo) -> None:
    with pytest.raises(WaggleError) as caught:
        repo.pin_commits([write_commit(repo, "x", "1" * 40)])
    assert caught.value.code == "not_found"


def test_objects_can_be_written_with_unknown_repository_extensions(world: World) -> None:
    repository = world.create_repository()
    config = Path(repository.common_dir, "config")
    changed = config.read_text().replace(
        "repositoryformatversion = 0", "repositoryformatversion = 1"
    )
    assert changed != config.read_text()
    config.write_text(  # the installed git need not support them
        f"{changed}[extensions]\n\trefStorage = reftable\n\tsubmodulePathConfig = true\n"
        "[extensions] ofALater-git = true\n"
    )
    repo = Objects(repository.common_dir)
    assert repo.read_bytes(repo.write_blob(b"content")) == b"content"


@pytest.mark.slow
def test_finding_unpublished_commits_does_not_read_every_ref(world: World) -> None:
    """A project may have thousands of branches and tags."""
    repo, calls = Objects(world.create_repository().common_dir), Counter[int]()

    def count_call(ref_count: int, _frame: object, event: str, _arg: object) -> None:
        calls[ref_count] += event == "call"

    last = write_commit(repo, "0")
    for ref_count in (10, 200):
        for n in range(ref_count):
            last = write_commit(repo, f"{ref_count} {n}", last)
            repo.refs.set_ref(f"refs/remotes/origin/{ref_count}-{n}", last)
        new = write_commit(repo, "new", last)
        sys.setprofile(partial(count_call, ref_count))
        try:
            assert list(repo.list_unpublished_commits([new])) == [new]
            repo.pin_commits([new])
        finally:
            sys.setprofile(None)
    assert calls[200] < 2 * calls[10]
