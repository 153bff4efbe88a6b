"""Parsers for the JSON events of each known client.

The formats were recorded from the real programs; see the sample transcripts in the tests. Each
parser updates the reader and returns the client's current activity, if the event reports one.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from waggle.agents.clients import acp_events
from waggle.agents.clients.client_errors import ClientErrorKind, classify_error

if TYPE_CHECKING:
    from waggle.agents.clients.transcript_parser import TranscriptReader

Event = Mapping[str, Any]


def _sum_tokens(usage: Mapping[str, Any], *names: str) -> int:
    return sum(int(usage.get(name) or 0) for name in names)


def _dollars_to_microusd(dollars: float) -> int:
    return round(dollars * 1_000_000)


def _strip_error_brackets(message: str) -> str:
    """Remove the brackets from an "[API Error: ...]" message of Gemini CLI or Qwen Code."""
    return message.replace("]", "", 1)[1:] if message.startswith("[API Error") else message


def _parse_claude_event(reader: TranscriptReader, event: Event) -> str | None:
    """Parse a Claude Code event. Qwen Code and Cursor print a subset of the same format."""
    kind = event["type"]
    if event.get("session_id"):
        reader.record_session_id(event["session_id"])
    if kind == "system":
        return _parse_claude_system_event(reader, event)
    if kind == "rate_limit_event":
        info = event["rate_limit_info"]
        if info["status"] == "rejected" and info.get("resetsAt") and not info.get("isUsingOverage"):
            reader.record_error("usage limit", "limit", int(info["resetsAt"]) * 1000)
        return None
    if kind == "assistant":
        return _parse_claude_assistant_event(reader, event)
    if kind == "thinking":  # cursor
        return reader.record_thinking()
    if kind == "stream_event":  # with --include-partial-messages
        reader.has_model_replied = True
    if kind == "tool_call" and event.get("subtype") == "started":  # cursor
        ((tool, call),) = event["tool_call"].items()
        return reader.record_tool_call(tool, call.get("args") or {})
    if kind == "result":
        _parse_claude_result_event(reader, event)
    return None


def _parse_claude_system_event(reader: TranscriptReader, event: Event) -> str | None:
    if event.get("subtype") == "init":
        reader.update_summary(model=event.get("model"))
    if event.get("subtype") == "thinking_tokens":
        return reader.record_thinking()
    if event.get("subtype") == "permission_denied":
        return reader.record_refusal(event["tool_use_id"])
    if event.get("subtype") != "api_retry":
        return None
    status, error = event.get("error_status"), str(event["error"]).replace("_", " ")
    reason = f"{error} ({status})" if status else "no response from the model"
    attempts = f"{event['attempt']} of {event['max_retries']}"
    return reader.record_error(f"{reason}, retrying ({attempts})", classify_error(reason) or "lost")


def _parse_claude_assistant_event(reader: TranscriptReader, event: Event) -> str | None:
    message = event["message"]
    usage = message.get("usage") or {}
    if message.get("id") and usage:
        reader.record_step_usage(message["id"], _sum_tokens(usage, *_CLAUDE_USAGE))
    activity = None
    for part in message["content"]:
        if part["type"] == "tool_use":
            activity = reader.record_tool_call(
                part["name"], part.get("input") or {}, part.get("id")
            )
        elif part["type"] in {"thinking", "redacted_thinking"}:
            activity = reader.record_thinking()
        elif part["type"] == "text" and part["text"].strip():
            # Qwen Code does not mark its errors, but no model has produced tokens for them.
            is_qwen_error = (
                reader.client == "qwen"
                and part["text"].startswith("[API Error")
                and not usage.get("output_tokens")
            )
            if event.get("error") or event.get("is_api_error_message") or is_qwen_error:
                kind = _CLAUDE_ERRORS.get(str(event.get("error")))
                activity = reader.record_error(_strip_error_brackets(part["text"]), kind)
            else:
                activity = reader.record_message(part["text"])
    return activity


_CLAUDE_USAGE = (
    "input_tokens", "cache_creation_input_tokens", "cache_read_input_tokens", "output_tokens",
)  # fmt: skip
_CLAUDE_ERRORS: Mapping[str, ClientErrorKind] = {
    "authentication_failed": "login",
    "billing_error": "credit",
    "rate_limit": "limit",
    "server_error": "busy",
}


def count_claude_tokens_by_model(usage_by_model: Event) -> dict[str, int]:
    """Return the tokens of each model in Claude Code's `modelUsage`."""
    names = "inputTokens", "outputTokens", "cacheReadInputTokens", "cacheCreationInputTokens"
    return {model: _sum_tokens(usage, *names) for model, usage in usage_by_model.items()}


