"""The result matrix: the state of each test for each candidate, and the grid layout."""

from __future__ import annotations

from itertools import pairwise

from hypothesis import given
from hypothesis import strategies as st

from waggle.interfaces.web import result_matrix
from waggle.interfaces.web.result_matrix import TESTS_MAX, WIDTH, Column, CommandOutcomes
from waggle.testrunner.ecosystems.reporter_env import TestOutcome


def make_outcomes(
    base: dict[str, TestOutcome], *results: dict[str, TestOutcome | None], is_hidden: bool = False
) -> CommandOutcomes:
    """Return outcomes for a baseline and the differences of each candidate."""
    return CommandOutcomes(
        is_hidden=is_hidden,
        base=base,
        changed=dict(enumerate(results)),
        messages={0: {"a::x": "no"}},
    )


def test_each_cell_has_the_tests_state() -> None:
    base: dict[str, TestOutcome] = {"a::x": "failed", "a::y": "passed", "b::z": "skipped"}
    columns = result_matrix.build_columns(
        [make_outcomes(base, {"a::x": "passed"}, {"a::y": None}, {})], 4
    )
    assert [(column.name, column.base, column.states) for column in columns] == [
        ("x", "f", "nff?"), ("y", "p", "pbp?"),
    ]  # fmt: skip
    assert columns[0].messages == {0: "no"}
    assert [column.name for column in result_matrix.find_tests_only_row_passes(columns, 0, 1)] == [
        "x",
        "y",
    ]


def test_tests_of_a_newly_loading_file_replace_its_column() -> None:
    base: dict[str, TestOutcome] = {
        "tests/test_a.py": "failed",
        "tests/test_b.py::test_y": "passed",
    }
    loads: dict[str, TestOutcome | None] = {
        "tests/test_a.py": None,
        "tests/test_a.py::test_x": "passed",
    }
    columns = result_matrix.build_columns(
        [make_outcomes(base, loads, {}, {"tests/test_b.py::test_own": "passed"})], 3
    )
    assert [(column.file, column.name, column.states) for column in columns] == [
        ("a", "x", "nff"), ("b", "y", "ppp"),
    ]  # fmt: skip


@given(
    st.lists(
        st.tuples(st.sampled_from("abc"), st.booleans(), st.text("pf", max_size=4)),
        max_size=300,
    )
)
def test_cells_fit_and_never_overlap(rows: list[tuple[str, bool, str]]) -> None:
    columns = [
        Column(
            file=file,
            name=str(n),
            is_hidden=hidden,
            base="p",
            states=states.ljust(4, "f"),
            messages={},
        )
        for n, (file, hidden, states) in enumerate(rows)
    ]
    columns.sort(key=lambda column: (column.is_hidden, column.file))
    grid = result_matrix.arrange_matrix(columns)
    places = [column.x for column in grid.columns]
    assert all(after - before >= grid.step for before, after in pairwise(places))
    assert len(places) + grid.omitted == len(columns)
    assert len(places) <= TESTS_MAX
    assert grid.width <= WIDTH + 60
    if grid.omitted:
        assert all("f" in column.states for column in grid.columns)
    for label in (*grid.files, *grid.parts):
        assert 0 <= label.x <= label.x + label.width <= grid.width


def test_a_large_suite_shows_the_test_that_its_only_candidate_breaks() -> None:
    base: dict[str, TestOutcome] = {f"a::{n}": "passed" for n in range(TESTS_MAX + 1)}
    columns = result_matrix.build_columns([make_outcomes(base, {"a::7": "failed"})], 1)
    assert [column.name for column in result_matrix.arrange_matrix(columns).columns] == ["7"]
