"""What clients print while they work: what they do now, what it cost, what stops them.

Each known client prints one JSON object a line; their forms were recorded from the real programs
(tests/agents/transcripts). A line that is none, and all that other commands print, is plain text:
its end is kept as last words. What is read here was written by agents and their models: words
are cut to size and to what can be printed, and decide nothing but what the screen says and whether
a run is paused.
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
from waggle.base.clock import NAME_CHARS_MAX
from waggle.worktree import homes

LINE_BYTES_MAX = 8 * 1024 * 1024
"""A longer line is passed over: no client writes one that matters."""
BEHIND_BYTES_MAX = 4 * 1024 * 1024
"""What is printed faster than it can be read is passed over, but for so much of its end."""
LIVE_CHARS_MAX = 200
LAST_LINES = 5
WORDS_CHARS_MAX = 1000

Kind = Literal["limit", "login", "credit", "busy", "lost", "silent", "refused", "failed"]
"""What stops an agent: its usage limit, a missing or wrong login, money, an overloaded model, a
connection that breaks, a model that says nothing (who waits for it knows), one that declines; or
an error that is none of these."""

Event = Mapping[str, Any]


class ClientTrouble(Struct, frozen=True, kw_only=True):
    """Why a client cannot work."""

    kind: Kind
    words: str
    """The client's own sentence."""
    until_ms: int | None = None
    """When it goes on, where the client says so."""


class TranscriptSummary(Struct, frozen=True, kw_only=True):
    """What a client has said so far, of the whole conversation."""

    tokens: int | None = None
    """All that the models read and wrote, what came from their caches too."""
    cost_microusd: int | None = None
    model: str | None = None
    session: str | None = None
    """What `clients.launch` needs to continue this conversation."""
    last_words: str = ""
    trouble: ClientTrouble | None = None
    """What stands in its way now; gone when it works again."""