def _parse_claude_result_event(reader: TranscriptReader, event: Event) -> None:
    for denial in event.get("permission_denials") or ():  # Qwen Code reports them only here
        reader.record_refusal(denial.get("tool_use_id"))
    tokens_by_model = count_claude_tokens_by_model(event.get("modelUsage") or {})
    if tokens_by_model:  # covers the whole conversation, including subagents
        reader.update_summary(model=max(tokens_by_model, key=lambda name: tokens_by_model[name]))
        reader.record_total_usage(tokens=sum(tokens_by_model.values()))
    if event.get("total_cost_usd") is not None:
        reader.record_total_usage(microusd=_dollars_to_microusd(event["total_cost_usd"]))
    reader.has_final_usage = True
    was_interrupted = str(event.get("terminal_reason")).startswith("aborted")
    if not event.get("is_error"):
        if event.get("subtype") == "success" and reader.client != "qwen":  # it always says so
            reader.update_summary(error=None)
    elif reader.summary.error is None and not was_interrupted:
        text = str(event.get("result") or "")
        is_prose = bool(text) and text.strip() == reader.final_message.text
        if text and not is_prose:
            reader.record_error(text, None)
        else:
            reader.record_error(event.get("subtype"), "failed")


def _parse_codex_event(reader: TranscriptReader, event: Event) -> str | None:
    kind = event["type"]
    if kind == "thread.started":
        reader.record_session_id(event["thread_id"])
    elif kind == "turn.completed":
        reader.has_final_usage = True
        reader.update_summary(error=None)  # it recovered from any earlier error
        reader.record_total_usage(_sum_tokens(event["usage"], "input_tokens", "output_tokens"))
    elif kind == "turn.failed":
        return reader.record_error(event["error"]["message"], None)
    elif kind == "error":
        return reader.record_error(event["message"], None)
    elif kind.startswith("item."):
        return _parse_codex_item(reader, kind, event["item"])
    return None


def _parse_codex_item(reader: TranscriptReader, kind: str, item: Event) -> str | None:
    item_type = item["type"]
    if item_type == "agent_message":
        return reader.record_message(item["text"])
    if item_type == "reasoning":
        return reader.record_thinking()
    if kind != "item.started":
        return None
    if item_type == "command_execution":
        shell = re.fullmatch(r"\S*sh -l?c '(.*)'", item["command"], re.DOTALL)
        return reader.record_tool_call("shell", {"command": shell[1] if shell else item["command"]})
    if item_type == "file_change":
        paths = ", ".join(change["path"] for change in item["changes"])
        return reader.record_tool_call("edit", {"path": paths})
    return reader.record_tool_call(
        str(item.get("tool") or item.get("query") or item_type.replace("_", " ")), {}
    )


_OPENCODE_REFUSAL = re.compile(r"The user (?:rejected permission|has specified a rule)")


def _parse_opencode_event(reader: TranscriptReader, event: Event) -> str | None:
    kind, part = event["type"], event.get("part") or {}
    reader.record_session_id(event["sessionID"])
    if kind == "tool_use":
        state, call_id = part["state"], part.get("callID")
        activity = reader.record_tool_call(part["tool"], state.get("input") or {}, call_id)
        is_refused = _OPENCODE_REFUSAL.match(str(state.get("error")))
        return reader.record_refusal(call_id) if is_refused else activity
    if kind == "text":
        return reader.record_message(part["text"])
    if kind == "reasoning":
        return reader.record_thinking()
    if kind == "step_start":  # the model's response has begun; reasoning is not printed by default
        reader.has_model_replied = True
    if kind == "step_finish":
        tokens = part["tokens"]
        cache = tokens.get("cache") or {}
        total = _sum_tokens(tokens, "input", "output", "reasoning") + _sum_tokens(
            cache, "read", "write"
        )
        reader.record_step_usage(part["id"], total, _dollars_to_microusd(part.get("cost") or 0))
    if kind == "error":
        error = event["error"]
        return reader.record_error((error.get("data") or {}).get("message") or error["name"], None)
    return None


