"""Heartbeats through git: what is replicated, rejected, replaced and left behind."""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Callable, Mapping

import pytest
from tests.conftest import World

from waggle.base.git.commit_objects import encode_commit
from waggle.base.git.locate import Repository
from waggle.base.git.remote import Remote
from waggle.base.git.transport import Transport
from waggle.base.utils.clock import DRIFT_MS_MAX
from waggle.core.log.format.heartbeat import Heartbeat, encode_record_file, sign_heartbeats
from waggle.core.log.format.segment import format_commit_identity
from waggle.core.log.journal.heartbeats import HeartbeatStore
from waggle.core.log.space import LocalSpace
from waggle.core.state.presence import compute_presences
from waggle.core.sync.git_sync import Exchanged, GitSync
from waggle.core.sync.heartbeats import HEARTBEATS_FILE, HeartbeatsExchanged, get_own_signed_record


@pytest.fixture
def hub(world: World) -> Remote:
    """Return a bare repository that all devices can reach."""
    world.create_repository("hub.git", "--bare")
    repository = str(world.directory / "hub.git")
    return Remote(name="hub", location=repository, cache_key="hub", prefix="refs/waggle")


def sync_remotes(
    space: LocalSpace, *remotes: Remote, hidden: frozenset[str] = frozenset(), interval_ms: int = 0
) -> tuple[Exchanged, ...]:
    transport = Transport(space.repository.common_dir, os.environ, 60)
    git_sync = GitSync(space, transport, hidden=hidden, heartbeat_interval_ms=interval_ms)
    return git_sync.sync(list(remotes)).remotes


def sync_heartbeats(
    space: LocalSpace, remote: Remote, hidden: frozenset[str] = frozenset()
) -> HeartbeatsExchanged:
    (report,) = sync_remotes(space, remote, hidden=hidden)
    assert report.trouble is None
    return report.beats


def write_heartbeat(space: LocalSpace, name: str = "ann", lease: int = 60) -> int:
    heartbeats = HeartbeatStore(space.store_dir, space.name)
    renewed = heartbeats.renew_membership(space.replica, name, space.runtime.now_ms(), lease=lease)
    assert renewed is not None
    return renewed.heartbeat.counter


def read_states(space: LocalSpace) -> dict[str, str]:
    received = HeartbeatStore(space.store_dir, space.name).list_heartbeats()
    return {
        presence.name: presence.state
        for presence in compute_presences([], received, [], space.runtime.now_ms())
    }


def read_counters(space: LocalSpace) -> dict[str, int]:
    return {
        record.heartbeat.name: record.heartbeat.counter
        for record in HeartbeatStore(space.store_dir, space.name).list_heartbeats()
    }


def test_heartbeats_arrive_expire_and_resume(world: World, hub: Remote) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    write_heartbeat(space_a, "ann")
    write_heartbeat(space_a, "bob", lease=600)
    assert sync_heartbeats(space_a, hub) == HeartbeatsExchanged(
        fresh=0, refused={}, pushed=True, trouble=None
    )
    assert sync_heartbeats(space_b, hub).fresh == 2
    assert read_states(space_b) == {"ann": "alive", "bob": "alive"}
    world.clock.advance_ms(60_001)
    assert read_states(space_b) == {"ann": "lapsed", "bob": "alive"}
    write_heartbeat(space_a, "ann")
    sync_heartbeats(space_a, hub)
    assert sync_heartbeats(space_b, hub).fresh == 1, "bob's heartbeat is not new"
    assert read_states(space_b) == {"ann": "alive", "bob": "alive"}


def test_unchanged_record_is_not_pushed_again(world: World, hub: Remote) -> None:
    space_a = world.open_space("one")
    assert not sync_heartbeats(space_a, hub).pushed, "there was no new heartbeat"
    write_heartbeat(space_a)
    assert sync_heartbeats(space_a, hub).pushed
    before = count_objects(world, space_a.repository)
    assert not sync_heartbeats(space_a, hub).pushed
    assert count_objects(world, space_a.repository) == before
    write_heartbeat(space_a)
    assert sync_heartbeats(space_a, hub).pushed


