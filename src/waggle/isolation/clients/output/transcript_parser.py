"""Parsing a client's output for its current activity, its cost and its errors.

Most clients print one JSON object per line, which their `OutputFormat` parses. Any other line, and
all output of other commands, is plain text, whose end is kept as the last message.

Errors come from a client's error events. What a model says and what a tool or a plain command
prints is never searched for them, because the task itself may be about rate limits or logins.

Agents and their models wrote this input. Text is truncated and made printable, and it affects only
what is displayed and whether a run is paused.
"""

from __future__ import annotations

import os
import re
from collections import deque
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import IO, Any

import msgspec
from msgspec import Struct

from waggle.base.utils.text import replace_control_chars, sanitize_line
from waggle.isolation.clients.output.client_errors import (
    ClientErrorKind,
    ClientFailure,
    classify_error,
    is_error_notice,
)
from waggle.isolation.clients.output.erasures import apply_erasures
from waggle.isolation.clients.output.events import ClientEvent
from waggle.isolation.clients.output.refusals import Refusals
from waggle.isolation.clients.output.reply import ModelReply, ReplyCollector
from waggle.isolation.clients.output.reset_times import parse_reset_time
from waggle.isolation.clients.output.self_reported_tests import SUMMARY_CHARS, parse_pass_count
from waggle.isolation.clients.output.token_counts import TokenCounts
from waggle.isolation.clients.output.usage_meter import UsageMeter

LINE_BYTES_MAX = 8 * 1024 * 1024
"""A longer line is skipped. No client writes one that matters."""
LINE_CONTAINERS_MAX = 250_000
"""A line with more arrays and objects is skipped, because parsing it takes too much memory."""
NOTICE_CHARS_MAX = 4000
"""Only this much of a line that is not an event is searched for a retry notice."""
NOTICE_LINES_MAX = 1000
"""Only this many last lines of a separate standard error are searched."""
BACKLOG_BYTES_MAX = 4 * 1024 * 1024
"""If output arrives faster than it can be parsed, only this much of its end is read."""
ACTIVITY_CHARS_MAX = 200
LAST_LINES = 5
UNTIL_MS_MAX = 10**13
"""A later reset time, after the year 2286, is ignored."""
MESSAGE_CHARS_MAX = 1000
RESTART_LINE = b"waggle: starting the agent again"
"""Separates the starts of a client in its log. What it replied before no longer counts."""


class TranscriptSummary(Struct, frozen=True, kw_only=True):
    """What a client has reported so far about the whole conversation."""

    tokens: int | None = None
    """All input and output tokens, including cached ones."""
    cost_microusd: int | None = None
    priced_as: str | None = None
    """The model whose list price gave that cost, if the client did not report it."""
    model: str | None = None
    session: str | None = None
    """The ID that `command_lines.build_launch` needs to resume this conversation."""
    last_message: str = ""
    error: ClientFailure | None = None
    """The current error. It is cleared when the client makes progress again."""


class OutputFormat(Struct, frozen=True, kw_only=True):
    """How to read one client's output. Its parsers return the current activity, if there is one."""

    parse_event: Callable[[TranscriptReader, ClientEvent], str | None] | None = None
    """Records a JSON event in the reader. It may raise if the event has an unknown form."""
    parse_line: Callable[[TranscriptReader, str], str | None] = lambda _reader, _text: None
    """Records a line that is not an event."""
    retry_pattern: str = "(?!)"
    """Finds, in a group, a reason to retry that the client logs outside its events."""
    fatal_pattern: str = "(?!)"
    """Matches a line in which the client gives up, if client_errors.py does not know its form."""
    notice_pattern: str = ""
    """If replies are streamed as plain text, matches the client's own lines after its banner."""
    reply_end: str = "(?!)"
    """Matches the line that follows each reply in plain text."""
    replies_on_stdout: bool = False
    """Whether it streams replies as plain text on standard output, along with its notices."""
    streams_pieces: bool = False
    """Whether consecutive messages are pieces of one."""


_PLAIN_TEXT = OutputFormat(parse_line=lambda _reader, text: flatten_output(text))
_BLANK = b" \t\r\n\v\f\0"
"""Bytes to strip from a line. NULs appear where part of the log file was deallocated."""
_MALFORMED_EVENT_ERRORS = (
    msgspec.MsgspecError, AttributeError, LookupError, TypeError, ValueError, OverflowError,
    RecursionError,
)  # fmt: skip
_SESSION_ID = re.compile(r"\w[\w-]{0,127}")


