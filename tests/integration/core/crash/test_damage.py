"""Recovery from the damage that crashes, copies and other programs leave in a store."""

from __future__ import annotations

import os
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.support.crash.disks import require_mount_support
from tests.support.crash.harness import create_store, get_own_ref, git, open_space, verify_recovery

from waggle.base.errors import WaggleError
from waggle.base.git import libgit2
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.tasks import TaskAdd
from waggle.core.votes.candidates import Candidate

ANN = Agent(name="ann")


def add_task(space: LocalSpace, title: str) -> str:
    return space.append(Draft(body=TaskAdd(title=title)), ANN).id


@pytest.fixture
def directory(tmp_path: Path) -> str:
    return create_store(str(tmp_path / "repository"))


@pytest.fixture
def acked(directory: str) -> dict[str, str]:
    """Write two segments and one uncommitted entry."""
    entries = {}
    with open_space(directory) as space:
        for title in ("a", "b", "c"):
            entries[title] = add_task(space, title)
            if title != "c":
                space.commit_journal()
    return entries


def get_store_path(directory: str, name: str) -> str:
    return os.path.join(directory, ".git", "waggle", name)


def get_ref_path(directory: str) -> str:
    return os.path.join(directory, ".git", *get_own_ref(directory).split("/"))


def overwrite(path: str, data: bytes) -> None:
    os.chmod(path, 0o600)
    with open(path, "wb") as file:
        file.write(data)


# --- read-only directories -----------------------------------------------------------------------


@contextmanager
def mount_read_only(directory: str) -> Iterator[None]:
    """Make a directory read-only, even for root, by bind-mounting it onto itself."""
    require_mount_support()
    bind = subprocess.run(
        ["mount", "--bind", directory, directory], capture_output=True, check=False
    )
    if bind.returncode:
        pytest.skip(f"cannot bind-mount here: {bind.stderr.decode().strip()}")
    try:
        subprocess.run(["mount", "-o", "remount,bind,ro", directory], check=True)
        yield
    finally:
        subprocess.run(["umount", "--lazy", directory], check=True)


def test_read_only_store_rejects_append(
    directory: str, acked: dict[str, str], tally: Counter[str]
) -> None:
    with (
        mount_read_only(get_store_path(directory, "")),
        pytest.raises(WaggleError) as caught,
        open_space(directory) as space,
    ):
        add_task(space, "never")
    assert caught.value.code == "environment"
    assert "nothing was recorded" in caught.value.message
    verify_recovery(directory, [acked], tally)


def test_read_only_objects_fail_commit_and_keep_journal(
    directory: str, acked: dict[str, str], tally: Counter[str]
) -> None:
    with open_space(directory) as space:
        with mount_read_only(os.path.join(directory, ".git", "objects")):
            with pytest.raises(WaggleError) as caught:
                space.commit_journal()
            acked["d"] = add_task(space, "d")
        assert caught.value.code == "environment"
    verify_recovery(directory, [acked], tally)


def test_read_only_refs_fail_commit_and_keep_journal(
    directory: str, acked: dict[str, str], tally: Counter[str]
) -> None:
    with open_space(directory) as space:
        with (
            mount_read_only(os.path.join(directory, ".git", "refs", "waggle")),
            pytest.raises(WaggleError) as caught,
        ):
            space.commit_journal()
        assert caught.value.code == "environment"
    verify_recovery(directory, [acked], tally)


# --- corrupt store files -------------------------------------------------------------------------


@pytest.mark.parametrize(
    "garbage", [b"no database\n" * 1000, b"SQLite format 3\0" + b"\xa5" * 9000]
)
def test_corrupt_journal_is_rejected_and_left_unchanged(
    garbage: bytes, directory: str, acked: dict[str, str]
) -> None:
    assert acked
    path = get_store_path(directory, "journal.db")
    overwrite(path, garbage)
    with pytest.raises(WaggleError) as caught, open_space(directory) as space:
        add_task(space, "never")
    assert caught.value.code == "damaged"
    with open(path, "rb") as file:
        assert file.read() == garbage


