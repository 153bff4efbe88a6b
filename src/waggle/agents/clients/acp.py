"""Agents that use the Agent Client Protocol (ACP): the tested ones, and how to start one."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Mapping, Sequence

from msgspec import Struct

from waggle.utils.process import STOPS_CHILDREN_ENV

PREFIX = "acp:"
"""The prefix that marks a command as an ACP agent."""
_ACP_CLIENT_DIR = os.path.abspath(os.path.join(__file__, "..", "..", "acp_client"))
_PACKAGE_RUNNERS = frozenset({"npx", "uvx", "bunx"})
_CLIENT_BY_ADAPTER = {
    "claude-agent-acp": "claude",
    "claude-code-acp": "claude",
    "codex-acp": "codex",
}
"""The client whose settings, login and API keys each adapter uses."""


class AcpAgent(Struct, frozen=True):
    """An ACP agent that was tested with a scripted model; see docs/benchmarks/clients.md."""

    command: str
    install: str
    source: str


AGENTS: tuple[AcpAgent, ...] = (
    AcpAgent(
        "claude-agent-acp",
        "npm install -g @agentclientprotocol/claude-agent-acp",
        "https://github.com/agentclientprotocol/claude-agent-acp",
    ),
    AcpAgent(
        "codex-acp",
        "npm install -g @agentclientprotocol/codex-acp",
        "https://github.com/agentclientprotocol/codex-acp",
    ),
    AcpAgent(
        "copilot --acp",
        "npm install -g @github/copilot",
        "https://github.com/features/copilot",
    ),
    AcpAgent(
        "gemini --acp",
        "npm install -g @google/gemini-cli",
        "https://github.com/google-gemini/gemini-cli",
    ),
    AcpAgent(
        "opencode acp",
        "npm install -g opencode-ai",
        "https://github.com/sst/opencode",
    ),
    AcpAgent(
        "qwen --acp",
        "npm install -g @qwen-code/qwen-code",
        "https://github.com/QwenLM/qwen-code",
    ),
)

COMMANDS = frozenset(agent.command for agent in AGENTS)


def get_package_name(argv: Sequence[str]) -> str | None:
    """Return the package that a command such as `npx -y @scope/name@1.2` runs.

    The scope and the version are removed. Return None if `argv` does not start a package runner.
    """
    if os.path.basename(argv[0]) not in _PACKAGE_RUNNERS:
        return None
    package_spec = next((argument for argument in argv[1:] if not argument.startswith("-")), "")
    return re.sub(r"(?<=.)[@=].*", "", package_spec.rpartition("/")[2]) or None


def get_adapted_client(program: str) -> str:
    """Return the client that the adapter `program` runs, or `program` if it is not an adapter."""
    return _CLIENT_BY_ADAPTER.get(program, program)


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
    if sandboxed:
        client_argv.append("--free")
    else:
        client_argv += [f"--allow-prefix={prefix}" for prefix in allowed_prefixes]
        client_argv += [f"--allow={command}" for command in allowed_commands]
    client_argv += [f"--session={session}"] if session else []
    return (*client_argv, "--", *argv)


def build_acp_env(client: str | None) -> Mapping[str, str]:
    """Return the extra environment variables that `acp_client` and its agent need."""
    trust_env = {"GEMINI_CLI_TRUST_WORKSPACE": "true"} if client == "gemini" else {}
    return {STOPS_CHILDREN_ENV: "1", **trust_env}
