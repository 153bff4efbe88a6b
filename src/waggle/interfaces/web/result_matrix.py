"""The grid of candidates by individual tests. This module is pure."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby

from msgspec import Struct
from msgspec.structs import replace

from waggle.testrunner.ecosystems.reporter_env import TestOutcome

TESTS_MAX = 200
"""With more tests than this, only those whose result a candidate changes are shown."""
WIDTH = 784
"""The total width of the grid in pixels, unless there are too many tests to fit."""
STEP_MAX, STEP_MIN = 12, 4
_GAP, _WIDE_GAP = 4, 18
_CHAR_WIDTH = 6
"""The approximate width of a label's character in pixels."""
PASSES, FIXED, FAILS, BROKE, UNKNOWN = "pnfb?"
"""A test's state relative to the baseline: still passes, fixed, still fails, broken, unknown."""
PASSING_STATES = frozenset({PASSES, FIXED})
_PASSING_OUTCOMES = frozenset[TestOutcome | None]({"passed", "xpassed", "xfailed"})
_SEPARATOR = re.compile(r"[:./ ]")
_REPEAT_SUFFIX = re.compile(r" \(\d+\)$")
"""The suffix of a test that ran more than once."""
_TEST_AFFIX = re.compile(r"^test_|[_.](?:test|spec)$")


class CommandOutcomes(Struct, frozen=True, kw_only=True):
    """The per-test outcomes of one command on the baseline and on each candidate, by row."""

    is_hidden: bool
    base: Mapping[str, TestOutcome]
    changed: Mapping[int, Mapping[str, TestOutcome | None]]
    """The outcomes that differ from the baseline."""
    messages: Mapping[int, Mapping[str, str]]


class Column(Struct, frozen=True, kw_only=True):
    """One test: its position in the grid and its state for each candidate."""

    file: str
    name: str
    is_hidden: bool
    base: str
    states: str
    """One state letter for each candidate."""
    messages: Mapping[int, str]
    x: int = 0

    @property
    def pass_count(self) -> int:
        """The number of candidates that pass this test."""
        return self.states.count(PASSES) + self.states.count(FIXED)

    @property
    def discrimination_score(self) -> int:
        """How well the test distinguishes candidates: the smaller of its pass and fail counts."""
        return min(self.pass_count, len(self.states) - self.pass_count)


class ColumnLabel(Struct, frozen=True):
    """A label above a range of columns."""

    x: int
    width: int
    text: str


class Matrix(Struct, frozen=True, kw_only=True):
    """The columns and labels with their positions."""

    columns: Sequence[Column]
    files: Sequence[ColumnLabel]
    parts: Sequence[ColumnLabel]
    """The section labels for visible and hidden tests."""
    step: int
    width: int
    omitted: int
    """The number of tests that are not shown."""


def build_columns(reports: Iterable[CommandOutcomes], candidate_count: int) -> list[Column]:
    """Return a column for every test of the baseline, sorted by file."""
    all_columns = [
        column for report in reports for column in _iter_command_columns(report, candidate_count)
    ]
    return sorted(all_columns, key=lambda item: (item.is_hidden, item.file))


def _iter_command_columns(report: CommandOutcomes, candidate_count: int) -> Iterator[Column]:
    added = {name for outcomes in report.changed.values() for name in outcomes} - report.base.keys()
    loaded = {name: file for name in added if (file := _find_unloadable_file(name, report))}
    files = {*loaded.values()}
    names = [
        name
        for name in sorted({*report.base, *loaded})
        if report.base.get(name) != "skipped" and name not in files
    ]
    base_outcomes = [report.base.get(name) for name in names]
    base_states = [_classify_outcome(outcome, outcome) for outcome in base_outcomes]
    index_by_name = {name: n for n, name in enumerate(names)}
    rows = []
    for n in range(candidate_count):
        outcomes = report.changed.get(n)
        row = [UNKNOWN] * len(names) if outcomes is None else [*base_states]
        for name, outcome in (outcomes or {}).items():
            if name in index_by_name:
                row[index_by_name[name]] = _classify_outcome(
                    base_outcomes[index_by_name[name]], outcome
                )
        rows.append(row)
    messages: dict[str, dict[int, str]] = {}
    for n, row_messages in report.messages.items():
        for name, message in row_messages.items():
            messages.setdefault(name, {})[n] = message
    for name, base, states in zip(names, base_states, zip(*rows, strict=True), strict=True):
        file, label = _split_test_name(name)
        yield Column(
            file=file,
            name=label,
            is_hidden=report.is_hidden,
            base=base,
            states="".join(states),
            messages=messages.get(name, {}),
        )