_BLANK = b" \t\r\n\v\f\0"
"""What a line may begin and end with; NUL stands where the disk has let a part of the output go."""
_SESSION = re.compile(r"\w[\w-]{0,127}")
_KINDS: Mapping[Kind, str] = {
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
"""How services' and clients' sentences tell what is the matter; the first that fits counts."""


def kind_of(words: str) -> Kind | None:
    """What a sentence complains of, or None where it says something else."""
    return next(
        (kind for kind, form in _KINDS.items() if re.search(form, words, re.IGNORECASE)), None
    )


def plain(text: object, limit: int = LIVE_CHARS_MAX) -> str:
    """A client's words as one line that can be printed, cut to size."""
    words = " ".join(str(text)[: limit * 4].split())
    shown = words
    if not words.isprintable():
        shown = "".join(letter if letter.isprintable() else "\ufffd" for letter in words)
    return shown if len(shown) <= limit else shown[: limit - 1] + "…"


class TranscriptReader:
    """Reads one client's output; `feed` may be handed any pieces."""

    def __init__(
        self,
        client: str | None,
        now: Callable[[], datetime],
        *,
        folder: str = "",
        before: TranscriptSummary | None = None,
    ) -> None:
        """Read what `client` prints; None for a command that is no known client.

        `now` gives the local time, for "try again at 11:25 AM"; `folder` is left out of paths;
        `before` is what was told before this conversation was resumed.
        """
        self._client = client
        self._read = _DIALECTS.get(client or "")
        self._now = now
        self._folder = folder.rstrip("/") + "/" if folder else ""
        self._rest = b""
        self._skipping = False
        self._lines: deque[str] = deque(maxlen=LAST_LINES)
        self._steps: dict[str, tuple[int, int | None]] = {}
        self.final_message = FinalMessage(client, has_events=self._read is not None)
        self.answered = False
        """Whether its model has."""
        self._before = before or TranscriptSummary()
        self.told = msgspec.structs.replace(self._before, last_words="", trouble=None)

    def feed(self, data: bytes) -> str | None:
        """Read what came; give what the client does now, if it said so."""
        live = None
        *lines, self._rest = (self._rest + data).split(b"\n")
        if self._skipping and lines:
            self._skipping = False
            del lines[0]
        self.final_message.add_lines(lines)
        if self._client is None:  # of plain text only the last lines count
            lines = [line for line in lines if line.strip(_BLANK)][-LAST_LINES:]
        for line in lines:
            live = self._line(line) or live
        if len(self._rest) > LINE_BYTES_MAX:
            self._rest, self._skipping = b"", True
        return live

    def catch_up(self, file: IO[bytes]) -> str | None:
        """Read what a client has printed since the last time; give what it does now."""
        live, end = None, os.fstat(file.fileno()).st_size
        if end - file.tell() > BEHIND_BYTES_MAX:
            file.seek(end - BEHIND_BYTES_MAX)
            self._rest, self._skipping = b"", True
        while (left := end - file.tell()) > 0 and (piece := file.read(min(left, 1 << 20))):
            live = self.feed(piece) or live
        return live

    def replay(self, log: str) -> None:
        """Read all that a client has printed so far."""
        with open(log, "rb") as file:
            while piece := file.read(1 << 20):
                self.feed(piece)

    def end(self, exit_status: int) -> TranscriptSummary:
        """Read what is left, after the client's end; a failure's last words may say why."""
        self.feed(b"\n")
        if exit_status and self.told.trouble is None:
            rows = self.told.last_words.splitlines()
            if kind := kind_of(self.told.last_words):
                until_ms = _until(plain(self.told.last_words, WORDS_CHARS_MAX), self._now())
                begin = max((n for n, row in enumerate(rows) if kind_of(row)), default=0)
                self.trouble("\n".join(rows[begin:]), kind, until_ms)  # not the way to it
        return self.told

    def _line(self, line: bytes) -> str | None:
        text = line.strip(_BLANK)
        if not text:
            return None
        if self._read is not None and text.startswith(b"{"):
            try:
                return self._read(self, msgspec.json.decode(text, type=dict[str, Any]))
            except (msgspec.MsgspecError, AttributeError, KeyError, TypeError, ValueError):
                pass  # no event of a known form: it is text like any other
        return self._text(text.decode(errors="replace"))

    def _text(self, text: str) -> str | None:
        """Take a line that is no event: the words of a plain command, or an aside of a client."""
        complaint = _COMPLAINT.search(text) if self._client else None
        if complaint:
            return self.trouble(next(filter(None, complaint.groups())), None)
        if self._client == "aider":
            _aider(self, text)
        self._lines.append(plain(text))
        if self._read is None or self.told.trouble is None:
            self.know(last_words="\n".join(self._lines))
        if self._read is not None or (self._client and self.told.tokens is None):
            return None  # an aside: nothing from its model
        return plain(text)

    # --- what the dialects say -------------------------------------------------------------

    def know(self, **news: str | int | ClientTrouble | None) -> None:
        """Take over what is new."""
        self.told = msgspec.structs.replace(self.told, **news)

    def talks_in(self, session: object) -> None:
        """Take over the conversation's id, unless it could pass as an option or a path."""
        if _SESSION.fullmatch(str(session)):
            self.know(session=str(session))

    def ends_with(self, words: object) -> None:
        """Take the client's last words, which others may have followed."""
        self.know(last_words=plain(words, WORDS_CHARS_MAX), trouble=None)

    def says(self, words: object) -> str:
        """Take the client's sentence as its last words so far."""
        self.answered = True
        self.final_message.add_message(str(words))
        self.ends_with(words)
        return plain(words)

    def does(self, tool: str, given: Mapping[str, Any]) -> str:
        """A call of a tool in plain words."""
        self.answered = True
        self.final_message.close_message()
        self.know(trouble=None)
        for names, verb, fields in _TOOLS:
            if tool.lower() in names:
                found = next((given[field] for field in fields if given.get(field)), "")
                what = " ".join(found) if isinstance(found, list) else str(found)
                return plain(f"{verb} {what.replace(self._folder, '') if self._folder else what}")
        return plain(f"uses {tool}")

    def trouble(self, words: object, kind: Kind | None, until_ms: int | None = None) -> str:
        """Take over why the client cannot work."""
        said = plain(words, WORDS_CHARS_MAX)
        kind = kind or kind_of(said) or "failed"
        if until_ms is None:
            until_ms = _until(said, self._now())
        self.know(last_words=said, trouble=ClientTrouble(kind=kind, words=said, until_ms=until_ms))
        return plain(said)

    def spent(self, step: str, tokens: int, microusd: int | None = None) -> None:
        """Add what one step took; a step that is told again counts once."""
        self._steps[step] = tokens, microusd
        costs = [cost for _, cost in self._steps.values() if cost is not None]
        if self._before.cost_microusd is not None:
            costs.append(self._before.cost_microusd)
        read = (self._before.tokens or 0) + sum(tokens for tokens, _ in self._steps.values())
        self.know(tokens=read, cost_microusd=sum(costs) if costs else None)

    def next_step(self, tokens: int, microusd: int | None = None) -> None:
        """Add what one more step took that has no name."""
        self.spent(f"step {len(self._steps) + 1}", tokens, microusd)


_TOOLS: tuple[tuple[frozenset[str], str, tuple[str, ...]], ...] = (
    (frozenset({"read", "read_file", "view", "readtoolcall"}), "reads",
     ("file_path", "filePath", "absolute_path", "path")),
    (frozenset({"edit", "write", "multiedit", "replace", "write_file", "str_replace", "create",
                "notebookedit", "apply_patch", "edittoolcall", "writetoolcall"}), "edits",
     ("file_path", "filePath", "absolute_path", "path")),
    (frozenset({"bash", "run_shell_command", "shell", "exec_command", "shelltoolcall"}), "runs",
     ("command", "cmd")),
    (frozenset({"grep", "glob", "grep_search", "search_file_content", "rg", "greptoolcall",
                "globtoolcall"}), "looks for", ("pattern", "query")),
    (frozenset({"task", "agent"}), "has a helper:", ("description", "prompt")),
    (frozenset({"webfetch", "web_fetch", "websearch", "google_web_search"}), "looks up",
     ("url", "query", "prompt")),
)  # fmt: skip
_COMPLAINT = re.compile(
    r'^(?:litellm\.\w+: )+(.+)|failed with status .*?"message":"([^"]+)"|error\.error="([^"]+)"'
)
"""How clients tell beside their events why they try again: aider, gemini, opencode."""
_CLOCK = re.compile(
    r"(?:again at|resets(?: at)?|until) (?:(?P<month>[A-Z][a-z]{2})\w* (?P<day>\d{1,2})\w*,?"
    r"(?: (?P<year>\d{4}))?,?(?: at)? )?(?P<hour>\d{1,2})(?::(?P<minute>\d{2}))? ?(?P<half>[ap]m)",
    re.IGNORECASE,
)
_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")


def _until(words: str, now: datetime) -> int | None:
    """Moment of "try again at 11:25 AM" or "... at Dec 19th, 2026 11:25 AM"."""
    found = _CLOCK.search(words)
    if found is None:
        return None
    hour = int(found["hour"]) % 12 + (12 if found["half"].lower() == "pm" else 0)
    try:
        then = now.replace(hour=hour, minute=int(found["minute"] or 0), second=0, microsecond=0)
        if found["month"]:
            month = _MONTHS.index(found["month"].lower()) + 1
            year = int(found["year"] or now.year)
            then = then.replace(year=year, month=month, day=int(found["day"]))
        elif then <= now:
            then += timedelta(days=1)
    except ValueError:  # no such day or hour
        return None
    return int(then.timestamp() * 1000)


# --- one function a dialect --------------------------------------------------------------------


def _tokens(usage: Mapping[str, Any], *names: str) -> int:
    return sum(int(usage.get(name) or 0) for name in names)


def _microusd(dollars: float) -> int:
    return round(dollars * 1_000_000)


def _unbracketed(words: str) -> str:
    """Words such as "[API Error: ...]" of gemini and qwen without its brackets."""
    return words.replace("]", "", 1)[1:] if words.startswith("[API Error") else words


def _claude(reader: TranscriptReader, event: Event) -> str | None:
    """Claude Code; qwen and cursor print the same, with less in it."""
    kind = event["type"]
    if event.get("session_id"):
        reader.talks_in(event["session_id"])
    if kind == "system":
        return _claude_system(reader, event)
    if kind == "rate_limit_event":
        info = event["rate_limit_info"]
        if info["status"] == "rejected" and info.get("resetsAt"):
            reader.trouble("usage limit", "limit", int(info["resetsAt"]) * 1000)
        return None
    if kind == "assistant":
        return _claude_says(reader, event)
    if kind == "tool_call" and event.get("subtype") == "started":  # cursor
        ((tool, call),) = event["tool_call"].items()
        return reader.does(tool, call.get("args") or {})
    if kind == "result":
        _claude_result(reader, event)
    return None


def _claude_system(reader: TranscriptReader, event: Event) -> str | None:
    if event.get("subtype") == "init":
        reader.know(model=event.get("model"))
    if event.get("subtype") != "api_retry":
        return None
    status, error = event.get("error_status"), str(event["error"]).replace("_", " ")
    why = f"{error} ({status})" if status else "no answer from the model"
    tries = f"{event['attempt']} of {event['max_retries']}"
    return reader.trouble(f"{why}, tries again: {tries}", kind_of(why) or "lost")


def _claude_says(reader: TranscriptReader, event: Event) -> str | None:
    message = event["message"]
    usage = message.get("usage") or {}
    if message.get("id") and usage:
        reader.spent(message["id"], _tokens(usage, *_CLAUDE_USAGE))
    live = None
    for part in message["content"]:
        if part["type"] == "tool_use":
            live = reader.does(part["name"], part.get("input") or {})
        elif part["type"] == "text" and part["text"].strip():
            failed = event.get("error") or part["text"].startswith("[API Error")
            if failed:
                # Several events tell of one limit, and only the first says until when.
                known = reader.told.trouble
                until = known.until_ms if known and known.kind == "limit" else None
                kind = _CLAUDE_ERRORS.get(str(event.get("error"))) or kind_of(part["text"])
                live = reader.trouble(_unbracketed(part["text"]), kind, until)
            else:
                live = reader.says(part["text"])
    return live


_CLAUDE_USAGE = (
    "input_tokens", "cache_creation_input_tokens", "cache_read_input_tokens", "output_tokens",
)  # fmt: skip
_CLAUDE_ERRORS: Mapping[str, Kind] = {
    "authentication_failed": "login",
    "billing_error": "credit",
    "rate_limit": "limit",
    "server_error": "busy",
}


def _claude_result(reader: TranscriptReader, event: Event) -> None:
    spent = {
        name: _tokens(
            usage,
            "inputTokens", "outputTokens", "cacheReadInputTokens", "cacheCreationInputTokens",
        )
        for name, usage in (event.get("modelUsage") or {}).items()
    }  # fmt: skip
    if spent:  # of the whole conversation, helpers too
        model = max(spent, key=lambda name: spent[name])
        reader.know(tokens=sum(spent.values()), model=model)
    if event.get("total_cost_usd") is not None:
        reader.know(cost_microusd=_microusd(event["total_cost_usd"]))
    if event.get("is_error") and reader.told.trouble is None:
        reader.trouble(event.get("result") or event.get("subtype"), None)


def _codex(reader: TranscriptReader, event: Event) -> str | None:
    kind = event["type"]
    if kind == "thread.started":
        reader.talks_in(event["thread_id"])
    elif kind == "turn.completed":
        reader.know(tokens=_tokens(event["usage"], "input_tokens", "output_tokens"))
    elif kind == "turn.failed":
        return reader.trouble(event["error"]["message"], None)
    elif kind == "error":
        return reader.trouble(event["message"], None)
    elif kind.startswith("item."):
        return _codex_item(reader, kind, event["item"])
    return None


def _codex_item(reader: TranscriptReader, kind: str, item: Event) -> str | None:
    what = item["type"]
    if what == "agent_message":
        return reader.says(item["text"])
    if kind != "item.started":
        return None
    if what == "command_execution":
        shell = re.fullmatch(r"\S*sh -l?c '(.*)'", item["command"], re.DOTALL)
        return reader.does("shell", {"command": shell[1] if shell else item["command"]})
    if what == "file_change":
        paths = ", ".join(change["path"] for change in item["changes"])
        return reader.does("edit", {"path": paths})
    return reader.does(str(item.get("tool") or item.get("query") or what.replace("_", " ")), {})


def _opencode(reader: TranscriptReader, event: Event) -> str | None:
    kind, part = event["type"], event.get("part") or {}
    reader.talks_in(event["sessionID"])
    if kind == "tool_use":
        return reader.does(part["tool"], part["state"].get("input") or {})
    if kind == "text":
        return reader.says(part["text"])
    if kind == "step_finish":
        tokens = part["tokens"]
        cache = tokens.get("cache") or {}
        total = _tokens(tokens, "input", "output", "reasoning") + _tokens(cache, "read", "write")
        reader.spent(part["id"], total, _microusd(part.get("cost") or 0))
    if kind == "error":
        error = event["error"]
        return reader.trouble((error.get("data") or {}).get("message") or error["name"], None)
    return None


def _gemini(reader: TranscriptReader, event: Event) -> str | None:
    kind = event["type"]
    if kind == "init":
        reader.talks_in(event["session_id"])
    elif kind == "tool_use":
        return reader.does(event["tool_name"], event.get("parameters") or {})
    elif kind == "message" and event["role"] == "assistant":
        return reader.says(event["content"])
    elif kind == "result":
        stats = event.get("stats") or {}
        models = stats.get("models") or {}
        if models and stats.get("total_tokens"):
            reader.know(model=max(models, key=lambda name: models[name]["total_tokens"]))
            reader.next_step(stats["total_tokens"])
        if event.get("error"):
            return reader.trouble(_unbracketed(event["error"]["message"]), None)
    return None


def _copilot(reader: TranscriptReader, event: Event) -> str | None:
    kind, data = event["type"], event.get("data") or {}
    if kind == "tool.execution_start":
        reader.know(model=data.get("model"))
        given = data.get("arguments")
        if isinstance(given, str):  # a patch
            given = {"path": ", ".join(re.findall(r"^\*\*\* \w+ File: (.+)$", given, re.MULTILINE))}
        return reader.does(data["toolName"], given or {})
    if kind == "assistant.message" and data["content"]:
        return reader.says(data["content"])
    if kind == "session.error":
        return reader.trouble(data["message"], None)
    if kind == "result":
        reader.talks_in(event["sessionId"])
    return None


_AIDER = re.compile(
    r"Model: (?P<model>\S+) with"
    r"|Tokens: (?P<sent>[\d.]+)(?P<k>k?) sent.*? (?P<got>[\d.]+)(?P<g>k?) received\."
    r"(?: Cost: \$(?P<cost>[\d.]+) message)?"
)


def _aider(reader: TranscriptReader, text: str) -> None:
    """Read what aider says of itself between its words; its conversation is its folder's."""
    found = _AIDER.match(text)
    if found is None:
        return
    if found["model"]:
        reader.know(model=found["model"])
        reader.talks_in("folder")
        return
    tokens = sum(
        round(float(found[number]) * (1000 if found[thousands] else 1))
        for number, thousands in (("sent", "k"), ("got", "g"))
    )
    cost = _microusd(float(found["cost"])) if found["cost"] else None
    reader.next_step(tokens, cost)


_DIALECTS: Mapping[str, Callable[[TranscriptReader, Event], str | None]] = {
    "acp": acp_events.read,
    "claude": _claude,
    "codex": _codex,
    "copilot": _copilot,
    "cursor": _claude,
    "gemini": _gemini,
    "opencode": _opencode,
    "qwen": _claude,
}


# --- what a client only notes at home ----------------------------------------------------------

_NOTED_BYTES_MAX = 4 * 1024 * 1024
_NOTES: Mapping[str, tuple[str, str, str]] = {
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
"""By client: a folder, how a file's name ends, and what stands there."""


def completed(told: TranscriptSummary, client: str | None, home: str) -> TranscriptSummary:
    """Add what a client did not print but noted in its run's home folder.

    That is its model, its tokens, or why its model was silent.
    """
    notes = _NOTES.get(client or "")
    if notes is None or told.session is None:
        return told
    folder, end, form = (part.replace("{session}", told.session) for part in notes)
    found: list[dict[str, str]] = []
    for place in homes.places(home, folder, end):
        text = (homes.beginning(home, place, _NOTED_BYTES_MAX) or b"").decode(errors="replace")
        found += [match.groupdict() for match in re.finditer(form, text)]
    if not found:
        return told
    last = found[-1]
    if "read" in last:
        tokens = sum(int(one["read"]) + int(one["wrote"]) for one in found)
        return msgspec.structs.replace(told, tokens=tokens)
    if "model" in last:
        model = f"{last['provider']}/{last['model']}" if "provider" in last else last["model"]
        return msgspec.structs.replace(told, model=plain(model, NAME_CHARS_MAX))
    if told.trouble is None or told.trouble.kind != "silent":
        return told
    words = plain(last["trouble"], WORDS_CHARS_MAX)
    trouble = ClientTrouble(kind=kind_of(words) or "silent", words=words)
    return msgspec.structs.replace(told, last_words=words, trouble=trouble)
