"""The clients and versions that are tested, and their installation from package registries."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from msgspec import Struct

from waggle.agents.acp import AGENTS, PREFIX
from waggle.isolation.clients import CLIENTS_BY_NAME


class Package(Struct, frozen=True):
    """The registry package of a client or of its ACP adapter."""

    registry: str
    name: str
    version: str


PACKAGES: Mapping[str, Package] = {
    "aider": Package("pypi", "aider-chat", "0.86.2"),
    "claude": Package("npm", "@anthropic-ai/claude-code", "2.1.349"),
    "claude-agent-acp": Package("npm", "@agentclientprotocol/claude-agent-acp", "0.101.0"),
    "codex": Package("npm", "@openai/codex", "0.177.3"),
    "codex-acp": Package("npm", "@agentclientprotocol/codex-acp", "2.13.0"),
    "copilot": Package("npm", "@github/copilot", "1.0.102"),
    "gemini": Package("npm", "@google/gemini-cli", "0.72.0"),
    "mini-swe-agent": Package("pypi", "mini-swe-agent", "2.4.6"),
    "openclaw": Package("npm", "openclaw", "2026.9.6"),
    "opencode": Package("npm", "opencode-ai", "1.19.5"),
    "qwen": Package("npm", "@qwen-code/qwen-code", "0.15.10"),
}
PACKAGE_BY_AGENT: Mapping[str, str] = {
    **{name: name for name in PACKAGES if name in CLIENTS_BY_NAME},
    **{f"{PREFIX}{agent.command}": agent.command.split()[0] for agent in AGENTS},
}
"""The package for each `--agent` value."""


def install(client: str, directory: Path) -> Path:
    """Install a client in its own directory, once, and return the directory with its program.

    Raises CalledProcessError if the installation fails. The installer's output goes to the
    terminal.
    """
    package = PACKAGES[client]
    install_dir = directory / f"{client}-{package.version}"
    programs = install_dir / ("bin" if package.registry == "pypi" else "node_modules/.bin")
    if (install_dir / "installed").exists():
        return programs
    install_dir.mkdir(parents=True, exist_ok=True)
    if package.registry == "pypi":
        subprocess.run([sys.executable, "-m", "venv", str(install_dir)], check=True)
        requirement = f"{package.name}=={package.version}"
        subprocess.run([str(programs / "pip"), "install", "--quiet", requirement], check=True)
    else:
        quiet = ("--no-audit", "--no-fund", "--loglevel=error")
        requirement = f"{package.name}@{package.version}"
        argv = ["npm", "install", *quiet, "--prefix", str(install_dir), requirement]
        subprocess.run(
            argv, check=True, cwd=install_dir, env={**os.environ, "npm_config_yes": "true"}
        )
    (install_dir / "installed").touch()
    return programs