def _find_unloadable_file(name: str, report: CommandOutcomes) -> str | None:
    """Return the test's file if that file failed to load on the baseline, and None otherwise."""
    if _REPEAT_SUFFIX.search(name):
        return None
    prefixes = (name[: separator.start()] for separator in _SEPARATOR.finditer(name))
    return next((prefix for prefix in prefixes if report.base.get(prefix) == "failed"), None)


def _classify_outcome(base_outcome: TestOutcome | None, outcome: TestOutcome | None) -> str:
    if outcome in _PASSING_OUTCOMES:
        return PASSES if base_outcome in _PASSING_OUTCOMES else FIXED
    return BROKE if base_outcome in _PASSING_OUTCOMES else FAILS


def _split_test_name(test: str) -> tuple[str, str]:
    """Split a test id into a short file name and a short test name."""
    file, _, name = test.partition("::")
    if not name:
        bare_name = test.partition("[")[0].partition("(")[0]
        split_at = max(bare_name.rfind("."), bare_name.rfind("/"))
        file, name = (test[:split_at], test[split_at + 1 :]) if split_at > 0 else ("", test)
    stem = posixpath.splitext(posixpath.basename(file))[0] if "/" in file or "::" in test else file
    return _TEST_AFFIX.sub("", stem.rpartition(".")[2] or stem), name.removeprefix("test_")


def arrange_matrix(all_columns: Sequence[Column]) -> Matrix:
    """Position the columns. If there are too many, keep the most discriminating ones."""
    shown = all_columns
    if len(all_columns) > TESTS_MAX:
        discriminating = sorted(
            (column for column in all_columns if {*column.states} - {column.base, UNKNOWN}),
            key=lambda column: -column.discrimination_score,
        )
        kept = {id(column) for column in discriminating[:TESTS_MAX]}
        shown = [column for column in all_columns if id(column) in kept]
    step = max(STEP_MIN, min(STEP_MAX, WIDTH // max(len(shown), 1)))
    placed: list[Column] = []
    files, parts = list[ColumnLabel](), list[ColumnLabel]()
    x = 0
    visible_title = "visible tests" if any(item.is_hidden for item in shown) else "tests by file"
    for is_hidden, part in groupby(shown, lambda column: column.is_hidden):
        x += _WIDE_GAP if placed else 0
        begin = x
        for file, group in groupby(part, lambda column: column.file):
            start = x
            # Put tests that always pass first, so that the failures stand out.
            for column in sorted(group, key=_column_sort_key):
                placed.append(replace(column, x=x))
                x += step
            files.append(ColumnLabel(start, x - start, _truncate_label(file, x - start)))
            x += _GAP
        title = "hidden tests" if is_hidden else visible_title
        x = max(x, begin + _CHAR_WIDTH * len(title))
        parts.append(ColumnLabel(begin, x - begin, title))
    return Matrix(
        columns=placed,
        files=files,
        parts=parts,
        step=step,
        width=x,
        omitted=len(all_columns) - len(shown),
    )


def _column_sort_key(column: Column) -> tuple[bool, int, str]:
    return column.base != PASSES, -column.pass_count, column.name


def _truncate_label(text: str, width: int) -> str:
    max_chars = width // _CHAR_WIDTH
    if len(text) <= max_chars:
        return text
    return f"{text[: max_chars - 1]}…" if max_chars > 3 else ""


def find_tests_only_row_passes(
    all_columns: Iterable[Column], row: int, other_row: int
) -> list[Column]:
    """Return the tests that the candidate in `row` passes and the one in `other_row` fails."""
    return [
        column
        for column in all_columns
        if column.states[row] in PASSING_STATES and column.states[other_row] in {FAILS, BROKE}
    ]


def draw_row_paths(matrix: Matrix, row: int) -> Mapping[str, str]:
    """Return a row's cells as one SVG path for each state, which keeps large pages small."""
    paths: dict[str, list[str]] = {}
    middle = (matrix.step - 1) / 2
    for column in matrix.columns:
        state = column.states[row]
        stroke = "11v7" if state in PASSING_STATES else "2v16"
        paths.setdefault(state, []).append(f"M{column.x + middle:g} {stroke}")
    return {state: "".join(path) for state, path in paths.items()}
