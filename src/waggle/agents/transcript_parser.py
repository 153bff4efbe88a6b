"""Parsing a client's output for its current activity, its cost and its errors.

Each known client prints one JSON object per line. The formats were recorded from the real programs
(see the sample transcripts in the tests). Any other line, and all output of other commands, is
plain text, whose end is kept as the last message.

Agents and their models wrote this input. Text is truncated and made printable, and it affects only
what is displayed and whether a run is paused.
"""

from __future__ import annotations

import os
import re
from collections import deque
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from typing import IO, Any, Literal

import msgspec
from msgspec import Struct

from waggle.agents import acp_events
from waggle.agents.final_message import FinalMessage
from waggle.utils.clock import NAME_CHARS_MAX
from waggle.worktree import agent_home

LINE_BYTES_MAX = 8 * 1024 * 1024
"""A longer line is skipped. No client writes one that matters."""
BACKLOG_BYTES_MAX = 4 * 1024 * 1024
"""If output arrives faster than it can be parsed, only this much of its end is read."""
ACTIVITY_CHARS_MAX = 200
LAST_LINES = 5
MESSAGE_CHARS_MAX = 1000

ClientErrorKind = Literal["limit", "login", "credit", "busy", "lost", "silent", "refused", "failed"]
"""Why an agent cannot work.

In order: a usage limit, a missing or invalid login, no credit, an overloaded model, a broken
connection, a model that does not respond (detected by the caller), a refusal, or any other error.
"""

Event = Mapping[str, Any]


class ClientFailure(Struct, frozen=True, kw_only=True):
    """The reason why a client cannot work."""

    kind: ClientErrorKind
    message: str
    """The client's own error message."""
    until_ms: int | None = None
    """When the client can continue, if it reported that."""


class TranscriptSummary(Struct, frozen=True, kw_only=True):
    """What a client has reported so far about the whole conversation."""

    tokens: int | None = None
    """All input and output tokens, including cached ones."""
    cost_microusd: int | None = None
    model: str | None = None
    session: str | None = None
    """The ID that `clients.build_launch` needs to resume this conversation."""
    last_message: str = ""
    error: ClientFailure | None = None
    """The current error. It is cleared when the client makes progress again."""


_BLANK = b" \t\r\n\v\f\0"
"""Bytes to strip from a line. NULs appear where part of the log file was deallocated."""
_SESSION_ID = re.compile(r"\w[\w-]{0,127}")
_ERROR_PATTERNS: Mapping[ClientErrorKind, str] = {
    "credit": r"credit balance|insufficient.?(quota|credit|funds|balance)|billing"
    r"|payment required|quota exceeded|current quota",
    "limit": r"usage.?limit|rate.?limit|hit your .{0,40}limit|exhausted your|too many requests"
    r"|resource.?exhausted|\b429\b",
    "login": r"not logged in|log ?in again|/login|api.?key|unauthori[sz]ed|authenticat"
    r"|token .{0,40}(revoked|expired)|\b401\b",
    "busy": r"overloaded|at capacity|unavailable|server_error|\b(500|502|503|529)\b",
    "lost": r"disconnect|connection|network|econn|timed? ?out|fetch failed|no response"
    r"|(malformed|empty) response|incomplete|terminated|error sending",
    "refused": r"refus|content.?(policy|filter)|safety|violat",
}
"""Patterns that classify the error messages of services and clients. The first match wins."""


def classify_error(message: str) -> ClientErrorKind | None:
    """Return the kind of error that `message` describes, or None if it describes none."""
    return next(
        (
            kind
            for kind, pattern in _ERROR_PATTERNS.items()
            if re.search(pattern, message, re.IGNORECASE)
        ),
        None,
    )


def sanitize_line(text: object, limit: int = ACTIVITY_CHARS_MAX) -> str:
    """Return `text` as a single printable line of at most `limit` characters."""
    collapsed = " ".join(str(text)[: limit * 4].split())
    printable = collapsed
    if not collapsed.isprintable():
        printable = "".join(char if char.isprintable() else "\ufffd" for char in collapsed)
    return printable if len(printable) <= limit else printable[: limit - 1] + "…"


