"""One run of Claude Code, whose scripted model makes the tool calls that the caller dictates."""

from __future__ import annotations

import json
import subprocess
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from msgspec import Struct

from bench.clients.model import ScriptedModel
from bench.clients.script import Conversation, Reply
from bench.clients.settings import configure_clients

TURN_TIMEOUT_S = 300
_ARGV = (
    *("claude", "-p", "Update the notes."),
    *("--output-format", "stream-json", "--verbose", "--dangerously-skip-permissions"),
)
_FINAL_REPLY = Reply(text="Done.")


class ToolResult(Struct, frozen=True):
    """What the client reported about a tool call."""

    text: str
    is_error: bool


class ReplyList:
    """The model's script. A request waits until its reply was added, as if the model thought."""

    def __init__(self) -> None:
        self._replies: list[Reply] = []
        self._added = threading.Condition()

    def add(self, reply: Reply) -> None:
        """Add the reply to the next request."""
        with self._added:
            self._replies.append(reply)
            self._added.notify_all()

    def __call__(self, conversation: Conversation) -> Reply:
        """Wait for the reply that follows the tool results in `conversation`, and return it."""
        if not conversation.tools:  # the client only asks for a title
            return _FINAL_REPLY
        step = conversation.results
        with self._added:
            if self._added.wait_for(lambda: step < len(self._replies), TURN_TIMEOUT_S):
                return self._replies[step]
        return _FINAL_REPLY


class RunningClient:
    """A client that is waiting for its model's next reply."""

    def __init__(self, replies: ReplyList, output: Iterator[str]) -> None:
        self._replies = replies
        self._output = output

    def call_tool(self, tool: str, arguments: Mapping[str, str]) -> ToolResult:
        """Have the model call `tool`. Raise `RuntimeError` if the client ends without a result."""
        self._replies.add(Reply(tool=tool, arguments=arguments))
        line = ""
        for line in self._output:
            event = json.loads(line)
            if event["type"] != "user":
                continue
            for part in event["message"]["content"]:
                if isinstance(part, dict) and part["type"] == "tool_result":
                    return ToolResult(str(part["content"]), bool(part.get("is_error")))
        raise RuntimeError(f"Claude Code ended before the result of {tool}: {line[-2000:]}")


@contextmanager
def run_client(programs: Path, home: Path, directory: Path) -> Iterator[RunningClient]:
    """Start the Claude Code from `programs` in `directory`, and let it finish afterwards."""
    replies = ReplyList()
    with ScriptedModel(replies) as model:
        environ = configure_clients(home, model.get_scenario_url("repair"))
        environ.update(PATH=f"{programs}:/usr/bin:/bin", IS_SANDBOX="1")
        with subprocess.Popen(
            _ARGV,
            cwd=directory,
            env=environ,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
        ) as process:
            assert process.stdout is not None
            watchdog = threading.Timer(TURN_TIMEOUT_S, process.kill)
            watchdog.start()
            try:
                yield RunningClient(replies, process.stdout)
            finally:
                replies.add(_FINAL_REPLY)
                process.stdout.read()
                watchdog.cancel()
