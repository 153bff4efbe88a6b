"""Cross-testing is a majority veto that a flood of tests, clones or one saboteur cannot swing."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from waggle.testrunner.cross_tests import CrossTestRun, find_demoted_candidates

TESTS = [f"t{n}" for n in range(8)]
FAMILIES = [f"f{n}" for n in range(7)]
passed = st.frozensets(st.sampled_from(TESTS))
cross_run_lists = st.lists(
    st.tuples(st.sampled_from(FAMILIES), passed), min_size=1, max_size=9
).map(
    lambda rows: [
        CrossTestRun(candidate=f"c{n}", family=family, passed=some)
        for n, (family, some) in enumerate(rows)
    ]
)  # fmt: skip
authors = st.dictionaries(st.sampled_from(TESTS), st.sampled_from(FAMILIES))


def make_runs(*rows: str) -> list[CrossTestRun]:
    return [
        CrossTestRun(candidate=f"c{n}", family=f"f{n}", passed=frozenset(row.split()))
        for n, row in enumerate(rows)
    ]


def test_candidate_failing_tests_that_most_pass_is_demoted() -> None:
    author_by_test = {"a": "f0", "b": "f1", "own": "f4"}
    runs = make_runs("a b", "a b", "a b", "a b", "own")
    assert find_demoted_candidates(runs, author_by_test) == {"c4": ("a", "b")}
    assert find_demoted_candidates(runs[1:], author_by_test) == {}, "four are too few"


def test_half_is_not_a_majority() -> None:
    author_by_test = {"a": "f0", "b": "f1"}
    assert find_demoted_candidates(make_runs("a b", "a b", "a b", "", "", ""), author_by_test) == {}


@given(cross_run_lists, authors)
def test_cloning_an_author_changes_nothing(
    cross_runs: list[CrossTestRun], author_by_test: dict[str, str]
) -> None:
    before = find_demoted_candidates(cross_runs, author_by_test)
    clones = [
        CrossTestRun(candidate=f"clone {n}", family=run.family, passed=run.passed)
        for n, run in enumerate(cross_runs)
    ]
    after = find_demoted_candidates([*cross_runs, *clones], author_by_test)
    assert {key: after[key] for key in after if not key.startswith("clone")} == before


@given(cross_run_lists, authors, passed, st.sampled_from(FAMILIES))
def test_flood_of_tests_by_one_author_demotes_nobody(
    cross_runs: list[CrossTestRun],
    author_by_test: dict[str, str],
    flood: frozenset[str],
    saboteur: str,
) -> None:
    """A candidate is demoted only if it also fails another author's binding test."""
    honest = {test: author for test, author in author_by_test.items() if author != saboteur}
    without_flood = find_demoted_candidates(cross_runs, honest)
    with_flood = find_demoted_candidates(
        cross_runs, {**honest, **dict.fromkeys(flood - honest.keys(), saboteur)}
    )
    assert without_flood.keys() <= with_flood.keys()
    for candidate in with_flood.keys() - without_flood.keys():
        assert {honest.get(test) for test in with_flood[candidate]} - {None}
    assert find_demoted_candidates(cross_runs, dict.fromkeys(TESTS, saboteur)) == {}


def test_saboteur_cannot_demote_the_only_correct_candidate() -> None:
    """All others are wrong in different ways, and pass a test for "not the right answer"."""
    author_by_test = {"is 5": "f0", "is 6": "f1", "is 7": "f2", "is 8": "f3", "is not 5": "f4"}
    runs = make_runs("is5", "is 6", "is 7", "is 8", "")
    wrong = [
        CrossTestRun(candidate=run.candidate, family=run.family, passed=run.passed | {"is not 5"})
        for run in runs[1:]
    ]
    assert find_demoted_candidates([runs[0], *wrong], author_by_test) == {}
