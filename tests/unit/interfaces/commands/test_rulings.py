"""The operator's latest decision applies, whatever the clocks say."""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

import pytest
from tests.conftest import World
from tests.support.votes.entries import CLAUDE, CODEX, add_task, get_candidate, publish_candidate

from waggle.core.ledger import requests
from waggle.core.log.journal import operator_key
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state import pauses
from waggle.core.state.effects import EffectRequest
from waggle.core.votes import rulings
from waggle.core.winners import leaderboard
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.init import init
from waggle.interfaces.commands.members import trust
from waggle.interfaces.commands.results import approve, choose
from waggle.interfaces.commands.worker import pause


def make_operator_context(world: World, name: str, **environ: str) -> Context:
    """Return a command context for the operator, in a store that has the operator's key."""
    work_tree = world.create_store(name).work_tree or ""
    context = Context(cwd=work_tree, environ={**os.environ, **environ}, runtime=world.runtime)
    init.run(context, init.request_type())
    context.use_already_open_space(world.open_space(context.repository))
    return context


@pytest.fixture
def context(world: World) -> Context:
    return make_operator_context(world, "here")


def make_ruling(context: Context, task: str, candidate: str) -> None:
    choose.ruling.run(context, choose.ruling.request_type(task=task, candidate=candidate))


def get_winner(space: LocalSpace, task: str) -> str | None:
    candidate = leaderboard.rank_candidates(space, task).winner
    return candidate.id if candidate else None


def test_later_ruling_overrides_one_from_a_clock_that_ran_ahead(
    world: World, context: Context
) -> None:
    task = add_task(context.space)
    first, other = (
        publish_candidate(context.space, task, CLAUDE, "a"),
        publish_candidate(context.space, task, CODEX, "b"),
    )
    world.clock.advance_ms(120_000)
    make_ruling(context, task, first)
    world.clock.advance_ms(-60_000)
    for chosen in (other, first, other):
        make_ruling(context, task, chosen)
        assert get_winner(context.space, task) == chosen


def test_ruling_for_none_covers_all_candidates_seen_so_far(world: World, context: Context) -> None:
    there = world.open_space("there")
    task = add_task(context.space)
    world.fetch_logs(there, context.space)
    world.clock.advance_ms(100_000)
    seen = publish_candidate(there, task, CLAUDE, "a")
    there.commit_journal()
    world.clock.advance_ms(-100_000)
    world.fetch_logs(context.space, there)
    assert get_winner(context.space, task) == seen
    make_ruling(context, task, "none")
    assert get_winner(context.space, task) is None


def test_ruling_updates_the_track_records_of_all_authors(world: World, context: Context) -> None:
    ruled, later = add_task(context.space, "1"), add_task(context.space, "2")
    agents = {"a": CLAUDE, "b": CODEX}
    right, _ = (
        publish_candidate(context.space, ruled, by, text, raced=True) for text, by in agents.items()
    )
    world.clock.advance_ms(1000)
    make_ruling(context, ruled, right)
    next_ones = [
        publish_candidate(context.space, later, by, text, raced=True) for text, by in agents.items()
    ]
    groups = [get_candidate(context.space, each).group for each in next_ones]
    assert [(group.right, group.judged) for group in groups] == [(1, 1), (0, 1)]


def test_rejected_candidate_cannot_win_until_approved(context: Context) -> None:
    """The latest decision on a candidate applies, regardless of rulings on the others."""
    task = add_task(context.space)
    first, two, three = (publish_candidate(context.space, task, CLAUDE, text) for text in "abc")

    def reject(*results: str) -> dict[str, str | None]:
        request = approve.reject.request_type(results=results, reason="ids must be text")
        return approve.reject.run(context, request).instead

    make_ruling(context, task, first)
    (left,) = {two, three} - {reject(first)[task]}
    outcome = leaderboard.rank_candidates(context.space, task)
    assert outcome.status == "leading", "the rejection cancels the ruling"
    last = outcome.places[-1]
    assert (last.candidate.id, last.by) == (first, "rejected")
    assert last.reason == "a person rejected it: ids must be text"
    assert reject(two, three) == {task: None}
    assert leaderboard.rank_candidates(context.space, task).status == "open"
    approve.approve.run(context, approve.approve.request_type(result=(left,)))
    assert get_winner(context.space, task) == left
    assert leaderboard.rank_candidates(context.space, task).status == "decided"
    assert reject(left) == {task: None}
    assert rulings.get_rejection_times(context.space.refresh_view()).keys() == {first, two, three}


