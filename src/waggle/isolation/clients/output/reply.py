"""The one reader of what a model replied: an answer, a ballot, a review, a report or a plan.

Everything here is pure. A `ReplyCollector` keeps the messages of a client's main agent, and reads
them, or else a command's standard output, into a `ModelReply`. The text is untrusted.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Sequence
from typing import Literal

from msgspec import Struct

from waggle.isolation.clients.output.erasures import apply_erasures
from waggle.isolation.clients.output.final_message import (
    CUT_MARK,
    MESSAGE_CHARS_MAX,
    PLAIN_LINES_MAX,
    WHOLE_MESSAGE_CHARS_MAX,
    strip_terminal_controls,
    truncate_middle,
)
from waggle.isolation.clients.output.reasoning import remove_reasoning

KEPT_CHARS_MAX = 2 * WHOLE_MESSAGE_CHARS_MAX
"""Beyond this total, the earliest messages are forgotten."""
_MESSAGE_OVERHEAD_CHARS = 100
"""What a message counts for besides its text, so that short ones cannot fill the memory."""

Sequel = Literal["", "tool", "stop"]
"""What directly followed a message: a tool call, or the agent's attempt to end its turn."""


class Mark(Struct, frozen=True, kw_only=True):
    """When a message with a marker still counts although the agent has spoken again."""

    must_be_last: bool
    """Whether any later message cancels it, since that may take it back."""
    must_end_turn: bool
    """Whether it is only a draft if the agent went straight on to call a tool."""


STATEMENT = Mark(must_be_last=False, must_end_turn=False)
"""An answer, a ballot, a commit message or a rejection. Only another marker replaces it."""
APPROVAL = Mark(must_be_last=True, must_end_turn=True)
"""An approval, or the choice of a change or a value."""
QUESTION = Mark(must_be_last=False, must_end_turn=True)

FindMark = Callable[[str], Mark | None]
"""Returns the kind of the requested marker that a message has, or None if it has none."""


def find_no_mark(_message: str) -> None:
    """Request no marker, so that the last message counts."""


def clean_reply(text: str, *, is_ollama_run: bool = False) -> str | None:
    """Return `text` without what it erased and its reasoning, or None if it ends inside that."""
    return remove_reasoning(apply_erasures(text), is_ollama_run=is_ollama_run)


class ReplyMessage(Struct, frozen=True, kw_only=True):
    """One message of the main agent, or the whole output of a command, after `clean_reply`."""

    whole: str = ""
    text: str = ""
    """The same at a limited length, and without control characters."""
    chars: int = 0
    """Its length as it was written. Beyond WHOLE_MESSAGE_CHARS_MAX, `whole` lacks its middle."""
    sequel: Sequel = ""
    is_cut_off: bool = False
    """Whether it ended inside its reasoning."""
    value: str = ""
    """The JSON that the client delivered for a schema. `whole` is what the model said before."""


class ModelReply(Struct, frozen=True):
    """What an agent has said since it was last started."""

    messages: tuple[ReplyMessage, ...] = ()
    is_plain: bool = False
    """Whether the only message is a program's output, because no event had a message."""
    is_incomplete: bool = False
    """Whether earlier messages were forgotten."""

    @property
    def whole(self) -> str:
        """All messages, for a reply that may be spread over several."""
        return "\n".join(message.whole for message in self.messages)

    def select(self, find_mark: FindMark = find_no_mark) -> ReplyMessage:
        """Return the last message whose marker still counts, or else the last message.

        A client lets its model speak again after a hook or a background task.
        """
        value = None
        for index, message in enumerate(reversed(self.messages)):
            mark = find_mark(message.text)
            if message.value:
                value = value or message
            elif mark and _still_counts(mark, message, is_last=index == 0):
                # A client demands a value even after a question, and then the model guesses.
                return message if value is None or mark == QUESTION else value
        return value or (self.messages[-1] if self.messages else ReplyMessage())

    def list_unsettled_texts(self, find_mark: FindMark) -> list[str]:
        """Return the last decision and the messages after it, if they have left none in force."""
        if find_mark(self.select(find_mark).text):
            return []
        for index in reversed(range(len(self.messages))):
            if find_mark(self.messages[index].text) == APPROVAL:
                return [message.text for message in self.messages[index:]]
        return []

    def list_closing_texts(self, has_marker: Callable[[str], object]) -> list[str]:
        """Return the messages that ended a turn, starting with the last that `has_marker`.

        They make up a report, since the agent may have done more after a hook.
        """
        texts = []
        for index, message in enumerate(reversed(self.messages)):
            is_marked = has_marker(message.text)
            if is_marked or index == 0 or message.sequel == "stop":
                texts.append(message.text)
            if is_marked:
                break
        return texts[::-1]


def _still_counts(mark: Mark, message: ReplyMessage, *, is_last: bool) -> bool:
    if mark.must_end_turn and message.sequel == "tool":
        return False
    return is_last or not mark.must_be_last


