"""What waggle says when it cannot see all of a client's output or files."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from waggle.agents.client_config import discovery
from waggle.agents.records.runs import Run
from waggle.agents.runs import session_files
from waggle.agents.runs.availability import OUTAGE_MS_MAX, advise_on_pause
from waggle.agents.runs.denied_hosts import DeniedHosts
from waggle.isolation.clients import get_client
from waggle.isolation.clients.output.client_errors import describe_outage
from waggle.isolation.clients.output.transcript_parser import TranscriptReader

AIDER_BANNER = b"""Aider v0.86.2
Model: openai/local with whole edit format
Git repo: .git with 2 files
Repo-map: using 1024 tokens, auto refresh
Restored previous conversation history.

calc.py
Add file to the chat? (Y)es/(N)o/(D)on't ask again [Yes]: y
"""


def create_reader(client: str) -> TranscriptReader:
    return TranscriptReader(get_client(client).output, lambda: datetime(2026, 1, 1, tzinfo=UTC))


def test_first_words_of_a_slow_model_are_a_reply() -> None:
    assert "--no-stream" not in get_client("aider").base_args
    reader = create_reader("aider")
    reader.feed(AIDER_BANNER)
    has_replied_early = reader.has_model_replied
    reader.feed(b"The function")
    assert (has_replied_early, reader.has_model_replied) == (False, True)


def test_denied_hosts_do_not_displace_the_reason_in_the_last_line(tmp_path: Path) -> None:
    run = cast("Run", SimpleNamespace(label="a", name="a"))
    denied = DeniedHosts(str(tmp_path), run, lambda _message: None)
    denied.hosts = ("a.test",)
    last_line = denied.append_to_note("no response from the model").splitlines()[-1]
    assert last_line.startswith("no response from the model; the network allow-list denied a.test")


@pytest.mark.parametrize(("content", "is_named"), [(b"# x\n", True), (b"\0ELF", False)])
def test_oversized_hook_script_is_named(tmp_path: Path, content: bytes, *, is_named: bool) -> None:
    script = tmp_path / ".claude/hook.sh"
    script.parent.mkdir()
    script.write_bytes(content * discovery.SCRIPT_BYTES_MAX)
    (script.parent / "settings.json").write_text(json.dumps({"hooks": {"command": str(script)}}))
    config = discovery.discover_client_config("claude", (), str(tmp_path), {}, None)
    messages = [problem.message for problem in config.problems]
    assert any(f"{script} is larger than" in message for message in messages) == is_named


def test_oversized_settings_are_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(discovery, "DOCUMENT_BYTES_MAX", 10)
    (tmp_path / ".claude.json").write_text('{"mcpServers": {}}')
    (problem,) = discovery.discover_client_config("claude", (), str(tmp_path), {}, None).problems
    assert ".claude.json is larger than" in problem.message
    assert "--readable" in problem.next_step


def test_oversized_session_file_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / ".codex/sessions/s.jsonl"
    path.parent.mkdir(parents=True)
    path.write_text("x" * 11)
    reader = create_reader("codex")
    reader.record_session_id("s")
    assert session_files.read_session_files(reader, "codex", str(tmp_path)) == []
    monkeypatch.setattr(session_files, "SESSION_FILE_BYTES_MAX", 10)
    (warning,) = session_files.read_session_files(reader, "codex", str(tmp_path))
    assert "cost more than waggle shows" in warning
    assert "s.jsonl" in warning


@pytest.mark.parametrize(
    ("kind", "lasted_ms", "has_named_end", "advice"),
    [
        ("limit", 0, False, None),
        ("limit", OUTAGE_MS_MAX, True, None),
        ("limit", OUTAGE_MS_MAX, False, "Run ann yourself in a terminal to find out why it fails."),
        ("login", 0, False, "Log in to ann again, or correct its API key."),
    ],
)
def test_advice_on_a_pause_names_the_agent_and_guesses_no_cause(
    kind: str, lasted_ms: int, advice: str | None, *, has_named_end: bool
) -> None:
    assert advise_on_pause("ann", kind, lasted_ms, has_named_end=has_named_end) == advice


def test_usage_limit_is_described_as_a_report_of_the_agent() -> None:
    assert describe_outage("limit") == "it reported a usage limit"
    assert "limit" not in describe_outage("a kind of a later version")
