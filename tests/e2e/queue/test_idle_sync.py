"""An idle `sync` does not rebuild the queue, but any change to what it is built from does."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest
from tests.support.race.workspace import InProcessWorkspace

from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.landing import land
from waggle.workqueue.integration import remote_branches
from waggle.workqueue.scheduling.snapshot import Snapshot


def test_sync_rebuilds_the_queue_only_after_a_change(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    project = InProcessWorkspace(tmp_path, monkeypatch, capfd)
    project.git("clone", "-q", "--bare", ".", str(tmp_path / "hub.git"))
    project.git("remote", "add", "origin", str(tmp_path / "hub.git"))
    project.json("init", "--remote", "origin")
    project.json("task", "add", "add a file")
    assert project.waggle("work", "--agent", "touch new.txt", "--test", "true").status == 0
    project.json("next")  # replaces the status that the worker stored
    rebuilds, refresh = [], land.refresh_queue_snapshot
    fetch = Mock(wraps=remote_branches.fetch_branch)

    def record_rebuild(context: Context, *, is_complete: bool) -> Snapshot:
        rebuilds.append(context)
        return refresh(context, is_complete=is_complete)

    def sync_until_idle() -> list[str]:
        """Check that only the first of two syncs fetches and rebuilds; list the branch's files."""
        for expected in (1, 0):
            rebuilds.clear()
            fetch.reset_mock()
            project.json("sync")
            assert (len(rebuilds), fetch.called) == (expected, bool(expected))
        return project.git("ls-tree", "--name-only", "waggle/next").split()

    monkeypatch.setattr(land, "refresh_queue_snapshot", record_rebuild)
    monkeypatch.setattr(remote_branches, "fetch_branch", fetch)
    assert "new.txt" in sync_until_idle()

    project.commit({"teammate.txt": "text\n"})
    project.git("push", "-q", "origin", "HEAD")
    assert {"new.txt", "teammate.txt"} <= {*sync_until_idle()}

    project.git("branch", "-D", "waggle/next")
    assert "new.txt" in sync_until_idle()

    project.json("task", "add", "another task")
    sync_until_idle()
    assert project.json("status")["work"]["counts"] == {"done": 1, "ready": 1}