class TranscriptReader:
    """Parses one client's output. `feed` accepts it in arbitrary chunks."""

    def __init__(
        self,
        client: str | None,
        now: Callable[[], datetime],
        *,
        directory: str = "",
        previous: TranscriptSummary | None = None,
    ) -> None:
        """Create a reader for the output of `client`, or of a plain command if that is None.

        `now` returns the local time, for messages such as "try again at 11:25 AM". `directory` is
        stripped from paths. `previous` is the summary from before the conversation was resumed.
        """
        self._client = client
        self._parse_event = _EVENT_PARSERS.get(client or "")
        self._now = now
        self._path_prefix = directory.rstrip("/") + "/" if directory else ""
        self._partial_line = b""
        self._skipping = False
        self._lines: deque[str] = deque(maxlen=LAST_LINES)
        self._steps: dict[str, tuple[int, int | None]] = {}
        self.final_message = FinalMessage(client, has_events=self._parse_event is not None)
        self.has_model_replied = False
        """Whether the model has responded at least once."""
        self._previous = previous or TranscriptSummary()
        self.summary = msgspec.structs.replace(self._previous, last_message="", error=None)

    def feed(self, data: bytes) -> str | None:
        """Parse `data`, and return the client's current activity if it reported one."""
        activity = None
        *lines, self._partial_line = (self._partial_line + data).split(b"\n")
        if self._skipping and lines:
            self._skipping = False
            del lines[0]
        self.final_message.add_lines(lines)
        if self._client is None:  # only the last lines of plain text matter
            lines = [line for line in lines if line.strip(_BLANK)][-LAST_LINES:]
        for line in lines:
            activity = self._parse_line(line) or activity
        if len(self._partial_line) > LINE_BYTES_MAX:
            self._partial_line, self._skipping = b"", True
        return activity

    def read_new_output(self, file: IO[bytes]) -> str | None:
        """Parse what was appended to `file` since the last call, and return the current activity."""
        activity, end = None, os.fstat(file.fileno()).st_size
        if end - file.tell() > BACKLOG_BYTES_MAX:
            file.seek(end - BACKLOG_BYTES_MAX)
            self._partial_line, self._skipping = b"", True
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

        If the client failed, its last lines may explain why.
        """
        self.feed(b"\n")
        if exit_status and self.summary.error is None:
            rows = self.summary.last_message.splitlines()
            if kind := classify_error(self.summary.last_message):
                until_ms = _parse_reset_time(
                    sanitize_line(self.summary.last_message, MESSAGE_CHARS_MAX), self._now()
                )
                begin = max((n for n, row in enumerate(rows) if classify_error(row)), default=0)
                self.record_error("\n".join(rows[begin:]), kind, until_ms)  # skip the traceback
        return self.summary

    def _parse_line(self, line: bytes) -> str | None:
        text = line.strip(_BLANK)
        if not text:
            return None
        if self._parse_event is not None and text.startswith(b"{"):
            try:
                return self._parse_event(self, msgspec.json.decode(text, type=dict[str, Any]))
            except (msgspec.MsgspecError, AttributeError, KeyError, TypeError, ValueError):
                pass  # not a known event, so treat it as plain text
        return self._parse_plain_text(text.decode(errors="replace"))

    def _parse_plain_text(self, text: str) -> str | None:
        """Handle a line that is not an event: a plain command's output or a client's notice."""
        error_match = _RETRY_ERROR.search(text) if self._client else None
        if error_match:
            return self.record_error(next(filter(None, error_match.groups())), None)
        if self._client == "aider":
            _parse_aider_line(self, text)
        self._lines.append(sanitize_line(text))
        if self._parse_event is None or self.summary.error is None:
            self.update_summary(last_message="\n".join(self._lines))
        if self._parse_event is not None or (self._client and self.summary.tokens is None):
            return None  # a notice from the client, not from its model
        return sanitize_line(text)

    # --- --- Callbacks for the event parsers --------------------------------------------------- -

    def update_summary(self, **fields: str | int | ClientFailure | None) -> None:
        """Replace the given fields of the summary."""
        self.summary = msgspec.structs.replace(self.summary, **fields)

    def record_session_id(self, session: object) -> None:
        """Record the conversation's ID, unless it could be mistaken for an option or a path."""
        if _SESSION_ID.fullmatch(str(session)):
            self.update_summary(session=str(session))

    def record_last_message(self, message: object) -> None:
        """Record the client's last message, replacing any output that followed it."""
        self.update_summary(last_message=sanitize_line(message, MESSAGE_CHARS_MAX), error=None)

    def record_message(self, message: object) -> str:
        """Record a message from the model, and return it as the current activity."""
        self.has_model_replied = True
        self.final_message.add_message(str(message))
        self.record_last_message(message)
        return sanitize_line(message)

    def record_tool_call(self, tool: str, tool_input: Mapping[str, Any]) -> str:
        """Record a tool call, and return a short description of it."""
        self.has_model_replied = True
        self.final_message.close_message()
        self.update_summary(error=None)
        for names, verb, fields in _TOOL_DESCRIPTIONS:
            if tool.lower() in names:
                value = next((tool_input[field] for field in fields if tool_input.get(field)), "")
                subject = " ".join(value) if isinstance(value, list) else str(value)
                return sanitize_line(
                    f"{verb} "
                    f"{subject.replace(self._path_prefix, '') if self._path_prefix else subject}"
                )
        return sanitize_line(f"uses {tool}")

    def record_error(
        self, message: object, kind: ClientErrorKind | None, until_ms: int | None = None
    ) -> str:
        """Record why the client cannot work, and return that as the current activity."""
        text = sanitize_line(message, MESSAGE_CHARS_MAX)
        kind = kind or classify_error(text) or "failed"
        if until_ms is None:
            until_ms = _parse_reset_time(text, self._now())
        self.update_summary(
            last_message=text, error=ClientFailure(kind=kind, message=text, until_ms=until_ms)
        )
        return sanitize_line(text)

    def record_step_usage(self, step: str, tokens: int, microusd: int | None = None) -> None:
        """Add the usage of one step. A step that is reported again is counted once."""
        self._steps[step] = tokens, microusd
        costs = [cost for _, cost in self._steps.values() if cost is not None]
        if self._previous.cost_microusd is not None:
            costs.append(self._previous.cost_microusd)
        total_tokens = (self._previous.tokens or 0) + sum(
            tokens for tokens, _ in self._steps.values()
        )
        self.update_summary(tokens=total_tokens, cost_microusd=sum(costs) if costs else None)

    def record_unnamed_step_usage(self, tokens: int, microusd: int | None = None) -> None:
        """Add the usage of a step that has no ID."""
        self.record_step_usage(f"step {len(self._steps) + 1}", tokens, microusd)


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
_RETRY_ERROR = re.compile(
    r'^(?:litellm\.\w+: )+(.+)|failed with status .*?"message":"([^"]+)"|error\.error="([^"]+)"'
)
"""Matches the retry reasons that Aider, Gemini CLI and OpenCode print outside their events."""
_RESET_TIME = re.compile(
    r"(?:again at|resets(?: at)?|until) (?:(?P<month>[A-Z][a-z]{2})\w* (?P<day>\d{1,2})\w*,?"
    r"(?: (?P<year>\d{4}))?,?(?: at)? )?(?P<hour>\d{1,2})(?::(?P<minute>\d{2}))? ?(?P<half>[ap]m)",
    re.IGNORECASE,
)
_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")


