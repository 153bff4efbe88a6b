"""What runs until it is stopped waits for valid settings, even from its start."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.race.workspace import wait_until

from waggle.workqueue.integration.work_settings import load_settings
from waggle.workqueue.settings.policy import POLICY_FILE

pytestmark = pytest.mark.usefixtures("without_sandbox")

STAY = ("work", "--until", "stopped")
TYPO = "hold_risk = high\n"
ROUTINE = '[schedules.brief]\ncron = "0 7 * * *"\ntasks = "[seq:1] [answer] Write the brief"\n'


def push_settings(team, text):
    team.git("pull", "-q", "--ff-only", cwd=team.colleague)
    (team.colleague / POLICY_FILE).write_text(text)
    team.git("commit", "-qam", "Change the settings", cwd=team.colleague)
    team.git("push", "-q", cwd=team.colleague)


def wait_for(worker, event, text=""):
    rows = (row for row in worker.iter_events() if row.get("event") == event)
    assert any(text in row.get("message", "") for row in rows), worker.seen


def stop(worker):
    worker.process.terminate()
    outcome = worker.finish()
    assert outcome.status == 130, outcome


def test_worker_starts_nothing_until_the_correction_arrives(team):
    push_settings(team, TYPO)
    task = team.add_task("page")
    tested = team.marks / "tested"
    worker = team.start(*STAY, "--agent", team.agent, "--test", f"touch {tested}")
    wait_for(worker, "warning", POLICY_FILE)
    assert list(team.marks.iterdir()) == []
    with team.space() as space:
        assert load_settings(space.store_dir) is None
    items = team.json("status")["attention"]
    assert any(item["kind"] == "worker" and POLICY_FILE in item["cause"] for item in items), items

    push_settings(team, 'tests = ["true"]\n[env]\nFIXED = "1"\n')
    wait_for(worker, "going_on")
    assert any(row.get("task") == task for row in worker.iter_events()), worker.seen
    assert tested.exists()
    stop(worker)


@pytest.mark.parametrize(
    "text",
    [
        "network = [1]\n",
        "[budget]\nnight = -1\n",
        "[budget]\ndaily = 1\n",
        "[budget]\nnight = 1\ntasks = 1\n",
        "[budgets]\nnight = 1\n",
        "[services.db]\nstrat = 'postgres'\n",
    ],
)
def test_worker_waits_although_only_the_settings_could_name_an_agent(team, text):
    push_settings(team, text)
    worker = team.start(*STAY)
    wait_for(worker, "warning", POLICY_FILE)
    stop(worker)


def test_misspelt_budget_stops_a_race_and_a_worker(team):
    push_settings(team, "[budget]\nnigth = 1\n")
    team.git("pull", "-q", "--ff-only")
    raced = team.waggle("race", "Add a page", "--agent", "touch page.md")
    assert raced.status == 2, raced
    assert "`night`" in team.expect_error("work", "--agent", "true")[1]["message"]


def test_worker_goes_on_without_effects_while_their_file_is_invalid(team):
    task = team.add_task("page")
    with team.space() as space:
        Path(space.store_dir, "effects.toml").write_text("[mail]\napprove = fals\n")
    worker = team.start(*STAY, "--agent", team.agent)
    wait_for(worker, "warning", "cannot start any effect")
    assert any(row.get("task") == task for row in worker.iter_events()), worker.seen
    stop(worker)


@pytest.mark.parametrize(
    ("command", "code"),
    [
        (("work", "--agent", "true"), "invalid"),
        (("work", "--agent", "true", "--until", "07:00"), "invalid"),
        ((*STAY, "--reviewer", "true", "--no-reviewer"), "usage"),
        ((*STAY, "--network", "not a host"), "usage"),
        ((*STAY, "--agent", "no-such-agent"), "environment"),
    ],
)
def test_other_workers_and_wrong_options_do_not_wait(team, command, code):
    push_settings(team, TYPO)
    assert team.expect_error(*command)[1]["code"] == code


@pytest.mark.parametrize("mistake", [TYPO + ROUTINE, ROUTINE.replace("0 7", "0 77")])
def test_daemon_fetches_the_correction_of_a_routine(team, mistake):
    push_settings(team, mistake)
    team.git("fetch", "-q")
    push_settings(team, ROUTINE)
    daemon = team.start("up")
    wait_for(daemon, "routine", "will next run on")
    daemon.process.terminate()
    assert daemon.finish().status == 0


def test_unpublished_settings_stop_every_worker_and_landing(team):
    team.add_task("page")
    team.work()
    worker = team.start(*STAY, "--agent", team.agent)
    team.write({POLICY_FILE: 'review = ["db/**"]\n'})
    task = team.add_task("other")
    wait_for(worker, "warning", POLICY_FILE)
    wait_until(lambda: POLICY_FILE in str(team.json("status")["attention"]), "the halt in status")
    for command in (
        ("work", "--agent", "true"),
        ("land", "--as", "topic"),
        ("race", "Add a page", "--agent", "true", "--land"),
        ("land",),
    ):
        error = team.expect_error(*command)[1]
        assert error["code"] == "invalid", error
    assert not any(row.get("event") == "started" for row in worker.seen)

    team.git("-c", f"alias.publish=!{error['next'].split('`')[1]}", "publish")
    assert any(row.get("task") == task for row in worker.iter_events()), worker.seen
    stop(worker)
