"""Queries on claims, runs, costs and effects return what a plain loop over all entries finds."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random
from typing import TypeVar

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.properties.folded_views import SEEDS, open_folded_view
from tests.support.properties.task_entries import LABELS
from tests.support.properties.worlds import (
    START_MS,
    TESTS,
    UNKNOWN_ID,
    GeneratedWorld,
    shuffle_into_batches,
    worlds,
)
from tests.support.snapshots import trusting
from tests.support.state.task_oracle import TaskOracle

from waggle.agents.records import query_costs, runs
from waggle.agents.records.query_costs import AskEnd
from waggle.agents.records.remarks import (
    Remark,
    format_location,
    list_comments_for_run,
    list_review_comments,
)
from waggle.agents.records.runs import RunEnd, RunPlan
from waggle.base.errors import WaggleError
from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.log.format.entry import Body, Entry
from waggle.core.state import claims, effects, file_saves, task_lists
from waggle.core.state.claims import EXPIRED_SHOWN_MS, TaskClaim, TaskRelease, TaskRenew
from waggle.core.state.effects import EffectApproval, EffectEnd, EffectRequest
from waggle.core.state.facts import FACTS, FactAssert
from waggle.core.state.file_saves import FileOffer, FileSave
from waggle.core.state.task_entries import TaskAdd, TaskEdit
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.choices import ResultChosen, read_race_winners
from waggle.workqueue.records import branch
from waggle.workqueue.records.branch import ResultBreaks, ResultLanded, TreeCheck, TreeClaim
from waggle.workqueue.scheduling.budget import compute_budget_use

pytestmark = pytest.mark.slow

BodyT = TypeVar("BodyT", bound=Body)
MOMENTS = st.integers(START_MS - 1000, START_MS + 2 * EXPIRED_SHOWN_MS)


def select_entries(entries: Sequence[Entry], kind: type[BodyT]) -> list[tuple[Entry, BodyT]]:
    """Return the entries of a kind with their bodies, oldest first."""
    found = {item.id: (item, item.body) for item in entries if isinstance(item.body, kind)}
    return sorted(found.values(), key=lambda item: (item[0].at, item[0].id))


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
        with pytest.raises(WaggleError, match="is not accepted"):
            claims.find_claim(view.db, UNKNOWN_ID)


@given(worlds(TaskAdd, RunPlan, RunEnd, AskEnd), SEEDS, st.integers(START_MS - 1, START_MS + 900))
def test_costs_include_everything_that_ended_since_a_time(
    world: GeneratedWorld, seed: int, since_ms: int
) -> None:
    plans = {
        (entry.replica, body.task, body.slot)
        for entry, body in select_entries(world.entries, RunPlan)
    }
    ends = {(e.replica, b.task, b.slot): (e, b) for e, b in select_entries(world.entries, RunEnd)}
    answers = select_entries(world.entries, AskEnd)
    bills = [(entry, body.cost_microusd) for entry, body in answers]
    bills += [(entry, body.cost_microusd) for run, (entry, body) in ends.items() if run in plans]
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        for task in {None, *(body.task for _, body in answers), *(task for _, task, _ in plans)}:
            ran = [
                (e.at, e.replica, b.task, b.tokens, b.cost_microusd)
                for run, (e, b) in ends.items()
                if run in plans and timestamp_to_millis(e.at) >= since_ms and task in {None, b.task}
            ]
            found = runs.list_run_usage(view.db, since_ms, task)
            assert sorted(ran) == [
                (item.at, item.replica, item.task, item.tokens, item.cost_microusd)
                for item in found
            ]
            assert [item.at for item in query_costs.list_query_usage(view.db, since_ms, task)] == [
                entry.at
                for entry, body in answers
                if timestamp_to_millis(entry.at) >= since_ms and task in {None, body.task}
            ]
        over = sorted(entry.at for run, (entry, _) in ends.items() if run in plans)
        for moment in {since_ms, *map(timestamp_to_millis, over)}:
            assert [item.ended_at for item in runs.list_runs_ended_since(view.db, moment)] == [
                at for at in over if timestamp_to_millis(at) >= moment
            ]
        replicas = {world.logs[0].replica}
        amounts = [
            cost or 0
            for entry, cost in bills
            if timestamp_to_millis(entry.at) >= since_ms and entry.replica in replicas
        ]
        # Runs without a price add an estimate.
        assert compute_budget_use(trusting(view.db, replicas), since_ms=since_ms) >= sum(amounts)


@given(worlds(TaskAdd, RunPlan, RunEnd), SEEDS)
def test_races_are_found_by_their_runs(world: GeneratedWorld, seed: int) -> None:
    plans = select_entries(world.entries, RunPlan)
    first = {(entry.replica, body.task, body.slot): entry for entry, body in reversed(plans)}
    ended = {
        (entry.replica, body.task, body.slot): entry
        for entry, body in select_entries(world.entries, RunEnd)
    }
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        for at in {entry.at + more for entry in world.entries for more in (-1, 0)}:
            for replica in {log.replica for log in world.logs}:
                during = [
                    (entry.at, run[1])
                    for run, entry in first.items()
                    if run[0] == replica and run in ended and entry.at <= at <= ended[run].at
                ]
                found = runs.find_task_writer_was_racing_on(view.db, f"{replica}/ann", at)
                assert found == (max(during)[1] if during else None)
                assert runs.find_task_writer_was_racing_on(view.db, f"{replica}/nobody", at) is None
        tried = runs.list_worker_runs(view.db)
        assert [(item.replica, item.task, item.slot, item.stood_on) for item in tried] == [
            (*run, entry.body.on)
            for run, entry in sorted(first.items(), key=lambda item: (item[1].at, item[0]))
            if isinstance(entry.body, RunPlan) and entry.body.on is not None
        ]
        for task in {body.task for _, body in plans} | {UNKNOWN_ID}:
            matching = [(entry, body) for entry, body in plans if body.task == task]
            names = {f"{entry.replica}/{body.name}" for entry, body in matching}
            assert sorted(runs.list_task_agents(view.db, task)) == sorted(names)
            slots = {(entry.replica, body.slot) for entry, body in matching}
            assert len(runs.list_runs(view.db, task)) == len(slots)
            for log in world.logs:
                own = {slot for replica, slot in slots if replica == log.replica}
                assert [item.slot for item in runs.list_runs(view.db, task, log.replica)] == sorted(
                    own
                )
                assert runs.list_planned_tasks(view.db, log.replica).count(task) == bool(own)
                for slot in range(4):
                    assert bool(runs.get_plan_timestamp(view.db, task, log.replica, slot)) == (
                        slot in own
                    )


@given(worlds(EffectRequest, EffectApproval, EffectEnd), SEEDS, MOMENTS)
def test_effect_requests_approvals_and_ends_are_listed_in_order(
    world: GeneratedWorld, seed: int, now_ms: int
) -> None:
    asked, ended = (
        select_entries(world.entries, EffectRequest),
        select_entries(world.entries, EffectEnd),
    )
    last = {(body.effect, body.run, entry.replica): (entry, body) for entry, body in ended}
    reported = sorted(last.values(), key=lambda item: item[0].at)
    done = [(entry.at, entry.replica, body) for entry, body in reported if body.state == "done"]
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
        found = effects.find_first_done_outcome(view.db, "deploy-1.4")
        first = [(replica, body) for at, replica, body in done if at == done[0][0]]
        assert found in first if done else found is None


@given(worlds(TreeClaim, TreeCheck), SEEDS, st.integers(START_MS, START_MS + 1000_000))
def test_tree_is_under_test_until_its_lease_ends_or_its_result_is_recorded(
    world: GeneratedWorld, seed: int, now_ms: int
) -> None:
    begun: dict[tuple[str, str, str], tuple[int, int]] = {}
    for e, b in select_entries(world.entries, TreeClaim):
        since, until = begun.get((e.writer, b.tree, b.tests), (e.at, 0))
        ends_ms = timestamp_to_millis(e.at) + b.lease_s * 1000
        begun[e.writer, b.tree, b.tests] = (since, max(until, ends_ms))
    ended = {
        (e.replica, b.tree, b.tests): e.at for e, b in select_entries(world.entries, TreeCheck)
    }
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        for tests in TESTS:
            running = [
                (since, writer, tree, until)
                for (writer, tree, of), (since, until) in begun.items()
                if of == tests and until > now_ms
                if ended.get((writer.partition("/")[0], tree, tests), 0) <= since
            ]
            assert [
                (claim.at, claim.writer, claim.tree, claim.ends_ms)
                for claim in branch.list_open_tree_claims(
                    trusting(view.db, {log.replica for log in world.logs}), tests, now_ms
                )
            ] == sorted(running)
            trusted = {log.replica for log in world.logs[:2]}
            assert [
                (item.tree, item.replica, item.at)
                for item in branch.list_tree_test_results(trusting(view.db, trusted), tests)
            ] == sorted(
                (
                    (tree, replica, at)
                    for (replica, tree, of), at in ended.items()
                    if of == tests and replica in trusted
                ),
                key=lambda item: (item[2], item[1]),
            )


CANDIDATE_AND_FILE_KINDS = (Remark, ResultBreaks, ResultChosen, ResultLanded, FileSave, FileOffer)


@given(worlds(TaskAdd, Candidate, *CANDIDATE_AND_FILE_KINDS), SEEDS)
def test_entries_about_candidates_and_files_are_found(world: GeneratedWorld, seed: int) -> None:
    trusted = {log.replica for log in world.logs[:2]}
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        assert read_race_winners(trusting(view.db, trusted)).keys() == {
            body.candidate
            for entry, body in select_entries(world.entries, ResultChosen)
            if entry.replica in trusted
        }
        assert branch.read_breaking_candidates(trusting(view.db, trusted)) == {
            body.candidate: body.failing
            for entry, body in select_entries(world.entries, ResultBreaks)
            if entry.replica in trusted
        }
        landings = branch.read_landing_records(trusting(view.db, trusted)).values()
        assert {(item.candidate, item.commit) for items in landings for item in items} == {
            (candidate, body.commit)
            for entry, body in select_entries(world.entries, ResultLanded)
            if entry.replica in trusted
            for candidate in body.candidates
        }
        reported = select_entries(world.entries, Remark)
        for begun in {(body.task, entry.replica, body.slot) for entry, body in reported}:
            assert [item.id for item in list_comments_for_run(view.db, *begun)] == [
                entry.id
                for entry, body in reported
                if (body.task, entry.replica, body.slot) == begun
            ]
        for task in {body.task for _, body in reported}:
            assert [
                (item.id, format_location(item.path, item.line))
                for item in list_review_comments(view.db, task)
            ] == [
                (entry.id, ":".join(str(part) for part in (body.path, body.line) if part))
                for entry, body in reported
                if body.task == task
            ]
        saves = select_entries(world.entries, FileSave)
        paths = sorted({body.path for _, body in saves})
        assert file_saves.list_saved_paths(view.db) == paths
        for path in paths:
            assert [(item.id, item.text) for item in file_saves.list_file_saves(view.db, path)] == [
                (entry.id, body.text) for entry, body in saves if body.path == path
            ]
        offered = {body.candidate for _, body in select_entries(world.entries, FileOffer)}
        for candidate in offered | {
            entry.id for entry, _ in select_entries(world.entries, Candidate)
        }:
            assert file_saves.has_candidate_file_edits(view.db, candidate) == (candidate in offered)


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