def _parse_reset_time(message: str, now: datetime) -> int | None:
    """Parse "try again at 11:25 AM" or "... at Dec 19th, 2026 11:25 AM" to Unix milliseconds."""
    match = _RESET_TIME.search(message)
    if match is None:
        return None
    hour = int(match["hour"]) % 12 + (12 if match["half"].lower() == "pm" else 0)
    try:
        reset_time = now.replace(
            hour=hour, minute=int(match["minute"] or 0), second=0, microsecond=0
        )
        if match["month"]:
            month = _MONTHS.index(match["month"].lower()) + 1
            year = int(match["year"] or now.year)
            reset_time = reset_time.replace(year=year, month=month, day=int(match["day"]))
        elif reset_time <= now:
            reset_time += timedelta(days=1)
    except ValueError:  # invalid date or time
        return None
    return int(reset_time.timestamp() * 1000)


# --- One parser per output format --------------------------------------------------------------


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
        if info["status"] == "rejected" and info.get("resetsAt"):
            reader.record_error("usage limit", "limit", int(info["resetsAt"]) * 1000)
        return None
    if kind == "assistant":
        return _parse_claude_assistant_event(reader, event)
    if kind == "tool_call" and event.get("subtype") == "started":  # cursor
        ((tool, call),) = event["tool_call"].items()
        return reader.record_tool_call(tool, call.get("args") or {})
    if kind == "result":
        _parse_claude_result_event(reader, event)
    return None


def _parse_claude_system_event(reader: TranscriptReader, event: Event) -> str | None:
    if event.get("subtype") == "init":
        reader.update_summary(model=event.get("model"))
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
            activity = reader.record_tool_call(part["name"], part.get("input") or {})
        elif part["type"] == "text" and part["text"].strip():
            failed = event.get("error") or part["text"].startswith("[API Error")
            if failed:
                # Several events report the same limit, and only the first has the reset time.
                previous_error = reader.summary.error
                until = (
                    previous_error.until_ms
                    if previous_error and previous_error.kind == "limit"
                    else None
                )
                kind = _CLAUDE_ERRORS.get(str(event.get("error"))) or classify_error(part["text"])
                activity = reader.record_error(_strip_error_brackets(part["text"]), kind, until)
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


def _parse_claude_result_event(reader: TranscriptReader, event: Event) -> None:
    tokens_by_model = {
        name: _sum_tokens(
            usage,
            "inputTokens", "outputTokens", "cacheReadInputTokens", "cacheCreationInputTokens",
        )
        for name, usage in (event.get("modelUsage") or {}).items()
    }  # fmt: skip
    if tokens_by_model:  # covers the whole conversation, including subagents
        model = max(tokens_by_model, key=lambda name: tokens_by_model[name])
        reader.update_summary(tokens=sum(tokens_by_model.values()), model=model)
    if event.get("total_cost_usd") is not None:
        reader.update_summary(cost_microusd=_dollars_to_microusd(event["total_cost_usd"]))
    if event.get("is_error") and reader.summary.error is None:
        reader.record_error(event.get("result") or event.get("subtype"), None)


