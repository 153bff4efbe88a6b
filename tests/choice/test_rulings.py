"""What the operator says last counts, whatever the clocks say."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from tests.choice.test_who_speaks import CLAUDE, CODEX, add, one, publish
from tests.conftest import World

from waggle.choice import rulings
from waggle.ops.call import Call
from waggle.ops.choice import approving, choosing, ranking
from waggle.ops.device.setup import init
from waggle.ops.member import members
from waggle.ops.work import pausing
from waggle.space import LocalSpace
from waggle.state import pauses


def operating(world: World, name: str, **environ: str) -> Call:
    """Give a call of the operator's, in a store that knows the key."""
    top = world.store(name).work_tree or ""
    made = Call(cwd=top, environ={**os.environ, **environ}, outside=world.outside)
    init.run(made, init.request())
    made.lend(world.space(made.repository))
    return made


@pytest.fixture
def call(world: World) -> Call:
    return operating(world, "here")


def rule(call: Call, task: str, candidate: str) -> None:
    choosing.ruling.run(call, choosing.ruling.request(task=task, candidate=candidate))


def winner(space: LocalSpace, task: str) -> str | None:
    found = ranking.outcome_of(space, task).winner
    return found.id if found else None


def test_a_ruling_by_a_clock_that_ran_ahead_is_no_last_word(world: World, call: Call) -> None:
    task = add(call.space)
    one, other = publish(call.space, task, CLAUDE, "a"), publish(call.space, task, CODEX, "b")
    world.clock.pass_ms(120_000)
    rule(call, task, one)
    world.clock.pass_ms(-60_000)
    for chosen in (other, one, other):
        rule(call, task, chosen)
        assert winner(call.space, task) == chosen


def test_none_is_good_enough_speaks_of_all_that_was_seen(world: World, call: Call) -> None:
    there = world.space("there")
    task = add(call.space)
    world.exchange(there, call.space)
    world.clock.pass_ms(100_000)
    seen = publish(there, task, CLAUDE, "a")
    there.seal()
    world.clock.pass_ms(-100_000)
    world.exchange(call.space, there)
    assert winner(call.space, task) == seen
    rule(call, task, "none")
    assert winner(call.space, task) is None


def test_a_ruling_goes_into_the_records_of_all_who_brought_something(
    world: World, call: Call
) -> None:
    ruled, later = add(call.space, "1"), add(call.space, "2")
    agents = {"a": CLAUDE, "b": CODEX}
    right, _ = (publish(call.space, ruled, by, text, raced=True) for text, by in agents.items())
    world.clock.pass_ms(1000)
    rule(call, ruled, right)
    next_ones = [publish(call.space, later, by, text, raced=True) for text, by in agents.items()]
    voices = [one(call.space, each).voice for each in next_ones]
    assert [(voice.right, voice.judged) for voice in voices] == [(1, 1), (0, 1)]


def test_what_is_rejected_wins_no_choice_until_it_is_approved(call: Call) -> None:
    """Of the words on one result the latest counts, whatever is ruled on the others."""
    task = add(call.space)
    one, two, three = (publish(call.space, task, CLAUDE, text) for text in "abc")

    def reject(*results: str) -> dict[str, str | None]:
        asked = approving.reject.request(results=results, reason="ids must be text")
        return approving.reject.run(call, asked).instead

    rule(call, task, one)
    (left,) = {two, three} - {reject(one)[task]}
    found = ranking.outcome_of(call.space, task)
    assert found.status == "leading", "the ruling for it went with it"
    last = found.places[-1]
    assert (last.candidate.id, last.by) == (one, "rejected")
    assert last.why == "the operator rejected it: ids must be text"
    assert reject(two, three) == {task: None}
    assert ranking.outcome_of(call.space, task).status == "open"
    approving.approve.run(call, approving.approve.request(result=(left,)))
    assert winner(call.space, task) == left
    assert ranking.outcome_of(call.space, task).status == "decided"
    assert reject(left) == {task: None}
    assert rulings.rejected(call.space.fresh()).keys() == {one, two, three}


def test_the_last_word_on_pauses_counts_whoever_says_it(world: World, call: Call) -> None:
    db = call.space.fresh
    assert pauses.paused(db()) is None
    world.clock.pass_ms(120_000)
    assert pausing.pause.run(call, pausing.pause.request(reason="main is red")).paused
    world.clock.pass_ms(-60_000)
    held = pauses.paused(db())
    assert held is not None
    assert (held.by.partition("/")[0], held.reason) == (call.space.replica, "main is red")
    assert not pausing.resume.run(call, pausing.resume.request()).paused
    assert pauses.paused(db()) is None


@pytest.mark.parametrize("known", [False, True])
def test_the_operator_of_another_device_is_heard_where_this_ones_says_so(
    world: World, tmp_path: Path, *, known: bool
) -> None:
    """Or else a result that is rejected on the laptop would stay on the desktop's branch."""
    here, there = (
        operating(world, name, WAGGLE_OPERATOR_KEY=str(tmp_path / name)) for name in ("one", "two")
    )

    def trust(call: Call, other: Call) -> None:
        asked = members.members_trust.request(replica=other.space.replica, operator=True)
        members.members_trust.run(call, asked)

    def exchange() -> None:
        for one, other in ((here, there), (there, here)):
            one.space.seal()
            world.exchange(other.space, one.space)

    task = add(here.space)
    one, other = publish(here.space, task, CLAUDE, "a"), publish(here.space, task, CODEX, "b")
    exchange()
    if known:
        rule(there, task, one)
        exchange()
        assert outcome_status(here.space, task) == "leading", "a stranger's word"
    trust(here, there)
    rule(there, task, other)
    exchange()
    assert (outcome_status(here.space, task), winner(here.space, task)) == ("decided", other)
    rule(here, task, one)
    exchange()
    assert winner(there.space, task) == other, "it is not heard there yet"
    trust(there, here)
    assert winner(there.space, task) == one
    exchange()
    assert winner(here.space, task) == one
    asked = members.members_distrust.request(replica=there.space.replica, reason="lost", after=99)
    members.members_distrust.run(here, asked)
    rule(there, task, other)
    exchange()
    assert winner(here.space, task) == one
    here.space.rebuild()
    assert winner(here.space, task) == one


def outcome_status(space: LocalSpace, task: str) -> str:
    return ranking.outcome_of(space, task).status
