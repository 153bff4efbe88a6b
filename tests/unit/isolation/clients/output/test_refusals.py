"""Refused tool calls, in the events of each client, reduced to the fields that are parsed."""

from __future__ import annotations

import json
from datetime import UTC, datetime

import pytest
from tests.support.agents.output import FORMATS

from waggle.isolation.clients.output.refusals import CALLS_MAX, NAMED_MAX, Refusals
from waggle.isolation.clients.output.transcript_parser import TranscriptReader

COMMAND = "git push https://user:hunter2@host/repo"
INPUT = {"command": COMMAND}
CLAUDE_CALL = {
    "type": "assistant",
    "message": {"content": [{"type": "tool_use", "id": "c1", "name": "Bash", "input": INPUT}]},
}
CLAUDE_RESULT = {"type": "result", "permission_denials": [{"tool_use_id": "c1"}]}
OPENCODE_STATE = {"input": INPUT, "error": "The user rejected permission to use this tool call."}
EVENTS: dict[str, list[object]] = {
    "claude": [
        CLAUDE_CALL,
        {"type": "system", "subtype": "permission_denied", "tool_use_id": "c1"},
        CLAUDE_RESULT,
    ],
    "qwen": [CLAUDE_CALL, CLAUDE_RESULT],
    "gemini": [
        {
            "type": "tool_use",
            "tool_name": "run_shell_command",
            "tool_id": "c1",
            "parameters": INPUT,
        },
        {"type": "tool_result", "tool_id": "c0", "error": {"type": "file_not_found"}},
        {"type": "tool_result", "tool_id": "c1", "error": {"type": "policy_violation"}},
    ],
    "copilot": [
        {
            "type": "tool.execution_start",
            "data": {"toolCallId": "c1", "toolName": "bash", "arguments": INPUT},
        },
        {
            "type": "tool.execution_complete",
            "data": {"toolCallId": "c1", "error": {"code": "denied"}},
        },
    ],
    "opencode": [
        {
            "type": "tool_use",
            "sessionID": "s",
            "part": {"tool": "bash", "callID": "c1", "state": OPENCODE_STATE},
        }
    ],
    "acp": [{"type": "refused", "id": "c1", "what": COMMAND}],
}


@pytest.mark.parametrize("client", EVENTS)
def test_refusal_is_shown_once_and_its_arguments_stay_out_of_the_log(client: str) -> None:
    reader = TranscriptReader(FORMATS[client], lambda: datetime(2026, 1, 1, tzinfo=UTC))
    reader.feed("".join(f"{json.dumps(event)}\n" for event in EVENTS[client]).encode())
    (warning,) = reader.refusals.take_warnings("a")
    assert warning.startswith(f"a was not permitted to use `{COMMAND}`,")
    assert reader.refusals.take_warnings("a") == []
    flag = "The agent was refused 1 tool call (git push), so its work may be incomplete."
    assert reader.refusals.build_flags() == [flag]


def test_flood_of_refusals_is_bounded() -> None:
    refusals = Refusals()
    assert refusals.build_flags() == []
    for n in range(CALLS_MAX * 2):
        refusals.add_call(str(n), f"runs tool{n}")
        refusals.add_refusal(str(n))
    assert len(refusals.take_warnings("a")) == NAMED_MAX
    (flag,) = refusals.build_flags()
    assert len(flag) < 200
