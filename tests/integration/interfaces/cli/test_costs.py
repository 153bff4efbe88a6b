"""Cost tracking: an unknown cost is not zero, and the cheapest agent can be tried first."""

from __future__ import annotations

from itertools import count

import pytest
from tests.conftest import World
from tests.support.race.workspace import Workspace
from tests.support.snapshots import trusting

from waggle.agents.budget import compute_budget_use
from waggle.agents.records.costs import rank_agents_by_price
from waggle.agents.records.query_costs import AskEnd
from waggle.agents.records.runs import RunEnd, RunPlan, RunUsage
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.task_entries import TaskAdd
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.checks import Check
from waggle.core.votes.verdicts import Verdict, VerdictRecord
from waggle.isolation.clients import get_client
from waggle.workqueue.integration.model import AttemptPlan, QueuedTask
from waggle.workqueue.scheduling.attempt_planner import AttemptPlanner

HOUR_MS = 3_600_000
ANN = Agent(name="ann")
_slots = count(1)


def add_task(space: LocalSpace, label: str) -> str:
    return space.append(Draft(body=TaskAdd(title=label, labels=(label,))), ANN).id


def record_run(
    space: LocalSpace, task: str, agent: str, dollars: float | None, *, passed: bool
) -> str:
    """Record an agent's run on a task, with its cost and outcome, and return its candidate."""
    slot = next(_slots)
    space.append(Draft(body=RunPlan(task=task, slot=slot, name=agent, command=agent)), ANN)
    result = Candidate(task=task, result="ab" * 16, on=(), passed=passed)
    candidate = space.append(Draft(body=result), Agent(name=agent)).id
    price = None if dollars is None else round(dollars * 1_000_000)
    end = RunEnd(
        task=task, slot=slot, status="done", candidate=candidate, cost_microusd=price, tokens=1000
    )
    space.append(Draft(body=end), ANN)
    return candidate


def get_budget_use(space: LocalSpace, since_ms: int) -> int:
    return compute_budget_use(space.read_snapshot(), since_ms=since_ms)


def test_run_that_is_cut_short_counts_once_against_the_budget(world: World) -> None:
    space = world.open_space()
    task = add_task(space, "parser")
    space.append(Draft(body=RunPlan(task=task, slot=900, name="claude", command="claude")), ANN)
    space.append(Draft(body=RunUsage(task=task, slot=900, tokens=2000)), ANN)
    assert get_budget_use(space, 0) == 2000 * get_client("claude").assumed_microusd_per_token
    record_run(space, task, "claude", 1, passed=True)  # 1000 tokens
    assert get_budget_use(space, 0) == 3_000_000
    usage = RunUsage(task=task, slot=900, tokens=2500, cost_microusd=500_000)
    for body in (usage, RunEnd(task=task, slot=900, status="stopped")):
        space.append(Draft(body=body), ANN)
        assert get_budget_use(space, 0) == 1_500_000
    space.append(Draft(body=RunEnd(task=task, slot=900, status="done", cost_microusd=700_000)), ANN)
    assert get_budget_use(space, 0) == 1_700_000
    killed_again = RunUsage(
        task=task, slot=900, tokens=3000, cost_microusd=700_000, unpriced_tokens=2000
    )
    space.append(Draft(body=killed_again), ANN)
    assert get_budget_use(space, 0) == 2 * 1_700_000


def test_spent_filters_by_time_and_replica(world: World) -> None:
    space = world.open_space()
    task = add_task(space, "parser")
    record_run(space, task, "claude", 1.5, passed=True)
    world.clock.advance_ms(8 * HOUR_MS)
    record_run(space, task, "claude", 0.25, passed=False)
    record_run(space, task, "codex", None, passed=True)
    now = world.clock()
    assert get_budget_use(space, 0) == 1_750_000
    assert get_budget_use(space, now - HOUR_MS) == 250_000
    assert get_budget_use(space, now + 1) == 0
    assert compute_budget_use(trusting(space.refresh_view(), ["f" * 32])) == 0
    # A run that was paused and resumed is billed once.
    for dollars in (1, 3):
        end = RunEnd(task=task, slot=9, status="paused", cost_microusd=dollars * 1_000_000)
        space.append(Draft(body=end), ANN)
    space.append(Draft(body=RunPlan(task=task, slot=9, name="x", command="x")), ANN)
    assert get_budget_use(space, 0) == 4_750_000
    # Absurdly large costs do not overflow the sum.
    absurd = [
        Draft(body=body)
        for slot in range(3000, 4100)
        for body in (
            RunPlan(task=task, slot=slot, name="x", command="x"),
            RunEnd(task=task, slot=slot, status="done", cost_microusd=2**53),
        )
    ]
    space.append_all(absurd, ANN)
    assert get_budget_use(space, 0) > 2**63


def test_a_candidate_with_a_failed_verdict_has_not_passed(world: World) -> None:
    space = world.open_space()
    task = add_task(space, "parser")
    for agent, kind in (("claude", "verified"), ("codex", "failed")):
        candidate = record_run(space, task, agent, 1.0, passed=True)
        record = VerdictRecord(candidate=candidate, verdict=Verdict(kind=kind))
        space.append(Draft(body=record), ANN)
    assert [price.agent for price in rank_agents_by_price(space.read_snapshot(), ())] == ["claude"]


