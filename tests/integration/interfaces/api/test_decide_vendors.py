"""`Space.decide` with the fakes of several vendors."""

import asyncio
from dataclasses import dataclass

import pytest
from tests.support import model_server as mock
from tests.support.model_vendors import (
    AGENTS,
    FAULTS,
    VOTERS,
    Google,
    OpenRouter,
    run_vendor_servers,
)

REASONS = {"no credit": "has no credit", "rate limit": "is at its rate limit", "slow": "within 3 s"}


@dataclass
class Clause:
    number: int
    note: str | None = None


@pytest.fixture
def vendors(monkeypatch):
    with run_vendor_servers(lambda _request: mock.text("ANSWER: 42")) as running:
        for name, value in running.environ.items():
            monkeypatch.setenv(name, value)
        yield running


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("vendor", VOTERS)
def test_question_is_decided_while_one_vendor_cannot_answer(space, vendors, vendor, fault):
    vendors.inject_fault(vendor, fault)
    # It comes first, because the third agent is not asked if the first two agree.
    agents = [AGENTS[name] for name in sorted(VOTERS, key=lambda name: name != vendor)]
    timeout = 3 if fault == "slow" else None
    with pytest.warns(UserWarning, match=f"{agents[0]} gave no answer: .*{REASONS[fault]}"):
        step = asyncio.run(space.decide("Which?", agents=agents, lead=2, timeout=timeout))
    assert step.value == "42"
    assert len(vendors.servers[vendor].requests) == 1


def test_geminis_short_wait_costs_it_no_vote(space, vendors):
    replies = [mock.text("ANSWER: 7"), Google.rate_limit(0.01)]
    vendors.servers["google"].script = lambda _request: replies.pop()
    assert asyncio.run(space.decide("Which?", agents=AGENTS["google"], lead=1)).value == "7"


def test_reply_that_broke_off_is_paid_for_but_not_counted(space, vendors):
    replies = [mock.text("ANSWER: 42"), OpenRouter.broken_choice("ANSWER: 4")]
    vendors.servers["openrouter"].script = lambda _request: replies.pop()
    step = asyncio.run(space.decide("Which?", agents=AGENTS["openrouter"], lead=1))
    assert step.value == "42"
    assert space.cost(step.task).total.cost_microusd == 25_000


def test_each_vendor_enforces_a_dataclass_at_the_first_request(space, vendors):
    for server in vendors.servers.values():
        server.script = lambda _request: mock.text('{"number": 7, "note": null}')
    step = asyncio.run(space.decide("Which?", agents=list(AGENTS.values()), lead=4, type=Clause))
    assert step.value == Clause(7)
    for server in vendors.servers.values():
        (request,) = server.requests
        assert request.body["response_format"]["json_schema"]["strict"]