@pytest.mark.parametrize("garbage", [b"", b"no database\n" * 1000])
def test_corrupt_view_is_rebuilt(
    garbage: bytes, directory: str, acked: dict[str, str], tally: Counter[str]
) -> None:
    with open_space(directory) as space:
        before = space.compute_digest()
    overwrite(space.view.path, garbage)
    with open_space(directory) as space:
        assert space.compute_digest() == before
    verify_recovery(directory, [acked], tally)


def test_corrupt_key_is_rejected(
    directory: str, acked: dict[str, str], tally: Counter[str]
) -> None:
    with open(get_store_path(directory, "key"), "rb") as file:
        key = file.read()
    overwrite(get_store_path(directory, "key"), key[:40])
    with open_space(directory) as space, pytest.raises(WaggleError) as caught:
        add_task(space, "never")
    assert caught.value.code == "damaged"
    overwrite(get_store_path(directory, "key"), key)
    verify_recovery(directory, [acked], tally)


# --- refs ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("content", [b"", b"\0" * 41, b"1234"], ids=["empty", "zeros", "torn"])
@pytest.mark.parametrize("packed", [False, True], ids=["loose", "packed before"])
@pytest.mark.parametrize("new", [False, True], ids=["nothing new", "something new"])
def test_corrupt_ref_is_repaired_by_next_commit(
    content: bytes,
    packed: bool,  # noqa: FBT001 - parametrized
    new: bool,  # noqa: FBT001 - parametrized
    directory: str,
    acked: dict[str, str],
    tally: Counter[str],
) -> None:
    with open_space(directory) as space:
        if packed:
            git(directory, "pack-refs", "--all")
        space.commit_journal()
        if new:
            acked["d"] = add_task(space, "d")
        path = get_ref_path(directory)
        tip = git(directory, "rev-parse", get_own_ref(directory))
        overwrite(path, content)
        space.commit_journal()
    with open(path, encoding="ascii") as file:
        ref_oid = file.read().strip()
    git(directory, "merge-base", "--is-ancestor", tip, ref_oid)
    assert (ref_oid == tip) is not new
    verify_recovery(directory, [acked], tally)


def test_deleted_ref_is_restored(
    directory: str, acked: dict[str, str], tally: Counter[str]
) -> None:
    with open_space(directory) as space:
        space.commit_journal()
        ref = get_own_ref(directory)
        tip = git(directory, "rev-parse", ref)
        git(directory, "update-ref", "-d", ref)
        assert space.commit_journal() == []
        assert git(directory, "rev-parse", ref) == tip
    verify_recovery(directory, [acked], tally)


def test_recent_lock_is_respected(
    directory: str, acked: dict[str, str], tally: Counter[str]
) -> None:
    lock = f"{get_ref_path(directory)}.lock"
    create_empty_file(lock)
    with open_space(directory) as space:
        with pytest.raises(WaggleError) as caught:
            space.commit_journal()
        assert caught.value.code == "busy"
        assert os.path.exists(lock)
        os.remove(lock)
    verify_recovery(directory, [acked], tally)


def test_stale_lock_is_removed(directory: str, acked: dict[str, str], tally: Counter[str]) -> None:
    lock = f"{get_ref_path(directory)}.lock"
    create_empty_file(lock)
    backdate_file(lock)
    with open_space(directory) as space:
        assert len(space.commit_journal()) == 1
    assert not os.path.exists(lock)
    verify_recovery(directory, [acked], tally)


