"""Fills a store with some of everything that `waggle prime` shows."""

from __future__ import annotations

import random

from bench.speed.synthetic_views import make_phrase
from waggle.log.entry import Agent, Body
from waggle.ranking.candidates import Candidate
from waggle.space import Draft, LocalSpace
from waggle.state.claims import TaskClaim
from waggle.state.facts import FactAssert
from waggle.state.members import Join
from waggle.state.runs import Checkpoint
from waggle.state.task_entries import TaskAdd, TaskEdit
from waggle.store.heartbeats import HeartbeatStore

NEWCOMER = Agent(name="newcomer")
"""The agent for which `prime` runs. It has claimed some tasks."""
EXPECTED_SECTIONS = (
    "your tasks",
    "ready to take",
    "candidates without your vote",
    "facts in conflict",
    "tasks in conflict",
    "latest facts",
    "other agents",
)
"""The sections that `waggle prime` should show for this store."""
_ITEMS_PER_SECTION = 30
"""The number of tasks, agents and entities, which is more than any section can show."""
_LEASE_S = 3600


def name_entity(number: int) -> str:
    """Return the name of an entity that has facts."""
    return f"service-{number % _ITEMS_PER_SECTION}"


def populate_store(space: LocalSpace) -> str:
    """Add tasks, claims, candidates and conflicts; return the id of one candidate."""
    rng, candidate = random.Random(1), ""
    for number in range(_ITEMS_PER_SECTION):
        by = Agent(name=f"agent-{number:02}", model=f"model-{number % 3}")
        _join_agent(space, by, make_phrase(rng, 6))
        task = _append_entry(space, TaskAdd(title=make_phrase(rng, 10)), by)
        for edit in range(2 * (number % 2)):
            title = f"{make_phrase(rng, 10)} {edit}"
            _append_entry(space, TaskEdit(task=task, over=(task,), title=title), by)
        if number % 3 == 0:
            _claim_and_checkpoint(space, task, make_phrase(rng, 6))
        result = Candidate(task=task, text=make_phrase(rng, 20), result=f"{number:032x}", size=100)
        candidate = _append_entry(space, result, by)
        for attribute in ("host", "port"):
            fact = FactAssert(
                entity=name_entity(number), attribute=attribute, value=make_phrase(rng, 6)
            )
            _append_entry(space, fact, by)
        _append_entry(
            space, FactAssert(entity=name_entity(number), attribute="port", value="7000"), by
        )
    return candidate


def _append_entry(space: LocalSpace, body: Body, by: Agent) -> str:
    return space.append(Draft(body=body), by).id


def _join_agent(space: LocalSpace, by: Agent, note: str) -> None:
    _append_entry(space, Join(lease=_LEASE_S), by)
    heartbeats = HeartbeatStore(space.store_dir, space.name)
    now_ms = space.runtime.now_ms()
    heartbeats.renew_membership(space.replica, by.name, now_ms, lease=_LEASE_S, note=note)


def _claim_and_checkpoint(space: LocalSpace, task: str, note: str) -> None:
    """Claim `task` as the newcomer and save a checkpoint."""
    _append_entry(space, TaskClaim(task=task, lease_s=_LEASE_S), NEWCOMER)
    checkpoint = Checkpoint(task=task, run="newcomer", commit="a" * 40, n=1, size=100, note=note)
    _append_entry(space, checkpoint, NEWCOMER)
