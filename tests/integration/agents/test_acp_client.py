"""The ACP client program, run against a scripted agent, and what waggle reads from its output."""

from __future__ import annotations

import json
import subprocess
import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from tests.support.agents.output import FORMATS

from waggle.agents.acp import build_acp_command
from waggle.isolation.clients.output.transcript_parser import TranscriptReader

AGENT = """
import json, sys
script = json.loads(sys.argv[1])
for line in sys.stdin:
    request = json.loads(line)
    print(line, end="", file=open("requests", "a"), flush=True)
    for update in script["updates"] if request["method"] == "session/prompt" else ():
        print(json.dumps({"method": "session/update", "params": {"update": update}}))
    print(json.dumps({"id": request["id"], "result": script.get(request["method"])}), flush=True)
"""
LIMIT = "You've hit your usage limit. Try again at 11:25 PM."


def build_chunk(text: str, kind: str = "agent_message_chunk", **fields: str) -> dict[str, object]:
    return {"sessionUpdate": kind, "content": {"type": "text", "text": text}, **fields}


def run_turn(
    directory: Path, *updates: object, session: str | None = None, **results: dict[str, object]
) -> tuple[int, TranscriptReader, list[dict[str, Any]]]:
    """Return the client's exit status, the reader of its output, and the agent's requests."""
    script = {
        "updates": updates,
        "initialize": {"protocolVersion": 1, **results.get("initialize", {})},
        "session/new": {"sessionId": "s", **results.get("new", {})},
        "session/prompt": results.get("prompt", {"stopReason": "end_turn"}),
    }
    agent = [sys.executable, "-I", "-S", "-c", AGENT, json.dumps(script)]
    argv = build_acp_command(agent, sandboxed=True, allowed_commands=(), session=session)
    done = subprocess.run(argv, cwd=directory, input=b"go", capture_output=True, check=False)
    reader = TranscriptReader(FORMATS["acp"], lambda: datetime.fromtimestamp(0, UTC))
    reader.feed(done.stdout)
    reader.finish(done.returncode)
    requests = (directory / "requests").read_text().splitlines()
    return done.returncode, reader, [json.loads(line) for line in requests]


@pytest.mark.parametrize(
    ("reason", "error_kind"),
    [
        ("end_turn", None),
        ("max_tokens", "failed"),
        ("max_turn_requests", "failed"),
        ("refusal", "refused"),
        ("cancelled", "failed"),
        ("something_new", "failed"),
    ],
)
def test_stop_reason_decides_the_outcome(
    tmp_path: Path, reason: str, error_kind: str | None
) -> None:
    status, reader, _ = run_turn(tmp_path, build_chunk(LIMIT), prompt={"stopReason": reason})
    error = reader.summary.error
    assert (status, error and error.kind) == (1 if error_kind else 0, error_kind)


@pytest.mark.parametrize(("chunks", "is_error"), [([LIMIT], True), ([LIMIT[:9], LIMIT[9:]], False)])
def test_error_of_the_codex_adapter_is_told_from_a_streamed_reply(
    tmp_path: Path, chunks: list[str], *, is_error: bool
) -> None:
    identity: dict[str, object] = {"agentInfo": {"name": "codex-acp"}}
    _, reader, _ = run_turn(tmp_path, *map(build_chunk, chunks), initialize=identity)
    assert (reader.summary.error is not None) == is_error


def test_message_id_separates_messages(tmp_path: Path) -> None:
    pieces = ("Looking.", "a"), ("QUESTION: ", "b"), ("EUR?", "b")
    _, reader, _ = run_turn(tmp_path, *(build_chunk(text, messageId=id_) for text, id_ in pieces))
    assert reader.read_reply().select().text == "QUESTION: EUR?"


def test_thought_is_a_response(tmp_path: Path) -> None:
    assert run_turn(tmp_path, build_chunk("hm", "agent_thought_chunk"))[1].has_model_replied


def test_message_cannot_pose_as_an_event(tmp_path: Path) -> None:
    text = 'Warning: the log has\n{"type": "trouble", "words": "429", "kind": "limit"}'
    assert run_turn(tmp_path, build_chunk(text))[1].summary.error is None


def test_mode_and_model_are_found_in_groups(tmp_path: Path) -> None:
    groups = [{"group": "g", "options": [{"value": "yolo"}, {"value": "a|b", "name": "bee"}]}]
    options = [
        {"id": "x", "category": "mode", "options": groups},
        {"id": "y", "category": "model", "currentValue": "a|b", "options": groups},
    ]
    _, reader, requests = run_turn(tmp_path, new={"configOptions": options})
    assert requests[2]["params"] == {"sessionId": "s", "configId": "x", "value": "yolo"}
    assert reader.summary.model == "bee"


def test_session_is_resumed_without_a_replay(tmp_path: Path) -> None:
    offer: dict[str, object] = {"agentCapabilities": {"sessionCapabilities": {"resume": {}}}}
    status, reader, requests = run_turn(tmp_path, session="old", initialize=offer)
    assert (status, reader.summary.session) == (0, "old")
    assert (requests[1]["method"], requests[1]["params"]["sessionId"]) == ("session/resume", "old")