def test_lock_is_respected_while_git_is_running(
    directory: str, acked: dict[str, str], tally: Counter[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(libgit2, "LOCK_STALE_S", -1)  # every lock is old enough
    with subprocess.Popen(
        ["git", "-C", directory, "cat-file", "--batch"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as holder:
        assert holder.stdin is not None
        assert holder.stdout is not None
        holder.stdin.write(b"HEAD^{tree}\n")
        holder.stdin.flush()
        assert b" tree " in holder.stdout.readline()
        create_empty_file(f"{get_ref_path(directory)}.lock")
        with open_space(directory) as space, pytest.raises(WaggleError) as caught:
            space.commit_journal()
        assert caught.value.code == "busy"
    with open_space(directory) as space:
        assert len(space.commit_journal()) == 1
    verify_recovery(directory, [acked], tally)


# --- objects ------------------------------------------------------------------------------------


def get_loose_path(directory: str, oid: str) -> str:
    return os.path.join(directory, ".git", "objects", oid[:2], oid[2:])


@pytest.mark.parametrize("object_suffix", ["", "^{tree}", ":entries.jsonl", ":content/3/a.txt"])
@pytest.mark.parametrize("torn", [False, True], ids=["gone", "torn"])
@pytest.mark.parametrize("new", [False, True], ids=["nothing new", "something new"])
def test_lost_object_of_newest_segment_is_rewritten(
    object_suffix: str,
    torn: bool,  # noqa: FBT001 - parametrized
    new: bool,  # noqa: FBT001 - parametrized
    directory: str,
    tally: Counter[str],
) -> None:
    acked = {}
    with open_space(directory) as space:
        for title in ("a", "b"):
            acked[title] = add_task(space, title)
            space.commit_journal()
        body = Candidate(task=acked["a"], files=("a.txt",), result="00" * 16)
        draft = Draft(body=body, content={"a.txt": b"the answer"})
        acked["c"] = space.append(draft, ANN).id
        (segment,) = space.commit_journal()
        path = get_loose_path(directory, git(directory, "rev-parse", segment.oid + object_suffix))
        if torn:
            overwrite(path, b"")
        else:
            os.remove(path)
        if new:
            acked["d"] = add_task(space, "d")
        space.commit_journal()
        assert git(directory, "cat-file", "-p", f"{segment.oid}:content/3/a.txt") == "the answer"
    verify_recovery(directory, [acked], tally)


def test_leftover_temporary_objects_are_ignored(
    directory: str, acked: dict[str, str], tally: Counter[str]
) -> None:
    objects_dir = os.path.join(directory, ".git", "objects")
    directories = [
        objects_dir,
        *(os.path.join(objects_dir, f"{number:02x}") for number in range(256)),
    ]
    for object_dir in directories:
        os.makedirs(object_dir, exist_ok=True)
        for name in ("tmp_obj_aBcDeF", "tmp_object_git2_aBcDeF"):
            create_empty_file(os.path.join(object_dir, name))
    with open_space(directory) as space:
        assert len(space.commit_journal()) == 1
    verify_recovery(directory, [acked], tally)


def test_lost_attached_commit_is_omitted_and_reported(
    directory: str, acked: dict[str, str], tally: Counter[str]
) -> None:
    commit = git(directory, "commit-tree", "HEAD^{tree}", "-m", "a result that gc takes")
    with open_space(directory) as space:
        body = Candidate(task=acked["a"], commit=commit, result="00" * 16)
        acked["e"] = space.append(Draft(body=body, commits=(commit,)), ANN).id
        for path in Path(directory, ".git", "objects", "pack").glob("*"):
            path.unlink()
        os.remove(get_loose_path(directory, commit))
        (segment,) = space.commit_journal()
    assert segment.missing == (commit,)
    verify_recovery(directory, [acked], tally)


def create_empty_file(path: str) -> None:
    with open(path, "xb"):
        pass


def backdate_file(path: str, seconds: float = 3600) -> None:
    """Move a file's modification time back by `seconds`."""
    mtime = os.stat(path).st_mtime - seconds
    os.utime(path, (mtime, mtime))
