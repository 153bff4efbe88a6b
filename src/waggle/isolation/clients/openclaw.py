"""OpenClaw, a personal assistant that runs in its own workspace and reads no project's settings.

Its settings are edited in place, because `openclaw mcp set` deletes their comments. A running
gateway reloads the file. See https://docs.openclaw.ai/cli/mcp/registry and
https://docs.openclaw.ai/tools/skills (observed with 2026.9.6).
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Mapping

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils.user_dirs import get_home_dir
from waggle.isolation.onboarding.installer import (
    ARGUMENTS,
    COMMAND,
    MCP_SERVER_NAME,
    UserPreset,
    read_text_file,
)
from waggle.isolation.onboarding.json5 import Json5Document
from waggle.isolation.onboarding.jsonc import JsonEntry
from waggle.isolation.onboarding.managed_blocks import EditResult, ManagedBlock, UnsafeEditError
from waggle.isolation.onboarding.skill import build_remote_skill


def _expand_home(path: str, home: str) -> str:
    if path == "~" or path.startswith("~/"):
        return home + path[1:]
    return os.path.abspath(path)


def _locate_files(environ: Mapping[str, str]) -> tuple[str, str]:
    """Return the paths of OpenClaw's settings and of waggle's skill."""
    home = _expand_home(environ.get("OPENCLAW_HOME") or "~", get_home_dir(environ))
    state_dir = _expand_home(environ.get("OPENCLAW_STATE_DIR") or "~/.openclaw", home)
    settings = environ.get("OPENCLAW_CONFIG_PATH") or os.path.join(state_dir, "openclaw.json")
    return _expand_home(settings, home), os.path.join(state_dir, "skills", "waggle", "SKILL.md")


def _build_server(command: str, work_tree: str) -> dict[str, object]:
    # The name is not given with `--as`, so that each of OpenClaw's agents can pass its own.
    variables = {"WAGGLE_AGENT": "openclaw"}
    return {"command": command, "args": [*ARGUMENTS], "cwd": work_tree, "env": variables}


def _build_entry(
    server: Mapping[str, object], *outdated_servers: Mapping[str, object]
) -> JsonEntry:
    return JsonEntry(
        outer_keys=("mcp",),
        parent_key="servers",
        name=MCP_SERVER_NAME,
        value=server,
        legacy_values=outdated_servers,
        document_type=Json5Document,
    )


def _read_server_field(settings_path: str, field: str) -> str:
    """Return a text field of waggle's server in OpenClaw's settings, or "" if there is none."""
    try:
        server = _build_entry({}).read_value(read_text_file(settings_path) or "{}")
    except UnsafeEditError, OSError:
        return ""  # planning the edit reports that
    value = server.get(field) if isinstance(server, dict) else None
    return value if isinstance(value, str) else ""


class _ServerBlock(Struct, frozen=True):
    """waggle's server in OpenClaw's settings, which may include other files."""

    entry: JsonEntry

    @property
    def manual_edit_hint(self) -> str:
        return self.entry.manual_edit_hint

    def add(self, text: str | None) -> EditResult:
        # OpenClaw refuses to save a section that has both `$include` and other members.
        if text and not self.is_present_in(text) and self.entry.has_key_on_path(text, "$include"):
            return EditResult(text, f"it uses $include, so add {self.manual_edit_hint} manually")
        return self.entry.add(text)

    def remove(self, text: str) -> EditResult:
        return self.entry.remove(text)

    def is_present_in(self, text: str) -> bool:
        return self.entry.is_present_in(text)


def _list_blocks(
    work_tree: str, environ: Mapping[str, str], *, remove: bool
) -> list[tuple[str, ManagedBlock]]:
    """Return the server and the skill. Raise `invalid` unless OpenClaw is free for `work_tree`."""
    settings_path, skill_path = _locate_files(environ)
    if not remove and not os.path.exists(settings_path):
        raise WaggleError(
            "invalid",
            f"nothing was changed: OpenClaw is not set up, because {settings_path} does not exist",
            "Run `openclaw onboard` first. For a profile, set OPENCLAW_STATE_DIR to its directory.",
        )
    connected_tree = _read_server_field(settings_path, "cwd")
    if connected_tree and not _is_connected(work_tree, environ):
        raise WaggleError(
            "invalid",
            f"nothing was changed: OpenClaw is connected to another repository, {connected_tree}",
            "Run `waggle init --agent openclaw --remove` there. If it is gone, delete "
            f"mcp.servers.{MCP_SERVER_NAME} from {settings_path}. Then try again.",
        )
    # The gateway is a service, and its PATH may not lead to waggle.
    command = shutil.which(COMMAND, path=environ.get("PATH"))
    command = os.path.abspath(command) if command else COMMAND
    previous_command = _read_server_field(settings_path, "command")
    outdated_servers = []
    if os.path.isabs(previous_command) and os.path.basename(previous_command) == COMMAND:
        if os.path.exists(previous_command):
            command = previous_command
        else:
            outdated_servers.append(_build_server(previous_command, work_tree))
    entry = _build_entry(_build_server(command, work_tree), *outdated_servers)
    return [(settings_path, _ServerBlock(entry)), (skill_path, build_remote_skill(work_tree))]


def _is_connected(work_tree: str, environ: Mapping[str, str]) -> bool:
    directory = _read_server_field(_locate_files(environ)[0], "cwd")
    return os.path.isabs(directory) and os.path.realpath(directory) == work_tree


OPENCLAW_SETUP = UserPreset(
    list_blocks=lambda work_tree, environ, remove: _list_blocks(work_tree, environ, remove=remove),
    is_connected=_is_connected,
    note=(
        "anyone who can message OpenClaw can now add tasks and facts to waggle in this device's "
        "name; to test the connection, run `openclaw mcp probe waggle`"
    ),
)
