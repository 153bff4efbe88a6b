"""Queries on costs, trees and candidates return what a plain loop over all entries finds."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.properties.folded_views import SEEDS, open_folded_view, select_entries
from tests.support.properties.sample_ids import TESTS
from tests.support.properties.worlds import START_MS, GeneratedWorld, shuffle_into_batches, worlds
from tests.support.snapshots import trusting

from waggle.agents.budget import compute_budget_use
from waggle.agents.records import query_costs, runs
from waggle.agents.records.query_costs import AskEnd
from waggle.agents.records.remarks import (
    Remark,
    format_location,
    list_comments_for_run,
    list_review_comments,
)
from waggle.agents.records.runs import RunEnd, RunPlan
from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.state import file_saves
from waggle.core.state.file_saves import FileOffer, FileSave
from waggle.core.state.task_entries import TaskAdd
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.choices import ResultChosen, read_race_winners
from waggle.workqueue.records import branch
from waggle.workqueue.records.branch import ResultBreaks, ResultLanded, TreeCheck, TreeClaim

pytestmark = pytest.mark.slow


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
            first_saves = {}
            for entry, body in saves:
                step = (body.candidate or entry.id, body.step, body.base, body.text)
                if body.path == path:
                    first_saves.setdefault(step, (entry.id, body.text))
            listed = file_saves.list_file_saves(view.db, path)
            assert [(item.id, item.text) for item in listed] == [*first_saves.values()]
        offered = {body.candidate for _, body in select_entries(world.entries, FileOffer)}
        for candidate in offered | {
            entry.id for entry, _ in select_entries(world.entries, Candidate)
        }:
            assert file_saves.has_candidate_file_edits(view.db, candidate) == (candidate in offered)
