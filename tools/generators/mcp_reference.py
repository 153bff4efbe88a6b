"""Generates the MCP reference from the tool and resource declarations."""

from __future__ import annotations

from tools.generators.markdown import format_table

from waggle.interfaces.commands.registry import LONG
from waggle.interfaces.mcp.tools import RESOURCES, TOOLS_TOKENS_MAX, load_all_tools

_PAGE = """\
# MCP server

Written by `make generate` from the command declarations; do not edit.

`waggle mcp` is a Model Context Protocol server on standard input and output. Its tools are the
CLI's commands, so both give the same results and the same errors.

```json
{{"mcpServers": {{"waggle": {{"command": "waggle", "args": ["mcp", "--as", "ann"]}}}}}}
```

Start it in the repository or in the agent's own worktree, because candidates are published from
that directory. Its tools work once `waggle init` has run there.

**Identity:** the agent's name comes from `--as`, which no call can override, then from `as` in the
call, then from `WAGGLE_AGENT`, and finally from the client's own name. All sessions of a client
share that name, so agents that work in parallel should pass `as`.

**Idempotency keys:** every write takes a `key`. A call that is repeated with the same key runs once
and returns the first result, so it is safe to retry after a lost response.

**Blind review:** `candidates`, `diff` and a task's resource hide authors, models and votes.
`choose` shows them, so vote before you call it, and set `blind` on the vote to record that you did.

**Questions:** `task_add` takes the options of a [question](answer-rules.md),
but `schema` must be the JSON Schema itself, as a string. Each agent then calls `task_take`,
`publish` with `text`, and `task_done`, which ends only its attempt and says what the question still
needs. `choose` shows the chosen answer.

**Commands:** `check` runs only the tests and checks of this device's tasks, unless you set
[`mcp_commands`](configuration.md#device-settings).

## Tools

The server describes each tool and its arguments to your client, in at most {tokens:,} tokens
(o200k_base) for all {tool_count}:

{tools}

A result is returned both as text and as structured content that follows the tool's output schema.
Empty fields are omitted, and text beyond 20,000 characters is truncated with a notice.
Notices follow the text, and are in the field `notices`.

Most calls run one at a time, and finish once they have started, even if they are cancelled. The
long-running tools ({long_tools}) run concurrently with other calls and stop when they are
cancelled. A client that requests progress is notified at least every 20 seconds.

## Resources

Resources are read-only JSON documents.

{resources}

## Errors

A failed call, including one with an unknown or invalid argument, has `isError` and the message as
text. Its structured content has the [usual `error` object](errors.md#error-format), whose `next`
names tools, except that `waggle X` means a shell command.

Other failures, such as an unknown tool or a message that exceeds a [limit](limits.md#messages), are
standard JSON-RPC errors, after which the server keeps serving. Those for a tool or resource have
the same fields in `data`. In a race, a line longer than 1 MiB closes that agent's connection.

When the client closes standard input, or on SIGTERM, the server stops its tests and exits.
"""


def generate_mcp_reference() -> str:
    """Return docs/reference/mcp.md."""
    tools = [f"`{tool.name}`" for tool in load_all_tools()]
    resources = [(f"`{resource.uri}`", resource.description) for resource in RESOURCES]
    return _PAGE.format(
        tool_count=len(tools),
        tokens=TOOLS_TOKENS_MAX,
        long_tools=", ".join(f"`{name}`" for name in sorted(LONG)),
        tools=", ".join(tools),
        resources=format_table(("URI", "Description"), resources),
    )
