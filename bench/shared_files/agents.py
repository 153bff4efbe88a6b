"""Claude Code on a scripted model that reads the file, waits, and writes it.

Writes are recorded from the client's own report, so one that the client refused is not counted.
"""

from __future__ import annotations

import json
import re
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from bench.clients.script import Conversation, Reply
from bench.shared_files.notes import EditRecord, pick_line, revise_line, rewrite_text

ACTION_WEIGHTS: Mapping[str, int] = {"edit": 4, "write": 4, "shell": 2, "append": 2}
"""Edits use the client's own tools or a shell, which does not check if the file has changed."""
THINK_TIME_S = (1.0, 12.0)
TURN_TIMEOUT_S = 300
_NUMBERED_LINES = re.compile(r"(?:^ *\d+\t.*\n?)+", re.MULTILINE)
_TRIES = 4
FILE = "MEMORY.md"


class Script:
    """The model's behavior in each turn. The prompt names the kind of turn."""

    def __init__(self, account: EditRecord) -> None:
        self.account = account

    def __call__(self, conversation: Conversation) -> Reply:
        """Read and write the file, and read it again if another writer came first."""
        match = re.search(r"turn (\w+) of (/\S+)", conversation.text)
        if match is None or not conversation.tools:
            return Reply(text="Done.")
        kind, path = match.groups()
        if conversation.results == 0:
            return Reply(tool="Read", arguments={"file_path": path})
        refused = conversation.text.rfind("modified since read")
        reads = [*_NUMBERED_LINES.finditer(conversation.text)]
        if conversation.results % 2 == 0:
            if reads and refused > reads[-1].start() and conversation.results < 2 * _TRIES:
                return Reply(tool="Read", arguments={"file_path": path})
            return Reply(text="Done.")
        if not reads:
            return Reply(text="There is nothing to read.")
        time.sleep(self.account.random.uniform(*THINK_TIME_S))
        return self._build_write_reply(kind, path, strip_line_numbers(reads[-1][0]))

    def _build_write_reply(self, kind: str, path: str, text: str) -> Reply:
        if kind == "edit":
            old = pick_line(self.account.random, text)
            new = f"{revise_line(self.account, old)}\n{self.account.create_line()}"
            arguments = {"file_path": path, "old_string": old, "new_string": new}
            return Reply(tool="Edit", arguments=arguments)
        if kind == "write":
            content = rewrite_text(self.account, text)
            return Reply(tool="Write", arguments={"file_path": path, "content": content})
        if kind == "append":
            command = f"echo '{self.account.create_line()}' >> {path}"
        else:
            command = f"cat > {path} <<'END'\n{rewrite_text(self.account, text)}END"
        return Reply(tool="Bash", arguments={"command": command, "description": "write it down"})


def strip_line_numbers(numbered: str) -> str:
    """Return a text without the line numbers that the client added."""
    return "\n".join(line.partition("\t")[2] for line in numbered.rstrip("\n").split("\n"))


def run_turn(account: EditRecord, writer: str, directory: Path, environ: Mapping[str, str]) -> None:
    """Run one turn of an agent and record what it wrote."""
    (kind,) = account.random.choices([*ACTION_WEIGHTS], [*ACTION_WEIGHTS.values()])
    argv = ("claude", "-p", "--output-format", "stream-json", "--verbose")
    result = subprocess.run(
        (*argv, "--dangerously-skip-permissions"),
        input=f"turn {kind} of {directory / FILE}",
        cwd=directory,
        env=environ,
        capture_output=True,
        text=True,
        check=False,
        timeout=TURN_TIMEOUT_S,
    )
    last_read, tool_calls = "", dict[str, dict[str, Any]]()
    for event in map(json.loads, result.stdout.splitlines()):
        content = event["message"]["content"] if event["type"] in {"assistant", "user"} else ()
        for part in content:
            if isinstance(part, str):
                continue
            if part["type"] == "tool_use":
                tool_calls[part["id"]] = {"tool": part["name"], **part["input"]}
            elif part["type"] == "tool_result" and not part.get("is_error"):
                last_read = _record_tool_result(
                    account,
                    writer,
                    last_read,
                    tool_calls[part["tool_use_id"]],
                    str(part["content"]),
                )
    if not last_read:
        raise RuntimeError(f"{writer} read nothing: {result.stdout[-2000:]}{result.stderr[-2000:]}")


def _record_tool_result(
    account: EditRecord, writer: str, last_read: str, tool_call: Mapping[str, str], result: str
) -> str:
    """Record what a tool wrote, and return the text that the agent last read."""
    tool = tool_call["tool"]
    if tool == "Read":
        return strip_line_numbers(result)
    if tool == "Edit":
        account.record_edit(writer, tool_call["old_string"], tool_call["new_string"])
    elif tool == "Write":
        account.record_edit(writer, last_read, tool_call["content"])
    elif ">>" in tool_call["command"]:
        account.record_edit(writer, "", tool_call["command"])
    else:
        account.record_edit(writer, last_read, tool_call["command"])
    return last_read
