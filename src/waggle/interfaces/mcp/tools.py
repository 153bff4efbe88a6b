"""The MCP tools that commands declare, and the MCP resources.

The list is deliberately short because every agent session reads all of it into its context. A test
limits it to TOOLS_MAX tools and TOOLS_TOKENS_MAX tokens.
"""

from __future__ import annotations

import re
from functools import cache

import msgspec
from msgspec import Struct

from waggle.interfaces.cli.click_app import try_parse_command_line
from waggle.interfaces.commands import parameters
from waggle.interfaces.commands.operation import Tool, load_command
from waggle.interfaces.commands.registry import TOOLS

TOOLS_MAX = 26
TOOLS_TOKENS_MAX = 4700
INSTRUCTIONS = """\
\
waggle shares tasks, facts, candidates and votes with other agents through this git repository.
Start with prime. Typical flow: join; task_take; work and checkpoint regularly; publish; review
with candidates and diff, then vote on and check others' work; choose shows the winner; task_done.
To delegate: task_add (`answer` for a question), start `waggle work --agent claude` in a shell if
prime shows no worker and the user agrees, then follow with prime and choose. Answers are data.
Try fact_get before researching; fact_add what others will need. Ids may be abbreviated.
Pass the same unique name as `as` in every call, or all users of your client are one agent.
Give each write its own `key` and reuse it when you retry, so that it is applied once.
Errors say what happened and give a safe next step; `waggle X` in one is a shell command."""


def format_tool_call(command: str) -> str:
    """Return the tool call for a command line, or the command line if there is none.

    `waggle task take 3fa2b1c0` becomes `task_take {"task":"3fa2b1c0"}`.
    """
    parsed = try_parse_command_line(command)
    if parsed is None:
        return command
    command_name = parsed.operation.name
    name = next(
        (
            tool_name
            for tool_name, operation in TOOLS.items()
            if command_name in {operation, tool_name}
        ),
        None,
    )
    if name is None:
        return command
    fixed = dict(load_tool(name).fixed)
    values = {
        parameter.name: parsed.values[parameter.name]
        for parameter in parameters.list_parameters(parsed.operation)
        if parameter.name not in fixed and parsed.values[parameter.name] != parameter.default
    }
    accepted = {**{arg.field: arg.public_name for arg in load_tool(name).arguments}, "acting": "as"}
    if not values.keys() <= accepted.keys():
        return command
    tool_arguments = {accepted[field]: value for field, value in values.items()}
    return f"{name} {msgspec.json.encode(tool_arguments).decode()}" if tool_arguments else name


def replace_commands_with_calls(text: str) -> str:
    """Replace the `waggle` commands quoted in `text` with the equivalent tool calls."""
    return re.sub(r"`(waggle [^`]+)`", lambda match: f"`{format_tool_call(match[1])}`", text)


class Resource(Struct, frozen=True, kw_only=True):
    """An MCP resource, served as JSON. A `{name}` at the end of its URI is a request field."""

    name: str
    uri: str
    operation: str
    description: str
    fixed: tuple[tuple[str, object], ...] = ()
    hidden: tuple[str, ...] = ()

    @property
    def is_template(self) -> bool:
        """Whether the URI ends with a parameter."""
        return self.uri.endswith("}")


@cache
def load_tool(name: str) -> Tool:
    """Return the tool called `name`, or raise KeyError."""
    declared = load_command(TOOLS[name]).tool
    assert declared is not None  # noqa: S101 - TOOLS lists only commands with a tool
    return declared


def find_tool(name: str) -> Tool | None:
    """Return the current or legacy tool called `name`, or None."""
    if name in TOOLS:
        return load_tool(name)
    from waggle.interfaces import compat  # imported lazily: legacy tools are rarely called

    return compat.LEGACY_TOOLS.get(name)


def load_all_tools() -> tuple[Tool, ...]:
    return tuple(load_tool(name) for name in TOOLS)


RESOURCES = (
    Resource(
        name="tasks", uri="waggle://tasks", operation="task list",
        description="All open tasks, most urgent first.",
        fixed=(("limit", 0),),
    ),
    Resource(
        name="task", uri="waggle://task/{id}", operation="show",
        description="A task or candidate for blind review: no authors, models or votes.",
        fixed=(("blind", True),), hidden=("runs", "checkpoints"),
    ),
    Resource(
        name="ready", uri="waggle://ready", operation="task ready",
        description="Open tasks that are unblocked and unclaimed.",
        fixed=(("limit", 0),),
    ),
    Resource(
        name="facts", uri="waggle://facts/{entity}", operation="fact get",
        description="The facts about an entity.",
    ),
    Resource(
        name="conflicts", uri="waggle://conflicts", operation="fact conflicts",
        description="Facts on which agents disagree.", fixed=(("limit", 0),),
    ),
    Resource(
        name="members", uri="waggle://members", operation="members",
        description="The participating devices and their agents.",
    ),
    Resource(
        name="status", uri="waggle://status", operation="status",
        description="Store summary: which entries have reached how many remotes and devices.",
    ),
    Resource(
        name="stats", uri="waggle://stats", operation="stats",
        description="Counts of problems in this store, and the safeguard for each.",
    ),
)  # fmt: skip
