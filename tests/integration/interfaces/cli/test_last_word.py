"""What people are told about their decisions, with real clones. tests/property has the rule."""

from __future__ import annotations

import time

import pytest
from tests.conftest import git
from tests.support.race.devices import Devices
from tests.support.race.workspace import FIX, TEST

import waggle
from waggle.core.log.space import LocalSpace
from waggle.core.log.storage.segments import SegmentReader, build_pending_line
from waggle.core.state.pauses import read_pause_decisions
from waggle.interfaces.commands.device.after_write import UNSENT_NOTICE
from waggle.workqueue.integration import loader
from waggle.workqueue.workers import delivery


@pytest.fixture
def devices(workspace):
    return Devices(workspace, [("laptop", "server")])


def run(devices, name, *arguments):
    return devices.workspace.waggle(*arguments, **devices.locate(name))


def list_items(devices, name):
    return devices.json(name, "status")["attention"]


def work(devices, *options):
    """Let an agent on the server fix the bug, always in the same way."""
    agent = devices.workspace.write_agent("ant", f"open('calc.py', 'w').write({FIX!r})\n")
    return run(
        devices, "server", "work", "--agent", agent, "--test", TEST, "--no-reviewer", *options
    )


def make_change(devices):
    """Return a task and its change, which both devices have."""
    task = devices.json("server", "task", "add", "Fix the sum")["task"]["id"]
    work(devices)
    devices.sync()
    return task, devices.json("laptop", "choose", task)["places"][0]["candidate"]["id"]


def has_landed(devices):
    return "a + b" in git(devices.workspace.directory / "hub.git", "show", "main:calc.py")


def turn_on_sync_after_write(devices, name):
    config = devices.workspace.directory / name / ".git/waggle/config.toml"
    config.write_text(config.read_text().replace("# sync_after_write", "sync_after_write"))


# --- a no covers the change ----------------------------------------------------------------------


def test_the_same_change_on_another_base_waits_until_a_person_approves_it(devices):
    task, change = make_change(devices)
    devices.json("server", "reject", change, "--reason", "it rounds down")
    server = devices.workspace.directory / "server"
    (server / "NOTES.md").write_text("main has moved\n")
    for arguments in (("add", "NOTES.md"), ("commit", "-qm", "Add notes"), ("push", "-q")):
        devices.workspace.git(*arguments, cwd=server)
    work(devices, "--land")
    assert not has_landed(devices)
    (item,) = list_items(devices, "server")
    assert (item["kind"], item["task"]) == ("review", task)
    assert "rejected the same change" in item["cause"]
    assert "it rounds down" in item["cause"]
    approval = devices.read("server", "approve", item["candidate"])
    assert "this change was rejected by tester on this device" in approval
    assert "it rounds down" in approval
    devices.json("server", "land")
    assert has_landed(devices)


def test_a_repeated_change_that_an_older_version_has_landed_stays(devices, monkeypatch):
    with monkeypatch.context() as older:
        older.setattr(LocalSpace, "add_saw", lambda _space, body, _author: body)
        older.setattr(loader, "hold_denied_changes", lambda _space, _queued: {})
        older.setattr(delivery, "is_same_change", lambda *_changes: False)
        task, change = make_change(devices)
        devices.json("server", "reject", change, "--reason", "try again")
        work(devices, "--land")
    assert has_landed(devices)
    devices.sync()
    for name in devices.ids:
        devices.json(name, "rebuild")
        assert list_items(devices, name) == []
        assert devices.json(name, "task", "show", task)["task"]["stage"] == "landed"
        assert devices.json(name, "status")["work"]["to_land"] == 0
        assert devices.json(name, "choose", task)["winner"]["id"] != change


def test_a_log_that_is_appended_again_brings_back_no_lifted_no(devices):
    devices.json("laptop", "pause", "--reason", "a freeze")
    devices.sync()
    devices.json("server", "resume")
    devices.sync()
    with waggle.open(devices.workspace.directory / "laptop") as space, space.stored() as local:
        logs = SegmentReader(local.objects)
        ((tip, _, _),) = local.journal.get_tips(local.name, local.replica)
        links = logs.iter_valid_links(tip, local.name, local.replica, None)
        kept = [build_pending_line(local.objects, logs, oid, link) for oid, link in links]
        local.restart_as_new_replica(local.replica, kept)
    devices.sync()
    # As after a secret was removed, only the new log is left.
    devices.json(
        "server", "members", "trust", devices.json("laptop", "init")["replica"], "--operator"
    )
    devices.json(
        "server",
        "members",
        "distrust",
        devices.ids["laptop"],
        "--after",
        "0",
        "--reason",
        "filtered",
    )
    with waggle.open(devices.workspace.directory / "server") as space, space.stored() as local:
        (pause,) = read_pause_decisions(local.refresh_view()).noes
    assert not pause.writer.startswith(devices.ids["laptop"])
    assert devices.json("server", "status")["blocked"] is None


# --- people are told -----------------------------------------------------------------------------