def test_many_heartbeats_leave_no_history_and_few_objects(world: World, hub: Remote) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    syncs = 5
    for _ in range(syncs):
        for number in range(100):
            world.clock.advance_ms(100)
            write_heartbeat(space_a, f"agent {number % 10}")
        assert sync_heartbeats(space_a, hub).pushed
        assert sync_heartbeats(space_b, hub).fresh == 10
    for repository in (space_a.repository, hub.location):
        refs = world.git(repository, "for-each-ref", "--format=%(refname)").split()
        reached = world.git(repository, "rev-list", "--objects", *refs).splitlines()
        assert len(reached) == 3, "one commit, one tree, one file"
        assert count_objects(world, repository) <= 3 * syncs
        world.git(repository, "gc", "-q", "--prune=now")
        assert count_objects(world, repository) == 3
    assert count_objects(world, space_b.repository) <= 3 * syncs
    assert sync_heartbeats(space_a, hub).pushed is False, "what is needed is still there"


def test_daemon_exchanges_heartbeats_at_most_once_per_interval(world: World, hub: Remote) -> None:
    space_a = world.open_space("one")

    def is_heartbeat_pushed() -> bool:
        write_heartbeat(space_a)
        (report,) = sync_remotes(space_a, hub, interval_ms=60_000)
        return report.beats.pushed

    assert is_heartbeat_pushed()
    world.clock.advance_ms(59_999)
    assert not is_heartbeat_pushed()
    world.clock.advance_ms(1)
    assert is_heartbeat_pushed()
    world.clock.advance_ms(-3_600_000)
    assert is_heartbeat_pushed(), "the clock was set back"
    assert sync_heartbeats(space_a, hub).pushed is False, "an explicit sync ignores the interval"


def count_objects(world: World, repository: Repository | str) -> int:
    """Count all objects in a repository, including unreachable ones."""
    rows = world.git(repository, "count-objects", "-v").splitlines()
    counts = {name: int(count) for name, count in (row.split(": ") for row in rows)}
    return counts["count"] + counts["in-pack"]


def test_rolled_back_remote_changes_nothing_and_gets_the_newer_record(
    world: World, hub: Remote
) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    write_heartbeat(space_a)
    sync_heartbeats(space_a, hub)
    ref = f"refs/waggle-beats/main/{space_a.replica}"
    old = world.git(hub.location, "rev-parse", ref)
    world.clock.advance_ms(1000)
    newest = write_heartbeat(space_a)
    sync_heartbeats(space_a, hub)
    sync_heartbeats(space_b, hub)
    world.git(hub.location, "update-ref", ref, old)
    assert sync_heartbeats(space_b, hub).fresh == 0
    assert read_counters(space_b) == {"ann": newest}
    assert sync_heartbeats(space_a, hub).pushed
    assert read_counters(space_a) == {"ann": newest}
    assert world.git(hub.location, "rev-parse", ref) != old


def test_store_that_lost_its_heartbeat_file_is_accepted_again(world: World, hub: Remote) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    write_heartbeat(space_a)
    sync_heartbeats(space_a, hub)
    sync_heartbeats(space_b, hub)
    os.remove(HeartbeatStore(space_a.store_dir, "main").database.path)
    world.clock.advance_ms(-5000)
    write_heartbeat(space_a, "bob")
    sync_heartbeats(space_a, hub)
    sync_heartbeats(space_b, hub)
    assert set(read_counters(space_b)) == {"bob"}


def test_heartbeats_use_the_same_ref_prefix_as_the_logs(world: World, hub: Remote) -> None:
    space_a = world.open_space("one")
    write_heartbeat(space_a)
    branches = Remote(
        name="hub", location=hub.location, cache_key="hub", prefix="refs/heads/waggle"
    )
    assert sync_heartbeats(space_a, branches).pushed
    refs = world.git(hub.location, "for-each-ref", "--format=%(refname)").split()
    assert refs == [f"refs/heads/waggle-beats/main/{space_a.replica}"]


