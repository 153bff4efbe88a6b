"""The ranking queries return what a plain loop over all entries finds."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random
from typing import TypeGuard

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from tests.support.properties.folded_views import SEEDS, open_folded_view, read_ballots
from tests.support.properties.reference_ranking import Recount, get_worker_status
from tests.support.properties.sample_ids import UNKNOWN_ID
from tests.support.properties.worlds import (
    AGENTS,
    CALLS,
    COMMITS,
    GeneratedWorld,
    generate_world,
    shuffle_into_batches,
    worlds,
)
from tests.support.snapshots import trusting

from waggle.core.log.format.entry import Body, Entry
from waggle.core.state.task_entries import TaskAdd
from waggle.core.votes import candidates, checks, rulings, tiebreak, votes
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.checks import NEVER, Check
from waggle.core.votes.rulings import Rejection, Ruling
from waggle.core.votes.tiebreak import Answer, Value
from waggle.core.votes.votes import Vote

pytestmark = pytest.mark.slow


def select_entries[BodyT: Body](
    entries: Sequence[Entry], kind: type[BodyT]
) -> list[tuple[Entry, BodyT]]:
    """Return the entries of a kind with their bodies, newest first."""
    by_id = {item.id: (item, item.body) for item in entries if isinstance(item.body, kind)}
    return sorted(by_id.values(), key=lambda item: (item[0].at, item[0].id), reverse=True)


def drop_superseded(published: list[tuple[Entry, Candidate]]) -> list[tuple[Entry, Candidate]]:
    """Leave out superseded candidates. Only a race candidate supersedes one from a race."""
    replaced = {
        (body.supersedes, body.task, entry.writer, raced)
        for entry, body in published
        for raced in {False, body.raced}
    }
    return [
        (entry, body)
        for entry, body in published
        if (entry.id, body.task, entry.writer, body.raced) not in replaced
    ]


@given(worlds(TaskAdd, *(Candidate,) * 4, Ruling, Rejection), SEEDS, st.integers(1, 3))
def test_candidates_are_found_by_author_device_task_and_commit(
    world: GeneratedWorld, seed: int, limit: int
) -> None:
    published = select_entries(world.entries, Candidate)
    recount = Recount(world.entries, world.valid_rulings)
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        db = view.db
        for log in world.logs:
            own = [item for item in published if item[0].replica == log.replica]
            changes = [(b.task, b.commit, b.base) for _, b in own if b.commit and b.base]
            assert (
                candidates.list_recent_candidate_commits(db, log.replica, limit) == changes[:limit]
            )
            assert [
                item.id
                for item in candidates.list_latest_by_replica(db, [log.replica], limit, NEVER)
            ] == [
                entry.id for entry, _ in drop_superseded(published) if entry.replica == log.replica
            ][:limit]
            for writer in (f"{log.replica}/{agent.name}" for agent in AGENTS):
                authored = [item for item in own if item[0].writer == writer]
                assert sorted(candidates.list_ids_by_author(db, writer)) == sorted(
                    e.id for e, _ in authored
                )
                for task in {body.task for _, body in published}:
                    assert candidates.list_by_author(db, task, writer) == [
                        (e.id, b.result, b.raced) for e, b in authored if b.task == task
                    ]
                    assert candidates.list_author_commits(db, task, writer) == sorted(
                        (e.id, b.commit)
                        for e, b in drop_superseded(authored)
                        if b.task == task and b.commit
                    )
                others = [
                    (e.at, e.id, b.task)
                    for e, b in drop_superseded(published)
                    if e.writer != writer and not recount.get_ruling_effect(e.id)
                ]
                assert [
                    item[1:] for item in candidates.list_reviewable(db, writer, len(published))
                ] == [
                    (entry, task) for at, entry, task in sorted(others, key=lambda e: (-e[0], e[1]))
                ]
        for commit in COMMITS:
            known = [commit] if commit in {body.commit for _, body in published} else []
            assert candidates.filter_candidate_commits(db, [commit, "99" * 20]) == known
        trusted = {log.replica for log in world.logs[:2]}
        assert [
            (
                item.id,
                item.task,
                item.author,
                item.at,
                item.commit,
                item.base,
                item.worker_status,
                item.review,
            )
            for item in candidates.list_landable(trusting(db, trusted))
        ] == [
            (e.id, b.task, e.writer, e.at, b.commit, b.base, get_worker_status(b), b.review)
            for e, b in sorted(published, key=lambda item: (item[0].at, item[0].id))
            if b.commit and b.base and e.replica in trusted
        ]
        ids = [entry.id for entry, _ in published][::2]
        assert {
            (o.id, o.ruling_effect, o.worker_status)
            for o in candidates.list_verdicts(db, [*ids, UNKNOWN_ID])
        } == {
            (e.id, recount.get_ruling_effect(e.id), get_worker_status(b))
            for e, b in published
            if e.id in ids
        }


@given(worlds(TaskAdd, *(Candidate,) * 2, *(Vote,) * 3, *(Check,) * 2, Ruling, Rejection), SEEDS)
def test_votes_checks_and_rulings_are_found_by_author_and_subject(
    world: GeneratedWorld, seed: int
) -> None:
    recount = Recount(world.entries, world.valid_rulings)
    last = {key: max(cast, key=_vote_sort_key) for key, cast in recount.ballots().items()}
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        for (candidate, voter), (vote, vote_body) in {
            key: (entry, entry.body) for key, entry in last.items()
        }.items():
            assert isinstance(vote_body, Vote)
            assert votes.has_approved(view.db, voter, candidate) == (vote_body.score > 50)
            assert not votes.has_approved(view.db, f"{vote.replica}/nobody", candidate)
        for candidate in {candidate for candidate, _ in last}:
            assert (
                votes.list_rejections(view.db, candidate)
                == sorted(
                    (voter, item.body.reason or "")
                    for (on, voter), item in last.items()
                    if on == candidate and recount.is_counted(on, voter)
                    if isinstance(item.body, Vote) and item.body.score < 50
                )[: votes.LISTED_VOTES_MAX]
            )
        ran = select_entries(world.entries, Check)
        for item in (item for ballot in read_ballots(view) for item in ballot.candidates):
            of_it = [(entry, body) for entry, body in ran if body.candidate == item.id]
            others = [body for entry, body in of_it if entry.writer != item.author]
            assert any(body.exam for body in others) or not item.checks.passed + item.checks.failed
            failing = {
                command: status for command, status, *_ in checks.list_failures(view.db, item.id)
            }
            for command in {"never run", *(body.command for _, body in of_it)}:
                runs = [(entry.at, body.exit) for entry, body in of_it if body.command == command]
                newest = {status for at, status in runs if at == max(runs)[0]} or {0}
                assert failing.get(command, 0) in newest
        decisions = [(e.body.task, e.body.made) for e in recount.verdicts if _is_decision(e.body)]
        tasks = {body.task for _, body in select_entries(world.entries, Candidate)} | {UNKNOWN_ID}
        for some in (tasks, *({task} for task in tasks)):
            assert (
                rulings.filter_tasks_with_decisions(view.db, some)
                == {task for task, _ in decisions} & some
            )
        assert (
            rulings.filter_tasks_with_rulings(view.db, tasks)
            == {e.body.task for e in recount.rulings if _is_decision(e.body)} & tasks
        )
        for task in tasks:
            latest = max((world for on, world in decisions if on == task), default=0)
            assert rulings.get_latest_decision_time(view.db, task) == latest
        until = max((entry.at for entry in recount.verdicts[:2]), default=0)
        past = rulings.read_past_decisions(view.db, until)
        assert sorted((task, item.made) for task in past for item in past[task]) == sorted(
            (e.body.task, e.body.made)
            for e in recount.verdicts
            if _is_decision(e.body) and e.at <= until
        )


def _vote_sort_key(entry: Entry) -> tuple[bool, int]:
    assert isinstance(entry.body, Vote)
    return entry.body.raced, entry.at


def _is_decision(body: Body) -> TypeGuard[Ruling | Rejection]:
    return isinstance(body, Ruling | Rejection)


@given(worlds(TaskAdd, Candidate, Value, Answer), SEEDS)
# A forged answer has the signature and the time of a genuine one.
@example(generate_world(Random(52724), 51, (TaskAdd, Candidate, Value, Answer)), 0)
def test_answers_grade_values_and_list_unevaluated_calls(world: GeneratedWorld, seed: int) -> None:
    recount = Recount(world.entries, world.valid_rulings)
    answers = [(e, b) for e, b in select_entries(world.entries, Answer) if e in recount.answers]
    tried = {(e.replica, b.candidate, b.call) for e, b in select_entries(world.entries, Value)}
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        for task in {body.task for _, body in answers} | {UNKNOWN_ID}:
            task_answers = [(entry, body) for entry, body in answers if body.task == task]
            latest = max((body.made for _, body in task_answers), default=0)
            assert tiebreak.get_latest_answer_time(view.db, task) == latest
            for log in world.logs:
                answered = {
                    b.call for e, b in task_answers if b.operator or e.replica == log.replica
                }
                for entry, _ in select_entries(world.entries, Candidate):
                    assert tiebreak.list_unevaluated_calls(
                        view.db, task, entry.id, log.replica
                    ) == sorted(
                        call for call in answered if (log.replica, entry.id, call) not in tried
                    )
        graded = tiebreak.grade_values_against_answers(
            view.db, dict(view.db.execute("SELECT n, task FROM candidate"))
        )
        for number, result in view.db.execute("SELECT n, id FROM candidate"):
            of_it = [item for item in graded if item.candidate == number]
            counted = [item for item in of_it if item.signed] or of_it
            assert sorted((item.call, bool(item.right), item.at) for item in counted) == sorted(
                (call, *item)
                for call, rows in recount.answer_results(result).items()
                for item in rows
            )
        for item in (item for ballot in read_ballots(view) for item in ballot.candidates):
            exams = item.checks
            assert bool(exams.right_answers or exams.wrong_answers) == bool(
                recount.answer_results(item.id)
            )
            assert not any((exams.tests, exams.fixes, exams.breaks, exams.breaks_edited))


@given(st.lists(st.lists(st.sampled_from(["1", "2", "raises x"]), min_size=1, max_size=4)))
def test_question_splits_candidates_most_and_skips_unanimous_calls(given: list[list[str]]) -> None:
    outcomes = [
        (f"{CALLS[0]}{n}", {f"{candidate}": value for candidate, value in enumerate(values)})
        for n, values in enumerate(given)
    ]
    ranks = [
        (
            any(value == "raises x" for value in values),
            sum(item == other for item in values for other in values),
            f"{CALLS[0]}{n}",
        )
        for n, values in enumerate(given)
        if len({*values}) > 1
    ]
    best = tiebreak.find_best_question(outcomes)
    if not ranks:
        assert best is None
        return
    assert best is not None
    assert best.call == min(ranks, key=lambda rank: rank[:2])[2]
    values = dict(outcomes)[best.call]
    assert {candidate: side.value for side in best.sides for candidate in side.candidates} == values
    sizes = [len(side.candidates) for side in best.sides]
    assert sizes == sorted(sizes, reverse=True)