def test_a_blocked_yes_is_news_to_both_people(devices):
    devices.json("server", "pause", "--reason", "a short maintenance")
    devices.sync()
    devices.json("laptop", "pause", "--reason", "the bank details are wrong")
    devices.json("laptop", "sync")
    (before,) = list_items(devices, "laptop")
    devices.json("server", "resume")
    assert "Two decisions conflict" in run(devices, "server", "sync").err
    assert "Two decisions conflict" not in run(devices, "server", "sync").err
    devices.sync()
    for name in devices.ids:
        (item,) = list_items(devices, name)
        assert "resumed by tester" in item["cause"]
        assert not item.get("is_own_decision")
        assert item["notice_id"] != before.get("notice_id", before["id"])
    assert "the bank details are wrong" in devices.read("server", "resume")
    assert list_items(devices, "server") == []


def test_a_removal_that_arrives_after_the_landing_is_listed_until_a_person_decides(devices):
    task, change = make_change(devices)
    devices.json("laptop", "task", "remove", task)
    devices.json("server", "land")
    devices.sync()
    (item,) = list_items(devices, "laptop")
    assert (item["kind"], item["candidate"]) == ("too late", change)
    assert "the task was removed by tester on this device" in item["cause"]
    devices.json("laptop", "approve", change)
    assert list_items(devices, "laptop") == []


def test_rejecting_the_change_of_a_removed_task_does_not_restore_that_task(devices):
    task, change = make_change(devices)
    devices.json("server", "task", "remove", task)
    devices.json("server", "reject", change, "--reason", "I do not want this feature")
    assert devices.json("server", "task", "show", task)["task"]["stage"] == "removed"


@pytest.mark.parametrize("no", [("reject", "--reason", "it rounds down"), ("task", "remove")])
def test_a_yes_that_its_own_sync_shows_to_be_blocked_is_no_success(devices, no):
    task, change = make_change(devices)
    devices.json("server", *no, task)
    devices.json("server", "sync")
    turn_on_sync_after_write(devices, "laptop")
    outcome = run(devices, "laptop", "approve", change)
    assert (outcome.status, outcome.out) == (8, "")
    assert "Two decisions conflict" in outcome.err


def test_a_drop_that_arrives_after_the_effect_is_too_late(devices):
    offers = devices.workspace.directory / "server/.git/waggle/effects.toml"
    offers.write_text('[deploy]\nrun = ["true"]\napprove = false\n')
    devices.json("server", "ledger", "init")
    task = devices.json("laptop", "task", "add", "Go live", "--assignee", "deploy")["task"]["id"]
    devices.sync()
    devices.json("laptop", "task", "edit", task, "--state", "dropped")
    run(devices, "server", "work")
    devices.sync()
    causes = {item["kind"]: item["cause"] for item in list_items(devices, "laptop")}
    assert "the effect has started all the same" in causes["too late"]
    assert not any("the no stands" in cause for cause in causes.values())


def test_an_import_warns_of_a_line_that_rewords_a_dropped_task(workspace):
    workspace.json("init")
    workspace.write({"TODO.md": "- [seq:1] Publish the new fees\n"})
    workspace.json("import", "TODO.md")
    (task,) = workspace.json("task", "list")["tasks"]
    workspace.json("task", "edit", task["id"], "--state", "dropped")
    workspace.write({"TODO.md": "- [seq:1] Publish the new fees for the year 2027\n"})
    assert f"resembles task {task['id'][:8]}" in workspace.waggle("import", "TODO.md").out


def test_a_knowing_rejection_of_a_landed_change_is_not_too_late(devices):
    _, change = make_change(devices)
    devices.json("server", "land")
    devices.sync()
    devices.json("laptop", "reject", change, "--reason", "it rounds down")
    devices.sync()
    assert list_items(devices, "server") == []


# --- a no must travel ----------------------------------------------------------------------------


def test_only_a_person_with_other_devices_hears_that_a_write_was_not_sent(devices, workspace):
    assert run(devices, "laptop", "task", "add", "One").err == f"{UNSENT_NOTICE}\n"
    assert run(devices, "laptop", "task", "add", "Two", "--as", "ant").err == ""
    assert run(devices, "laptop", "task", "list").err == ""
    workspace.json("init")
    assert workspace.waggle("task", "add", "Alone").err == ""


def test_the_setting_sends_a_write_and_a_failure_does_not_fail_the_command(devices):
    turn_on_sync_after_write(devices, "laptop")
    assert run(devices, "laptop", "pause").err == ""
    devices.json("server", "sync")
    assert devices.json("server", "status")["blocked"]
    hub = devices.workspace.directory / "hub.git"
    hub.rename(hub.with_name("away.git"))
    outcome = run(devices, "laptop", "resume")
    assert outcome.status == 0
    assert "your other devices do not have it" in outcome.err


def test_status_starts_with_the_age_of_an_old_sync(devices, monkeypatch):
    assert "ago" not in devices.read("laptop", "status")
    later_ns = time.time_ns() + 3 * 3600 * 10**9
    monkeypatch.setattr(time, "time_ns", lambda: later_ns)
    assert devices.read("laptop", "status").startswith("This device last synced 3 hours ago")