def test_unreachable_remote_does_not_affect_others(world: World, hub: Remote) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    write_heartbeat(space_a)
    gone = Remote(
        name="gone", location=str(world.directory / "no.git"), cache_key="gone", prefix=hub.prefix
    )
    failed, succeeded = sync_remotes(space_a, gone, hub)
    assert failed.trouble is not None
    assert not failed.beats.pushed
    assert succeeded.beats.pushed
    assert sync_heartbeats(space_b, hub).fresh == 1


def test_heartbeat_error_does_not_stop_log_sync(
    world: World, hub: Remote, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("waggle.core.sync.heartbeats.SYNC_LOCK_WAIT_MS", 50)
    space_a = world.open_space("one")
    write_heartbeat(space_a)
    world.add_task(space_a)
    with sqlite3.connect(
        HeartbeatStore(space_a.store_dir, "main").database.path, isolation_level=None
    ) as db:
        db.execute("BEGIN EXCLUSIVE")
        (report,) = sync_remotes(space_a, hub)
    db.close()
    assert (report.own, report.trouble) == (1, None)
    assert report.beats.trouble is not None
    assert report.beats.trouble.kind == "busy"
    assert sync_heartbeats(space_a, hub).pushed


def test_heartbeats_of_a_distrusted_replica_are_ignored(world: World, hub: Remote) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    write_heartbeat(space_a)
    sync_heartbeats(space_a, hub)
    assert sync_heartbeats(space_b, hub, hidden=frozenset({space_a.replica})).fresh == 0
    assert read_counters(space_b) == {}


# --- Hostile records -----------------------------------------------------------------------------


class Attacker:
    """Someone who can push to the remote."""

    def __init__(self, world: World, hub: Remote) -> None:
        self.world = world
        self.space = world.open_space("liar")
        self.forger = world.create_forger(self.space)
        self.hub = hub

    @property
    def replica(self) -> str:
        return self.forger.replica

    def build_record(self, space: str = "main", ahead_ms: int = 0, counter: int = 5) -> bytes:
        """Return a signed record file, optionally for another space or dated in the future."""
        at = self.world.clock() + ahead_ms
        heartbeats = [Heartbeat(name="eve", counter=counter, at=at, since=at, lease=60)]
        return encode_record_file(sign_heartbeats(self.forger.key, space, counter, heartbeats))

    def push(
        self, files: Mapping[str, bytes], parents: tuple[str, ...] = (), name: str | None = None
    ) -> str:
        objects = self.space.objects
        oid = objects.write_commit(
            encode_commit(
                tree=objects.write_tree(files),
                parents=parents,
                author=format_commit_identity("0" * 32, 0),
                text="x\n",
            )
        )
        self.point(oid, name)
        return oid

    def point(self, oid: str, name: str | None = None) -> None:
        ref = f"refs/waggle-beats/main/{name or self.replica}"
        self.world.git(self.space.repository, "push", "-q", self.hub.location, f"+{oid}:{ref}")


@pytest.fixture
def attacker(world: World, hub: Remote) -> Attacker:
    return Attacker(world, hub)


def test_valid_record_from_an_unknown_device_is_accepted(
    world: World, hub: Remote, attacker: Attacker
) -> None:
    """This is the control, which shows that the rejections below have their stated reasons."""
    space_b = world.open_space("two")
    attacker.push({HEARTBEATS_FILE: attacker.build_record()})
    assert sync_heartbeats(space_b, hub).refused == {}
    assert read_states(space_b) == {"eve": "alive"}


INVALID_RECORDS: dict[str, tuple[str, Callable[[Attacker], Mapping[str, bytes]]]] = {
    "forged": (
        "does not match",
        lambda attacker: {HEARTBEATS_FILE: attacker.build_record().replace(b'"e', b'"f', 1)},
    ),
    "truncated": (
        "not a heartbeat record",
        lambda attacker: {HEARTBEATS_FILE: attacker.build_record()[:40]},
    ),
    "another file": ("not a heartbeat record", lambda attacker: {"other": attacker.build_record()}),
    "a directory": (
        "not a heartbeat record",
        lambda attacker: {f"{HEARTBEATS_FILE}/x": attacker.build_record()},
    ),
    "another space's": (
        "does not match",
        lambda attacker: {HEARTBEATS_FILE: attacker.build_record("other")},
    ),
    "oversize": ("the limit is", lambda _liar: {HEARTBEATS_FILE: b" " * 10_000_000}),
    "future-dated": (
        "future",
        lambda attacker: {HEARTBEATS_FILE: attacker.build_record(ahead_ms=DRIFT_MS_MAX + 1)},
    ),
}


@pytest.mark.parametrize("name", INVALID_RECORDS)
def test_invalid_record_is_rejected_with_a_reason(
    world: World, hub: Remote, attacker: Attacker, name: str
) -> None:
    reason, files = INVALID_RECORDS[name]
    space_a, space_b = world.open_space("one"), world.open_space("two")
    write_heartbeat(space_a)
    sync_heartbeats(space_a, hub)
    attacker.push(files(attacker))
    report = sync_heartbeats(space_b, hub)
    assert list(report.refused) == [attacker.replica]
    assert reason in report.refused[attacker.replica]
    assert read_states(space_b) == {"ann": "alive"}, "other devices' heartbeats are still received"


def test_record_under_another_name_is_rejected(
    world: World, hub: Remote, attacker: Attacker
) -> None:
    space_a, space_b = world.open_space("one"), world.open_space("two")
    attacker.push({HEARTBEATS_FILE: attacker.build_record()}, name=space_a.replica)
    attacker.push({HEARTBEATS_FILE: attacker.build_record()}, name="no-replica")
    report = sync_heartbeats(space_b, hub)
    assert set(report.refused) == {space_a.replica, "no-replica"}
    assert read_counters(space_b) == {}
    write_heartbeat(space_a)
    assert sync_heartbeats(space_a, hub).pushed, "the writer repairs its own ref"
    assert sync_heartbeats(space_b, hub).fresh == 1


def test_record_with_a_parent_commit_is_rejected(
    world: World, hub: Remote, attacker: Attacker
) -> None:
    space_b = world.open_space("two")
    first = attacker.push({HEARTBEATS_FILE: attacker.build_record()})
    attacker.push({HEARTBEATS_FILE: attacker.build_record(counter=6)}, parents=(first,))
    assert "has a parent" in sync_heartbeats(space_b, hub).refused[attacker.replica]


def test_object_that_is_not_a_commit_is_rejected(
    world: World, hub: Remote, attacker: Attacker
) -> None:
    space_b = world.open_space("two")
    for data in (b"x", b"tree aa/dev/zero", b"tree ../../../../etc/passwd\nauthor "):
        attacker.point(attacker.space.objects.write_blob(data))
        assert "not a waggle commit" in sync_heartbeats(space_b, hub).refused[attacker.replica]


def test_replayed_old_record_does_not_renew_the_lease(
    world: World, hub: Remote, attacker: Attacker
) -> None:
    space_b = world.open_space("two")
    old = attacker.build_record(counter=5)
    attacker.push({HEARTBEATS_FILE: attacker.build_record(counter=6)})
    sync_heartbeats(space_b, hub)
    world.clock.advance_ms(61_000)
    attacker.push({HEARTBEATS_FILE: old})
    assert sync_heartbeats(space_b, hub).fresh == 0
    assert read_states(space_b) == {"eve": "lapsed"}


def test_record_is_signed_once_and_identical_everywhere(world: World, hub: Remote) -> None:
    space_a = world.open_space("one")
    heartbeats = HeartbeatStore(space_a.store_dir, "main")
    assert get_own_signed_record(space_a, heartbeats) is None
    write_heartbeat(space_a)
    signed = get_own_signed_record(space_a, heartbeats)
    assert get_own_signed_record(space_a, heartbeats) == signed
    sync_heartbeats(space_a, hub)
    ref = f"refs/waggle-beats/main/{space_a.replica}"
    assert signed is not None
    remote_file = world.git(hub.location, "show", f"{ref}:{HEARTBEATS_FILE}") + "\n"
    assert remote_file.encode() == encode_record_file(signed)
