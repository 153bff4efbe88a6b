"""Races and workers while an endpoint, or one of its questions, fails."""

import json

import pytest
from tests.support import model_server as mock
from tests.support.model_server import Held, OpenAI, run_model_server

from waggle.agents.settings_files import RACE_REQUEST_FILE

pytestmark = pytest.mark.usefixtures("without_remote")

ANSWER = mock.text("ANSWER: 42")
UNKNOWN_REFUSAL = mock.raw(400, {"error": {"message": "Not today."}})
AGENTS = ("--agent=openai:a", "--agent=openai:b", "--agent=openai:c")
WITHOUT_KEY = "--api-key-env MISSING_KEY"


@pytest.fixture
def server(team):
    with run_model_server(OpenAI(models=("a", "b", "c")), lambda _: ANSWER) as running:
        team.env |= {"OPENAI_BASE_URL": running.base_url, "OPENAI_API_KEY": OpenAI.key}
        yield running


def work_until_paused(team, *options):
    worker = team.start("work", *options)
    messages = (event.get("message") or "" for event in worker.iter_events())
    assert any(message.startswith("The worker will wait until") for message in messages)
    worker.process.terminate()
    worker.finish()


def test_slow_question_uses_an_attempt_after_another_has_worked_in_the_next_worker(team, server):
    server.script = lambda request: Held(ANSWER) if "Hard" in request.prompt else ANSWER
    hard = team.add_task("Hard?", "--answer", "--lead=1", "--attempts=1", "--priority=1")
    easy = team.add_task("Easy?", "--answer", "--lead=1")
    work_until_paused(team, AGENTS[0], "--timeout=0.1")
    assert not team.entries("candidate.publish")
    worked = team.waggle("work", AGENTS[0], "--silence-timeout=3")
    assert "although the model has answered another" in worked.out + worked.err
    assert team.json("choose", easy)["answers"]["chosen"]["text"] == "42"
    assert team.waggle("choose", hard, "--json").result["answers"]["samples"] == 1


def test_a_race_keeps_a_silence_timeout_that_equals_the_default_for_clients(team, server):
    server.script = lambda _: mock.insufficient_quota()
    task = team.add_task("Which?", "--answer", "--lead=1")
    team.waggle("race", "--task", task, AGENTS[0])
    [saved] = team.repo_root.rglob(RACE_REQUEST_FILE)
    assert "silence_timeout" not in json.loads(saved.read_text())
    team.waggle("race", "--resume", "--task", task, "--silence-timeout=300")
    assert json.loads(saved.read_text())["silence_timeout"] == 300


def test_unknown_refusal_that_repeats_pauses_the_agent_and_spares_the_backlog(team, server):
    server.script = lambda _: UNKNOWN_REFUSAL
    tasks = [team.add_task(f"Which {number}?", "--answer", "--lead=1") for number in range(3)]
    work_until_paused(team, AGENTS[0])
    assert len(server.requests) == 2
    server.script = lambda _: ANSWER
    assert team.waggle("work", AGENTS[0]).status == 0
    assert [team.json("choose", task)["answers"]["samples"] for task in tasks] == [2, 1, 1]


@pytest.mark.parametrize(
    ("command", "outage"),
    [
        ("race", Held(ANSWER)),
        ("race", mock.rate_limit(3600)),
        ("work", mock.insufficient_quota()),
    ],
    ids=["slow", "limit", "credit"],
)
def test_agent_with_an_outage_is_passed_over(team, server, command, outage):
    server.script = lambda request: outage if request.body["model"] == "a" else ANSWER
    task = team.add_task("Which?", "--answer", "--lead=2", "--attempts=2")
    selection = ["--task", task] if command == "race" else []
    outcome = team.waggle(command, *selection, *AGENTS, "--timeout=5")
    assert outcome.status == 0, outcome
    assert "--resume" not in outcome.out
    assert team.json("choose", task)["answers"]["chosen"]["text"] == "42"
    assert sorted(request.body["model"] for request in server.requests) == ["a", "b", "c"]
    assert not team.json("choose", task)["answers"].get("self_agreement")


@pytest.mark.parametrize("command", ["race", "work"])
def test_result_says_that_the_remaining_model_agreed_with_itself(team, server, command):
    outage = mock.insufficient_quota()
    server.script = lambda request: outage if request.body["model"] == "a" else ANSWER
    task = team.add_task("Which?", "--answer", "--lead=2")
    selection = ["--task", task] if command == "race" else []
    assert "One model agreed with itself" in team.waggle(command, *selection, *AGENTS[:2]).out
    assert "only b" in team.json("choose", task)["answers"]["self_agreement"]


@pytest.mark.parametrize(("second", "is_reported"), [("ann", True), ("bob", False)])
def test_programs_are_one_model_only_under_one_name(team, second, is_reported):
    agents = "--agent=ann=echo 42", f"--agent={second}=echo 42"
    raced = team.waggle("race", "--answer", "Which?", "--lead=2", *agents, "--json").result
    assert ("only ann" in raced["answers"].get("self_agreement", "")) is is_reported


@pytest.mark.usefixtures("server")
def test_race_names_the_endpoints_that_cannot_start_before_it_asks_any(team):
    race = ("race", "--answer", "Which?", "--lead=1")
    keyless = f"{AGENTS[1]} {WITHOUT_KEY}"
    racing = team.start(*race, AGENTS[0], keyless, f"--judge=openai:c {WITHOUT_KEY}")
    for name in ("openai:b", "openai:c"):
        assert racing.wait_for_event("warning")["message"].startswith(f"waggle cannot start {name}")
    racing.wait_for_event("started")
    assert racing.finish().status == 0


def test_budget_counts_a_cut_off_reply(team, server):
    server.script = lambda _: mock.cut_off("ANSWER: 4")
    team.add_task("Which?", "--answer", "--lead=1")
    agent = f"{AGENTS[0]} --price 0/100"
    team.waggle("work", agent, "--reviewer=openai:b", "--budget=0.0003")
    assert len(server.requests) == 2
    assert "$0.0004 " in team.waggle("cost").out


def test_judge_has_a_cost_and_the_time_limit_of_the_race(team, server):
    server.script = lambda _: Held(ANSWER)
    race = ("race", "--answer", "Which?", "--agent=echo 42", "--judge=openai:a --price 0/100")
    stalled = team.waggle(*race, "--silence-timeout=0.2", "--json").result
    assert "0.2 s" in stalled["unfinished"][0]
    server.script = lambda _: mock.text("VOTE 1: UP - right")
    assert team.waggle("race", "--resume", "--silence-timeout=60").status == 0
    assert team.json("cost")["total"]["cost_microusd"] == 500
