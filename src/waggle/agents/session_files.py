"""Details that a client does not print but writes to its home directory."""

from __future__ import annotations

import re
from collections.abc import Mapping

import msgspec

from waggle.agents.client_errors import ClientFailure, classify_error
from waggle.agents.transcript_parser import MESSAGE_CHARS_MAX, TranscriptSummary, sanitize_line
from waggle.utils.clock import NAME_CHARS_MAX
from waggle.worktree import agent_home

_SESSION_FILE_BYTES_MAX = 4 * 1024 * 1024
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
