"""Details that a client does not print but writes to its home directory."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from waggle.agents.clients.client_errors import ClientFailure, classify_error
from waggle.agents.clients.client_events import count_claude_tokens_by_model
from waggle.agents.clients.transcript_parser import (
    MESSAGE_CHARS_MAX,
    TranscriptReader,
    TranscriptSummary,
    sanitize_line,
)
from waggle.utils.clock import NAME_CHARS_MAX
from waggle.worktree import agent_home

_SESSION_FILE_BYTES_MAX = 4 * 1024 * 1024
_USAGE_FILE_BYTES_MAX = 32 * 1024 * 1024
_SESSION_FILES: Mapping[str, tuple[str, str, str]] = {
    "codex": (
        ".codex/sessions",
        "{session}.jsonl",
        r'"type":"turn_context".*?"model":"(?P<model>[^"]+)"',
    ),
    "copilot": (
        ".copilot/session-state/{session}",
        "events.jsonl",
        r'usage_record".*?"inputTokens":(?P<input>\d+),"outputTokens":(?P<output>\d+)',
    ),
    "opencode": (
        ".local/share/opencode",
        "opencode.db",
        r'"modelID":"(?P<model>[^"]+)","providerID":"(?P<provider>[^"]+)"',
    ),
    "qwen": (".qwen/debug", "{session}.txt", r"\[RETRY\] .*?Error: (?P<error>.+)"),
}
"""For each client: a directory, a file name suffix, and a pattern for the file's content."""


def supplement_summary(
    summary: TranscriptSummary, client: str | None, home: str
) -> TranscriptSummary:
    """Add to `summary` what the client did not print but wrote to its home directory.

    That is its model, its token count, or the reason why its model did not respond.
    """
    file_spec = _SESSION_FILES.get(client or "")
    if file_spec is None or summary.session is None:
        return summary
    directory, suffix, pattern = (part.replace("{session}", summary.session) for part in file_spec)
    matches: list[dict[str, str]] = []
    for path in agent_home.list_files(home, directory, suffix):
        text = (agent_home.read_file_start(home, path, _SESSION_FILE_BYTES_MAX) or b"").decode(
            errors="replace"
        )
        matches += [match.groupdict() for match in re.finditer(pattern, text)]
    if not matches:
        return summary
    last = matches[-1]
    if "input" in last:
        tokens = sum(int(entry["input"]) + int(entry["output"]) for entry in matches)
        return msgspec.structs.replace(summary, tokens=tokens)
    if "model" in last:
        model = f"{last['provider']}/{last['model']}" if "provider" in last else last["model"]
        return msgspec.structs.replace(summary, model=sanitize_line(model, NAME_CHARS_MAX))
    if summary.error is None or summary.error.kind != "silent":
        return summary
    message = sanitize_line(last["error"], MESSAGE_CHARS_MAX)
    error = ClientFailure(kind=classify_error(message) or "silent", message=message)
    return msgspec.structs.replace(summary, last_message=message, error=error)


def recover_unreported_usage(reader: TranscriptReader, home: str) -> None:
    """Record the usage of a client that ended before it printed it, from its session file."""
    session = reader.summary.session
    if session is None or reader.has_final_usage:
        return
    # The file may have no such record, or a format that differs from the recorded one.
    with contextlib.suppress(AttributeError, LookupError, TypeError, ValueError, OverflowError):
        if reader.client == "claude":
            records = _iter_records(home, ".claude/projects", f"{session}.jsonl", b"cost-state")
            state = [record for record in records if record["type"] == "cost-state"][-1]
            tokens = sum(count_claude_tokens_by_model(state["modelUsage"]).values())
            reader.record_recovered_usage(tokens, round(float(state["totalCostUSD"]) * 1_000_000))
        elif reader.client == "codex":
            records = _iter_records(home, ".codex/sessions", f"{session}.jsonl", b"token_count")
            infos = [info for record in records if (info := record["payload"].get("info"))]
            reader.record_recovered_usage(int(infos[-1]["total_token_usage"]["total_tokens"]))
        elif reader.client == "gemini":
            records = _iter_records(home, ".gemini/tmp", f"-{session[:8]}.jsonl", b"tokens")
            steps = {record["id"]: record["tokens"] for record in records if record.get("tokens")}
            reader.record_recovered_usage(sum(int(step["total"]) for step in steps.values()))


def _iter_records(home: str, directory: str, suffix: str, word: bytes) -> Iterator[dict[str, Any]]:
    """Yield the JSON lines that contain the string `word`, from the files that end in `suffix`."""
    for path in agent_home.list_files(home, directory, suffix):
        data = agent_home.read_file_start(home, path, _USAGE_FILE_BYTES_MAX) or b""
        for line in data.split(b"\n"):
            if b'"%s"' % word in line and len(line) <= _SESSION_FILE_BYTES_MAX:
                with contextlib.suppress(msgspec.MsgspecError, RecursionError):  # cut off by a kill
                    yield msgspec.json.decode(line, type=dict[str, Any])
