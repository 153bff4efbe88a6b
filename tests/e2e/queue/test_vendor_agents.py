"""Races between the fakes of several vendors."""

import pytest
from tests.support import model_server as mock
from tests.support.model_vendors import AGENTS, FAULTS, VOTERS, run_vendor_servers


@pytest.fixture
def vendors(team):
    with run_vendor_servers(lambda _request: mock.text("ANSWER: 42")) as running:
        team.env |= running.environ
        yield running


@pytest.mark.parametrize(("vendor", "fault"), list(zip(VOTERS, FAULTS, strict=True)))
def test_question_is_decided_while_one_vendor_cannot_answer(team, vendors, vendor, fault):
    vendors.inject_fault(vendor, fault)
    # It comes first, because the third agent is not asked if the first two agree.
    agents = [f"--agent={AGENTS[name]}" for name in sorted(VOTERS, key=lambda name: name != vendor)]
    limit = ["--silence-timeout=3"] if fault == "slow" else []
    outcome = team.waggle("race", "--answer", "Which?", "--lead=2", *limit, *agents, "--json")
    assert outcome.status == 0, outcome
    assert outcome.result["answers"]["chosen"]["text"] == "42"
    assert vendors.servers[vendor].requests
