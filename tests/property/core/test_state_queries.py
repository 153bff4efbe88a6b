"""Queries on claims, effects, tasks and facts return what a plain loop over all entries finds."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from tests.support.properties.folded_views import SEEDS, open_folded_view, select_entries
from tests.support.properties.sample_ids import UNKNOWN_ID
from tests.support.properties.task_entries import LABELS
from tests.support.properties.worlds import (
    START_MS,
    GeneratedWorld,
    generate_world,
    shuffle_into_batches,
    worlds,
)
from tests.support.state.task_oracle import TaskOracle

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.state import claims, effects, task_lists
from waggle.core.state.claims import EXPIRED_SHOWN_MS, TaskClaim, TaskRelease, TaskRenew
from waggle.core.state.effects import EffectApproval, EffectEnd, EffectRequest
from waggle.core.state.facts import FACTS, FactAssert
from waggle.core.state.task_entries import TaskAdd, TaskEdit

pytestmark = pytest.mark.slow

MOMENTS = st.integers(START_MS - 1000, START_MS + 2 * EXPIRED_SHOWN_MS)
EFFECT_KINDS = (EffectRequest, EffectApproval, EffectEnd)


@given(worlds(TaskAdd, TaskClaim, TaskClaim, TaskRenew, TaskRelease), SEEDS, MOMENTS)
def test_claims_are_found_by_task_writer_and_id(
    world: GeneratedWorld, seed: int, now_ms: int
) -> None:
    model, matching = TaskOracle(world.entries), select_entries(world.entries, TaskClaim)
    over = {(body.task, item) for entry, body in matching for item in body.over if item != entry.id}
    kept = {entry.id: ends for entry, _ in matching if (ends := model.get_expiry_ms(entry))}
    tasks = {body.task for _, body in matching} | {UNKNOWN_ID}
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        held = {task: found for task in tasks if (found := model.list_active_claims(task, now_ms))}
        assert claims.filter_claimed_tasks(view.db, tasks, now_ms) == set(held)
        assert {
            task: item.id for task, item in claims.read_winning_claims(view.db, now_ms).items()
        } == {task: found[0].id for task, found in held.items()}
        for task in tasks:
            assert {item.id for item in claims.list_unreleased_claims(view.db, task)} == {
                entry.id
                for entry, body in matching
                if body.task == task and entry.id in kept and (task, entry.id) not in over
            }
        for writer in {entry.writer for entry, _ in matching}:
            shown = {
                entry.id: entry.at
                for entry, _ in matching
                if entry.writer == writer and kept.get(entry.id, 0) > now_ms - EXPIRED_SHOWN_MS
            }
            own = claims.list_writer_claims(view.db, writer, now_ms)
            assert {item.id: item.at for item in own} == shown
            assert [item.at for item in own] == sorted(shown.values(), reverse=True)
        for entry, body in matching:
            item = claims.find_claim(view.db, entry.id)
            assert (item.task, item.by, item.at) == (body.task, entry.writer, entry.at)
            assert item.taken_over == ((body.task, entry.id) in over)
            assert item.ends_ms == kept.get(entry.id, item.ends_ms)
        with pytest.raises(WaggleError, match="ignores the claim"):
            claims.find_claim(view.db, UNKNOWN_ID)


@given(worlds(*EFFECT_KINDS), SEEDS, MOMENTS)
# Two attempts are done within one millisecond, and the later one has the lower id.
@example(generate_world(Random(13638), 23, EFFECT_KINDS), 0, START_MS - 1000)
def test_effect_requests_approvals_and_ends_are_listed_in_order(
    world: GeneratedWorld, seed: int, now_ms: int
) -> None:
    asked, ended = (
        select_entries(world.entries, EffectRequest),
        select_entries(world.entries, EffectEnd),
    )
    last = {(body.effect, body.run, entry.replica): (entry, body) for entry, body in ended}
    reported = sorted(last.values(), key=lambda item: (item[0].at, item[1].run, item[0].replica))
    done = [(entry.replica, body) for entry, body in reported if body.state == "done"]
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        assert [
            (item.id, item.by) for item in effects.iter_unexpired_requests(view.db, now_ms)
        ] == [
            (entry.id, entry.writer)
            for entry, body in sorted(
                asked, key=lambda item: (timestamp_to_millis(item[0].at), item[0].id)
            )
            if timestamp_to_millis(entry.at) + body.within_s * 1000 > now_ms
        ]
        approvals = select_entries(world.entries, EffectApproval)
        for request in {body.request for _, body in approvals}:
            assert effects.list_unverified_decisions(view.db, request) == [
                body
                for _, body in sorted(approvals, key=lambda item: item[0].id)
                if body.request == request
            ]
        for (effect, run, runner), (_, body) in last.items():
            assert effects.find_attempt_outcome(view.db, effect, run, runner) == body
        attempts = effects.list_logged_attempts(view.db, "deploy-1.4")
        assert [(attempt.runner, attempt.outcome) for attempt in attempts] == [
            (entry.replica, body) for entry, body in reported
        ]
        assert effects.find_first_done_outcome(view.db, "deploy-1.4") == next(iter(done), None)


@given(worlds(TaskAdd, TaskEdit, TaskEdit), SEEDS)
def test_tasks_are_found_by_their_current_fields(world: GeneratedWorld, seed: int) -> None:
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        shown = task_lists.list_tasks(view.db, -1)
        for label in LABELS:
            assert task_lists.list_tasks(view.db, -1, labels=[label]) == [
                item for item in shown if label in item.body.labels
            ]
        done = {item.id for item in shown if item.state == "done"}
        assert task_lists.list_ready_tasks(view.db, START_MS, -1) == [
            item for item in shown if item.state == "open" and done.issuperset(item.body.depends)
        ]
        newest = sorted(shown, key=lambda item: item.at, reverse=True)
        titles = {item.id: item.body.title for item in newest if item.state == "open"}
        offered = task_lists.list_open_tasks_matching_prefix(view.db, "", len(shown))
        assert dict(offered) == titles
        for item in shown:
            begin = item.id[:8]
            assert task_lists.list_open_tasks_matching_prefix(view.db, begin, 1) == [
                (task, title) for task, title in titles.items() if task.startswith(begin)
            ]


@given(worlds(FactAssert, max_steps=12), SEEDS)
def test_fact_attributes_are_counted_once_and_conflicts_are_listed(
    world: GeneratedWorld, seed: int
) -> None:
    written = {
        (body.entity, body.attribute) for _, body in select_entries(world.entries, FactAssert)
    }
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        assert FACTS.count_registers(view.db) == len(written)
        assert [
            {(item.entity, item.attribute) for item in found.heads}
            for found in FACTS.list_conflicts(view.db)
        ] == [
            {(entity, attribute)}
            for entity, attribute in sorted(written)
            if FACTS.read_registers(view.db, entity)[attribute].has_conflict
        ]