def _parse_codex_event(reader: TranscriptReader, event: Event) -> str | None:
    kind = event["type"]
    if kind == "thread.started":
        reader.record_session_id(event["thread_id"])
    elif kind == "turn.completed":
        reader.update_summary(tokens=_sum_tokens(event["usage"], "input_tokens", "output_tokens"))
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


def _parse_opencode_event(reader: TranscriptReader, event: Event) -> str | None:
    kind, part = event["type"], event.get("part") or {}
    reader.record_session_id(event["sessionID"])
    if kind == "tool_use":
        return reader.record_tool_call(part["tool"], part["state"].get("input") or {})
    if kind == "text":
        return reader.record_message(part["text"])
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
        return reader.record_tool_call(event["tool_name"], event.get("parameters") or {})
    elif kind == "message" and event["role"] == "assistant":
        return reader.record_message(event["content"])
    elif kind == "result":
        stats = event.get("stats") or {}
        models = stats.get("models") or {}
        if models and stats.get("total_tokens"):
            reader.update_summary(model=max(models, key=lambda name: models[name]["total_tokens"]))
            reader.record_unnamed_step_usage(stats["total_tokens"])
        if event.get("error"):
            return reader.record_error(_strip_error_brackets(event["error"]["message"]), None)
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
        return reader.record_tool_call(data["toolName"], tool_input or {})
    if kind == "assistant.message" and data["content"]:
        return reader.record_message(data["content"])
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


def _parse_aider_line(reader: TranscriptReader, text: str) -> None:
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
    reader.record_unnamed_step_usage(tokens, cost)


_EVENT_PARSERS: Mapping[str, Callable[[TranscriptReader, Event], str | None]] = {
    "acp": acp_events.parse_event,
    "claude": _parse_claude_event,
    "codex": _parse_codex_event,
    "copilot": _parse_copilot_event,
    "cursor": _parse_claude_event,
    "gemini": _parse_gemini_event,
    "opencode": _parse_opencode_event,
    "qwen": _parse_claude_event,
}


# --- Details that a client writes only to its home directory -----------------------------------

_SESSION_FILE_BYTES_MAX = 4 * 1024 * 1024
_SESSION_FILES: Mapping[str, tuple[str, str, str]] = {
    "codex": (
        ".codex/sessions",
        "{session}.jsonl",
        r'"type":"turn_context".*?"model":"(?P<model>[^"]+)"',
    ),
    "copilot": (
        ".copilot/session-state/{session}",
        "events.jsonl",
        r'usage_record".*?"inputTokens":(?P<read>\d+),"outputTokens":(?P<wrote>\d+)',
    ),
    "opencode": (
        ".local/share/opencode",
        "opencode.db",
        r'"modelID":"(?P<model>[^"]+)","providerID":"(?P<provider>[^"]+)"',
    ),
    "qwen": (".qwen/debug", "{session}.txt", r"\[RETRY\] .*?Error: (?P<trouble>.+)"),
}
"""For each client: a directory, a file name suffix, and a pattern for the file's content."""


def supplement_summary(
    summary: TranscriptSummary, client: str | None, home: str
) -> TranscriptSummary:
    """Add to `summary` what the client did not print but wrote to its home directory.

    That is its model, its token count, or the reason why its model did not respond.
    """
    file_spec = _SESSION_FILES.get(client or "")
    if file_spec is None or summary.session is None:
        return summary
    directory, suffix, pattern = (part.replace("{session}", summary.session) for part in file_spec)
    matches: list[dict[str, str]] = []
    for path in agent_home.list_files(home, directory, suffix):
        text = (agent_home.read_file_start(home, path, _SESSION_FILE_BYTES_MAX) or b"").decode(
            errors="replace"
        )
        matches += [match.groupdict() for match in re.finditer(pattern, text)]
    if not matches:
        return summary
    last = matches[-1]
    if "read" in last:
        tokens = sum(int(entry["read"]) + int(entry["wrote"]) for entry in matches)
        return msgspec.structs.replace(summary, tokens=tokens)
    if "model" in last:
        model = f"{last['provider']}/{last['model']}" if "provider" in last else last["model"]
        return msgspec.structs.replace(summary, model=sanitize_line(model, NAME_CHARS_MAX))
    if summary.error is None or summary.error.kind != "silent":
        return summary
    message = sanitize_line(last["trouble"], MESSAGE_CHARS_MAX)
    error = ClientFailure(kind=classify_error(message) or "silent", message=message)
    return msgspec.structs.replace(summary, last_message=message, error=error)
