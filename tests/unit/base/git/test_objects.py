"""Reading objects of every type, whether packed, loose or corrupt, within size limits."""

from __future__ import annotations

import os
import subprocess
from typing import TYPE_CHECKING

import pytest

from waggle.base.git.libgit2 import Objects
from waggle.base.git.subprocess_git import (
    SEGMENT_OBJECT_BYTES_MAX,
    MissingObjectError,
    TooLargeError,
)

if TYPE_CHECKING:
    from tests.conftest import World

    from waggle.core.log.space import LocalSpace


@pytest.fixture
def object_ids(world: World, space: LocalSpace) -> dict[str, str]:
    """Create one object of each git type and return their ids by type name."""
    work_tree = space.repository.work_tree or ""

    def git(*args: str, data: bytes = b"") -> str:
        completed = subprocess.run(
            ("git", *args), cwd=work_tree, input=data, capture_output=True, check=True
        )
        return completed.stdout.decode().strip()

    world.git(work_tree, "commit", "-q", "--allow-empty", "-m", "base")
    world.git(work_tree, "tag", "-a", "-m", "the first", "v1")
    return {
        "commit": git("rev-parse", "HEAD"),
        "tag": git("rev-parse", "v1"),
        "tree": git("rev-parse", "HEAD^{tree}"),
        "blob": git("hash-object", "-w", "--stdin", data=b"content"),
        "large": git("hash-object", "-w", "--stdin", data=b"x" * (SEGMENT_OBJECT_BYTES_MAX + 1)),
    }


@pytest.mark.parametrize("packed", [False, True])
def test_is_commit_is_true_only_for_commits(
    space: LocalSpace, object_ids: dict[str, str], *, packed: bool
) -> None:
    if packed:
        space.objects.git.run("pack-objects", "-q", f"{space.repository.common_dir}/objects/pack/p",
                              data="\n".join(object_ids.values()).encode())  # fmt: skip
        space.objects.git.run("prune-packed", "-q")
    assert [name for name, oid in object_ids.items() if space.objects.is_commit(oid)] == ["commit"]
    assert all(space.objects.is_object_readable(oid) for oid in object_ids.values()), "tags, too"
    with pytest.raises(MissingObjectError):
        space.objects.is_commit("0" * 40)


def test_corrupt_loose_object_is_read_from_pack_within_limits(
    space: LocalSpace, object_ids: dict[str, str]
) -> None:
    objects = space.objects
    directory = f"{space.repository.common_dir}/objects"
    object_list = "\n".join(object_ids.values()).encode()
    objects.git.run("pack-objects", "-q", f"{directory}/pack/p", data=object_list)
    for oid in object_ids.values():
        path = f"{directory}/{oid[:2]}/{oid[2:]}"
        os.chmod(path, 0o600)
        with open(path, "wb") as file:
            file.write(b"torn")
    assert objects.read_bytes(object_ids["blob"], 100) == b"content"
    assert objects.is_commit(object_ids["commit"])
    assert not objects.is_commit(object_ids["large"])
    with pytest.raises(TooLargeError):
        objects.read_bytes(object_ids["large"], SEGMENT_OBJECT_BYTES_MAX)
    assert len(objects.read_bytes(object_ids["large"])) == SEGMENT_OBJECT_BYTES_MAX + 1


def test_corrupt_object_without_packed_copy_is_missing(
    space: LocalSpace, object_ids: dict[str, str]
) -> None:
    oid = object_ids["blob"]
    path = f"{space.repository.common_dir}/objects/{oid[:2]}/{oid[2:]}"
    os.chmod(path, 0o600)
    with open(path, "r+b") as file:
        file.truncate(8)
    for limit in (None, 100):
        with pytest.raises(MissingObjectError):
            space.objects.read_bytes(oid, limit)


@pytest.mark.parametrize("partial", [False, True])
def test_packed_objects_are_read_and_missing_ones_reported(
    space: LocalSpace, object_ids: dict[str, str], *, partial: bool
) -> None:
    space.objects.git.run("repack", "-a", "-d", "-q")
    if partial:
        space.objects.git.run("config", "remote.origin.promisor", "true")
    objects = Objects(space.repository.common_dir)
    assert objects.is_commit(object_ids["commit"])
    with pytest.raises(MissingObjectError):
        objects.read_bytes("1" * 40)
