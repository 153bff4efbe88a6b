"""Parser for the events that `acp_client` prints."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from waggle.base.utils.text import sanitize_line
from waggle.isolation.clients.output.events import ClientEvent, sum_tokens
from waggle.isolation.clients.output.token_counts import TokenCounts
from waggle.isolation.clients.output.transcript_parser import TranscriptReader

_TOOL_BY_KIND: Mapping[str, str] = {
    "read": "read",
    "edit": "edit",
    "execute": "bash",
    "search": "grep",
    "fetch": "webfetch",
}
"""The transcript parser's tool name for each kind of ACP tool call."""
_UNFINISHED_REASONS: Mapping[str, str] = {
    "max_tokens": "the model reached its token limit",
    "max_turn_requests": "the agent reached its limit of model requests in one turn",
}


def apply_event_to_reader(reader: TranscriptReader, event: ClientEvent) -> str | None:
    """Apply `event` to `reader`, and return the agent's current activity if it reports one."""
    kind = event["type"]
    if kind == "session":
        reader.record_session_id(event["id"])
    elif kind == "began" and not event["resumed"]:
        reader.usage.close_conversation()
    elif kind == "thinks":
        return reader.record_thinking()
    elif kind == "responds":
        reader.has_model_replied = True
    elif kind == "says":
        return reader.record_message(event["text"])
    elif kind in {"does", "refused"}:
        return _record_tool_call(reader, event)
    elif kind == "trouble":
        return reader.record_error(event["words"], event["kind"])
    elif kind == "gives":
        reader.record_tool_output(event["text"])
    elif record := {"spent": _record_usage, "ended": _record_turn_end}.get(kind):
        record(reader, event)
    return None


def _record_tool_call(reader: TranscriptReader, event: ClientEvent) -> str:
    """Record a tool call, or the refusal of one that was announced before."""
    subject = event["what"]
    if event["type"] == "refused":
        reader.refusals.add_call(str(event["id"]), sanitize_line(subject))
        return reader.record_refusal(event["id"])
    tool_input: dict[str, Any] = dict.fromkeys(("path", "command", "pattern", "url"), subject)
    return reader.record_tool_call(_TOOL_BY_KIND.get(event["kind"], subject), tool_input)


def _record_usage(reader: TranscriptReader, event: ClientEvent) -> None:
    """Add a turn's tokens, or record the cost of the whole conversation so far."""
    if event.get("tokens"):
        total = sum_tokens(event, "tokens")
        output = min(total, sum_tokens(event, "output"))
        tokens = TokenCounts(total - output, output, cache_read=sum_tokens(event, "cached"))
        reader.record_step_usage(None, tokens)
    if event.get("microusd"):
        reader.record_total_usage(microusd=int(event["microusd"]))


def _record_turn_end(reader: TranscriptReader, event: ClientEvent) -> None:
    """Record why a turn ended, according to its stop reason."""
    message, reason = event["words"], event["why"]
    if event["model"]:
        reader.update_summary(model=str(event["model"])[:200])
    if reason in {"end_turn", ""}:
        if message:
            reader.record_last_message(message)
    elif reason == "refusal":
        reader.has_model_replied = True
        reader.record_error(message or "the model refused", "refused")
    elif reason in _UNFINISHED_REASONS:
        reader.has_model_replied = True
        reader.record_error(_UNFINISHED_REASONS[reason], "failed")
    elif not event.get("was_stopped", reason == "cancelled"):  # waggle knows why it stopped a turn
        reader.record_error(f"the agent ended its turn early ({reason})", "failed")