def flatten_output(text: object, limit: int = ACTIVITY_CHARS_MAX) -> str:
    """Return a client's `text` as `sanitize_line` does, without its layout."""
    start = str(text)[: limit * 4]  # a line can have megabytes
    words = replace_control_chars(start).split()
    return sanitize_line(" ".join(words), limit)


def _has_too_many_values(line: bytes) -> bool:
    return line.count(b"{") + line.count(b"[") > LINE_CONTAINERS_MAX


class TranscriptReader:
    """Parses one client's output. `feed` accepts it in arbitrary chunks."""

    def __init__(
        self,
        output_format: OutputFormat | None,
        now: Callable[[], datetime],
        *,
        directory: str = "",
        previous: TranscriptSummary | None = None,
    ) -> None:
        """Create a reader for `output_format`, or for a plain command if that is None.

        `now` returns the local time, for messages such as "try again at 11:25 AM". `directory` is
        stripped from paths. `previous` is the summary from before the conversation was resumed.
        """
        self._format = output_format or _PLAIN_TEXT
        self._now = now
        self.directories = [directory] if directory else []
        """The directories that are stripped from paths."""
        self.refusals = Refusals()
        self._partial_line = bytearray()
        self._skipping = False
        self._lines: deque[str] = deque(maxlen=LAST_LINES)
        self.has_final_usage = False
        """Whether the client has printed the usage that it reports just before it exits."""
        self.has_reached_cost_limit = False
        """Whether the client has stopped at the amount that its `cost_limit_flag` gave."""
        self.is_past_banner = False
        """Whether a client that prints plain text has started, according to its `parse_line`."""
        self.has_events = False
        """Whether the client has printed an event."""
        self.is_in_subagent = False
        """Whether the current event is a subagent's, whose words are not the client's reply."""
        self.reply = ReplyCollector(
            has_events=self._format.parse_event is not None,
            streams_pieces=self._format.streams_pieces,
            reply_end=self._format.reply_end,
        )
        self.pass_count: tuple[int, int] | None = None
        """The most recently reported (passed, total) count of tests."""
        self.has_model_replied = False
        """Whether the model has responded at least once."""
        previous = previous or TranscriptSummary()
        self.usage = UsageMeter(previous.tokens, previous.cost_microusd)
        self.summary = msgspec.structs.replace(previous, last_message="", error=None)

    def feed(self, data: bytes) -> str | None:
        """Parse `data`, and return the client's current activity if it reported one."""
        activity = None
        lines = self._split_lines(data)
        if RESTART_LINE in lines:
            after_restart = len(lines) - lines[::-1].index(RESTART_LINE)
            activity = self._parse_lines(
                [line for line in lines[:after_restart] if line != RESTART_LINE]
            )
            self.reply.forget()
            lines = lines[after_restart:]
        activity = self._parse_lines(lines) or activity
        # A slow model may need minutes for its first line.
        self._detect_reply(self._partial_line[:NOTICE_CHARS_MAX].decode(errors="replace").strip())
        return activity

    def _parse_lines(self, lines: list[bytes]) -> str | None:
        activity = None
        self.reply.add_plain_output_lines(lines)
        if self._format is _PLAIN_TEXT:  # only the last lines of plain text matter
            lines = [line for line in lines if line.strip(_BLANK)][-LAST_LINES:]
        for line in lines:
            activity = self._parse_line(line) or activity
        return activity

    def feed_notices(self, stderr: str) -> None:
        """Parse the client's standard error, which can explain a failure but is never a reply."""
        for line in stderr.rsplit("\n", NOTICE_LINES_MAX)[-NOTICE_LINES_MAX:]:
            if line.strip():
                self._parse_plain_text(line.strip())

    def read_reply(self, stdout: str | None = None, *, is_ollama_run: bool = False) -> ModelReply:
        """Return what the agent replied. `stdout` is its standard output, if that is kept apart."""
        return self.reply.read(stdout, saw_events=self.has_events, is_ollama_run=is_ollama_run)

    def _detect_reply(self, text: str) -> None:
        """Record that the model responds if `text` is part of a reply that is streamed as text."""
        if text and self.is_past_banner and not re.match(self._format.notice_pattern, text):
            self.has_model_replied = True

    def _split_lines(self, data: bytes) -> list[bytes]:
        """Return the lines that `data` completes, without those that are too long."""
        *lines, rest = data.split(b"\n")
        if lines:
            lines[:1] = [] if self._skipping else [bytes(self._partial_line) + lines[0]]
            self._partial_line, self._skipping = bytearray(), False
        self._skipping = self._skipping or len(self._partial_line) + len(rest) > LINE_BYTES_MAX
        if self._skipping:
            self._partial_line.clear()
        else:
            self._partial_line += rest
        return [line for line in lines if len(line) <= LINE_BYTES_MAX]

    def read_new_output(self, file: IO[bytes]) -> str | None:
        """Parse what was appended to `file` since the last call; return the current activity."""
        activity, end = None, os.fstat(file.fileno()).st_size
        if end - file.tell() > BACKLOG_BYTES_MAX:
            file.seek(end - BACKLOG_BYTES_MAX)
            self.reply.forget()  # the part that is skipped may take it back
            self._partial_line, self._skipping = bytearray(), True
        while (bytes_left := end - file.tell()) > 0 and (
            chunk := file.read(min(bytes_left, 1 << 20))
        ):
            activity = self.feed(chunk) or activity
        return activity

    def replay_log(self, log_path: str) -> None:
        """Parse everything in the log file at `log_path`."""
        with open(log_path, "rb") as file:
            while chunk := file.read(1 << 20):
                self.feed(chunk)

    def finish(self, exit_status: int) -> TranscriptSummary:
        """Parse the remaining output after the client has exited, and return the summary.

        A client that fails before it reaches its model may say why only in plain text.
        """
        self.feed(b"\n")
        has_given_up = 0 < exit_status < 128  # a higher status means that a signal ended it
        is_client = self._format is not _PLAIN_TEXT
        if is_client and has_given_up and not (self.has_model_replied or self.summary.error):
            rows = list(self._lines)
            for index in reversed(range(len(rows))):
                kind = classify_error(rows[index])
                if kind and is_error_notice(rows[index], self._format.fatal_pattern):
                    self.record_error("\n".join(rows[index:]), kind)
                    break
        return self.summary

    def _parse_line(self, line: bytes) -> str | None:
        text = line.strip(_BLANK)
        if not text:
            return None
        if self._format.parse_event is not None and text.startswith(b"{"):
            if _has_too_many_values(text):
                return None
            try:
                activity = self._format.parse_event(
                    self, msgspec.json.decode(text, type=dict[str, Any])
                )
            except _MALFORMED_EVENT_ERRORS:
                pass  # not a known event, so treat it as plain text
            else:
                self.has_events = True
                return activity
        return self._parse_plain_text(text.decode(errors="replace"))

    def _parse_plain_text(self, text: str) -> str | None:
        """Handle a line that is not an event: a plain command's output or a client's notice."""
        if self._format is _PLAIN_TEXT and len(text) <= NOTICE_CHARS_MAX:
            text = apply_erasures(text)
        self.pass_count = parse_pass_count(text[-SUMMARY_CHARS:]) or self.pass_count
        notice = "" if text.startswith("{") else text[:NOTICE_CHARS_MAX]
        if error_match := re.search(self._format.retry_pattern, notice):
            return self.record_error(next(filter(None, error_match.groups())), None)
        self._detect_reply(notice)
        activity = self._format.parse_line(self, text)
        self._lines.append(flatten_output(text))
        if self._format.parse_event is None or self.summary.error is None:
            self.update_summary(last_message="\n".join(self._lines))
        return activity

    # --- Callbacks for the event parsers ---------------------------------------------------------

    def update_summary(self, **fields: str | int | ClientFailure | None) -> None:
        """Replace the given fields of the summary."""
        self.summary = msgspec.structs.replace(self.summary, **fields)

    def record_session_id(self, session: object) -> None:
        """Record the conversation's ID, unless it could be mistaken for an option or a path."""
        if _SESSION_ID.fullmatch(str(session)):
            if self.summary.session not in {None, str(session)}:
                self.usage.close_conversation()
            self.update_summary(session=str(session))

    def record_last_message(self, message: object) -> None:
        """Record the client's last message, replacing any output that followed it."""
        self.update_summary(last_message=flatten_output(message, MESSAGE_CHARS_MAX), error=None)

    def record_message(self, message: object) -> str:
        """Record a message from the model, and return it as the current activity."""
        self.has_model_replied = True
        self.pass_count = parse_pass_count(str(message)) or self.pass_count
        if self.is_in_subagent:
            self.update_summary(error=None)
        else:
            self.reply.add_message(str(message))
            self.record_last_message(message)
        return flatten_output(message)

    def record_thinking(self) -> str:
        """Record that the model is reasoning, and return that as the current activity."""
        self.has_model_replied = True
        self.update_summary(error=None)
        return "thinks"

    def record_tool_call(
        self, tool: str, tool_input: Mapping[str, Any], call_id: object = None
    ) -> str:
        """Record a tool call, and return a short description of it."""
        self.has_model_replied = True
        if not self.is_in_subagent:
            self.reply.close_message("tool")
        self.update_summary(error=None)
        description = flatten_output(self._describe_tool_call(tool, tool_input))
        self.refusals.add_call(str(call_id), description)
        return description

    def _describe_tool_call(self, tool: str, tool_input: Mapping[str, Any]) -> str:
        for names, verb, fields in _TOOL_DESCRIPTIONS:
            if tool.lower() in names:
                value = next((tool_input[field] for field in fields if tool_input.get(field)), "")
                subject = " ".join(value) if isinstance(value, list) else str(value)
                for directory in self.directories:
                    subject = subject.replace(f"{directory.rstrip('/')}/", "")
                return f"{verb} {subject}"
        return f"uses {tool}"

    def record_tool_output(self, text: str) -> None:
        """Update the test count from a tool's output."""
        self.pass_count = parse_pass_count(text[-SUMMARY_CHARS:]) or self.pass_count

    def record_refusal(self, call_id: object) -> str:
        """Record that the client refused a tool call, and return that as the current activity."""
        return flatten_output(f"was refused: {self.refusals.add_refusal(str(call_id))}")

    def record_error(
        self, message: object, kind: ClientErrorKind | None, until_ms: int | None = None
    ) -> str:
        """Record why the client cannot work, and return that as the current activity."""
        text = flatten_output(message, MESSAGE_CHARS_MAX)
        kind = kind or classify_error(text) or "failed"
        previous_error = self.summary.error
        if until_ms is None and previous_error and previous_error.kind == kind == "limit":
            until_ms = previous_error.until_ms  # of several events, only the first may have it
        if until_ms is None:
            until_ms = parse_reset_time(text, self._now())
        if until_ms is not None and not 0 < until_ms < UNTIL_MS_MAX:
            until_ms = None
        self.update_summary(
            last_message=text, error=ClientFailure(kind=kind, message=text, until_ms=until_ms)
        )
        return flatten_output(text)

    def record_step_usage(
        self, step: str | None, tokens: TokenCounts, microusd: int | None = None
    ) -> None:
        """Add the usage of one step. A step that is reported again under its ID is counted once."""
        self.usage.add_step(step, tokens)
        if microusd is not None:
            self.usage.microusd.add_step(step, microusd)
        self._update_usage()

    def record_total_usage(
        self, tokens: TokenCounts | None = None, microusd: int | None = None
    ) -> None:
        """Record the conversation's running totals."""
        if tokens is not None:
            self.usage.tokens.set_running_total(tokens.total)
            self.usage.set_kinds(tokens)
        if microusd is not None:
            self.usage.microusd.set_running_total(microusd)
        self._update_usage()

    def record_recovered_usage(self, tokens: TokenCounts, microusd: int = 0) -> None:
        """Record running totals from the client's session file, unless later ones are known."""
        self.usage.tokens.raise_running_total(tokens.total)
        self.usage.set_kinds(tokens)
        self.usage.microusd.raise_running_total(microusd)
        self._update_usage()

    def _update_usage(self) -> None:
        self.update_summary(tokens=self.usage.tokens.total, cost_microusd=self.usage.microusd.total)


_TOOL_DESCRIPTIONS: tuple[tuple[frozenset[str], str, tuple[str, ...]], ...] = (
    (frozenset({"read", "read_file", "view", "readtoolcall"}), "reads",
     ("file_path", "filePath", "absolute_path", "path")),
    (frozenset({"edit", "write", "multiedit", "replace", "write_file", "str_replace", "create",
                "notebookedit", "apply_patch", "edittoolcall", "writetoolcall"}), "edits",
     ("file_path", "filePath", "absolute_path", "path")),
    (frozenset({"bash", "run_shell_command", "shell", "exec_command", "shelltoolcall"}), "runs",
     ("command", "cmd")),
    (frozenset({"grep", "glob", "grep_search", "search_file_content", "rg", "greptoolcall",
                "globtoolcall"}), "searches for", ("pattern", "query")),
    (frozenset({"task", "agent"}), "starts a subagent:", ("description", "prompt")),
    (frozenset({"webfetch", "web_fetch", "websearch", "google_web_search"}), "looks up",
     ("url", "query", "prompt")),
)  # fmt: skip
