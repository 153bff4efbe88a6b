"""A review stays owed until it is given, and a grade can hold a change."""

from __future__ import annotations

import re

import pytest
from tests.support.queue.reviewers import (
    Critic,
    add_afterword,
    exhaust_model,
    install_claude,
    skip_waits,
)

from waggle.agents.reviews.pair_review import review_pairs
from waggle.agents.runs import availability
from waggle.base.errors import EXIT_FAILED
from waggle.workqueue.workers import delivery

pytestmark = pytest.mark.usefixtures("without_sandbox")

HOLD_RISK = 'tests = ["true"]\nplaceholder_tests = true\nhold_risk = "high"\n'


@pytest.fixture
def critic(team, monkeypatch):
    skip_waits(monkeypatch)
    return Critic(team)


def list_unreviewed(team):
    changes = team.json("status")["work"]["unreviewed"]
    return [(change["title"], change["landed"]) for change in changes]


@pytest.mark.usefixtures("without_remote")
def test_a_reviewer_that_goes_on_is_asked_for_its_final_decision(team, monkeypatch):
    monkeypatch.setattr(availability, "QUICK_RETRIES_MS", ())
    install_claude(team)
    add_afterword(team, "Careful: this leaks the API key", final="As I said.")
    team.add_task("first")
    options = ("--reviewer=claude:opus", "--land")
    ran = team.waggle("work", "--agent=claude:sonnet", *options)
    assert (team.list_changes(), team.count_marks("opus-review")) == (set(), 2)
    assert "kept writing after its decision" in ran.out

    add_afterword(team, "The list is complete.", final="APPROVE")
    team.waggle("work", "--agent=claude:sonnet", *options)
    assert (team.list_changes(), team.count_marks("opus-review")) == ({"first"}, 4)


@pytest.mark.usefixtures("without_remote")
def test_each_reviewer_without_a_decision_keeps_its_own_log(team, monkeypatch):
    monkeypatch.setattr(availability, "QUICK_RETRIES_MS", ())
    install_claude(team)
    add_afterword(team, "Careful: this leaks the API key", final="As I said.")
    team.add_task("first")

    ran = team.waggle("work", "--agent=claude:sonnet", "--agent=claude:opus")

    logs = set(re.findall(r"output is in (\S+\.log)", ran.out))
    assert len(logs) == 2, ran.out


@pytest.mark.usefixtures("without_remote")
def test_another_model_reviews_and_works_while_one_is_at_its_limit(team):
    install_claude(team)
    exhaust_model(team, "opus", seconds=7200)
    first = team.add_task("first", "--assignee=claude:sonnet")
    team.add_task("second", "--depends", first)
    ran = team.waggle("work", "--agent=claude:opus", "--agent=claude:sonnet", "--land", "--no-join")
    assert (ran.status, team.list_changes()) == (0, {"first", "second"})
    roles = ("opus-review", "opus-work", "sonnet-review", "sonnet-work")
    assert [team.count_marks(role) for role in roles] == [1, 0, 2, 2]
    assert "paused   The agent claude:opus gets no new work until" in team.waggle("status").out
    assert list_unreviewed(team) == []

    (team.marks / "opus.limit").unlink()  # the user has bought more
    team.add_task("third")
    assert len(team.work("--reviewer=claude:opus", "--land")["landed"]) == 1
    assert team.json("status")["work"]["resting"] == []


@pytest.mark.usefixtures("without_remote")
def test_only_a_person_has_a_paused_client_tried_again(team):
    def wait_for(worker, text):
        assert any(text in (row.get("message") or "") for row in worker.iter_events()), worker.seen

    install_claude(team)
    exhaust_model(team, "opus", seconds=7200)
    team.add_task("first")
    for options, tries in [((), 1), ((), 2), (("--until=stopped",), 2)]:
        worker = team.start("work", "--agent=claude:opus", "--no-reviewer", *options)
        wait_for(worker, "run `waggle resume`")
        assert team.count_marks("opus-work") == tries
        if options:  # as under a service manager
            (team.marks / "opus.limit").unlink()
            team.json("resume")
            worker.wait_for_event("ended")
        worker.process.terminate()
        worker.finish()


