"""Stores from an earlier version keep working, and devices that it cut off sync again.

before.tar.xz holds a remote and two clones, written by 7d4a00b. Both had synced. Then an unrelated
commit replaced both logs on the remote, each clone added one more task, and that version's `waggle
sync` pushed neither but exited with 0. The keys in the archive were created for this test.
"""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.conftest import rebind_key_to_journal
from tests.support.archives import extract_archive
from tests.support.sync.hostile import User

STORED = Path(__file__).with_name("before.tar.xz")


def test_devices_cut_off_by_an_earlier_version_sync_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    extract_archive(STORED, tmp_path)
    user_a, user_b = (User(tmp_path / name, monkeypatch, capfd) for name in ("one", "two"))
    replica_ids = {}
    for user in (user_a, user_b):
        rebind_key_to_journal(str(user.directory / ".git/waggle"))
        replica_ids[user.directory] = user.json("init", "--remote", "origin")["replica"]
        assert len(user.list_titles()) == 3
        assert (
            "this device's log has been replaced" in user.waggle("doctor", "--remote", "origin").out
        )
    for user in (user_a, user_b, user_a):
        user.waggle("sync")
    for user in (user_a, user_b):
        report = user.sync()
        assert (report["findings"], report["untaken"]) == ([], [])
        assert user.list_titles() == ["one, before", "one, cut off", "two, before", "two, cut off"]
        assert user.json("init")["replica"] == replica_ids[user.directory], (
            "no device needed a new identity"
        )
        assert user.read_refs("refs/waggle-remote") == {}
        assert user.json("verify")["verified"]
    assert sum(task["candidates"] for task in user_b.json("tasks")["tasks"]) == 1