def test_latest_pause_decision_applies(world: World, context: Context) -> None:
    db = context.space.refresh_view
    assert pauses.find_active_pause(db()) is None
    world.clock.advance_ms(120_000)
    assert pause.pause.run(context, pause.pause.request_type(reason="main is red")).paused
    world.clock.advance_ms(-60_000)
    active = pauses.find_active_pause(db())
    assert active is not None
    assert (active.by.partition("/")[0], active.reason) == (context.space.replica, "main is red")
    assert not pause.resume.run(context, pause.resume.request_type()).paused
    assert pauses.find_active_pause(db()) is None


@pytest.mark.slow
@pytest.mark.parametrize("known", [False, True])
def test_other_devices_operator_is_accepted_only_once_trusted(
    world: World, tmp_path: Path, *, known: bool
) -> None:
    """Otherwise a candidate that is rejected on the laptop would stay on the desktop's branch."""
    here, there = (
        make_operator_context(world, name, WAGGLE_OPERATOR_KEY=str(tmp_path / name))
        for name in ("one", "two")
    )

    def trust_device(context: Context, other: Context) -> None:
        request = trust.members_trust.request_type(replica=other.space.replica, operator=True)
        trust.members_trust.run(context, request)

    def exchange() -> None:
        for first, other in ((here, there), (there, here)):
            first.space.commit_journal()
            world.fetch_logs(other.space, first.space)

    task = add_task(here.space)
    first, other = (
        publish_candidate(here.space, task, CLAUDE, "a"),
        publish_candidate(here.space, task, CODEX, "b"),
    )
    exchange()
    if known:
        make_ruling(there, task, first)
        exchange()
        assert get_outcome_status(here.space, task) == "leading", "that operator is untrusted"
    trust_device(here, there)
    make_ruling(there, task, other)
    exchange()
    assert (get_outcome_status(here.space, task), get_winner(here.space, task)) == (
        "decided",
        other,
    )
    make_ruling(here, task, first)
    exchange()
    assert get_winner(there.space, task) == other, "this operator is not trusted there yet"
    trust_device(there, here)
    assert get_winner(there.space, task) == first
    exchange()
    assert get_winner(here.space, task) == first
    request = trust.members_distrust.request_type(
        replica=there.space.replica, reason="lost", after=99
    )
    trust.members_distrust.run(here, request)
    make_ruling(there, task, other)
    exchange()
    assert get_winner(here.space, task) == first
    here.space.rebuild_view()
    assert get_winner(here.space, task) == first


@pytest.mark.slow
def test_effect_is_approved_by_a_delegated_operator_until_it_is_distrusted(
    world: World, tmp_path: Path
) -> None:
    """The laptop approves what the server runs, and each machine has its own key."""
    server, laptop = (
        make_operator_context(world, name, WAGGLE_OPERATOR_KEY=str(tmp_path / name))
        for name in ("one", "two")
    )
    body = EffectRequest(offer="mail", values=(), effect="brief", within_s=60)
    request = laptop.space.append(Draft(body=body), CLAUDE).id
    key = operator_key.load_private_key(laptop.environ)
    approval = requests.sign_approval(laptop.space, key, request, is_refused=False)
    laptop.space.append(Draft(body=approval), CLAUDE)
    trust_request = partial(trust.members_trust.request_type, reason="mine")
    trust.members_trust.run(laptop, trust_request(replica=server.space.replica))
    laptop.space.commit_journal()
    world.fetch_logs(server.space, laptop.space)
    trust.members_trust.run(server, trust_request(replica=laptop.space.replica))
    assert requests.is_approved(server.space, request) is None
    trust.members_trust.run(server, trust_request(replica=laptop.space.replica, operator=True))
    assert requests.is_approved(server.space, request) is True
    distrust = trust.members_distrust.request_type(
        replica=laptop.space.replica, reason="lost", after=99
    )
    trust.members_distrust.run(server, distrust)
    assert requests.is_approved(server.space, request) is None


def get_outcome_status(space: LocalSpace, task: str) -> str:
    return leaderboard.rank_candidates(space, task).status
