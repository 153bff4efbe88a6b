"""Test counts as an agent reports them, in its messages or in the output of its tools."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterator, Mapping
from datetime import datetime

from waggle.agents.clients import acp_events
from waggle.agents.clients.client_events import Event
from waggle.agents.clients.transcript_parser import TranscriptReader, TranscriptSummary

SUMMARY_CHARS = 2000
"""Test runners print their summary last, so only this much of the end is searched."""
_PASS_COUNT = re.compile(
    r"\bpassing (?P<a>\d{1,6})/(?P<of_a>\d{1,6})"
    r"|\b(?P<b>\d{1,6}) ?(?:of|/) ?(?P<of_b>\d{1,6}) (?:tests? )?pass"
    r"|\b(?:(?P<not_c>\d{1,6}) failed, )?(?P<c>\d{1,6}) passed(?:; (?P<not_d>\d{1,6}) failed)?"
)
"""Matches the usual ways in which agents and test runners report passing tests."""


def parse_pass_count(text: str) -> tuple[int, int] | None:
    """Return the last (passed, total) test count that `text` mentions, or None."""
    counts = None
    for match in _PASS_COUNT.finditer(text):
        if match["c"]:
            passed = int(match["c"])
            counts = passed, passed + int(match["not_c"] or 0) + int(match["not_d"] or 0)
        else:
            name = "a" if match["a"] else "b"
            passed, total = int(match[name]), int(match[f"of_{name}"])
            counts = (passed, total) if passed <= total else counts
    return counts


class PassCountReader(TranscriptReader):
    """A transcript reader that also tracks how many tests pass."""

    def __init__(
        self,
        client: str | None,
        now: Callable[[], datetime],
        *,
        directory: str = "",
        previous: TranscriptSummary | None = None,
    ) -> None:
        super().__init__(client, now, directory=directory, previous=previous)
        self.pass_count: tuple[int, int] | None = None
        """The most recently reported (passed, total) count."""
        parse_event, parse_tool_output = self._parse_event, _TOOL_OUTPUT_PARSERS.get(client or "")
        if parse_event is not None and parse_tool_output is not None:

            def parse_event_and_tool_output(reader: TranscriptReader, event: Event) -> str | None:
                activity = parse_event(reader, event)
                # Ignore events whose format differs from the recorded samples.
                with contextlib.suppress(AttributeError, IndexError, KeyError, TypeError):
                    self.record_tool_output("\n".join(parse_tool_output(event)))
                return activity

            self._parse_event = parse_event_and_tool_output

    def record_tool_output(self, text: str) -> None:
        """Update the test count from a tool's output."""
        self.pass_count = parse_pass_count(text[-SUMMARY_CHARS:]) or self.pass_count

    def record_message(self, message: object) -> str:
        self.pass_count = parse_pass_count(str(message)) or self.pass_count
        return super().record_message(message)

    def _parse_plain_text(self, text: str) -> str | None:
        self.pass_count = parse_pass_count(text[-SUMMARY_CHARS:]) or self.pass_count
        return super()._parse_plain_text(text)


# --- Tool output, by output format -------------------------------------------------------------

_TEXT_FIELDS = (
    "text",
    "content",
    "output",
    "aggregated_output",
    "stdout",
    "stderr",
    "error",
    "message",
)


def _iter_texts(value: object) -> Iterator[str]:
    """Yield the strings in `value`, however the client has nested them."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, list):
        for item in value:
            yield from _iter_texts(item)
    elif isinstance(value, dict):
        for name in (*_TEXT_FIELDS, "success", "result"):
            yield from _iter_texts(value.get(name))


def _iter_claude_tool_output(event: Event) -> Iterator[str]:
    if event["type"] == "user" and isinstance(event["message"]["content"], list):
        for part in event["message"]["content"]:
            if part["type"] == "tool_result":
                yield from _iter_texts(part.get("content"))
    if event["type"] == "tool_call" and event.get("subtype") == "completed":  # cursor
        for call in event["tool_call"].values():
            yield from _iter_texts(call.get("result"))


def _iter_codex_tool_output(event: Event) -> Iterator[str]:
    item = event.get("item") or {}
    if event["type"] == "item.completed" and item["type"] not in {"agent_message", "reasoning"}:
        yield from _iter_texts(item.get("aggregated_output"))
        yield from _iter_texts(item.get("result"))


def _iter_opencode_tool_output(event: Event) -> Iterator[str]:
    if event["type"] == "tool_use":
        yield from _iter_texts(event["part"]["state"])


def _iter_gemini_tool_output(event: Event) -> Iterator[str]:
    if event["type"] == "tool_result":
        yield from _iter_texts(event)


def _iter_copilot_tool_output(event: Event) -> Iterator[str]:
    if event["type"] == "tool.execution_complete":
        yield from _iter_texts(event["data"].get("result"))


_TOOL_OUTPUT_PARSERS: Mapping[str, Callable[[Event], Iterator[str]]] = {
    "acp": acp_events.iter_tool_output,
    "claude": _iter_claude_tool_output,
    "codex": _iter_codex_tool_output,
    "copilot": _iter_copilot_tool_output,
    "cursor": _iter_claude_tool_output,
    "gemini": _iter_gemini_tool_output,
    "opencode": _iter_opencode_tool_output,
    "qwen": _iter_claude_tool_output,
}
