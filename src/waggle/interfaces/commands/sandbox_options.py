"""The options of the commands that run programs in a sandbox."""

from __future__ import annotations

from typing import Annotated

from waggle.base.shared_types import SECONDS_MAX, SandboxChoice
from waggle.interfaces.commands.operation import opt

AGENT_HELP = (
    "a coding client's name (see `waggle race --list-agents`), "
    "[NAME=]CLIENT:MODEL [OPTIONS], anthropic:MODEL, "
    "google:MODEL, ollama:MODEL, openai:MODEL, openrouter:MODEL, a command line or acp:COMMAND"
)
TimeoutOpt = Annotated[
    float | None,
    opt(
        "timeout in seconds per agent and test run (default: from .waggle.toml, or 3600 for "
        "agents and 900 for tests)",
        "S",
        minimum=0.001,
        maximum=SECONDS_MAX,
    ),
]
SilenceTimeoutOpt = Annotated[
    float,
    opt(
        "pause a coding client if its model gives no response, or only errors, "
        "for this many seconds; for a model that waggle calls directly, such as openai:MODEL, "
        "this applies only if you set it",
        "S",
        minimum=0.001,
        maximum=SECONDS_MAX,
    ),
]
WritableOpt = Annotated[
    tuple[str, ...], opt("give agents and tests read-write access to a path", "PATH")
]
ReadableOpt = Annotated[
    tuple[str, ...], opt("give agents and tests read-only access to a path", "PATH")
]
EnvOpt = Annotated[
    tuple[str, ...],
    opt(
        "give agents and tests the real value of a variable from your shell or a .env file", "NAME"
    ),
]
PortOpt = Annotated[
    tuple[int, ...],
    opt(
        "let agents and tests connect to a local port, such as a database's",
        "N",
        minimum=1,
        maximum=65535,
    ),
]
NetworkOpt = Annotated[
    tuple[str, ...],
    opt(
        "let agents and the setup command reach this host, besides their model, your MCP servers "
        "and package registries; `any` allows every host",
        "HOST",
    ),
]
SandboxOpt = Annotated[
    SandboxChoice | None,
    opt(
        "the kind of sandbox to use; choose container if waggle itself runs in a container that "
        "should serve as the sandbox (default: auto)"
    ),
]
NoSandboxOpt = Annotated[
    bool,
    opt("disable the sandbox (agents and tests get your full permissions and network)"),
]