def _parse_gemini_event(reader: TranscriptReader, event: Event) -> str | None:
    kind = event["type"]
    if kind == "init":
        reader.record_session_id(event["session_id"])
    elif kind == "tool_use":
        tool_input = event.get("parameters") or {}
        return reader.record_tool_call(event["tool_name"], tool_input, event.get("tool_id"))
    elif kind == "tool_result" and (event.get("error") or {}).get("type") == "policy_violation":
        return reader.record_refusal(event["tool_id"])
    elif kind == "message" and event["role"] == "assistant":
        return reader.record_message(event["content"])
    elif kind in {"thought", "thinking"}:
        return reader.record_thinking()
    elif kind == "result":
        reader.has_final_usage = True
        stats = event.get("stats") or {}
        models = stats.get("models") or {}
        if models and stats.get("total_tokens"):
            reader.update_summary(model=max(models, key=lambda name: models[name]["total_tokens"]))
            reader.record_step_usage(None, int(stats["total_tokens"]))
        if event.get("error"):
            return reader.record_error(_strip_error_brackets(event["error"]["message"]), None)
        if event.get("status") == "success":
            reader.update_summary(error=None)
    return None


def _parse_copilot_event(reader: TranscriptReader, event: Event) -> str | None:
    kind, data = event["type"], event.get("data") or {}
    if kind == "tool.execution_start":
        reader.update_summary(model=data.get("model"))
        tool_input = data.get("arguments")
        if isinstance(tool_input, str):  # a patch
            tool_input = {
                "path": ", ".join(re.findall(r"^\*\*\* \w+ File: (.+)$", tool_input, re.MULTILINE))
            }
        return reader.record_tool_call(data["toolName"], tool_input or {}, data.get("toolCallId"))
    if kind == "tool.execution_complete" and (data.get("error") or {}).get("code") == "denied":
        return reader.record_refusal(data["toolCallId"])
    if kind == "assistant.message" and data["content"]:
        return reader.record_message(data["content"])
    if kind in {"assistant.reasoning", "assistant.reasoning_delta"}:
        return reader.record_thinking()
    if kind == "assistant.message_delta":
        reader.has_model_replied = True
    if kind == "session.error":
        return reader.record_error(data["message"], None)
    if kind == "result":
        reader.record_session_id(event["sessionId"])
    return None


_AIDER_STATUS = re.compile(
    r"Model: (?P<model>\S+) with"
    r"|Tokens: (?P<sent>[\d.]+)(?P<k>k?) sent.*? (?P<got>[\d.]+)(?P<g>k?) received\."
    r"(?: Cost: \$(?P<cost>[\d.]+) message)?"
)


def parse_aider_line(reader: TranscriptReader, text: str) -> None:
    """Parse Aider's model and usage lines. Its conversation is tied to the directory."""
    match = _AIDER_STATUS.match(text)
    if match is None:
        return
    if match["model"]:
        reader.update_summary(model=match["model"])
        reader.record_session_id("folder")
        return
    tokens = sum(
        round(float(match[number]) * (1000 if match[thousands] else 1))
        for number, thousands in (("sent", "k"), ("got", "g"))
    )
    cost = _dollars_to_microusd(float(match["cost"])) if match["cost"] else None
    reader.record_step_usage(None, tokens, cost)
    reader.has_model_replied = True  # it prints this line after each reply
    reader.update_summary(error=None)


EVENT_PARSERS: Mapping[str, Callable[[TranscriptReader, Event], str | None]] = {
    "acp": acp_events.apply_event_to_reader,
    "claude": _parse_claude_event,
    "codex": _parse_codex_event,
    "copilot": _parse_copilot_event,
    "cursor": _parse_claude_event,
    "gemini": _parse_gemini_event,
    "opencode": _parse_opencode_event,
    "qwen": _parse_claude_event,
}
