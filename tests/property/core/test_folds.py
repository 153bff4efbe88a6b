"""Laws of every fold: order, batching and repetition change nothing, and a recount agrees."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator, Sequence
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import inspect
from msgspec.structs import replace
from tests.support.properties.folded_views import (
    SEEDS,
    TRUSTED,
    list_tasks,
    open_folded_view,
    read_ballots,
)
from tests.support.properties.reference_ranking import Recount
from tests.support.properties.worlds import (
    AGENTS,
    GENERATORS,
    OPERATORS,
    SPACE,
    GeneratedWorld,
    shuffle_into_batches,
    worlds,
)
from tests.support.snapshots import trusting

from waggle.core.log.format.entry import Body, Entry
from waggle.core.log.view.trust import DECISION_KINDS
from waggle.core.log.view.view import Fold, LazyFold, View, hash_fold_schema
from waggle.core.votes import outcome
from waggle.core.votes.ballot import count_first_approvals
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.checks import Check
from waggle.core.votes.projection import RANKING_FOLD
from waggle.core.votes.rules import RULES
from waggle.interfaces.registry import REGISTRY

WEIGHTED_RULES = {"voices", "support", "record", "untrusted"}
"""Rules that depend on track records. They are covered by test_voter_weights.py."""


def read_rows(view: View, table: str) -> list[tuple[object, ...]]:
    return view.db.execute(RANKING_FOLD.digest_queries_by_table[table]).fetchall()


@pytest.mark.parametrize(
    "kind", [*DECISION_KINDS, *(kind for fold in REGISTRY for kind in fold.kinds)]
)
def test_every_kind_has_a_generator(kind: type[Body]) -> None:
    assert kind in GENERATORS


@pytest.mark.parametrize("fold", REGISTRY.folds, ids=lambda fold: fold.name)
def test_fold_registry_matches_each_fold(fold: Fold) -> None:
    assert isinstance(fold, LazyFold)
    assert (fold.name, fold.version) == (fold.loaded_fold.name, fold.loaded_fold.version)
    assert fold.schema_hash == hash_fold_schema(fold.loaded_fold)
    assert fold.schema == fold.loaded_fold.schema
    assert {kind.KIND for kind in fold.kinds} <= fold.kind_names


def iter_int_types(info: inspect.Type) -> Iterator[inspect.IntType]:
    """Yield every integer type within a type, at any depth."""
    if isinstance(info, inspect.IntType):
        yield info
    inner = [getattr(info, name, None) for name in ("item_type", "type", "key_type", "value_type")]
    several = [*getattr(info, "types", ()), *getattr(info, "item_types", ())]
    fields = [field.type for field in getattr(info, "fields", ())]
    for item in [*inner, *several, *fields]:
        if isinstance(item, inspect.Type):
            yield from iter_int_types(item)


@pytest.mark.parametrize(
    "kind", [*DECISION_KINDS, *(kind for fold in REGISTRY for kind in fold.kinds)]
)
def test_every_integer_field_fits_in_the_view(kind: type[Body]) -> None:
    """An untrusted line that contained 2^63 once stopped every reader permanently."""
    for number in iter_int_types(inspect.type_info(kind)):
        assert number.ge is not None, number
        assert number.le is not None, number
        assert -(2**63) <= number.ge <= number.le < 2**63


@given(worlds(), SEEDS)
def test_order_batches_and_repetition_change_nothing(world: GeneratedWorld, seed: int) -> None:
    with (
        open_folded_view([world.entries]) as straight,
        open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as mixed,
    ):
        assert mixed.compute_digest() == straight.compute_digest()
        assert read_ballots(mixed) == read_ballots(straight)


@pytest.mark.parametrize("field", ["tests", "fails", "mends", "breaks", "breaks_edited"])
def test_same_test_run_is_used_whichever_arrived_first(field: str) -> None:
    ids = [letter * 64 for letter in "abc"]
    test_run = Check(candidate=ids[0], command="t", environment="e", exit=0, exam=True)
    bodies = Candidate(task="d" * 64, result="e" * 32), test_run, replace(test_run, **{field: 1})
    candidate, plain, other = (
        Entry(id=entry, replica=replica, seq=1, at=1, by=AGENTS[0], body=body)
        for entry, replica, body in zip(ids, sorted(TRUSTED), bodies, strict=True)
    )
    with (
        open_folded_view([[candidate, plain, other]]) as item,
        open_folded_view([[candidate, other, plain]]) as two,
    ):
        assert read_ballots(item) == read_ballots(two)


@pytest.mark.slow
@given(worlds(), SEEDS)
def test_reading_in_between_changes_nothing(world: GeneratedWorld, seed: int) -> None:
    """A cached ballot is invalidated by every entry that affects it."""
    with open_folded_view([world.entries]) as straight, open_folded_view([]) as read_often:
        for batch in shuffle_into_batches(Random(seed), world.entries):
            with read_often.transaction():
                read_often.fold_entries(batch)
            found = read_ballots(read_often)
        assert found == read_ballots(straight)


@pytest.mark.slow
@given(worlds(), SEEDS)
def test_folding_everything_again_changes_nothing(world: GeneratedWorld, seed: int) -> None:
    batches = shuffle_into_batches(Random(seed), world.entries)
    with (
        open_folded_view(batches) as once,
        open_folded_view([*batches, *reversed(batches)]) as twice,
    ):
        assert twice.compute_digest() == once.compute_digest()


@given(worlds(), SEEDS)
def test_tables_equal_a_recount(world: GeneratedWorld, seed: int) -> None:
    entries = shuffle_into_batches(Random(seed), world.entries)
    recount = Recount(world.entries, world.valid_rulings)
    with open_folded_view(entries) as view:
        assert read_rows(view, "candidate") == recount.candidate_rows()
        assert read_rows(view, "vote") == recount.vote_rows()
        assert read_rows(view, "tally") == recount.tally_rows()


@given(worlds(), SEEDS, st.integers(1, 3))
def test_every_rule_orders_as_a_recount_does(world: GeneratedWorld, seed: int, number: int) -> None:
    recount = Recount(world.entries, world.valid_rulings)
    single = [
        f"{rule.name}({number})" if rule.takes else rule.name
        for rule in RULES.values()
        if rule.name not in WEIGHTED_RULES
    ]
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        for ballot in read_ballots(view):
            recount.voter_groups = {item.id: item.group.key for item in ballot.candidates}
            recount.families = {item.id: item.family for item in ballot.candidates}
            for expression in [*single, "checks > unflagged > agreement"]:
                stages = outcome.parse_rule_expression(expression)
                found = outcome.rank_candidates(ballot, stages)
                dumb = [(stage.rule.name, stage.number) for stage in stages]
                assert [place.candidate.id for place in found.places] == recount.order(
                    ballot.task, dumb
                ), expression


@pytest.mark.slow
@given(worlds(), SEEDS)
def test_first_approvals_equal_a_recount(world: GeneratedWorld, seed: int) -> None:
    recount = Recount(world.entries, world.valid_rulings)
    voters = sorted({f"{log.replica}/{by.name}" for log in world.logs for by in AGENTS})
    electorate = Random(seed).sample(voters, len(voters) // 2)
    with open_folded_view(shuffle_into_batches(Random(seed), world.entries)) as view:
        for task in list_tasks(view.db):
            assert count_first_approvals(
                trusting(view.db, ()), task, electorate
            ) == recount.first_approvals(task, electorate)


@given(worlds(), st.integers(1, 3))
def test_decisions_are_never_undone(world: GeneratedWorld, needed: int) -> None:
    """Read longer and longer prefixes, with each log in its own order."""
    stages = outcome.parse_rule_expression(f"threshold({needed}) > size")
    electorate = sorted({f"{log.replica}/{by.name}" for log in world.logs for by in AGENTS})
    ordered = sorted(world.entries, key=lambda entry: (entry.at, entry.replica))
    ordered = [
        entry for entry in ordered if entry.body.KIND not in {"ruling.make", "ruling.reject"}
    ]
    decided: dict[str, str] = {}
    with open_folded_view([]) as view:
        for start in range(0, len(ordered), 5):
            with view.transaction():
                view.fold_entries(ordered[start : start + 5])
            for ballot in read_ballots(view):
                approvals = count_first_approvals(trusting(view.db, ()), ballot.task, electorate)
                found = outcome.rank_candidates(ballot, stages, first_approvals=approvals)
                winner = found.winner
                if ballot.task in decided:
                    assert found.status in {"decided", "contested"}
                if ballot.task in decided and found.status == "decided":
                    assert winner is not None
                    assert winner.id == decided[ballot.task]
                if found.status == "decided" and winner is not None:
                    decided[ballot.task] = winner.id


@pytest.mark.slow
@given(worlds())
def test_the_view_holds_no_floats(world: GeneratedWorld) -> None:
    with open_folded_view([world.entries]) as view:
        for (table,) in view.db.execute(
            "SELECT name FROM sqlite_master WHERE type='table'"
        ).fetchall():
            found = view.db.execute(f'SELECT * FROM "{table}"').fetchall()  # noqa: S608
            assert not any(isinstance(value, float) for row in found for value in row), table


@pytest.mark.slow
@given(worlds(max_steps=40), SEEDS)
def test_two_processes_fold_into_one_view(world: GeneratedWorld, seed: int) -> None:
    """Names are renumbered when the other process clears the view, so no number may be cached."""
    random = Random(seed)
    entries = world.entries
    with tempfile.TemporaryDirectory() as directory, open_folded_view([entries]) as straight:
        views = [View(directory, SPACE, REGISTRY, OPERATORS) for _ in range(2)]
        with views[0].transaction():
            views[0].fold_entries(entries)
        with views[1].transaction():
            views[1].clear()
            views[1].fold_entries(random.sample(entries, len(entries) // 2))
        with views[0].transaction():
            views[0].fold_entries(entries)
        digests = {view.compute_digest() for view in views}
        for view in views:
            view.close()
        assert digests == {straight.compute_digest()}


def _fold_and_interrupt(view: View, entries: Sequence[Entry]) -> None:
    with view.transaction():
        view.fold_entries(entries)
        raise KeyboardInterrupt


@pytest.mark.slow
@given(worlds(max_steps=30))
def test_a_fold_that_fails_leaves_the_view_as_it_was(world: GeneratedWorld) -> None:
    with open_folded_view([]) as view, open_folded_view([world.entries]) as straight:
        before = view.compute_digest()
        with pytest.raises(KeyboardInterrupt):
            _fold_and_interrupt(view, world.entries)
        assert view.compute_digest() == before
        with view.transaction():
            view.fold_entries(world.entries)
        assert view.compute_digest() == straight.compute_digest()
