"""Nothing lands on an incomplete or outdated log, and a worker that is held says so."""

import os
import time

import pytest
from tests.support.queue.finished_tasks import record_finished_task

from waggle.base.errors import EXIT_FAILED, WaggleError
from waggle.base.git.locate import find_repository
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace, Runtime
from waggle.core.state.task_entries import TaskAdd

# If its first import came while a test replaces a function, it would keep the replacement.
from waggle.interfaces.commands.landing import land
from waggle.interfaces.registry import REGISTRY
from waggle.workqueue.integration.target import Target, move_target
from waggle.workqueue.landing import landing

pytestmark = pytest.mark.usefixtures("without_sandbox")

REFUSAL = "The logs of other devices could not be fetched from log"


def finish_task_and_lose_log_remote(team):
    log = team.directory / "log.git"
    team.git("init", "-q", "--bare", str(log))
    team.git("remote", "add", "log", log.as_uri())
    team.choose_only("log")
    record_finished_task(team, "first")
    team.git("config", "remote.log.uploadpack", "false")


def test_a_worker_waits_while_only_the_fetch_of_the_log_fails(team):
    finish_task_and_lose_log_remote(team)
    assert REFUSAL in team.work("--land", statuses=(EXIT_FAILED,))["not_landed"]
    team.git("config", "--unset", "remote.log.uploadpack")
    team.work("--land")
    assert team.list_changes() == {"first"}


def test_a_person_on_a_lone_device_lands_while_the_log_is_away(team):
    finish_task_and_lose_log_remote(team)
    assert (team.waggle("land", env={"WAGGLE_RUN": "run-1"}).status, team.list_changes()) == (
        7,
        set(),
    )
    assert f"Warning: waggle could not sync first. {REFUSAL}" in team.waggle("land").out
    assert team.list_changes() == {"first"}


@pytest.mark.parametrize(
    ("ssh_error", "advice"),
    [("Permission denied (publickey).", "`ssh-add`"), ("Connection refused", "`git fetch origin`")],
)
def test_land_says_what_helps_if_its_target_cannot_be_fetched(team, ssh_error, advice):
    record_finished_task(team, "first")
    team.git("remote", "set-url", "origin", "ssh://git.invalid/project.git")
    team.choose_origin()
    team.git("config", "core.sshCommand", f"echo '{ssh_error}' >&2; exit 255; :")

    ran = team.waggle("land")

    assert (ran.status, team.list_changes()) == (7, set())
    assert "nothing landed" in ran.err
    assert advice in ran.err.partition("nothing landed")[2]


@pytest.mark.parametrize("peer", ["device", "invitation"])
def test_only_a_person_can_land_without_the_entries_of_other_devices(team, peer):
    if peer == "device":
        team.add_device()
    else:
        team.json("members", "invite", "--pool", "ci")
    finish_task_and_lose_log_remote(team)
    ran = team.waggle("land")
    assert (ran.status, REFUSAL in ran.err, "--allow-stale-log" in ran.err) == (7, True, True)
    _, error = team.expect_error("land", "--allow-stale-log", env={"WAGGLE_RUN": "run-1"})
    assert (error["code"], team.list_changes()) == ("not_allowed", set())
    assert "rejection" in team.json("land", "--allow-stale-log")["stale_log"]
    assert team.list_changes() == {"first"}


def test_nothing_lands_while_a_trusted_devices_entries_are_in_the_future(team):
    other = team.add_device()
    record_finished_task(team, "first")
    fast = Runtime(now_ms=lambda: int(time.time() * 1000) + 3_600_000, entropy=os.urandom)
    with LocalSpace(find_repository(str(other), {}), "main", REGISTRY, fast) as space:
        space.append(Draft(body=TaskAdd(title="later")), Agent(name="ann"))
        space.commit_journal()
    team.git("push", "-q", "origin", "refs/waggle/*:refs/waggle/*", cwd=other)
    refusal = team.work("--land", statuses=(EXIT_FAILED,))["not_landed"]
    assert "dated in the future" in refusal
    assert (team.waggle("land").status, team.list_changes()) == (7, set())


def test_a_pause_stops_a_workers_landing_but_not_a_persons(team):
    record_finished_task(team, "first")
    team.json("pause", "--reason", "release day")
    refusal = team.work("--land", statuses=(EXIT_FAILED,))["not_landed"]
    assert "release day" in refusal
    assert team.list_changes() == set()
    team.follow_advice(refusal, -1)
    assert team.list_changes() == {"first"}


def test_a_worker_fails_while_a_rejected_change_cannot_be_reverted(team):
    _, landed = record_finished_task(team, "first")
    team.json("land")
    team.git("pull", "-q", "origin", "main")
    team.commit({"first.txt": "a person's version"})
    team.git("push", "-q", "origin", "main")
    team.json("reject", landed, "--reason", "wrong")
    assert "the revert conflicts" in team.work("--land", statuses=(EXIT_FAILED,))["not_landed"]


@pytest.mark.parametrize("command", ["reject", "remove"])
def test_a_decision_that_arrives_during_the_hooks_stops_the_landing(team, monkeypatch, command):
    task, candidate = record_finished_task(team, "first")
    decisions = {
        "reject": ("reject", candidate, "--reason", "wrong"),
        "remove": ("task", "remove", task),
    }

    def decide(*_args):
        assert team.start(*decisions[command]).finish().status == 0

    monkeypatch.setattr(landing, "announce_startup_files", decide)
    ran = team.waggle("land")
    assert (ran.status, team.list_changes()) == (9, set())


def test_a_change_that_is_accepted_during_the_tests_does_not_land_unseen(team, monkeypatch):
    record_finished_task(team, "first")
    run_tests = land.run_and_record_tests

    def accept_another_change(*args):
        check = run_tests(*args)
        record_finished_task(team, "second")
        team.start("work", "--agent", "true", "--until", "empty").finish()
        return check

    monkeypatch.setattr(land, "run_and_record_tests", accept_another_change)
    ran = team.waggle("land")
    assert (ran.status, team.list_changes()) == (9, set())
    assert "second" in ran.err

    team.json("land")
    assert team.list_changes() == {"first", "second"}


def test_a_landing_does_not_undo_a_reset_of_the_checked_out_branch(team):
    removed = team.commit({"removed.txt": ""})
    tip = team.commit({"new.txt": ""})
    team.git("reset", "-q", "--hard", team.start_commit)
    target = Target(name="main", remote=None, ref="refs/heads/main", commit=removed)
    with pytest.raises(WaggleError, match="has moved"):
        move_target(find_repository(str(team.repo_root), {}), target, tip, {})
    assert team.git("rev-parse", "main") == team.start_commit