@pytest.mark.usefixtures("critic", "without_remote")
def test_worker_waits_for_the_limit_of_its_only_reviewer(team):
    install_claude(team)
    exhaust_model(team, "opus", seconds=0)
    team.add_task("first")
    assert len(team.work("--reviewer=claude:opus", "--land")["landed"]) == 1
    assert (team.count_marks("first"), team.count_marks("opus-review")) == (1, 2)


def test_person_can_go_without_a_review_that_has_failed(team, critic):
    other = team.add_device()
    critic.fail("review", "reply on standard error")
    for title in ("first", "second"):
        team.add_task(title)
    ran = team.work(critic.option, "--land", statuses=(EXIT_FAILED,))
    assert "No reviewer could review the changes of 2 tasks" in ran["not_landed"]
    assert team.count_marks("review") == 6

    assert team.work("--no-reviewer", "--land", cwd=other)["landed"] == []
    assert "critic reached no decision" in team.read_notices(other)["first"]
    assert "quince-7" not in team.waggle("log", "--limit=0", "--json", cwd=other).out
    team.follow_advice(team.read_notices()["first"])
    assert list_unreviewed(team) == [("first", False)]
    team.work("--no-reviewer", "--land")
    assert team.list_changes() == {"first", "second"}
    assert sorted(list_unreviewed(team)) == [("first", True), ("second", True)]
    assert "landed without a review by an agent" in team.waggle("status").out


@pytest.mark.parametrize("waives", [False, True])
def test_accepted_rivals_wait_from_before_the_reviewer_is_asked(team, critic, monkeypatch, waives):
    async def check_hold_and_review(*args):
        landed_meanwhile.extend(team.start("land", "--json").finish().result["results"])
        await review_pairs(*args)

    other, landed_meanwhile = team.add_device(), []
    team.add_task("first: open('first.txt', 'w').write(os.environ.get('STYLE', 'fla' + 'wed'))")
    team.sync_all()
    team.set_online(other, is_online=False)
    team.work()
    team.waggle("work", "--agent", team.agent, "--env=STYLE", cwd=other, env={"STYLE": "sound"})
    team.set_online(other, is_online=True)
    team.sync_all()
    critic.find_flaw_in("flawed")
    critic.fail("compare", "crash")
    with monkeypatch.context() as patch:
        patch.setattr(delivery, "review_pairs", check_hold_and_review)
        team.work(critic.option, "--land", statuses=(EXIT_FAILED,))
    assert (landed_meanwhile, team.list_changes()) == ([], set())

    critic.recover("compare")
    team.work("--no-reviewer" if waives else critic.option, "--land")
    assert team.git("show", "main:first.txt", cwd=team.hub) == ("flawed" if waives else "sound")


@pytest.mark.usefixtures("without_remote")
def test_grade_holds_a_change_only_if_the_project_says_so(team, critic):
    team.add_task("risky")
    assert [item["title"] for item in team.work(critic.option, "--land")["high_risk"]] == ["risky"]

    for title in ("risky2", "safe"):
        team.add_task(title)
    team.work(critic.option)
    team.commit({".waggle.toml": HOLD_RISK})
    team.add_task("ungraded")
    held = team.work("--no-reviewer", "--land")["branch"]["in_review"]
    assert team.list_changes() == {"risky", "safe"}
    reasons = {task["title"]: task["why"] for task in held}
    assert "graded the change's risk as high" in reasons["risky2"]
    assert "no reviewer has graded" in reasons["ungraded"]
    team.json("approve", *(task["result"] for task in held))
    (line,) = [line for line in team.waggle("land").out.splitlines() if "high risk" in line]
    assert "risky2" in line
