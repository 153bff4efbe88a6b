"""A fetch gets only what changed, and a corrupt log does not affect the others."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from random import Random

import pytest
from tests.conftest import git
from tests.support.sync.fetch_helpers import (
    ENTRY_BYTES,
    LOGS,
    Fetcher,
    create_commit,
    format_replica_id,
    make_remote,
    write_commit_failing_fsck,
    write_log,
)
from tests.support.sync.hosts import http_host

from waggle.base.git import remote
from waggle.base.git.remote import UNKNOWN_REFS_MAX
from waggle.base.git.transport import FETCH_SIZE_FACTOR, REFS_MAX, Transport

Corruption = Callable[[Path, str], None]


def damage_object(hub: Path, name: str, suffix: str, data: bytes | None) -> None:
    oid = git(hub, "rev-parse", f"refs/waggle/main/{name}{suffix}")
    path = hub / "objects" / oid[:2] / oid[2:]
    path.unlink()
    if data is not None:
        path.write_bytes(data)


def delete_blob(hub: Path, name: str) -> None:
    damage_object(hub, name, ":entries.jsonl", None)


def delete_tree(hub: Path, name: str) -> None:
    damage_object(hub, name, "^{tree}", None)


def overwrite_blob(hub: Path, name: str) -> None:
    damage_object(hub, name, ":entries.jsonl", b"garbage")


@pytest.fixture(params=["path", "http"])
def address(request: pytest.FixtureRequest, hub: Path) -> Iterator[str]:
    if request.param == "path":
        yield str(hub)
    else:
        with http_host(hub.parent) as host:
            yield host.address("hub.git")


@pytest.mark.parametrize(
    "corrupt_log", [write_commit_failing_fsck, delete_blob, delete_tree, overwrite_blob]
)
def test_corrupt_log_excludes_only_itself(
    hub: Path, local_repo: Path, address: str, corrupt_log: Corruption
) -> None:
    good = {format_replica_id(number): write_log(hub, number) for number in range(6)}
    write_log(hub, 9)
    corrupt_log(hub, format_replica_id(9))
    outcome = Fetcher(local_repo, address).fetch()
    assert outcome.logs == good
    assert set(outcome.bad) == {format_replica_id(9)}
    assert outcome.bad[format_replica_id(9)].failure.kind == "hostile"


def create_logs(hub: Path, numbers: Iterable[int]) -> None:
    """Point many of the remote's logs at one commit."""
    oid = create_commit(hub, "many")
    commands = "".join(f"create refs/waggle/main/{format_replica_id(n)} {oid}\n" for n in numbers)
    git(hub, "update-ref", "--stdin", data=commands.encode())


def test_several_corrupt_logs_among_many_are_found(hub: Path, local_repo: Path) -> None:
    names = {format_replica_id(number) for number in range(2 * REFS_MAX + 50)}
    create_logs(hub, range(2 * REFS_MAX + 50))
    corrupt = {format_replica_id(number) for number in (0, 1, REFS_MAX, 2 * REFS_MAX)}
    for name in corrupt:
        write_commit_failing_fsck(hub, name)
    outcome = Fetcher(local_repo, hub).fetch(members=names)
    assert set(outcome.bad) == corrupt
    assert set(outcome.logs) == names - corrupt


def test_unknown_logs_are_fetched_in_batches_without_delaying_members(
    hub: Path, local_repo: Path
) -> None:
    members = {format_replica_id(number) for number in (0, 700, 5000)}
    count = 3 * UNKNOWN_REFS_MAX - 10
    create_logs(hub, [*range(count), 5000])
    fetcher = Fetcher(local_repo, hub)
    seen: set[str] = set()
    for _ in range(3):
        outcome = fetcher.fetch(members=members)
        assert outcome.fetches <= 2
        assert members <= outcome.logs.keys()
        assert len(outcome.logs) == len(members) + UNKNOWN_REFS_MAX
        seen |= outcome.logs.keys()
    assert len(seen) == count + 1


def test_oversized_log_is_aborted_and_not_fetched_again(hub: Path, local_repo: Path) -> None:
    good = {format_replica_id(1): write_log(hub, 1)}
    write_log(hub, 2)
    large = Random(1).randbytes(2 * FETCH_SIZE_FACTOR * ENTRY_BYTES)
    blob = git(hub, "hash-object", "-w", "--stdin", data=large)
    tree = git(hub, "mktree", data=f"100644 blob {blob}\tentries.jsonl\n".encode())
    oid = git(hub, "commit-tree", "-m", "large", tree)
    git(hub, "update-ref", f"refs/waggle/main/{format_replica_id(2)}", oid)
    fetcher = Fetcher(local_repo, hub)
    outcome = fetcher.fetch()
    assert outcome.logs == good
    assert outcome.bad[format_replica_id(2)].failure.kind == "large"
    files = [path for path in (local_repo / ".git/objects").rglob("*") if path.is_file()]
    assert sum(path.stat().st_size for path in files) < ENTRY_BYTES
    second_outcome = fetcher.fetch()
    assert (second_outcome.logs, set(second_outcome.bad), second_outcome.fetches) == (
        good,
        {format_replica_id(2)},
        0,
    )


def test_unusual_ref_names_next_to_a_corrupt_log_are_left_alone(
    hub: Path, local_repo: Path
) -> None:
    oid = write_log(hub, 1)
    for unusual_name in ("a\u2028b", "a\u0085b", "\u202etxt", "deep/er/x", "-x", "x" * 200):
        git(hub, "update-ref", f"refs/waggle/main/{unusual_name}", oid)
    name = b"refs/waggle/main/\xff\xfe"
    subprocess.run(["git", "update-ref", name, oid], cwd=hub, check=True)
    assert Fetcher(local_repo, hub).fetch().bad == {}
    write_commit_failing_fsck(hub, format_replica_id(2))
    write_log(hub, 3)
    outcome = Fetcher(local_repo, hub).fetch()
    assert set(outcome.bad) == {format_replica_id(2)}
    assert {format_replica_id(1), format_replica_id(3)} <= outcome.logs.keys()


