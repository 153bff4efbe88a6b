"""Parser for the events that `acp_client` prints."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from waggle.agents.client_events import Event
    from waggle.agents.transcript_parser import TranscriptReader

_TOOL_BY_KIND: Mapping[str, str] = {
    "read": "read",
    "edit": "edit",
    "execute": "bash",
    "search": "grep",
    "fetch": "webfetch",
}
"""The transcript parser's tool name for each kind of ACP tool call."""
_ERROR_REPLY_CHARS_MAX = 400
_ERROR_REPLY = re.compile(
    r"\[?API Error|Error: |Invalid API key|Not logged in|Please (run|log)|Credit balance"
    r"|Quota exceeded|(Usage|Rate) limit|You.{2,5} (hit|reached|exceeded|exhausted) your"
    r"|(Connection|Stream|Network) (error|lost|reset|closed|disconnected)|Selected model is",
    re.IGNORECASE,
)
"""Matches a final message that reports a model error although the turn ended normally."""


def apply_event_to_reader(reader: TranscriptReader, event: Event) -> str | None:
    """Apply `event` to `reader`, and return the agent's current activity if it reports one."""
    kind = event["type"]
    if kind == "session":
        reader.record_session_id(event["id"])
    elif kind == "says":
        return reader.record_message(event["text"])
    elif kind == "does":
        subject = event["what"]
        tool_input: dict[str, Any] = dict.fromkeys(("path", "command", "pattern", "url"), subject)
        return reader.record_tool_call(_TOOL_BY_KIND.get(event["kind"], subject), tool_input)
    elif kind == "trouble":
        return reader.record_error(event["words"], event["kind"])
    elif kind == "spent":
        _record_usage(reader, event)
    elif kind == "ended":
        _record_turn_end(reader, event)
    return None


def _record_usage(reader: TranscriptReader, event: Event) -> None:
    """Add a turn's token usage.

    A resumed conversation reports its total cost, which includes earlier turns.
    """
    reader.record_step_usage_without_id(
        event["tokens"], None if event["in_all"] else event["microusd"]
    )
    if event["in_all"] and event["microusd"]:
        reader.update_summary(cost_microusd=event["microusd"])
    reader.update_summary(tokens=reader.summary.tokens or None)


def _record_turn_end(reader: TranscriptReader, event: Event) -> None:
    """Record why a turn ended."""
    message = event["words"]
    if event["model"]:
        reader.update_summary(model=str(event["model"])[:200])
    if event["why"] == "refusal":
        reader.record_error(message or "the model refused", "refused")
    elif len(message) <= _ERROR_REPLY_CHARS_MAX and _ERROR_REPLY.match(message):
        reader.record_error(message, None)
    elif message and event["why"] != "cancelled":  # waggle knows why it cancelled a turn
        reader.record_last_message(message)


def iter_tool_output(event: Event) -> Iterator[str]:
    """Yield the tool output in `event`, if there is any."""
    if event["type"] == "gives":
        yield event["text"]
