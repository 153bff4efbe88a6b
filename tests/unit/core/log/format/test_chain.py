"""Line validation and admission, with each fast function checked against a naive one."""

from __future__ import annotations

import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.base.utils.clock import DRIFT_MS_MAX, ENTRY_BYTES_MAX, is_in_future, make_timestamp
from waggle.base.utils.ids import compute_next_hash
from waggle.core.log.format.chain import (
    NESTING_MAX,
    Head,
    count_ids_before_fork,
    count_links_before_future,
    make_initial_head,
    parse_lines_until_invalid,
)
from waggle.core.log.format.line import encode_body, prepend_timestamp

HEAD = make_initial_head("main", "ab" * 16)


def make_line(at: int, **fields: object) -> bytes:
    return prepend_timestamp(at, encode_body("x.y", {"name": "a"}, fields))


def test_valid_lines_are_linked_by_chain_hash() -> None:
    lines = [make_line(at) for at in (1, 2, 9)]
    links, refusal = parse_lines_until_invalid(HEAD, lines)
    assert refusal is None
    assert [(link.seq, link.line) for link in links] == list(enumerate(lines, start=1))
    assert [link.id for link in links][1] == compute_next_hash(links[0].id, lines[1])


@given(st.lists(st.integers(1, 2**40), unique=True, min_size=1, max_size=12), st.integers(0, 12))
def test_validating_in_parts_equals_validating_whole(clocks: list[int], cut: int) -> None:
    lines = [make_line(at) for at in sorted(clocks)]
    all_links, _ = parse_lines_until_invalid(HEAD, lines)
    first, _ = parse_lines_until_invalid(HEAD, lines[:cut])
    head = Head(first[-1].seq, first[-1].id, first[-1].envelope.at) if first else HEAD
    assert first + parse_lines_until_invalid(head, lines[cut:])[0] == all_links


@given(st.lists(st.integers(1, 8), min_size=1, max_size=8))
def test_non_increasing_timestamp_ends_log(clocks: list[int]) -> None:
    links, refusal = parse_lines_until_invalid(HEAD, [make_line(at) for at in clocks])
    rising = 1
    while rising < len(clocks) and clocks[rising] > clocks[rising - 1]:
        rising += 1
    assert len(links) == rising
    if rising == len(clocks):
        assert refusal is None
    else:
        assert refusal is not None
        assert (refusal.seq, "timestamp" in refusal.reason) == (rising + 1, True)


INVALID_LINES = {
    "no JSON": b"nonsense",
    "empty": b"",
    "cut short": b'{"at":2,"by":{"name":"a"},"ki',
    "CRLF": make_line(2) + b"\r",
    "byte order mark": b"\xef\xbb\xbf" + make_line(2),
    "space before": b" " + make_line(2),
    "clock as a float": b'{"at":2.0,"by":{"name":"a"},"kind":"x.y"}',
    "clock with an exponent": b'{"at":2e0,"by":{"name":"a"},"kind":"x.y"}',
    "two clocks": b'{"at":2,"at":3,"by":{"name":"a"},"kind":"x.y"}',
    "clock not first": b'{"by":{"name":"a"},"at":2,"kind":"x.y"}',
    "NaN": b'{"at":2,"by":{"name":"a"},"kind":"x.y","z":NaN}',
    "Infinity": b'{"at":2,"by":{"name":"a"},"kind":"x.y","z":-Infinity}',
    "Latin-1 in a name": b'{"at":2,"by":{"name":"\xe9"},"kind":"x.y"}',
    "Latin-1 in an unknown field": b'{"at":2,"by":{"name":"a"},"kind":"x.y","z":"\xe9"}',
    "lone surrogate": b'{"at":2,"by":{"name":"\\ud800"},"kind":"x.y"}',
    "control character": b'{"at":2,"by":{"name":"a\x01"},"kind":"x.y"}',
    "deep": b'{"at":2,"by":{"name":"a"},"kind":"x.y","z":' + b"[" * 9000 + b"]" * 9000 + b"}",
    "deep and never closed": b'{"at":2,"by":{"name":"a"},"kind":"x.y","z":' + b"[" * 60_000,
    "huge": make_line(2, z="x") + b" " * ENTRY_BYTES_MAX,
    "two lines": make_line(2) + b"\n" + make_line(3),
}


@pytest.mark.parametrize("case", INVALID_LINES)
def test_invalid_line_and_all_later_lines_are_refused(case: str) -> None:
    links, refusal = parse_lines_until_invalid(
        HEAD, [make_line(1), INVALID_LINES[case], make_line(9)]
    )
    assert len(links) == 1
    assert refusal is not None
    assert refusal.seq == 2
    assert refusal.reason


def test_nesting_limit_does_not_depend_on_stack_depth() -> None:
    nested: list[object] = []
    for _ in range(NESTING_MAX - 2):  # the line and the innermost list also count as levels
        nested = [nested]
    deepest = make_line(1, z=nested)
    deeper = make_line(1, z=[nested])

    def is_valid_at_depth(depth: int, raw: bytes) -> bool:
        return (
            is_valid_at_depth(depth - 1, raw)
            if depth
            else parse_lines_until_invalid(HEAD, [raw])[1] is None
        )

    for depth in (0, sys.getrecursionlimit() // 2):
        assert is_valid_at_depth(depth, deepest)
        assert not is_valid_at_depth(depth, deeper)


def test_brackets_in_strings_are_not_nesting() -> None:
    assert parse_lines_until_invalid(HEAD, [make_line(1, z='[{"\\' * 500)])[1] is None


CLOCKS = st.lists(st.integers(1, 100), unique=True, max_size=20).map(sorted)


@given(CLOCKS, st.integers(0, 110))
def test_count_due_links_matches_naive_loop(minutes: list[int], now: int) -> None:
    links, _ = parse_lines_until_invalid(
        HEAD, [make_line(make_timestamp(minute * 60_000)) for minute in minutes]
    )
    wall = now * 60_000 - DRIFT_MS_MAX
    expected = 0
    for link in links:
        if is_in_future(link.envelope.at, wall):
            break
        expected += 1
    assert count_links_before_future(links, wall) == expected


def find_fork_naively(chains: list[list[str]]) -> int:
    longest = max(chains, key=len, default=[])
    agreed = 0
    for seq, entry_id in enumerate(longest):
        if any(len(chain) > seq and chain[seq] != entry_id for chain in chains):
            break
        agreed += 1
    return agreed


CHAINS = st.lists(st.lists(st.sampled_from("ab"), max_size=6), max_size=4)


@given(CHAINS)
def test_fork_detection_matches_naive_loop(chains: list[list[str]]) -> None:
    assert count_ids_before_fork(chains) == find_fork_naively(chains)


@given(CHAINS)
def test_fork_detection_ignores_order_and_repetition(chains: list[list[str]]) -> None:
    assert (
        count_ids_before_fork(chains)
        == count_ids_before_fork(chains[::-1])
        == count_ids_before_fork(chains + chains)
    )


@given(st.lists(st.sampled_from("ab"), max_size=8), st.integers(0, 8))
def test_shorter_copy_is_not_a_fork(chain: list[str], cut: int) -> None:
    assert count_ids_before_fork([chain, chain[:cut]]) == len(chain)
