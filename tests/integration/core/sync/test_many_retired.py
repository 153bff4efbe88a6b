"""What a fleet's history costs, counted in signatures and batches."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from tests.conftest import World
from tests.support.sync.retiring_fleet import Fleet

from waggle.core.log.format import sshsig
from waggle.core.log.storage import archive, segments
from waggle.core.log.storage.segments import InvalidSegmentError, SegmentReader
from waggle.core.log.view.view import View

LOGS = 12


def count_calls(monkeypatch: pytest.MonkeyPatch, owner: object, name: str) -> list[tuple[Any, ...]]:
    """Return a list that receives the arguments of each call of `owner.name`."""
    calls, original = list[tuple[Any, ...]](), getattr(owner, name)

    def record(*args: object, **kwargs: object) -> object:
        calls.append(args)
        return original(*args, **kwargs)

    monkeypatch.setattr(owner, name, record)
    return calls


def archive_forged_logs(fleet: Fleet, *, damaged: bool = False) -> dict[str, list[str]]:
    """Archive logs of two segments each, and return their commits by replica.

    If `damaged`, the first segment of every log is signed by another device.
    """
    objects, commits = fleet.lead.objects, {}
    for number in range(LOGS):
        forger = fleet.world.create_forger(fleet.lead, bytes([number]) * 32)
        key = fleet.world.create_forger(fleet.lead, b"\xff" * 32).key if damaged else None
        lines = forger.make_lines(2)
        first = forger.write_segment(lines[:1], key=key)
        before = forger.compute_ids(lines)[0]
        second = forger.write_segment(lines[1:], first=2, before=before, parents=(first,))
        commits[forger.replica] = [first, second]
    head = archive.write_archive(objects, None, {name: ids[1] for name, ids in commits.items()}, 0)
    objects.git.run("push", "-q", str(fleet.hub), f"{head}:refs/waggle/_archive/main/logs")
    return commits


def test_a_new_device_checks_each_signature_once(
    world: World, hub: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fleet = Fleet(world, hub)
    commits = [oid for ids in archive_forged_logs(fleet).values() for oid in ids]
    fresh = world.open_space("fresh")
    monkeypatch.setattr(segments, "_signing_keys", {})
    signatures = count_calls(monkeypatch, sshsig, "_build_signed_blob")
    batches = count_calls(monkeypatch, View, "_apply_folds")
    fleet.sync(fresh)
    fresh.refresh_view()
    assert [len(entries) for _, entries in batches] == [len(commits) + len(fleet.workers)]
    fresh.rebuild_view()
    assert len(signatures) == len({*signatures}) == len(commits) + len(fleet.workers)


def test_a_valid_last_segment_does_not_vouch_for_a_forged_earlier_one(
    world: World, hub: Path
) -> None:
    fleet = Fleet(world, hub)
    forged = archive_forged_logs(fleet, damaged=True)
    fresh = world.open_space("fresh")
    assert {item.replica for item in fleet.sync(fresh).findings} == forged.keys()
    assert fresh.compute_digest()[1].keys() == {worker.replica for worker in fleet.workers}


def test_a_commit_that_changes_after_it_was_verified_is_checked_again(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    space = world.open_memory_space()
    forger, logs = world.create_forger(space), SegmentReader(space.objects)
    oid = forger.write_segment(forger.make_lines(1))
    logs.read_segment(oid, space.name, forger.replica)
    changed = space.objects.read_bytes(oid).replace(b"1 task.add", b"2 task.add")
    monkeypatch.setattr(space.objects, "read_bytes", lambda *_: changed)
    with pytest.raises(InvalidSegmentError, match="does not match"):
        logs.read_segment(oid, space.name, forger.replica)