def test_listed_ref_names_are_printable_and_belong_to_this_space(
    hub: Path, local_repo: Path
) -> None:
    oid = write_log(hub, 1)
    git(hub, "update-ref", "refs/waggle/main/a\u2028b", oid)
    git(hub, "update-ref", f"refs/other/refs/waggle/main/{format_replica_id(2)}", oid)
    assert Transport(str(local_repo / ".git"), os.environ, 60).list_refs(
        make_remote(hub), [LOGS]
    ) == {
        f"refs/waggle/main/{format_replica_id(1)}": oid,
        r"refs/waggle/main/a\xe2\x80\xa8b": oid,
    }


@pytest.mark.parametrize("corrupt", [False, True])
def test_mirror_drops_refs_deleted_on_the_remote(
    hub: Path, local_repo: Path, *, corrupt: bool
) -> None:
    for number in (1, 2):
        write_log(hub, number)
    fetcher = Fetcher(local_repo, hub)
    fetcher.fetch()
    git(hub, "update-ref", "-d", f"refs/waggle/main/{format_replica_id(1)}")
    if corrupt:
        write_commit_failing_fsck(hub, format_replica_id(3))
    assert set(fetcher.fetch().logs) == {format_replica_id(2)}


@pytest.mark.parametrize("corrupt", [False, True])
def test_hidden_logs_are_not_fetched(hub: Path, local_repo: Path, *, corrupt: bool) -> None:
    for number in (1, 2):
        write_log(hub, number)
    if corrupt:
        write_commit_failing_fsck(hub, format_replica_id(3))
    assert set(Fetcher(local_repo, hub).fetch(hidden={format_replica_id(1)}).logs) == {
        format_replica_id(2)
    }


def test_hidden_corrupt_log_has_no_effect(hub: Path, local_repo: Path) -> None:
    write_log(hub, 1)
    write_commit_failing_fsck(hub, format_replica_id(2))
    outcome = Fetcher(local_repo, hub).fetch(hidden={format_replica_id(2)})
    assert (outcome.bad, outcome.fetches) == ({}, 1)


def test_only_changed_or_locally_lost_logs_are_fetched(hub: Path, local_repo: Path) -> None:
    fetcher = Fetcher(local_repo, hub)
    good = {format_replica_id(number): write_log(hub, number) for number in range(3)}
    assert fetcher.fetch() == (good, {}, 1)
    assert fetcher.fetch() == (good, {}, 0)
    git(local_repo, "gc", "-q", "--prune=now")
    assert fetcher.fetch() == (good, {}, 1)
    assert git(local_repo, "show", f"{good[format_replica_id(2)]}:entries.jsonl") == "log 2"


def test_log_rejected_by_git_is_not_downloaded_again(hub: Path, local_repo: Path) -> None:
    fetcher = Fetcher(local_repo, hub)
    good = {format_replica_id(number): write_log(hub, number) for number in range(8)}
    write_log(hub, 9)
    fetcher.fetch()
    write_commit_failing_fsck(hub, format_replica_id(9))
    good[format_replica_id(3)] = write_log(hub, 3, "new")
    outcome = fetcher.fetch()
    assert set(outcome.bad) == {format_replica_id(9)}
    assert outcome.fetches > 1
    good[format_replica_id(5)] = write_log(hub, 5, "newer")
    outcome = fetcher.fetch()
    assert (outcome.logs, set(outcome.bad), outcome.fetches) == (good, {format_replica_id(9)}, 1)
    good[format_replica_id(9)] = write_log(hub, 9)
    assert fetcher.fetch() == (good, {}, 1)


def test_two_corrupt_logs_are_tracked_separately(hub: Path, local_repo: Path) -> None:
    fetcher = Fetcher(local_repo, hub)
    write_log(hub, 0)
    write_commit_failing_fsck(hub, format_replica_id(1))
    assert set(fetcher.fetch().bad) == {format_replica_id(1)}
    write_log(hub, 2)
    delete_blob(hub, format_replica_id(2))
    assert set(fetcher.fetch().bad) == {format_replica_id(1), format_replica_id(2)}
    git(hub, "update-ref", "-d", f"refs/waggle/main/{format_replica_id(1)}")
    outcome = fetcher.fetch()
    assert (set(outcome.bad), outcome.fetches) == ({format_replica_id(2)}, 0)


def test_log_with_a_missing_object_is_retried_periodically(
    hub: Path, local_repo: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(remote, "RETRY_AFTER_FETCHES", 2)
    fetcher = Fetcher(local_repo, hub)
    oid = write_log(hub, 1)
    lost = git(hub, "rev-parse", f"{oid}:entries.jsonl")
    path = hub / "objects" / lost[:2] / lost[2:]
    data = path.read_bytes()
    path.unlink()
    assert set(fetcher.fetch().bad) == {format_replica_id(1)}
    path.write_bytes(data)
    assert set(fetcher.fetch().bad) == {format_replica_id(1)}
    write_commit_failing_fsck(hub, format_replica_id(2))
    assert set(fetcher.fetch().bad) == {format_replica_id(1), format_replica_id(2)}
    outcome = fetcher.fetch()
    assert (outcome.logs, set(outcome.bad)) == ({format_replica_id(1): oid}, {format_replica_id(2)})