def test_agents_are_ordered_by_cost_per_accepted_candidate(world: World) -> None:
    space = world.open_space()
    parser, page = add_task(space, "parser"), add_task(space, "page")
    record_run(space, parser, "claude", 1.0, passed=True)
    record_run(space, parser, "gemini", 0.4, passed=True)
    record_run(space, parser, "gemini", 0.8, passed=False)  # failed runs cost money too
    record_run(space, parser, "codex", None, passed=True)
    record_run(space, parser, "qwen", 0.01, passed=False)
    record_run(space, page, "gemini", 0.1, passed=True)

    def list_cheapest(*labels: str) -> list[tuple[str, int | None]]:
        return [
            (entry.agent, entry.microusd)
            for entry in rank_agents_by_price(space.read_snapshot(), labels)
        ]

    assert list_cheapest("parser") == [
        ("claude", 1_000_000),
        ("gemini", 1_200_000),
        ("codex", None),
    ]
    assert list_cheapest("page", "other") == [("gemini", 100_000)]
    assert list_cheapest() == list_cheapest("never seen") == [
        ("gemini", 650_000), ("claude", 1_000_000), ("codex", None),
    ]  # fmt: skip


def test_cost_command_groups_by_task_agent_and_queue_run(workspace: Workspace) -> None:
    workspace.json("init")
    assert workspace.json("cost")["total"]["cost_microusd"] is None
    space = workspace.space()
    first, second = add_task(space, "parser"), add_task(space, "page")
    record_run(space, first, "claude", 1.5, passed=True)
    record_run(space, second, "claude", 2.0, passed=False)
    record_run(space, second, "codex", None, passed=True)
    result = space.append(Draft(body=Candidate(task=first, result="cd" * 16)), Agent(name="old")).id
    for body in (
        Check(candidate=result, command="t", environment="e", exit=0, exam=True),
        RunPlan(task=first, slot=500, name="old", command="old"),
        RunEnd(task=first, slot=500, status="done", candidate=result),
    ):
        space.append(Draft(body=body), ANN)
    space.close()
    shown = workspace.json("cost", "--since", "12h")
    names = {entry["name"]: entry["cost"] for entry in shown["agents"]}
    assert [entry["name"] for entry in shown["tasks"]] == [second, first]
    assert names["claude"] == {
        "runs": 2, "unpriced": 0, "cost_microusd": 3_500_000, "tokens": 2000, "accepted": 1,
            "answers": 0, "queries": {},
    }  # fmt: skip
    assert (names["codex"]["cost_microusd"], names["codex"]["unpriced"]) == (None, 1)
    assert names["old"]["accepted"] == 1, "a race's candidate is accepted if its tests pass"
    assert len(shown["nights"]) == 1
    assert workspace.json("cost", first)["total"]["cost_microusd"] == 1_500_000
    assert workspace.json("cost", "--since", "2100-01-01")["total"]["runs"] == 0
    output = workspace.waggle("cost").out
    assert "$3.50+" in output
    assert "not counting 2 runs" in output
    assert "no price" not in output, "another run of such an agent may have one"
    assert "agents: codex, old. " in output or "agents: old, codex. " in output
    for wrong in ("soon", "25:00", "2026-13-01"):
        assert workspace.expect_error("cost", "--since", wrong)[1]["code"] == "invalid"


def test_cost_names_each_kind_of_run_and_omits_empty_columns(workspace: Workspace) -> None:
    workspace.json("init")
    with workspace.space() as space:
        for role in ("reviewer", "reviewer", "plan", "future"):
            space.append(Draft(body=AskEnd(command="codex", name=role)), ANN)
    heading, row, *_, note = workspace.waggle("cost").out.splitlines()
    assert heading == "reviews  plans  other runs  agent"
    assert row.split() == ["2", "1", "1", "codex"]
    assert note == "The cost is not known, because no agent reported one."

    with workspace.space() as space:
        space.append(Draft(body=AskEnd(command="claude", name="judge", cost_microusd=400)), ANN)
    _, priced, unpriced, *_ = workspace.waggle("cost").out.splitlines()
    assert (priced.split()[0], unpriced.split()[0]) == ("$0.0004", "?")


@pytest.mark.parametrize(
    ("prefers_cheapest", "busy", "expected"),
    [
        (False, [], ["codex", "claude", "gemini"]),
        (False, ["codex"], ["claude", "codex", "gemini"]),
        (True, [], ["gemini", "claude", "codex"]),
        (True, ["gemini"], ["claude", "gemini", "codex"]),
    ],
)
def test_agents_start_in_the_listed_order_unless_the_cheapest_is_requested(
    world: World, busy: list[str], expected: list[str], *, prefers_cheapest: bool
) -> None:
    space, listed = world.open_space(), ["codex", "claude", "gemini"]
    task = QueuedTask(id=add_task(space, "parser"), at=1, title="parser")
    record_run(space, task.id, "claude", 1.0, passed=True)
    record_run(space, task.id, "gemini", 0.4, passed=True)
    planner = AttemptPlanner(space, None, lambda n: n - 1, prefers_cheapest=prefers_cheapest)
    agent = planner._choose_agent(task, (), listed, busy)  # noqa: SLF001 - it needs no snapshot
    first = AttemptPlan(task=task.id, agent=agent, base="")
    assert [plan.agent for plan in planner.plan_race(task, first, 3, listed)] == expected
