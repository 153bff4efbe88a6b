"""The rule that says whether a task's effect may start."""

from __future__ import annotations

from typing import get_args

import pytest
from msgspec.structs import replace

from waggle.core.ledger.effects import Effect
from waggle.core.state.start_gate import StartBlock
from waggle.workqueue.effects.rule import (
    CommitRequest,
    Dependency,
    DependencyState,
    EffectFacts,
    decide_effect,
    hold_effect,
)

NOW_MS = 1000
APPROVED = CommitRequest(id="r", commit="approved", is_approved=True, due_ms=NOW_MS)
READY = EffectFacts(task="t", key="k", onto="main", tip="newest", request=APPROVED)
DOUBT = Effect(state="in doubt", what="", run="", runner="", by="", first_ms=0)
UNMET = [state for state in get_args(DependencyState) if state != "met"]
OBSTACLES = [
    {"order_problem": hold_effect("unordered", "an agent assigned it")},
    {"dependency_problem": hold_effect("unknown_depends", "it depends on 114")},
    {"is_target_stale": True},
    {"has_pending_revert": True},
    {"block": StartBlock("work is paused", is_pause=True)},
    {"block": StartBlock("entries are held back")},
    {"is_stopped": True},
    {"failure": "there is no ledger"},
    {"running_key": "other"},
    {"request": None},
    {"request": replace(APPROVED, is_approved=None)},
    {"request": replace(APPROVED, is_approved=False)},
    {"request": replace(APPROVED, is_approved_unread=True)},
    {"request": replace(APPROVED, due_ms=NOW_MS + 1)},
    {"record": DOUBT, "can_resolve_doubt": False},
    {"record": replace(DOUBT, state="running")},
    {"record": replace(DOUBT, state="done")},
    *({"dependencies": (Dependency("a", "met"), Dependency("b", state))} for state in UNMET),
]


@pytest.mark.parametrize("ready", [READY, replace(READY, record=DOUBT, can_resolve_doubt=True)])
@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_each_obstacle_prevents_a_start_and_a_repeat(ready, obstacle):
    assert decide_effect(ready, NOW_MS).action == "start"
    assert decide_effect(replace(ready, **obstacle), NOW_MS).action != "start"


@pytest.mark.parametrize(
    "obstacle",
    [item for item in OBSTACLES if item.keys().isdisjoint({"order_problem", "request", "record"})],
)
def test_a_denial_comes_before_the_obstacles_of_a_start(obstacle):
    denied = replace(READY, request=replace(APPROVED, is_approved=False, denier="You"))
    decision = decide_effect(replace(denied, **obstacle), NOW_MS)
    assert decision.state == "refused"
    assert decision.reason.startswith("You denied")


def test_a_change_for_a_former_answer_is_named_by_its_title():
    outdated = replace(READY, dependencies=(Dependency("b", "outdated"),), titles={"b": "Prices"})
    decision = decide_effect(outdated, NOW_MS)
    assert (decision.state, decision.obstacle) == ("on hold", "outdated")
    assert "“Prices” (b)" in decision.reason


def test_only_an_effect_without_approval_follows_the_target():
    assert READY.commit == "approved"
    assert replace(READY, needs_approval=False).commit == "newest"
