"""Facts as JSON Lines: exported lines parse back, and invalid lines report why."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.base.errors import WaggleError
from waggle.base.utils.clock import ENTRY_BYTES_MAX
from waggle.base.utils.parsing import InputLimitError
from waggle.core.state.fact_lines import (
    DOCUMENT_VALUES_MAX,
    IMPORT_FACTS_MAX,
    BadLine,
    FactLine,
    _split_input,
    format_fact_line,
    parse_fact_lines,
)

TEXTS = st.text(st.characters(codec="utf-8"), max_size=40)
_ONE_LINE = st.characters(codec="utf-8", exclude_categories=["Cc", "Zl", "Zp"])
TERMS = st.text(_ONE_LINE, min_size=1, max_size=40).map(str.strip).filter(bool)
LINES = st.builds(
    FactLine,
    entity=TERMS,
    attribute=TERMS,
    value=TEXTS,
    source=st.none() | TEXTS,
    id=st.none() | st.just("ab" * 32),
    by=st.none() | TEXTS,
)


@given(st.lists(LINES, max_size=5))
def test_fact_lines_round_trip(lines: list[FactLine]) -> None:
    written = [format_fact_line(line) for line in lines]
    assert all(text.isascii() and text.isprintable() for text in written)
    assert [line for _, line in parse_fact_lines(text.encode() for text in written)] == lines


@given(LINES)
def test_line_key_depends_only_on_content(line: FactLine) -> None:
    (_, again), (_, moved) = parse_fact_lines(
        [
            format_fact_line(line).encode(),
            b'{"by":"x","extra":[],' + format_fact_line(line).encode()[1:],
        ]
    )
    assert isinstance(again, FactLine)
    assert isinstance(moved, FactLine)
    assert again.key == moved.key == line.key
    other = FactLine(entity=line.entity, attribute=line.attribute, value=line.value + "x")
    assert other.key != line.key


@pytest.mark.parametrize(
    ("raw", "reason"),
    [
        (b"not JSON", "malformed"),
        (b"[]", "object"),
        (b'{"entity":"a","attribute":"b"}', "missing required field `value`"),
        (b'{"entity":"a","attribute":"b","value":[1]}', "value: expected a string, got a list"),
        (b'{"entity":"","attribute":"b","value":"c"}', "entity"),
        (b'{"entity":"a","attribute":"two\\nlines","value":"c"}', "attribute"),
        (b'{"entity":"a","attribute":"b","value":"\xff"}', "it is not valid UTF-8"),
        (b'{"entity":"a","attribute":"b","value":"\\ud800"}', ""),
        (b'{"entity":"' + b"x" * ENTRY_BYTES_MAX + b'"}', "bytes"),
    ],
)
def test_invalid_line_is_reported_with_its_number(raw: bytes, reason: str) -> None:
    good = b'{"entity":"a","attribute":"b","value":"c"}\n'
    parsed = list(parse_fact_lines([b"\n", raw + b"\n", b" \r\n", good]))
    assert [number for number, _ in parsed] == [2, 4]
    bad = parsed[0][1]
    assert isinstance(bad, BadLine)
    assert bad.line == 2
    assert reason in bad.reason
    assert parsed[1][1] == FactLine(entity="a", attribute="b", value="c")


@pytest.mark.parametrize("start", [b"[", b'{\n"a":', b'{"ok":'])
def test_deeply_nested_document_is_refused(start: bytes) -> None:
    with pytest.raises(WaggleError, match="nested too deeply"):
        _split_input(start + b"[" * 10_000_000)  # more than the largest usual stack holds


@pytest.mark.parametrize(
    ("start", "piece", "count"),
    [(b"", b"x\n", IMPORT_FACTS_MAX + 1), (b"[", b"1,", DOCUMENT_VALUES_MAX + 1)],
)
def test_too_many_facts_are_refused_before_any_is_read(
    start: bytes, piece: bytes, count: int
) -> None:
    with pytest.raises(InputLimitError, match="exceeds the limit"):
        _split_input(start + piece * count)
