"""Who attempts a task: several agents on any devices, or only its assignee."""

import pytest

from waggle.base.errors import EXIT_PARTIAL

pytestmark = pytest.mark.usefixtures("without_sandbox")


def write_author(team, name, before=""):
    """Return an agent that leaves its prompt and the files that it found in a file of its name."""
    script = (
        f"import os, sys\n{team.mark_script(name)}{before}seen = os.listdir()\n"
        f"open('{name}.txt', 'w').write(sys.stdin.read() + str(seen))\nprint('{name}')"
    )
    return f"--agent={name}={team.write_agent(name, script)}"


def work(team, *args, status=0, cwd=None):
    outcome = team.waggle("work", "--land", *args, "--json", cwd=cwd)
    assert outcome.status == status, outcome
    return outcome.result["started"]


@pytest.mark.usefixtures("without_remote")
def test_an_agent_attempts_once_and_a_person_can_decide_early(team):
    team.add_task("greet", "--attempts=2")
    agent = write_author(team, "ann")
    assert [work(team, agent, "--jobs=2", "--race=2") for _ in range(2)] == [1, 0]
    assert not team.list_changes()
    (line,) = [line for line in team.waggle("status").out.split("\n") if "1 of 2 attempts" in line]
    team.follow_advice(line)
    assert work(team, write_author(team, "bob")) == 0
    assert team.list_changes() == {"ann"}


@pytest.mark.usefixtures("without_remote")
@pytest.mark.usefixtures("with_sandbox")
def test_a_failure_counts_and_the_next_agent_learns_nothing_of_it(team):
    team.add_task("greet", "--attempts=2")
    work(team, "--agent=loser=sh -c 'echo > loser.txt; exit 1'")
    assert work(team, write_author(team, "bob"), write_author(team, "cy")) == 1
    assert team.list_changes() == {"bob"}
    assert "loser" not in team.git("show", "main:bob.txt", cwd=team.hub)


@pytest.mark.parametrize("kind", [(), ("--answer",)])
@pytest.mark.usefixtures("without_remote")
def test_one_worker_makes_several_attempts_at_once(team, kind):
    team.add_task("greet", "--attempts=2", *kind)
    pairs = (("ann", "bob"), ("bob", "ann"), ("cy", "cy"))
    agents = [write_author(team, name, team.wait_script(other)) for name, other in pairs]
    assert work(team, *agents) == 2
    assert [entry["status"] for entry in team.entries("run.end")] == ["done", "done"]
    assert len(team.entries("result.chosen")) == 1


def test_an_attempt_goes_on_when_its_rival_passes_and_holds_its_place(team):
    other = team.add_device()
    team.add_task("greet", "--attempts=2")
    slow = team.start("work", "--land", write_author(team, "ann", team.wait_script("go")))
    slow.wait_for_event("started")
    agents = [write_author(team, name) for name in ("bob", "cy")]
    assert work(team, *agents, "--max-tasks=1", cwd=other) == 1
    assert not team.list_changes()
    team.unblock("go")
    assert slow.finish().status == 0
    assert len(team.entries("candidate.publish")) == 2
    assert len(team.list_changes()) == 1


def test_two_workers_of_one_device_do_not_repeat_an_agent(team):
    team.add_task("greet", "--attempts=3", "--answer")
    agents = [write_author(team, name) for name in ("ann", "bob")]
    workers = [team.start("work", *agents) for _ in range(2)]
    assert [worker.finish().status for worker in workers] == [0, 0]
    assert [team.count_marks(name) for name in ("ann", "bob")] == [1, 1]


def test_the_surplus_of_an_offline_worker_is_kept_and_lands_nothing_more(team):
    other = team.add_device()
    team.add_task("greet", "--attempts=2")
    team.sync_all()
    work(team, write_author(team, "ann"), write_author(team, "bob"))
    landed = team.list_changes()
    team.set_online(other, is_online=False)
    assert work(team, write_author(team, "cy"), cwd=other, status=EXIT_PARTIAL) == 1
    team.set_online(other, is_online=True)
    assert work(team, write_author(team, "cy"), cwd=other) == 0
    team.sync_all()
    assert len(team.entries("candidate.publish")) == 3
    assert (team.list_changes(), len(landed)) == (landed, 1)


@pytest.mark.usefixtures("without_remote")
def test_only_the_assignee_works_on_a_task_also_in_a_race(team):
    team.add_task("greet", "--assignee=bob")
    assert work(team, write_author(team, "ann")) == 0
    work(team, write_author(team, "ann"), write_author(team, "bob"), "--race=2")
    assert [team.count_marks(name) for name in ("ann", "bob")] == [0, 2]


def test_a_race_on_a_trusted_devices_task_runs_the_tests(team):
    other = team.add_device()
    task = team.add_task("greet", cwd=other)
    team.sync_all()
    race = ("race", "--task", task, "--json")
    first = team.waggle(*race, "--test=test -e bob.txt", write_author(team, "ann"))
    assert first.result["status"] == "failing"
    resumed = team.waggle(*race, "--resume", write_author(team, "bob"))
    assert resumed.result["winner"]["checks"]["passed"] == 1


@pytest.mark.usefixtures("without_remote")
def test_combined_attempts_do_not_carry_the_change_of_another_task(team):
    other = team.add_task("prepare")
    team.waggle("work", write_author(team, "cy"))
    task = team.add_task("greet", "--attempts=2")
    team.waggle("work", write_author(team, "ann"), write_author(team, "bob"))
    attempts = [candidate["id"] for candidate in team.json("show", task)["candidates"]]
    combined = team.waggle("combine", *attempts, "--json").result["candidate"]
    assert "b/cy.txt" not in team.json("diff", combined)["diff"]
    assert combined not in [change["result"] for change in team.json("next")["results"]]
    team.json("task", "edit", other, "--state=dropped")
    team.json("approve", combined)
    team.json("task", "edit", task, "--note=Be brief.")
    assert team.json("next")["results"] == []
    team.json("task", "edit", task, "--keep")
    team.json("land")
    assert team.list_changes() == {"ann", "bob"}
