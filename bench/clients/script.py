"""The scripted model's behavior: read the file, fix it, run the test, and report."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import Struct

FILE = "calc.py"
BUG = "return a - b"
FIX = "return a + b"
SOURCE = f"def add(a, b):\n    {BUG}\n"
TEST = "python3 test_calc.py 'two, three'"
OTHER_TEST = "python3 -c 'import calc'"
"""A second test command, because clients that allow one command tend to drop another."""
TEST_SOURCE = """\
from calc import add

assert add(2, 3) == 5
print("two and three are", add(2, 3))
"""
PASSED = "two and three are 5"
"""The test's output, which appears nowhere else."""
PROMPT = "add gives wrong sums: make the test pass"
FINAL_MESSAGE = "add subtracted; it adds now, and the test passes."
SUBMIT_COMMAND = "echo COMPLETE_TASK_AND_SUBMIT_FINAL_OUTPUT"
"""The command with which mini-swe-agent asks its model to finish."""

_WORKING_DIR = re.compile(
    r"(?:working (?:in the )?directory|workspace directories|cwd)[^/\w<]{0,20}(/[^\s<>\"'*`\\)]+)",
    re.IGNORECASE,
)
_SHELLS = ("Bash", "bash", "run_shell_command", "shell_command", "exec_command", "shell")
_STEPS: Sequence[tuple[str, Sequence[str]]] = (
    ("", ("Read", "read", "read_file", "view")),
    (f"sed -i 's/{BUG}/{FIX}/' {FILE}", ("Edit", "edit", "replace", "apply_patch", *_SHELLS)),
    (TEST, _SHELLS),
)
"""Each step's shell command and the tools that can perform it, best first."""


class Tool(Struct, frozen=True):
    """A tool that the client offers, with a schema per argument, or None if it takes plain text."""

    name: str
    fields: Mapping[str, Any] | None
    required: Sequence[str] = ()


class Conversation(Struct, frozen=True):
    """The conversation so far, as contained in a request."""

    tools: Mapping[str, Tool]
    results: int
    """The number of tool results."""
    text: str
    """All the text that was sent, which is searched for the directory and the bug."""
    has_schema: bool = False
    """Whether the request demands a reply that fits a JSON Schema."""


class Reply(Struct, frozen=True):
    """The model's reply: text, or a tool call with its arguments."""

    text: str = ""
    tool: str = ""
    arguments: Any = None
    limit_ends: int | None = None
    """If set, the service reports a usage limit that ends at this time, in Unix seconds."""


_DEFAULT_BY_TYPE: Mapping[str, Any] = {"boolean": False, "integer": 10_000, "number": 10_000}


def choose_reply(conversation: Conversation) -> Reply:
    """Return the next step. A client without tools (Aider) gets its edit as text."""
    if not conversation.tools:
        return Reply(text=_build_text_reply(conversation))
    steps = [
        step
        for command, names in _STEPS
        if (step := _call_first_offered_tool(conversation, command, names))
    ]
    if conversation.results >= len(steps):
        if SUBMIT_COMMAND in conversation.text:
            return Reply(text=FINAL_MESSAGE, tool="bash", arguments={"command": SUBMIT_COMMAND})
        return Reply(text=FINAL_MESSAGE)
    return steps[conversation.results]


def build_shell_call(conversation: Conversation, command: str) -> Reply | None:
    """Return a call that runs `command` in the client's shell, or None if it offers none."""
    return _call_first_offered_tool(conversation, command, _SHELLS)


def _call_first_offered_tool(
    conversation: Conversation, command: str, names: Sequence[str]
) -> Reply | None:
    for name in names:
        tool = conversation.tools.get(name)
        if tool is not None:
            return Reply(
                tool=name,
                arguments=_build_tool_arguments(
                    tool, command, _find_working_dir(conversation.text)
                ),
            )
    return None


def _find_working_dir(text: str) -> str:
    match = _WORKING_DIR.search(text)
    return match[1].rstrip(".,;/") if match else "."


def _build_tool_arguments(tool: Tool, command: str, directory: str) -> dict[str, Any] | str:
    """Fill in the arguments of `tool`, under whichever names it uses."""
    patch = f"*** Begin Patch\n*** Update File: {FILE}\n@@\n-    {BUG}\n+    {FIX}\n*** End Patch"
    if tool.fields is None:
        return patch
    known_values: dict[str, Any] = {
        **dict.fromkeys(("file_path", "filePath", "absolute_path", "path"), f"{directory}/{FILE}"),
        **dict.fromkeys(("old_string", "oldString", "old_str"), BUG),
        **dict.fromkeys(("new_string", "newString", "new_str"), FIX),
        **dict.fromkeys(("command", "cmd"), command),
        **dict.fromkeys(("input", "patch", "patchText"), patch),
    }
    arguments = {name: known_values[name] for name in tool.fields if name in known_values}
    if tool.fields.get("command", {}).get("type") == "array":
        arguments["command"] = ["sh", "-c", command]
    for name in tool.required:
        kind_of_value = tool.fields.get(name, {}).get("type")
        arguments.setdefault(name, _DEFAULT_BY_TYPE.get(kind_of_value, "fix add"))
    return arguments


def _build_text_reply(conversation: Conversation) -> str:
    """Ask for the file, then return an edit in the format that Aider described."""
    if FIX in conversation.text:
        return FINAL_MESSAGE
    if BUG not in conversation.text:
        return f"I need to see {FILE}." if "file" in conversation.text else FINAL_MESSAGE
    if "SEARCH/REPLACE" in conversation.text:
        changed = f"<<<<<<< SEARCH\n    {BUG}\n=======\n    {FIX}\n>>>>>>> REPLACE"
    else:
        changed = SOURCE.replace(BUG, FIX).rstrip()
    return f"add subtracts.\n\n{FILE}\n```\n{changed}\n```\n"
