"""Parsing recorded output of the real clients (transcripts/, reduced to the parsed fields)."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.agents.output import FORMATS

from waggle.agents.runs.session_files import read_session_files
from waggle.isolation.clients.output.client_errors import ClientFailure
from waggle.isolation.clients.output.transcript_parser import (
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
        FORMATS[recorded.partition("-")[0]], lambda: NOW, directory="/home/user/project"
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
        ("codex-limit", "You\u2019ve hit your usage limit.", "11:26:00"),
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
    reader = TranscriptReader(FORMATS["aider"], lambda: NOW)
    assert reader.feed(b"Aider v0.86.2\nRepo-map: using 1024 tokens\n") is None
    assert reader.feed(b"Tokens: 1.2k sent, 20 received.\nApplied edit to a.py\n")


def test_transient_error_is_cleared() -> None:
    reader = TranscriptReader(FORMATS["claude"], lambda: NOW)
    lines = (RECORDED / "claude-busy.jsonl").read_bytes().splitlines(keepends=True)
    reader.feed(lines[1])
    assert reader.summary.error == ClientFailure(
        kind="busy", message="overloaded (529), retrying (1 of 10)"
    )
    reader.feed((RECORDED / "claude-repair.jsonl").read_bytes())
    assert reader.finish(0).error is None


def test_resumed_conversation_usage_is_counted_once() -> None:
    before = TranscriptSummary(tokens=80, cost_microusd=500)
    for client, tokens, cost in (("claude", 4080, 17_600), ("opencode", 4160, 13_700)):
        reader = TranscriptReader(FORMATS[client], lambda: NOW, previous=before)
        reader.feed((RECORDED / f"{client}-repair.jsonl").read_bytes())
        assert (reader.summary.tokens, reader.summary.cost_microusd) == (tokens, cost)


def test_session_id_cannot_be_an_option_or_path() -> None:
    reader = TranscriptReader(FORMATS["claude"], lambda: NOW)
    for name in ("--dangerously-skip-permissions", "../../home", "a/b", "", "a" * 200, "a b"):
        reader.feed(json.dumps({"type": "result", "session_id": name}).encode() + b"\n")
    assert reader.summary == TranscriptSummary()


def test_summary_is_supplemented_from_the_client_home(tmp_path: Path) -> None:
    silent = ClientFailure(kind="silent", message="no answer")

    def supplement_from_file(client: str, relative_path: str, *lines: str) -> TranscriptSummary:
        path = tmp_path / relative_path
        path.parent.mkdir(parents=True)
        path.write_text("\n".join(lines), encoding="utf-8")
        reader = TranscriptReader(FORMATS[client], lambda: NOW)
        reader.summary = TranscriptSummary(session="s-1", error=silent)
        read_session_files(reader, client, str(tmp_path))
        return reader.summary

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
        reader = TranscriptReader(
            FORMATS[client], lambda: NOW, previous=TranscriptSummary(session="s-1")
        )
        read_session_files(reader, client, str(tmp_path))
        assert reader.summary == TranscriptSummary(session="s-1")


def test_plain_command_has_a_last_message() -> None:
    reader = TranscriptReader(FORMATS[None], lambda: NOW)
    assert reader.feed(b"one\ntwo\x1b[31m\x07\nthr") == "two"
    summary = reader.finish(0)
    assert summary == TranscriptSummary(last_message="one\ntwo\nthr")


def read_output(client: str | None, *lines: object, exit_status: int = 0) -> TranscriptReader:
    """Return a reader that has read `lines`, each of which is an event or plain text."""
    reader = TranscriptReader(FORMATS[client], lambda: NOW)
    for line in lines:
        reader.feed((line if isinstance(line, str) else json.dumps(line)).encode() + b"\n")
    reader.finish(exit_status)
    return reader


def build_assistant_event(*content: object, **message: object) -> dict[str, object]:
    return {"type": "assistant", "message": {"content": content, **message}}


def build_result_event(tokens: int, dollars: float, session: str = "s") -> dict[str, object]:
    usage = {"m": {"inputTokens": tokens}}
    return {"type": "result", "session_id": session, "modelUsage": usage, "total_cost_usd": dollars}


@pytest.mark.parametrize("exit_status", [0, 1, 143])
@pytest.mark.parametrize(
    "prose",
    [
        "Rate limiting is now in place for /login.",
        "[API Error: 429] is now retried.",
        "Error: expected 401 Unauthorized",
        "You've hit your usage limit. Try again at 11:25 PM.",
        'Attempt 1 failed with status 429: {"message":"rate limit"}',
    ],
)
def test_prose_is_never_taken_for_an_error(prose: str, exit_status: int) -> None:
    message = build_assistant_event({"type": "text", "text": prose}, usage={"output_tokens": 9})
    outputs: dict[str | None, list[object]] = {
        None: [prose],
        "acp": [
            {"type": "says", "text": prose},
            {"type": "ended", "why": "end_turn", "words": prose, "model": None},
        ],
        "aider": [prose, "Tokens: 1k sent, 20 received.", prose],
        "claude": [message, prose],
        "codex": [{"type": "item.completed", "item": {"type": "agent_message", "text": prose}}],
        "copilot": [{"type": "assistant.message", "data": {"content": prose}}],
        "gemini": [{"type": "message", "role": "assistant", "content": prose}],
        "opencode": [{"type": "text", "sessionID": "s", "part": {"text": prose}}],
        "qwen": [message],
    }
    for client, lines in outputs.items():
        assert read_output(client, *lines, exit_status=exit_status).summary.error is None, client


def test_client_that_fails_to_start_is_understood_without_events() -> None:
    error = read_output("claude", "Invalid API key", "(see /login)", exit_status=1).summary.error
    assert error == ClientFailure(kind="login", message="Invalid API key (see /login)")
    assert read_output("claude", "FAILED test_rate_limit", exit_status=1).summary.error is None


@pytest.mark.parametrize(
    ("client", "lines"),
    [
        ("aider", ["litellm.RateLimitError: slow down", "Tokens: 1k sent, 20 received."]),
        ("codex", [{"type": "error", "message": "429"}, {"type": "turn.completed", "usage": {}}]),
        (
            "claude",
            [
                {
                    "type": "rate_limit_event",
                    "rate_limit_info": {"status": "rejected", "resetsAt": 9},
                },
                {"type": "result", "subtype": "success", "is_error": False},
            ],
        ),
    ],
)
def test_error_before_a_successful_end_is_cleared(client: str, lines: list[object]) -> None:
    assert read_output(client, lines[0]).summary.error is not None
    assert read_output(client, *lines).summary.error is None


@pytest.mark.parametrize(
    ("client", "event"),
    [
        ("acp", {"type": "thinks"}),
        ("claude", {"type": "system", "subtype": "thinking_tokens"}),
        ("claude", build_assistant_event({"type": "thinking", "thinking": ""})),
        ("codex", {"type": "item.completed", "item": {"type": "reasoning", "text": "hm"}}),
        ("copilot", {"type": "assistant.reasoning_delta"}),
        ("cursor", {"type": "thinking", "subtype": "delta"}),
        ("opencode", {"type": "step_start", "sessionID": "s"}),
    ],
)
def test_thinking_model_has_replied(client: str, event: object) -> None:
    assert read_output(client, event).has_model_replied


@pytest.mark.parametrize(
    ("later_events", "tokens", "microusd"),
    [
        ([build_result_event(300, 3)], 300, 3_000_000),  # resumed, with a running total
        ([build_result_event(50, 0.5)], 150, 1_500_000),  # resumed, but counting from zero
        ([build_result_event(300, 3, "another")], 400, 4_000_000),  # could not be resumed
        ([build_result_event(0, 0), build_result_event(300, 3)], 300, 3_000_000),
        ([build_assistant_event(id="m", usage={"input_tokens": 7})] * 2, 107, 1_000_000),  # killed
    ],
)
def test_each_start_of_a_client_is_counted_once(
    later_events: list[object], tokens: int, microusd: int
) -> None:
    summary = read_output("claude", build_result_event(100, 1), *later_events).summary
    assert (summary.tokens, summary.cost_microusd) == (tokens, microusd)


@pytest.mark.parametrize(
    ("client", "path", "record", "microusd"),
    [
        (
            "claude",
            ".claude/projects/p/abcdefgh-1.jsonl",
            {"type": "cost-state", "totalCostUSD": 0.5, "modelUsage": {"m": {"inputTokens": 40}}},
            500_000,
        ),
        (
            "codex",
            ".codex/sessions/rollout-abcdefgh-1.jsonl",
            {
                "payload": {
                    "type": "token_count",
                    "info": {"total_token_usage": {"total_tokens": 40}},
                }
            },
            None,
        ),
        ("gemini", ".gemini/tmp/p/s-abcdefgh.jsonl", {"id": "a", "tokens": {"total": 40}}, None),
    ],
)
def test_usage_of_a_terminated_client_is_recovered(
    tmp_path: Path, client: str, path: str, record: object, microusd: int | None
) -> None:
    (tmp_path / path).parent.mkdir(parents=True)
    line = json.dumps(record)
    (tmp_path / path).write_text(f"{line}\n{line}\n{line[:-2]}")
    reader = TranscriptReader(
        FORMATS[client], lambda: NOW, previous=TranscriptSummary(session="abcdefgh-1")
    )
    for _ in range(2):
        read_session_files(reader, client, str(tmp_path))
        assert (reader.summary.tokens, reader.summary.cost_microusd) == (40, microusd)


def test_output_tokens_of_a_killed_claude_come_from_its_session(tmp_path: Path) -> None:
    def build_message(name: str, output_tokens: int) -> object:
        usage = {"input_tokens": 100, "output_tokens": output_tokens}
        return {"type": "assistant", "message": {"id": name, "content": [], "usage": usage}}

    printed = (build_message("first", 1), build_result_event(600, 1), build_message("second", 1))
    reader = read_output("claude", *printed)
    reader.update_summary(session="abcdefgh-1")
    reader.has_final_usage = False
    saved = tmp_path / ".claude/projects/p/abcdefgh-1.jsonl"
    saved.parent.mkdir(parents=True)
    saved.write_text(
        "\n".join(json.dumps(build_message(name, 500)) for name in ("first", "second"))
    )
    for _ in range(2):
        read_session_files(reader, "claude", str(tmp_path))
        assert reader.summary.tokens == 1200


@pytest.mark.parametrize(
    "value", ["[" * 100_000, "[" + "[]," * 300_000, '"' + "x" * LINE_BYTES_MAX + '"'], ids=len
)
def test_line_beyond_a_limit_is_skipped(value: str) -> None:
    line = f'{{"type":"result","session_id":"skipped","x":{value}}}'
    assert read_output("claude", line).summary.session is None
    assert read_output("claude", line, build_result_event(1, 1)).summary.session == "s"


def test_endless_line_uses_bounded_memory() -> None:
    reader = TranscriptReader(FORMATS["claude"], lambda: NOW)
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
    reader = TranscriptReader(FORMATS[client], lambda: NOW)
    reader.feed(json.dumps(event).encode() + b"\n")
    reader.feed(json.dumps(event)[:-1].encode() + b"\n\xff\0")
    assert isinstance(reader.finish(1), TranscriptSummary)


@pytest.mark.parametrize("client", ["claude", "codex", "gemini", "opencode", "qwen"])
def test_pass_count_is_read_from_tool_output(client: str) -> None:
    reader = TranscriptReader(FORMATS[client], lambda: NOW)
    log = (RECORDED / f"{client}-repair.jsonl").read_text()
    reader.feed(log.replace("passed", "= 3 failed, 41 passed in 2 s =").encode())
    assert reader.pass_count == (41, 44)


def test_pass_count_is_read_from_earlier_plain_output() -> None:
    reader = TranscriptReader(FORMATS[None], lambda: NOW)
    assert reader.feed(b"passing 3/4\nand on it goes\n") == "and on it goes"
    assert reader.pass_count == (3, 4)


def test_persian_text_keeps_its_joiners() -> None:
    word = "\u0645\u06cc\u200c\u062e\u0648\u0627\u0647\u0645"
    reader = TranscriptReader(None, lambda: NOW)
    assert reader.feed(f"  {word} \t a\u202eb\n".encode()) == f"{word} a b"
    assert reader.record_message(word) == word
