"""Parsing recorded output of the real clients (transcripts/, reduced to the parsed fields)."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.agents.client_errors import ClientFailure
from waggle.agents.self_reported_tests import PassCountReader
from waggle.agents.session_files import supplement_summary
from waggle.agents.transcript_parser import (
    LINE_BYTES_MAX,
    TranscriptReader,
    TranscriptSummary,
)

RECORDED = Path(__file__).parent / "transcripts"
NOW = datetime(2026, 12, 17, 9, 25, 30, tzinfo=UTC)
LAST = "add subtracted; it adds now, and the test passes."
STEPS = ["reads calc.py", "edits calc.py", "runs python3 test_calc.py", LAST]


def parse_recording(
    recorded: str, *, exit_status: int = 0, chunk_size: int = 1 << 20
) -> tuple[TranscriptSummary, list[str]]:
    """Feed a recorded transcript to a reader in chunks of `chunk_size` bytes."""
    data = (RECORDED / f"{recorded}.jsonl").read_bytes()
    reader = TranscriptReader(
        recorded.partition("-")[0], lambda: NOW, directory="/home/user/project"
    )
    chunks = [data[offset : offset + chunk_size] for offset in range(0, len(data), chunk_size)]
    lines = [line for chunk in chunks if (line := reader.feed(chunk)) is not None]
    return reader.finish(exit_status), lines


@pytest.mark.parametrize(
    ("client", "steps", "tokens", "microusd", "model"),
    [
        ("claude", STEPS, 4080, 17_600, "claude-opus-5-5"),
        ("codex", STEPS[1:], 3060, None, None),
        ("copilot", STEPS, None, None, "gpt-5.5"),
        ("gemini", STEPS, 5100, None, "scripted-1"),
        ("opencode", STEPS, 4080, 13_200, None),
        ("qwen", STEPS, 4080, None, "scripted-1"),
    ],
)
def test_repair_is_reported_step_by_step(
    client: str, steps: list[str], tokens: int | None, microusd: int | None, model: str | None
) -> None:
    summary, lines = parse_recording(f"{client}-repair", chunk_size=50)
    assert lines == steps
    assert (summary.tokens, summary.cost_microusd, summary.model) == (tokens, microusd, model)
    assert (summary.last_message, summary.error) == (LAST, None)
    assert summary.session


@pytest.mark.parametrize(
    ("recorded", "expected_message", "until"),
    [
        ("claude-credit", "Credit balance is too low", None),
        ("claude-limit", "You've hit your 5-hour limit · resets 11:26am (UTC)", "11:26:12"),
        ("claude-login", "Not logged in · Please run /login", None),
        ("claude-busy", "API Error: 529 Overloaded. This is a server-side issue", None),
        ("codex-limit", "You\u2019ve hit your usage limit.", "11:25:00"),
        ("codex-login", "unexpected status 401 Unauthorized: Incorrect API key provided", None),
        ("codex-lost", "stream disconnected before completion", None),
        ("copilot-limit", "429 The usage limit has been reached", None),
        ("gemini-limit", "API Error: You have exhausted your daily quota on this model.", None),
        ("opencode-credit", "You exceeded your current quota, please check your plan", None),
        ("opencode-login", "Incorrect API key provided: dummy.", None),
        ("qwen-login", "API Error: 401 Incorrect API key provided: dummy.", None),  # it exits 0
    ],
)
def test_error_is_reported_with_the_clients_message(
    recorded: str, expected_message: str, until: str | None
) -> None:
    summary, _ = parse_recording(recorded)
    assert summary.error is not None
    assert summary.error.kind == recorded.partition("-")[2]
    assert summary.error.message.startswith(expected_message)
    until_ms = summary.error.until_ms
    when = until_ms and datetime.fromtimestamp(until_ms / 1000, UTC).strftime("%H:%M:%S")
    assert when == until


def test_client_banner_is_not_a_model_reply() -> None:
    reader = TranscriptReader("aider", lambda: NOW)
    assert reader.feed(b"Aider v0.86.2\nRepo-map: using 1024 tokens\n") is None
    assert reader.feed(b"Tokens: 1.2k sent, 20 received.\nApplied edit to a.py\n")


def test_transient_error_is_cleared() -> None:
    reader = TranscriptReader("claude", lambda: NOW)
    lines = (RECORDED / "claude-busy.jsonl").read_bytes().splitlines(keepends=True)
    reader.feed(lines[1])
    assert reader.summary.error == ClientFailure(
        kind="busy", message="overloaded (529), retrying (1 of 10)"
    )
    reader.feed((RECORDED / "claude-repair.jsonl").read_bytes())
    assert reader.finish(0).error is None


def test_resumed_conversation_usage_is_counted_once() -> None:
    before = TranscriptSummary(tokens=1000, cost_microusd=500, session="s")
    for client, tokens, cost in (("claude", 4080, 17_600), ("opencode", 5080, 13_700)):
        reader = TranscriptReader(client, lambda: NOW, previous=before)
        reader.feed((RECORDED / f"{client}-repair.jsonl").read_bytes())
        assert (reader.summary.tokens, reader.summary.cost_microusd) == (tokens, cost)


def test_session_id_cannot_be_an_option_or_path() -> None:
    reader = TranscriptReader("claude", lambda: NOW)
    for name in ("--dangerously-skip-permissions", "../../home", "a/b", "", "a" * 200, "a b"):
        reader.feed(json.dumps({"type": "result", "session_id": name}).encode() + b"\n")
    assert reader.summary == TranscriptSummary()


def test_summary_is_supplemented_from_the_client_home(tmp_path: Path) -> None:
    silent = ClientFailure(kind="silent", message="no answer")

    def supplement_from_file(client: str, relative_path: str, *lines: str) -> TranscriptSummary:
        path = tmp_path / relative_path
        path.parent.mkdir(parents=True)
        path.write_text("\n".join(lines), encoding="utf-8")
        return supplement_summary(
            TranscriptSummary(session="s-1", error=silent), client, str(tmp_path)
        )

    usage = '{"type":"session.usage_record","data":{"usage":{"inputTokens":100,"outputTokens":20}}}'
    turn = '{"type":"turn_context","payload":{"turn_id":"t","model":"gpt-5.5"}}'
    row = '{"role":"assistant","modelID":"scripted-1","providerID":"local","mode":"build"}'
    events = ".copilot/session-state/s-1/events.jsonl"
    assert supplement_from_file("copilot", events, usage, usage).tokens == 240
    assert (
        supplement_from_file("codex", ".codex/sessions/2026/12/17/rollout-s-1.jsonl", turn).model
        == "gpt-5.5"
    )
    assert (
        supplement_from_file("opencode", ".local/share/opencode/opencode.db", row).model
        == "local/scripted-1"
    )
    retry = "[WARN] [RETRY] Attempt 4 failed with status 429. Retrying ... Error: 429 Usage limit"
    failure = supplement_from_file("qwen", ".qwen/debug/s-1.txt", retry).error
    assert failure == ClientFailure(kind="limit", message="429 Usage limit")
    for client in ("claude", "qwen"):
        assert supplement_summary(
            TranscriptSummary(session="s-1"), client, str(tmp_path)
        ) == TranscriptSummary(session="s-1")


def test_plain_command_has_a_last_message() -> None:
    reader = TranscriptReader(None, lambda: NOW)
    assert reader.feed(b"one\ntwo\x1b[31m\nthr") == "two\ufffd[31m"
    summary = reader.finish(0)
    assert summary == TranscriptSummary(last_message="one\ntwo\ufffd[31m\nthr")
    reader = TranscriptReader(None, lambda: NOW)
    reader.feed(b"I mended the handling of an expired API key\n")
    assert reader.finish(0).error is None
    reader = TranscriptReader(None, lambda: NOW)
    reader.feed(b"Credit balance is too low")
    assert reader.finish(1).error == ClientFailure(
        kind="credit", message="Credit balance is too low"
    )
    reader = TranscriptReader(None, lambda: NOW)
    reader.feed(b"Traceback (most recent call last):\n  raise E('Credit balance is too low')\n")
    reader.feed(b"E: Credit balance is too low\n  (seen at the door)\n")
    error = reader.finish(1).error
    assert error is not None
    assert error.message == "E: Credit balance is too low (seen at the door)"


@pytest.mark.parametrize(
    ("message", "reset_time"),
    [
        ("try again at 9:24 AM.", datetime(2026, 12, 18, 9, 24, tzinfo=UTC)),
        ("try again at Dec 19th, 2026 1:05 PM.", datetime(2026, 12, 19, 13, 5, tzinfo=UTC)),
        ("Your limit resets at 3pm", datetime(2026, 12, 17, 15, 0, tzinfo=UTC)),
        ("try again at Feb 31st, 2027 1:05 PM.", None),
        ("try again later", None),
    ],
)
def test_reset_time_is_parsed_from_the_message(message: str, reset_time: datetime | None) -> None:
    reader = TranscriptReader("codex", lambda: NOW)
    reader.feed(
        json.dumps({"type": "error", "message": f"usage limit: {message}"}).encode() + b"\n"
    )
    assert reader.summary.error is not None
    assert reader.summary.error.until_ms == (reset_time and int(reset_time.timestamp() * 1000))


def test_endless_line_uses_bounded_memory() -> None:
    reader = TranscriptReader("claude", lambda: NOW)
    for _ in range(3 * LINE_BYTES_MAX // (1 << 20)):
        reader.feed(b"x" * (1 << 20))
    assert reader.feed(b'\n{"type":"result","session_id":"s"}\n') is None
    assert reader.summary == TranscriptSummary(session="s")


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
)
TYPES = ["system", "assistant", "result", "error", "item.started", "tool_use", "session.error"]
FIELDS = ("message", "item", "part", "data", "error", "session_id", "usage")


@given(
    client=st.sampled_from(["claude", "codex", "copilot", "gemini", "opencode", "aider", None]),
    event=st.fixed_dictionaries(
        {"type": st.sampled_from(TYPES)}, optional=dict.fromkeys(FIELDS, JSON)
    ),
)
def test_no_output_breaks_the_reader(client: str | None, event: dict[str, object]) -> None:
    reader = TranscriptReader(client, lambda: NOW)
    reader.feed(json.dumps(event).encode() + b"\n")
    reader.feed(json.dumps(event)[:-1].encode() + b"\n\xff\0")
    assert isinstance(reader.finish(1), TranscriptSummary)


@pytest.mark.parametrize("client", ["claude", "codex", "gemini", "opencode", "qwen"])
def test_pass_count_is_read_from_tool_output(client: str) -> None:
    reader = PassCountReader(client, lambda: NOW)
    log = (RECORDED / f"{client}-repair.jsonl").read_text()
    reader.feed(log.replace("passed", "= 3 failed, 41 passed in 2 s =").encode())
    assert reader.pass_count == (41, 44)


def test_pass_count_is_read_from_earlier_plain_output() -> None:
    reader = PassCountReader(None, lambda: NOW)
    assert reader.feed(b"passing 3/4\nand on it goes\n") == "and on it goes"
    assert reader.pass_count == (3, 4)