class _RawMessage(Struct):
    """A message while it arrives."""

    pieces: list[str]
    chars: int = 0
    sequel: Sequel = ""
    value: str = ""

    @property
    def cost_chars(self) -> int:
        kept_chars = min(self.chars, WHOLE_MESSAGE_CHARS_MAX)
        return kept_chars + len(self.value) + _MESSAGE_OVERHEAD_CHARS


class ReplyCollector:
    """Collects the last messages of a client's main agent, and the end of its plain output."""

    def __init__(self, *, has_events: bool, streams_pieces: bool, reply_end: str) -> None:
        self._streams_pieces = streams_pieces
        self._reply_end = reply_end
        self._has_events = has_events
        self._lines: deque[bytes] = deque(maxlen=PLAIN_LINES_MAX)
        self._messages: deque[_RawMessage] = deque()
        self._kept_chars = 0
        self._is_incomplete = False

    def forget(self) -> None:
        """Drop everything so far, because it may be outdated."""
        self._lines.clear()
        self._messages.clear()
        self._kept_chars = 0

    def add_plain_output_lines(self, lines: Sequence[bytes]) -> None:
        """Keep the `lines` of output that are not events."""
        for line in lines[-PLAIN_LINES_MAX:]:
            if not (self._has_events and line.startswith(b"{")):
                self._lines.append(line.lstrip(b"\0")[-MESSAGE_CHARS_MAX:])

    def add_message(self, text: str) -> None:
        """Keep a message of the model, or the next piece of one."""
        is_continued = self._streams_pieces and self._messages and not self._messages[-1].sequel
        message = self._take_last() if is_continued else _RawMessage([])
        message.pieces.append(text)
        message.chars += len(text)
        if message.chars > WHOLE_MESSAGE_CHARS_MAX:
            message.pieces = [truncate_middle("".join(message.pieces), MESSAGE_CHARS_MAX)]
        self._append(message)

    def add_value(self, value: str) -> None:
        """Keep the JSON `value` that the client delivered for a schema."""
        before = self._messages[-1] if self._messages else _RawMessage([])
        self._append(_RawMessage(before.pieces, before.chars, "stop", value))

    def close_message(self, sequel: Sequel) -> None:
        """Record what followed the last message, unless something else did first."""
        if self._messages and not self._messages[-1].sequel:
            self._messages[-1].sequel = sequel

    @property
    def has_ended_turn(self) -> bool:
        """Whether the model's last act was a message with which it ended its turn."""
        return bool(self._messages) and self._messages[-1].sequel == "stop"

    def is_last_message(self, text: str) -> bool:
        """Return whether `text` only repeats the model's last message."""
        return bool(self._messages) and "".join(self._messages[-1].pieces).strip() == text.strip()

    def _take_last(self) -> _RawMessage:
        self._kept_chars -= self._messages[-1].cost_chars
        return self._messages.pop()

    def _append(self, message: _RawMessage) -> None:
        self._messages.append(message)
        self._kept_chars += message.cost_chars
        while self._kept_chars > KEPT_CHARS_MAX and len(self._messages) > 1:
            self._kept_chars -= self._messages.popleft().cost_chars
            self._is_incomplete = True

    def read(
        self, stdout: str | None, *, saw_events: bool, is_ollama_run: bool = False
    ) -> ModelReply:
        """Return the model's messages, or else the plain output.

        That is `stdout`, or the last lines that were collected if it was not kept apart.
        """
        if self._messages or saw_events:  # a client's own notices are not its model's words
            messages = map(_read_message, self._messages)
            said = (item for item in messages if item.text or item.value or item.is_cut_off)
            return ModelReply(tuple(said), is_incomplete=self._is_incomplete)
        if stdout is None:
            stdout = b"\n".join(self._lines).decode(errors="replace")
        message = self._read_plain_output(stdout, is_ollama_run=is_ollama_run)
        return ModelReply((message,), is_plain=True)

    def _read_plain_output(self, output: str, *, is_ollama_run: bool) -> ReplyMessage:
        whole = clean_reply(output, is_ollama_run=is_ollama_run) or ""
        lines = whole.rsplit("\n", PLAIN_LINES_MAX)
        if len(lines) >= PLAIN_LINES_MAX:
            lines = [CUT_MARK, *lines[-PLAIN_LINES_MAX:]]
        text = re.split(self._reply_end, "\n".join(lines), flags=re.MULTILINE)[-2:][0]
        return ReplyMessage(whole=whole, text=_shorten(text), chars=len(output))


def _read_message(raw: _RawMessage) -> ReplyMessage:
    whole = clean_reply("".join(raw.pieces))
    return ReplyMessage(
        whole=whole or "",
        text=_shorten(whole or ""),
        chars=raw.chars,
        sequel=raw.sequel,
        is_cut_off=whole is None,
        value=raw.value,
    )


def _shorten(text: str) -> str:
    return strip_terminal_controls(truncate_middle(text, MESSAGE_CHARS_MAX))
