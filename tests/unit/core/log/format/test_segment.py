"""Segment commit messages round-trip, and other messages are rejected."""

from __future__ import annotations

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.base.git.commit_objects import encode_commit
from waggle.base.utils.clock import SEGMENT_BYTES_MAX, SEGMENT_ENTRIES_MAX
from waggle.core.log.format.chain import Refusal, make_initial_head, parse_lines_until_invalid
from waggle.core.log.format.line import encode_body, prepend_timestamp
from waggle.core.log.format.segment import (
    SegmentStatement,
    add_commit_signature,
    format_commit_identity,
    format_segment_message,
    parse_segment_message,
    split_entry_lines,
    validate_segment,
)

REPLICA = "ab" * 16
HEAD = make_initial_head("main", REPLICA)
LINES = [prepend_timestamp(at, encode_body("x.y", {"name": "a"}, {})) for at in (1, 2, 3)]
VALID_STATEMENT = SegmentStatement(
    space="main",
    replica=REPLICA,
    first=1,
    last=3,
    hash=parse_lines_until_invalid(HEAD, LINES)[0][-1].id,
)


@given(st.integers(1, 2**40), st.integers(0, 99), st.lists(st.sampled_from(["a.b", "c.d"])))
def test_statement_round_trips_through_message(first: int, more: int, kinds: list[str]) -> None:
    statement = msgspec.structs.replace(VALID_STATEMENT, first=first, last=first + more)
    assert parse_segment_message(format_segment_message(statement, kinds)) == statement


def test_subject_line_summarizes_entries() -> None:
    text = format_segment_message(VALID_STATEMENT, ["vote.cast", "task.add", "vote.cast"])
    assert text.splitlines()[0] == "waggle 1-3: 1 task.add, 2 vote.cast"


@pytest.mark.parametrize(
    ("part", "replacement"),
    [
        ("space: main\n", ""),
        ("space: main\n", "space: main\nspace: other\n"),
        ("first: 1", "first: one"),
        ("first: 1", "first: -1"),
        ("first: 1", "first: ²"),
        ("last: 3", "last: 3000000000000000"),
        (f"replica: {REPLICA}", "replica: ab"),
        ("hash: ", "hash: g"),
        ("\n\n", "\n"),
    ],
)
def test_malformed_messages_are_rejected(part: str, replacement: str) -> None:
    text = format_segment_message(VALID_STATEMENT, ["x.y"])
    assert part in text
    with pytest.raises(ValueError, match="the commit"):
        parse_segment_message(text.replace(part, replacement))


def test_valid_segment_yields_links() -> None:
    links = validate_segment(HEAD, VALID_STATEMENT, LINES)
    assert not isinstance(links, Refusal)
    assert [link.line for link in links] == LINES


@pytest.mark.parametrize(
    ("changes", "lines", "reason"),
    [
        ({"first": 2, "last": 4}, LINES, "previous commit ends at entry 0"),
        ({"last": 2}, LINES, "different number"),
        ({"last": 4}, LINES, "different number"),
        ({"last": 0}, [], "is empty"),
        ({"hash": "cc" * 32}, LINES, "do not match the hash"),
        ({}, LINES[:2] + LINES[:1], "timestamp"),
        ({}, [LINES[0], LINES[2], LINES[1]], "timestamp"),
        (
            {"last": SEGMENT_ENTRIES_MAX + 1},
            LINES[:1] * (SEGMENT_ENTRIES_MAX + 1),
            "is empty or has more",
        ),
    ],
)
def test_invalid_segment_is_refused(
    changes: dict[str, object], lines: list[bytes], reason: str
) -> None:
    refusal = validate_segment(HEAD, msgspec.structs.replace(VALID_STATEMENT, **changes), lines)
    assert isinstance(refusal, Refusal)
    assert reason in refusal.reason


def test_entries_must_end_with_newline_and_fit_size_limit() -> None:
    assert split_entry_lines(b"a\nb\n") == [b"a", b"b"]
    assert split_entry_lines(b"\n") == [b""]
    for blob in (b"", b"a", b"a\nb", b"x" * SEGMENT_BYTES_MAX + b"\n"):
        with pytest.raises(ValueError, match="the commit"):
            split_entry_lines(blob)


def test_commit_is_encoded_in_git_format() -> None:
    raw = encode_commit(
        tree="11" * 20,
        parents=["22" * 20, "33" * 20],
        author=format_commit_identity(REPLICA, 7),
        text="a\n\nb\n",
    )
    author = f"waggle {REPLICA[:12]} <{REPLICA}@waggle.invalid> 7 +0000"
    assert raw.decode() == (
        f"tree {'11' * 20}\nparent {'22' * 20}\nparent {'33' * 20}\n"
        f"author {author}\ncommitter {author}\n\na\n\nb\n"
    )
    signed = add_commit_signature(raw, "BEGIN\nrow\nEND\n").decode()
    assert f"committer {author}\ngpgsig BEGIN\n row\n END\n\na\n\nb\n" in signed
