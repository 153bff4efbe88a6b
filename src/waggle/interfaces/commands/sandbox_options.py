"""The options of the commands that run programs in a sandbox."""

from __future__ import annotations

from typing import Annotated

from waggle.base.shared_types import SECONDS_MAX, SandboxChoice
from waggle.interfaces.commands.operation import opt

AGENT_HELP = (
    "a client, [NAME=]CLIENT:MODEL [OPTIONS], anthropic:MODEL, google:MODEL, ollama:MODEL, "
    "openai:MODEL, openrouter:MODEL, a command line or acp:COMMAND"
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
        "pause a client whose model gives no response, or only errors, for this many seconds; "
        "the default does not apply to endpoints",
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
EnvOpt = Annotated[tuple[str, ...], opt("pass an environment variable to agents and tests", "NAME")]
PortOpt = Annotated[
    tuple[int, ...],
    opt("let tests connect to a local port, such as a database's", "N", minimum=1, maximum=65535),
]
NetworkOpt = Annotated[
    tuple[str, ...],
    opt(
        "limit agents to their model, package registries and this host (`defaults`: no host)",
        "HOST",
    ),
]
SandboxOpt = Annotated[
    SandboxChoice | None,
    opt("the sandbox backend; container relies on the container around waggle (default: auto)"),
]
NoSandboxOpt = Annotated[
    bool, opt("disable the sandbox (agents and tests get your full permissions)")
]
