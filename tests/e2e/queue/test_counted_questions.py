"""Questions with a lead or a check: one real run for each kind of participant."""

import asyncio

import pytest

import waggle
from waggle.core.votes.question_records import COUNTER_NAME

pytestmark = pytest.mark.usefixtures("without_sandbox")

IS_42 = 'test "$(cat)" = 42'


def run(team, *args, cwd=None):
    outcome = team.waggle(*args, "--json", cwd=cwd)
    assert outcome.status == 0, outcome
    return outcome.result


def read_answers(team, task, cwd=None):
    return team.json("choose", task, cwd=cwd)["answers"]


def test_a_race_samples_in_turn_until_a_checked_answer_leads(team):
    agents = ["--agent=wrong=echo 41", "--agent=crash=false", "--agent=right=echo ANSWER: 42"]
    result = run(team, "race", "--answer", "Which?", *agents, "--check", IS_42)
    assert [item["agent"] for item in result["runs"]] == ["wrong", "crash", "right"]
    answers = result["answers"]
    assert (answers["chosen"]["text"], answers["chosen"]["passed_check"]) == ("42", True)
    assert [item["state"] for item in answers["others"]] == ["failed check", "malformed"]
    for command in ("choose", "status", "show", "members", "log", "prime"):
        assert COUNTER_NAME not in team.waggle(command).out


def test_a_check_that_cannot_start_decides_nothing(team):
    raced = team.waggle("race", "--answer", "Which?", "--agent=echo 42", "--check", "sh gone.sh")
    assert raced.status != 0
    assert "neither passed nor failed" in raced.out + raced.err
    assert not team.entries("check.record")
    answers = team.json("choose")["answers"]
    assert (answers["chosen"], answers["samples"]) == (None, 1)
    assert "it could not start" in team.read_notices()["Which?"]
    team.json("approve", answers["others"][0]["candidate"])
    assert team.read_notices() == {}


def test_workers_on_two_devices_add_what_the_lead_lacks(team):
    other = team.add_device()
    task = team.add_task("Which?", "--answer", "--lead=2", "--attempts=5")
    team.json("publish", task, "--text", "41", "--as", "ann")
    team.sync_all()
    run(team, "work", "--agent=echo 42", cwd=other)
    team.sync_all()
    answers = read_answers(team, task)
    assert (answers["chosen"]["text"], answers["samples"]) == ("42", 4)


def test_agents_that_a_user_has_started_take_places(team):
    task = team.add_task("Which?", "--answer", "--lead=2", "--check", IS_42)

    def take(agent):
        return team.waggle("task", "take", task, "--as", agent, "--json").result["claimed"]

    assert [take(agent) for agent in ("ann", "bob", "cay")] == [True, True, False]
    assert team.expect_error("task", "done", task, "--as", "ann")[1]["code"] == "invalid"
    for agent, text, state in (("ann", 42, "open"), ("bob", 41, "open"), ("cay", 42, "done")):
        assert take(agent)
        team.json("publish", task, "--text", str(text), "--as", agent)
        assert team.json("task", "done", task, "--as", agent)["task"]["state"] == state
    assert read_answers(team, task)["chosen"]["authors"] == ["ann", "cay"]


def decide(path, agents, **options):
    with waggle.open(path) as space:
        return asyncio.run(space.decide("Which?", agents=agents, **options))


@pytest.mark.parametrize("other", ["echo 42", lambda _prompt: "42"], ids=["program", "function"])
def test_decide_passes_over_a_paused_client(team, other):
    silent = "quiet=acp:sh -c 'cat >/dev/null'"
    with pytest.warns(UserWarning, match="no response from the model"):
        step = decide(team.repo_root, [silent, other], lead=1, silence_timeout=0.1)
    assert (step.value, step.samples) == ("42", 1)


def test_decide_mixes_functions_with_programs_and_a_command(team):
    step = decide(team.repo_root, [lambda _: 41, "right=echo 42"], check=IS_42, type=int)
    assert (step.value, step.samples) == (42, 2)


def test_a_step_resumes_on_another_device_and_a_conflict_is_reported(team):
    other = team.add_device()
    shared = decide(team.repo_root, lambda _: "old", key="shared")
    team.sync_all()
    assert decide(other, lambda _: "new", key="shared") == shared

    decide(team.repo_root, lambda _: "first", key="apart")
    decide(other, lambda _: "second", key="apart")
    team.json("sync")
    assert "chose different answers" in team.waggle("sync", cwd=other).out
    step = decide(other, lambda _: "third", key="apart")
    assert (step.value, bool(step.conflict)) == ("first", True)


@pytest.mark.usefixtures("without_remote")
def test_workers_take_a_step_only_if_it_is_shared(team):
    def fail(_prompt):
        raise ConnectionError

    for is_shared in (False, True):
        with pytest.raises(ConnectionError):
            decide(team.repo_root, fail, key=str(is_shared), shared=is_shared)
    run(team, "work", "--agent=echo 42")
    assert len(team.entries("candidate.publish")) == 2
    with pytest.warns(UserWarning, match="without asking the agents"):
        assert decide(team.repo_root, fail, key="True", shared=True).value == "42"


@pytest.mark.usefixtures("without_remote")
def test_a_named_judge_is_heard_although_another_agent_answers_last_and_it_abstains(team):
    def build_judge(name, pattern):
        script = f"""
import sys
answers = [line for line in sys.stdin if line.startswith("> ")]
for number, answer in enumerate(answers, 1):
    print(f"VOTE {{number}}: {{'UP' if {pattern} else 'DOWN'}} - so")
"""
        return f"{name}={team.write_agent(name, script)}"

    task = team.add_task("Which?", "--answer", "--attempts=2")
    biased = build_judge("biased", "number == 1")
    team.json("task", "take", task, "--as", "ann")
    run(team, "work", "--agent=echo 42", "--reviewer", biased, "--max-tasks=1")
    assert team.read_notices() == {}, "the judge is not due yet"
    team.json("publish", task, "--text", "41", "--as", "ann")
    assert team.json("task", "done", task, "--as", "ann")["task"]["state"] == "open"
    run(team, "work", "--agent=echo 42")
    assert "has not been asked yet" in team.read_notices()["Which?"]

    run(team, "work", "--agent=echo 42", "--reviewer", biased)
    assert "abstained" in team.read_notices()["Which?"]
    run(team, "race", "--resume", "--task", task, "--judge", build_judge("fair", "'42' in answer"))
    assert read_answers(team, task)["chosen"]["text"] == "42"
