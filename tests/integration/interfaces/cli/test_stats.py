"""`stats` counts coordination failures and nothing else."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import pytest

from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.claims import TaskClaim, TaskRelease
from waggle.core.state.effects import EffectEnd, State
from waggle.core.state.facts import FACTS, FactAssert
from waggle.core.state.fences import update_fences
from waggle.core.state.task_entries import TaskAdd, TaskEdit
from waggle.core.votes.candidates import Candidate
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.log.stats import Stats, stats

if TYPE_CHECKING:
    from tests.conftest import World

ANN = Agent(name="ann")


def append_entry(world: World, space: LocalSpace, body: Body) -> str:
    world.clock.advance_ms(1000)
    return space.append(Draft(body=body), ANN).id


def sync_from(world: World, into: LocalSpace, source: LocalSpace) -> None:
    source.commit_journal()
    world.fetch_logs(into, source)


def build_candidate(
    task: str, on: tuple[str, ...] = (), supersedes: str | None = None
) -> Candidate:
    return Candidate(task=task, text="x", result="c" * 32, on=on, supersedes=supersedes)


def run_stats(space: LocalSpace) -> Stats:
    context = Context(cwd=space.repository.work_tree or "", environ={}, runtime=space.runtime)
    context.use_already_open_space(space)
    return stats(context)


def count_failures(space: LocalSpace) -> dict[str, tuple[int, int]]:
    return {rate.what: (rate.count, rate.of) for rate in run_stats(space).rates}


def test_labels_are_stable_in_json_and_translated_in_text(space: LocalSpace) -> None:
    result = run_stats(space)
    assert [(rate.what, rate.layer) for rate in result.rates] == [
        ("edits at odds", "both stay until one settles it"),
        ("tasks taken by two", "`waggle task take --exclusive` asks the ledger"),
        ("results that lost what they stood on", "the branch is laid anew"),
        ("effects in doubt", "the ledger: none runs again by itself"),
    ]
    assert [line.partition("  ")[0] for line in stats.show(result)] == [
        "failure",
        "conflicting edits",
        "tasks claimed twice",
        "candidates that lost a change they built on",
        "effects in doubt",
    ]


def test_concurrent_writes_on_two_devices_are_counted(world: World) -> None:
    local, remote = world.open_space("one"), world.open_space("two")
    task = append_entry(world, local, TaskAdd(title="name the bees"))
    sync_from(world, remote, local)
    append_entry(world, local, TaskClaim(task=task, lease_s=900))
    # The remote device has not seen the first claim.
    second = append_entry(world, remote, TaskClaim(task=task, lease_s=900))
    append_entry(world, remote, TaskRelease(claims=(second,)))
    append_entry(world, local, TaskEdit(task=task, priority=1, over=(task,)))
    append_entry(world, remote, TaskEdit(task=task, priority=2, over=(task,)))
    append_entry(world, remote, TaskEdit(task=task, title="name them", over=(task,)))
    first = append_entry(world, local, build_candidate(task))
    append_entry(world, local, build_candidate(task, on=(first,)))
    append_entry(world, local, build_candidate(task, supersedes=first))
    ends: tuple[State, ...] = ("done", "in doubt", "open")
    for key, state in enumerate(ends):
        append_entry(
            world, local, EffectEnd(effect=str(key), run="0" * 16, state=state, ended_ms=1)
        )
    sync_from(world, local, remote)
    assert count_failures(local) == {
        "edits at odds": (1, 3),
        "tasks taken by two": (1, 2),
        "results that lost what they stood on": (1, 1),
        "effects in doubt": (1, 3),
    }


def test_causally_ordered_writes_are_not_failures(world: World) -> None:
    local, remote = world.open_space("one"), world.open_space("two")
    task = append_entry(world, local, TaskAdd(title="name the bees"))
    claim = append_entry(world, local, TaskClaim(task=task, lease_s=900))
    append_entry(world, local, TaskRelease(claims=(claim,)))
    expired = append_entry(world, local, TaskClaim(task=task, lease_s=60))
    edit = append_entry(world, local, TaskEdit(task=task, priority=1, over=(task,)))
    sync_from(world, remote, local)
    append_entry(world, remote, TaskClaim(task=task, lease_s=900, over=(expired,)))
    append_entry(world, remote, TaskEdit(task=task, priority=2, over=(task, edit)))
    sync_from(world, local, remote)
    counts = count_failures(local)
    assert counts["edits at odds"] == (0, 2)
    assert counts["tasks taken by two"] == (0, 3)


@pytest.mark.parametrize("seed", range(5))
def test_conflicting_writes_are_those_with_a_different_concurrent_value(
    seed: int, world: World
) -> None:
    rng, space = random.Random(seed), world.open_space()
    conflicting, facts = 0, dict[str, str]()
    heads: set[str] = set()
    for _ in range(60):
        superseded = {item for item in sorted(heads) if rng.random() < 0.6}
        value = rng.choice("abc")
        body = FactAssert(
            entity="hive", attribute="x", value=value, supersedes=tuple(sorted(superseded))
        )
        entry = append_entry(world, space, body)
        heads -= superseded
        conflicting += any(facts[item] != value for item in heads)
        heads.add(entry)
        facts[entry] = value
    assert FACTS.count_concurrent_writes(space.refresh_view()) == (conflicting, len(facts))


def test_a_fence_for_older_versions_is_not_a_claim(world: World, space: LocalSpace) -> None:
    task = append_entry(world, space, TaskAdd(title="which?", wants_answer=True))
    assert update_fences(space, [task])
    assert count_failures(space)["tasks taken by two"] == (0, 0)
