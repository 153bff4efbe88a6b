"""The coding clients that waggle knows. No other package names one.

base              the `Client` interface; declare one in a module and add it to `CLIENTS`
files             the part of that interface that describes settings and logins
providers         the hosts and API keys of the model providers, which clients share
pricing           what a run or a call has cost
allowed_commands  the commands that a client may run without a sandbox
reply_schemas     a question's schema, as clients and model APIs take it
strict_schemas    which of those a server can enforce
closed_schemas    rewrites one so that a server can enforce it
openclaw          an assistant that `waggle init` connects, but that waggle does not start
endpoints/        models that are called directly, without a client
output/           parsing and rendering what clients print

Every other module declares one client.
"""

from __future__ import annotations

from waggle.isolation.clients.aider import AIDER
from waggle.isolation.clients.base import Client
from waggle.isolation.clients.claude import CLAUDE
from waggle.isolation.clients.codex import CODEX
from waggle.isolation.clients.copilot import COPILOT
from waggle.isolation.clients.cursor import CURSOR
from waggle.isolation.clients.gemini import GEMINI
from waggle.isolation.clients.mini_swe_agent import MINI_SWE_AGENT
from waggle.isolation.clients.openclaw import OPENCLAW_SETUP
from waggle.isolation.clients.opencode import OPENCODE
from waggle.isolation.clients.qwen import QWEN
from waggle.isolation.onboarding.installer import Preset, UserPreset

CLIENTS: tuple[Client, ...] = (
    AIDER,
    CLAUDE,
    CODEX,
    COPILOT,
    CURSOR,
    GEMINI,
    MINI_SWE_AGENT,
    OPENCODE,
    QWEN,
)

CLIENTS_BY_NAME = {client.name: client for client in CLIENTS}
SETUP_PRESETS = {client.name: client.setup for client in CLIENTS if client.setup}
"""The presets of the clients that read their settings from the repository."""
USER_PRESETS = {"openclaw": OPENCLAW_SETUP}
"""The presets of the clients that use waggle, but that waggle cannot start as agents."""
ALL_PRESETS: dict[str, Preset | UserPreset] = {**SETUP_PRESETS, **USER_PRESETS}
"""The presets, by the names that `waggle init --agent` accepts."""
_UNKNOWN_CLIENT = Client(name="", program="", vendor="", base_args=(), source="", note="")


def get_client(name: str | None) -> Client:
    """Return the client `name`, or the defaults that apply to any other command if that is None."""
    return _UNKNOWN_CLIENT if name is None else CLIENTS_BY_NAME[name]
