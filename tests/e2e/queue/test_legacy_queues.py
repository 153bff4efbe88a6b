"""The queue of a version that recorded neither targets nor landings; see write_queue.sh."""

from pathlib import Path

import pytest
from tests.support.legacy_stores import unpack_store
from tests.support.queue.team import RELEASE

from waggle.workqueue.attention import queue_notices

ARCHIVE = Path(__file__).parents[2] / "stores/queues/d9503c24.tar.xz"
LANDED = {"landed", "squashed", "later"}


@pytest.fixture
def team(team):
    root = team.directory / "legacy"
    unpack_store(ARCHIVE, root)
    team.repo_root, team.hub = root / "one", root / "remote.git"
    team.git("remote", "set-url", "origin", str(team.hub), cwd=team.colleague)
    team.devices = {}
    return team


@pytest.mark.parametrize("starts_with_release", [False, True])
def test_only_the_waiting_work_lands(team, starts_with_release):
    if starts_with_release:
        assert team.json("land", RELEASE)["results"] == []
    result = team.work("--land")
    assert (result["started"], result["branch"]["counts"]) == (1, {"done": 6})
    assert team.list_changes() == {*LANDED, "waiting", "open"}
    assert team.json("land", RELEASE)["results"] == []
    assert not team.read_notices()
    recorded = [item for entry in team.entries("result.landed") for item in entry["candidates"]]
    team.json("next")
    assert len(recorded) == sum(len(entry["candidates"]) for entry in team.entries("result.landed"))


def test_what_was_removed_before_the_upgrade_stays_removed(team):
    team.push_as_colleague("reset -q --hard HEAD~3")
    team.work("--land")
    assert not {"later", "reverted"} & team.list_changes()
    assert {"later", "reverted"} <= team.read_notices().keys()


def test_another_device_asks_for_an_ambiguous_target_and_names_the_older_device(team, monkeypatch):
    monkeypatch.setattr(queue_notices, "OLDER_DEVICE_REPORT_MS", 2**53)  # the archive ages
    older = team.json("status")["replica"]
    older_clone, team.repo_root = team.repo_root, team.add_device("--depth=1")
    team.json("members", "trust", older, "--reason", "mine")
    assert team.json("land", RELEASE)["results"] == team.json("land")["results"] == []
    assert team.read_notices().keys() == {"waiting"}
    team.follow_advice(team.read_notices()["waiting"])
    team.json("land")
    assert (team.list_changes(), team.list_changes(RELEASE)) == ({*LANDED, "waiting"}, set())

    for command in (["status"], ["doctor", "--quick"]):
        assert f"{older[:8]} last ran the queue with an older" in team.waggle(*command).out
    team.choose_origin(older_clone)  # it trusted no device, so the upgrade took its remote away
    team.work(cwd=older_clone)
    team.json("sync")
    assert team.json("status")["older_devices"] == []
