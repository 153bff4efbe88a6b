"""Agents that use the Agent Client Protocol (ACP): the tested ones, and how to start one."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Sequence

from waggle.isolation.clients import CLIENTS
from waggle.isolation.clients.output import acp_events
from waggle.isolation.clients.output.transcript_parser import OutputFormat

PREFIX = "acp:"
"""The prefix that marks a command as an ACP agent."""
_ACP_CLIENT_DIR = os.path.abspath(os.path.join(__file__, "..", "acp_client"))
_PACKAGE_RUNNERS = frozenset({"npx", "uvx", "bunx"})
AGENTS = tuple(client.acp for client in CLIENTS if client.acp)
"""The agents that were tested with a scripted model; see bench/clients/README.md."""
COMMANDS = frozenset(agent.command for agent in AGENTS)
OUTPUT_FORMAT = OutputFormat(
    parse_event=acp_events.apply_event_to_reader,
    retry_pattern="|".join(client.output.retry_pattern for client in CLIENTS if client.acp),
    fatal_pattern="|".join(client.output.fatal_pattern for client in CLIENTS if client.acp),
)
"""The events of `acp_client`, and the notices of whichever client is behind it."""


def get_package_name(argv: Sequence[str]) -> str | None:
    """Return the package that a command such as `npx -y @scope/name@1.2` runs.

    The scope and the version are removed. Return None if `argv` does not start a package runner.
    """
    if os.path.basename(argv[0]) not in _PACKAGE_RUNNERS:
        return None
    package_spec = next((argument for argument in argv[1:] if not argument.startswith("-")), "")
    return re.sub(r"(?<=.)[@=].*", "", package_spec.rpartition("/")[2]) or None


def build_acp_command(
    argv: Sequence[str],
    *,
    sandboxed: bool,
    allowed_commands: Sequence[str],
    allowed_prefixes: Sequence[str] = (),
    session: str | None,
) -> tuple[str, ...]:
    """Return the command line that sends a prompt to the ACP agent `argv`.

    `allowed_commands` may run even without a sandbox, and so may `allowed_prefixes` with further
    arguments. `session` is a conversation to resume.
    """
    client_argv = [os.path.realpath(sys.executable), "-I", "-S", _ACP_CLIENT_DIR]
    client_argv += [
        f"--quirk={agent.reported_name}:{kind}:{value}"
        for agent in AGENTS
        for kind, value in agent.quirks.items()
    ]
    if sandboxed:
        client_argv.append("--free")
    else:
        client_argv += [f"--allow-prefix={prefix}" for prefix in allowed_prefixes]
        client_argv += [f"--allow={command}" for command in allowed_commands]
    client_argv += [f"--session={session}"] if session else []
    return (*client_argv, "--", *argv)
