"""Helpers for parsing the JSON events and session files of clients."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from waggle.isolation.clients.output.usage_meter import AMOUNT_MAX

ClientEvent = Mapping[str, Any]
RECORD_CHARS_MAX = 4 * 1024 * 1024
"""A longer line of a session file is a tool's output, not a record of usage."""
_TEXT_FIELDS = (
    "text", "content", "output", "aggregated_output", "stdout", "stderr", "error", "message",
    "success", "result",
)  # fmt: skip


def sum_tokens(usage: Mapping[str, Any], *names: str) -> int:
    return sum(max(0, min(int(usage.get(name) or 0), AMOUNT_MAX)) for name in names)


def dollars_to_microusd(dollars: float) -> int:
    return round(dollars * 1_000_000)


def strip_error_brackets(message: str) -> str:
    """Remove the brackets from an "[API Error: ...]" message."""
    return message.replace("]", "", 1)[1:] if message.startswith("[API Error") else message


def join_texts(value: object) -> str:
    """Return the strings in `value` on separate lines, however the client has nested them."""
    if isinstance(value, dict):
        value = [value.get(name) for name in _TEXT_FIELDS]
    if isinstance(value, list):
        return "\n".join(filter(None, map(join_texts, value)))
    return value if isinstance(value, str) else ""


def iter_records(text: str, word: str) -> Iterator[ClientEvent]:
    """Yield the JSON lines of `text` that contain the string `word`."""
    for line in text.split("\n"):
        if f'"{word}"' in line and len(line) <= RECORD_CHARS_MAX:
            with contextlib.suppress(msgspec.MsgspecError, RecursionError):  # cut off by a kill
                yield msgspec.json.decode(line, type=dict[str, Any])
