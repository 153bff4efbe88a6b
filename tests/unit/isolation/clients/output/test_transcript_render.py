"""Rendering the transcripts of real clients and of plain commands."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.agents.output import FORMATS

from waggle.isolation.clients.output.transcript_render import (
    TOOL_OUTPUT_LINES_MAX,
    Passage,
    RawPassage,
    TranscriptPart,
    parse_passages,
    select_transcript_page,
)

EVENT_FORMATS = [name for name, item in FORMATS.items() if item and item.parse_event]
RECORDED = Path(__file__).parent / "transcripts"
NOW = datetime(2026, 12, 17, 9, 25, 30, tzinfo=UTC)
LAST = "add subtracted; it adds now, and the test passes."


def render(client: str | None, log: bytes) -> list[RawPassage]:
    return parse_passages(log, FORMATS[client], lambda: NOW, "/home/user/project")[0]


@pytest.mark.parametrize("client", ["claude", "codex", "copilot", "gemini", "opencode", "qwen"])
def test_messages_tool_calls_and_output_appear_in_order(client: str) -> None:
    log = (RECORDED / f"{client}-repair.jsonl").read_bytes()
    passages, reader = parse_passages(log, FORMATS[client], lambda: NOW, "/home/user/project")
    tool_calls = [text for kind, text in passages if kind == "does"]
    assert tool_calls[-2:] == ["edits calc.py", "runs python3 test_calc.py"]
    test_index = passages.index(("does", "runs python3 test_calc.py"))
    kind, text = passages[test_index + 1]
    assert (kind, text.split("\n")[0]) == ("gives", "passed")
    assert passages[-1] == ("says", LAST)
    assert {kind for kind, _ in passages} == {"does", "gives", "says"}
    assert reader.summary.last_message == LAST


def test_client_error_is_shown() -> None:
    passages = render("claude", (RECORDED / "claude-limit.jsonl").read_bytes())
    assert ("trouble", "You've hit your 5-hour limit · resets 11:26am (UTC)") in passages


def test_messages_are_complete_and_streamed_pieces_are_joined() -> None:
    message = "first line\n\n" + "x" * 5000
    event = {"type": "assistant", "message": {"content": [{"type": "text", "text": message}]}}
    assert render("claude", json.dumps(event).encode()) == [("says", message)]
    pieces = [
        {"type": "message", "role": "assistant", "content": piece, "delta": True}
        for piece in ("It adds ", "now.")
    ]
    log = "\n".join(map(json.dumps, pieces)).encode()
    assert render("gemini", log) == [("says", "It adds now.")]


def test_plain_command_lines_are_unchanged() -> None:
    log = b"\n\n\x1b[32mgreen\x1b[0m\r\n 10%\r 20%\n\n\n\xff\x1b[2Jend\n\n"
    assert render(None, log) == [
        ("prints", "green"), ("prints", " 10%"), ("prints", " 20%"), ("prints", ""),
        ("prints", "\ufffd\x1b[2Jend"),
    ]  # fmt: skip
    assert render(None, b"") == []


@given(st.sampled_from(EVENT_FORMATS), st.recursive(
    st.none() | st.integers() | st.text(max_size=5) | st.sampled_from(["tool_use", "user"]),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(
        st.sampled_from(["type", "message", "content", "item", "part", "state", "output", "data"]),
        inner,
    ),
))  # fmt: skip
def test_unknown_events_do_not_stop_the_reader(client: str, event: object) -> None:
    log = json.dumps(event).encode() + b"\n" + b'{"type":"no such"}\nhello\n'
    assert render(client, log)[-1] == ("prints", "hello")


# --- Pagination ----------------------------------------------------------------------------------

LONG: list[RawPassage] = [("prints", f"line {n} {'x' * 90}") for n in range(1, 2001)]


def test_long_transcript_shows_its_end_or_the_requested_part() -> None:
    end = select_transcript_page(LONG, 5000)
    assert [passage.n for passage in end.passages] == list(range(1952, 2001))
    assert (end.before, end.after) == (1951, 0)
    middle = select_transcript_page(LONG, 5000, 100)
    assert [passage.n for passage in middle.passages] == list(range(100, 150))
    assert (middle.before, middle.after) == (99, 1851)
    assert [passage.n for passage in select_transcript_page(LONG, 1, 2000).passages] == [2000], (
        "there is always one"
    )
    assert [passage.n for passage in select_transcript_page(LONG, 1).passages] == [2000]
    assert select_transcript_page(LONG, 5000, 2001) == TranscriptPart(
        passages=[], before=2000, after=0
    )
    assert select_transcript_page([], 5000).passages == []


def test_search_finds_matches_anywhere() -> None:
    matches = select_transcript_page(LONG, 10_000, find="LINE 77")
    assert [passage.n for passage in matches.passages] == [77, *range(770, 780)]
    assert (matches.before, matches.after) == (0, 0)
    matches = select_transcript_page(LONG, 300, 100, find="line 77")
    assert ([passage.n for passage in matches.passages], matches.before, matches.after) == (
        [770, 771, 772],
        1,
        7,
    )
    rows = "\n".join(f"row {n}" for n in range(100))
    (passage,) = select_transcript_page(
        [("gives", rows), ("says", "no")], 10_000, find="row 63"
    ).passages
    assert passage == Passage(1, "gives", "row 63", 99)


def test_tool_output_is_truncated() -> None:
    rows = [f"row {n}" for n in range(40)]
    (shown,) = select_transcript_page([("gives", "\n".join(rows))], 10_000).passages
    assert shown == Passage(
        1, "gives", "\n".join(rows[:TOOL_OUTPUT_LINES_MAX]), 40 - TOOL_OUTPUT_LINES_MAX
    )
    (untruncated,) = select_transcript_page([("says", "\n".join(rows))], 10_000).passages
    assert untruncated.more == 0
