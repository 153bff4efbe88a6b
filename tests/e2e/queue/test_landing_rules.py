"""Races, workers and `land` obey the same rules, and a person's word beats a worker's."""

import pytest
from tests.support.queue.finished_tasks import record_finished_task
from tests.support.queue.team import RELEASE

from waggle.base.errors import EXIT_FAILED

pytestmark = pytest.mark.usefixtures("without_sandbox")

SETTINGS = 'tests = ["true"]\nplaceholder_tests = true\n'


def race(team, *args):
    return team.waggle("race", *args, "--agent", team.agent, "--land", "--json")


@pytest.mark.parametrize(
    ("task", "reason"),
    [
        (["guarded"], "edits guarded.txt"),
        (["plain", "--review"], "task requires approval"),
        (["plain", "--onto", RELEASE], f"meant for the branch {RELEASE}"),
    ],
)
def test_a_race_does_not_land_what_the_queue_would_hold(team, task, reason):
    before = team.commit({".waggle.toml": f'{SETTINGS}review = ["guarded.txt"]\n'})
    ran = race(team, "--task", team.add_task(*task))
    assert (ran.status, team.git("rev-parse", "main")) == (EXIT_FAILED, before)
    assert reason in ran.result["not_landed"]
    team.follow_advice(ran.result["not_landed"], -1)


def test_a_race_lands_as_the_user(team):
    before = team.commit({".waggle.toml": f"{SETTINGS}[budget]\ntask = 1\n"})
    team.git("config", "user.email", "ann@example.org")
    ran = race(team, "first")
    assert team.git("rev-parse", "main", "main^").split() == [ran.result["landed"], before]
    assert (team.repo_root / "first.txt").read_text() == "first"
    assert team.git("status", "--porcelain") == ""
    assert team.git("log", "-1", "--format=%s %ae") == "first ann@example.org"
    assert team.json("next")["notices"] == [], "it is not lost, only unpushed"


def test_a_review_rule_applies_to_candidates_that_were_accepted_before_it(team):
    task, _ = record_finished_task(team, "guarded")
    team.commit({".waggle.toml": f'{SETTINGS}review = ["guarded.txt"]\n'})
    team.git("push", "-q")
    assert (team.json("land")["awaiting_review"], team.list_changes()) == (1, set())
    team.json("approve", task)
    team.json("land")
    assert team.list_changes() == {"guarded"}


@pytest.mark.parametrize("has_seen_worker", [False, True])
def test_a_workers_bookkeeping_does_not_compete_with_a_person(team, has_seen_worker):
    other = team.add_device()
    removed, dropped = team.add_task("removed"), team.add_task("dropped")
    team.json("sync")
    if has_seen_worker:
        team.work(cwd=other)
        team.json("sync")
    team.json("task", "remove", removed)
    team.json("task", "edit", dropped, "--state", "dropped")
    team.work(cwd=other)
    assert team.count_marks("removed") == team.count_marks("dropped") == 1
    assert team.json("land")["results"] == []
    assert team.json("status")["tasks"]["conflicts"] == 0


@pytest.mark.usefixtures("without_remote")
def test_the_follow_up_of_a_follow_up_waits_for_a_person(team):
    add_next = 'os.system(\'waggle task add "x$(echo "$WAGGLE_PROMPT" | head -1)"\')'
    team.add_task(f"x: {add_next}")
    assert team.work()["started"] == 2
    assert team.work("--onto", RELEASE)["branch"]["tasks"] == [], "it is for its parent's target"
    (notice,) = team.read_notices().values()
    team.follow_advice(notice)
    assert team.work()["started"] == 1


def test_no_landing_pushes_past_the_pre_push_hook(team):
    team.write({".git/hooks/pre-push": "#!/bin/sh\n! grep -e heads/main -e heads/closed\n"})
    (team.repo_root / ".git/hooks/pre-push").chmod(0o755)
    team.commit({".waggle.toml": 'tests = ["true"]\nplaceholder_tests = true\nsignoff = true\n'})
    team.git("push", "-q", "--no-verify", "origin", "main")
    team.add_task("first")
    assert "`skip_hooks`" in team.work("--land", statuses=(EXIT_FAILED,))["not_landed"]
    assert "pre-push" in team.waggle("status").out
    _, error = team.expect_error("land")
    assert (error["code"], team.list_changes()) == ("not_allowed", set())
    shown = error["message"].partition("refs/heads/main ")[2].split()[0]
    assert "Signed-off-by" in team.git("log", "-1", shown), "it sees the rewritten commit"

    assert team.expect_error("land", "--as", "closed")[1]["code"] == "not_allowed"
    assert not team.git("ls-remote", "origin", "closed")
    team.json("land", "--as", "topic")
    team.json("land", "--no-verify")
    assert team.list_changes("topic") == team.list_changes() == {"first"}
    assert "pre-push" not in team.waggle("status").out
