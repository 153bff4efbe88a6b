"""A budget stops what costs money, and nothing else."""

import pytest
from tests.support import model_server as mock
from tests.support.model_server import OpenAI, run_model_server

pytestmark = pytest.mark.usefixtures("without_remote")

PAID = "openai:paid --price 0/100"
FREE = "openai:free --price 0/0"
ONE_CALL = "--budget=0.0001"
TWO_CALLS = "--budget=0.0003"


@pytest.fixture
def server(team):
    def reply(request):
        return mock.text("VOTE 1: UP - right" if "VOTE" in request.prompt else "ANSWER: 42")

    with run_model_server(OpenAI(models=("paid", "free")), reply) as running:
        team.env |= {"OPENAI_BASE_URL": running.base_url, "OPENAI_API_KEY": OpenAI.key}
        yield running


def is_answered(team, task):
    return bool(team.waggle("choose", task, "--json").result["answers"].get("chosen"))


def test_answer_that_uses_up_the_budget_is_chosen(team, server):
    first = team.add_task("First?", "--answer", "--priority=1")
    team.add_task("Second?", "--answer")
    assert team.waggle("work", f"--agent={PAID}", ONE_CALL).status == 0
    assert len(server.requests) == 1
    assert is_answered(team, first)


def test_paid_judge_waits_for_the_budget_and_a_free_one_does_not(team, server):
    task = team.add_task("Which?", "--answer")
    team.waggle("work", f"--agent={PAID}", f"--reviewer={PAID}", ONE_CALL)
    assert len(server.requests) == 1
    assert not is_answered(team, task)

    other = team.add_task("Which else?", "--answer")
    team.waggle("work", f"--agent={FREE}", f"--reviewer={FREE}", ONE_CALL)
    assert is_answered(team, other)


def test_paid_judge_that_is_needed_only_after_the_check_waits_too(team, server):
    server.script = lambda _request: mock.text(f"ANSWER: {len(server.requests)}")
    task = team.add_task("Which?", "--answer", "--lead=2", "--attempts=2", "--check=true")
    worked = team.waggle("work", f"--agent={PAID}", f"--reviewer={PAID}", TWO_CALLS)
    assert "passed" in worked.out + worked.err
    assert len(server.requests) == 2
    assert not is_answered(team, task)


def test_free_agent_goes_on_and_the_worker_exits_when_only_paid_work_is_left(team, server):
    tasks = [team.add_task(f"Which {number}?", "--answer") for number in range(2)]
    team.add_task("Only for money?", "--answer", "--assignee=openai:paid")
    worked = team.waggle("work", f"--agent={PAID}", f"--agent={FREE}", "--budget=0")
    assert worked.status == 0
    assert "starts only agents that cost nothing" in " ".join((worked.out + worked.err).split())
    assert len(server.requests) == 2
    assert all(is_answered(team, task) for task in tasks)


def test_worker_refuses_a_billed_endpoint_without_a_price(team, server):
    team.env["ANTHROPIC_API_KEY"] = OpenAI.key
    billed = f"anthropic:paid --base-url {server.base_url}"
    team.add_task("Which?", "--answer")
    for agents in ([f"--agent={billed}"], [f"--agent={FREE}", f"--reviewer={billed}"]):
        assert team.waggle("work", *agents, "--budget=5").status == 2
    assert not server.requests
