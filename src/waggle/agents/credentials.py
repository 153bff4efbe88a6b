"""Copying a client's settings and login into a run, and keeping that login valid.

Each run has copies in its own home directory. Some logins refresh themselves, after which the
service treats the old token as stolen and logs out any client that uses it. A login that one run
has refreshed is therefore copied immediately to the user's home directory and to all other runs.

An agent can write anything to its home directory, so only the tokens of a login are copied, into
the file that the user already has. At worst, an agent can invalidate a login.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shutil
import stat
import subprocess
import threading
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec
from msgspec import Struct

from waggle.worktree import agent_home

SETTINGS_BYTES_MAX = 16 * 1024 * 1024
"""The size limit for all settings of one client. Files beyond it are not copied."""
KEYRING_TIMEOUT_S = 20.0
"""The time limit for a keyring lookup, which may prompt the user for a password."""
SYNC_INTERVAL_S = 1.0
"""How often the logins in the home directories are compared."""


class Login(Struct, frozen=True, kw_only=True):
    """A login file: where its tokens are, and how to recognize a newer login."""

    relative_path: str
    token_fields: tuple[str, ...] = ()
    """The fields that a refresh changes, such as "tokens.access_token". `*` is any entry."""
    freshness_field: str = ""
    """The field that increases with each refresh. Empty if the login is never refreshed."""


class KeyringLogin(Struct, frozen=True, kw_only=True):
    """A login in the system keyring. Sandboxes cannot reach it, so it is passed in a variable."""

    variables: tuple[str, ...]
    """The client's token variables. The first is set unless the user has set one of them."""
    plaintext_file: tuple[str, str]
    """The file that holds the token if there is no keyring, and a pattern that matches a token."""
    commands: tuple[tuple[str, ...], ...]
    """Commands that print a token or fail, in the order in which the client tries them."""


class ClientHome(Struct, frozen=True, kw_only=True):
    """The files that one client keeps in a home directory."""

    login: Login | None = None
    keyring: KeyringLogin | None = None
    settings: tuple[str, ...] = ()
    """Settings files and directories, not including conversation history."""
    session_paths: tuple[str, ...] = ()
    """The paths in a run directory that hold conversation history; see sessions.py."""


def _build_oauth_login(relative_path: str) -> Login:
    return Login(
        relative_path=relative_path,
        token_fields=("access_token", "refresh_token", "id_token"),
        freshness_field="expiry_date",
    )


CLIENT_HOMES: Mapping[str, ClientHome] = {
    "aider": ClientHome(
        settings=(".aider.conf.yml", ".aider.model.settings.yml", ".aider.model.metadata.json"),
        session_paths=("tree/.aider.chat.history.md",),
    ),
    "claude": ClientHome(
        login=Login(
            relative_path=".claude/.credentials.json",
            token_fields=("claudeAiOauth.accessToken", "claudeAiOauth.refreshToken"),
            freshness_field="claudeAiOauth.expiresAt",
        ),
        settings=(
            ".claude.json", ".claude/settings.json", ".claude/CLAUDE.md", ".claude/agents",
            ".claude/commands", ".claude/skills", ".claude/plugins", ".claude/rules",
        ),
        session_paths=("home/.claude/projects",),
    ),
    "codex": ClientHome(
        login=Login(
            relative_path=".codex/auth.json",
            token_fields=("tokens.id_token", "tokens.access_token", "tokens.refresh_token"),
            freshness_field="last_refresh",
        ),
        settings=(
            ".codex/config.toml", ".codex/AGENTS.md", ".codex/prompts", ".codex/rules",
            ".codex/skills", ".agents/skills",
        ),
        session_paths=("home/.codex/sessions",),
    ),
    "copilot": ClientHome(
        keyring=KeyringLogin(
            variables=("COPILOT_GITHUB_TOKEN", "GH_TOKEN", "GITHUB_TOKEN"),
            plaintext_file=(".copilot/config.json", r"gh[ou]_\w|github_pat_\w"),
            commands=(("secret-tool", "lookup", "service", "copilot-cli"), ("gh", "auth", "token")),
        ),
        settings=(
            ".copilot/config.json", ".copilot/settings.json", ".copilot/mcp-config.json",
            ".copilot/copilot-instructions.md", ".copilot/agents", ".copilot/skills",
            ".agents/skills", ".config/gh/hosts.yml",
        ),
        session_paths=("home/.copilot/session-state",),
    ),
    "cursor": ClientHome(
        settings=(
            ".cursor/cli-config.json", ".cursor/mcp.json", ".cursor/skills", ".agents/skills",
            ".config/cursor/auth.json",
        ),
        session_paths=("home/.cursor/chats",),
    ),
    "gemini": ClientHome(
        login=_build_oauth_login(".gemini/oauth_creds.json"),
        settings=(
            ".gemini/settings.json", ".gemini/google_accounts.json", ".gemini/installation_id",
            ".gemini/.env", ".gemini/GEMINI.md", ".gemini/commands", ".gemini/extensions",
            ".gemini/policies", ".gemini/skills", ".agents/skills",
        ),
        session_paths=("home/.gemini/tmp",),
    ),
    "opencode": ClientHome(
        login=Login(
            relative_path=".local/share/opencode/auth.json",
            token_fields=("*.access", "*.refresh"),
            freshness_field="*.expires",
        ),
        settings=(
            ".config/opencode", ".local/share/opencode/mcp-auth.json", ".agents/skills",
            ".claude/skills",
        ),
        session_paths=(
            "home/.local/share/opencode/opencode.db", "home/.local/share/opencode/opencode.db-wal",
        ),
    ),
    "qwen": ClientHome(
        login=_build_oauth_login(".qwen/oauth_creds.json"),
        settings=(
            ".qwen/settings.json", ".qwen/.env", ".qwen/QWEN.md", ".qwen/commands", ".qwen/skills",
            ".agents/skills",
        ),
        session_paths=("home/.qwen/projects",),
    ),
}  # fmt: skip


_LOCATION_OVERRIDES: Mapping[str, tuple[str, str]] = {
    ".claude": ("CLAUDE_CONFIG_DIR", ""),
    ".claude.json": ("CLAUDE_CONFIG_DIR", ".claude.json"),
    ".codex": ("CODEX_HOME", ""),
    ".copilot": ("COPILOT_HOME", ""),
    ".gemini": ("GEMINI_CLI_HOME", ".gemini"),
    ".config/gh": ("GH_CONFIG_DIR", ""),
    ".config": ("XDG_CONFIG_HOME", ""),
    ".local/share": ("XDG_DATA_HOME", ""),
}
"""Paths that an environment variable can relocate.

Each maps to the variable and to the path within the directory that it names. The first match wins.
"""


def drop_config_dir_env_vars(environ: Mapping[str, str]) -> dict[str, str]:
    """Return `environ` without the variables that move a client's settings out of its home."""
    override_variables = {variable for variable, _ in _LOCATION_OVERRIDES.values()}
    return {name: value for name, value in environ.items() if name not in override_variables}


# --- Comparing logins --------------------------------------------------------------------------


def merge_refreshed_tokens(login: Login, current: bytes, incoming: bytes) -> bytes | None:
    """Return the `current` login with the tokens of `incoming`, or None if that is not newer.

    All other fields are unchanged, so `incoming` cannot inject an account, a URL or a command.
    """
    current_json, incoming_json = _parse_json_object(current), _parse_json_object(incoming)
    if current_json is None or incoming_json is None:
        return None
    changed = False
    for entry in current_json if login.freshness_field.startswith("*.") else [""]:
        freshness_field = login.freshness_field.replace("*", entry, 1)
        before = _get_field(current_json, freshness_field)
        after = _get_field(incoming_json, freshness_field)
        if not _is_newer(before, after):
            continue
        tokens = {path.replace("*", entry, 1) for path in login.token_fields}
        values = {
            path: _get_field(incoming_json, path)
            for path in tokens
            if _get_field(current_json, path)
        }
        if all(isinstance(value, str) and value.isascii() and value for value in values.values()):
            for path, value in {**values, freshness_field: after}.items():
                _set_field(current_json, path, value)
            changed = True
    return msgspec.json.format(msgspec.json.encode(current_json)) if changed else None


def _is_newer(before: object, after: object) -> bool:
    if isinstance(before, str) and isinstance(after, str):
        return after > before and len(after) < len(before) + 8  # ISO timestamps sort as text
    if isinstance(before, bool) or isinstance(after, bool):
        return False
    return isinstance(before, int | float) and isinstance(after, int | float) and after > before


def _parse_json_object(data: bytes) -> dict[str, Any] | None:
    try:
        return msgspec.json.decode(data, type=dict[str, Any])
    except msgspec.MsgspecError:  # partly written, or not a login file
        return None


def _get_field(document: dict[str, Any], path: str) -> object:
    value: Any = document
    for name in path.split("."):
        value = value.get(name) if isinstance(value, dict) else None
    return value


def _set_field(document: dict[str, Any], path: str, value: object) -> None:
    *parents, last = path.split(".")
    for name in parents:
        document = document[name]
    document[last] = value


# --- The home directories of a race ------------------------------------------------------------


class LoginManager:
    """Keeps a race's clients and the user logged in."""

    def __init__(self, home: str, environ: Mapping[str, str] | None = None) -> None:
        """Manage the logins in the user's `home`, or wherever `environ` relocates them."""
        self.home = home
        self._environ = environ or {}
        self._login_by_home: dict[str, Login] = {}
        self._keyring_tokens: dict[str | None, str] = {}
        self._lock = threading.Lock()

    def copy_and_track_login(self, client: str | None, home: str) -> None:
        """Copy the client's settings and login into a run's `home`, and track the login."""
        client_home = CLIENT_HOMES.get(client or "")
        if client_home is None or os.path.realpath(home) == os.path.realpath(self.home):
            return
        roots = {path: self._resolve_user_path(path) for path in client_home.settings}
        for relative_path, path in _iter_settings_files(roots):
            with open(path, "rb") as file:
                agent_home.create_if_missing(
                    home, relative_path, file.read(), stat.S_IMODE(os.stat(path).st_mode) | 0o600
                )
        if client_home.login is None:
            return
        login_data = self._read_user_login(client_home.login)
        if login_data is not None:
            agent_home.create_if_missing(home, client_home.login.relative_path, login_data, 0o600)
            with self._lock:
                self._login_by_home[home] = client_home.login

    def get_token_env(self, client: str | None) -> dict[str, str]:
        """Return the variable that passes a client its token from the user's keyring, if needed."""
        home = CLIENT_HOMES.get(client or "")
        keyring = home.keyring if home else None
        if keyring is None or any(self._environ.get(name) for name in keyring.variables):
            return {}
        if client not in self._keyring_tokens:
            self._keyring_tokens[client] = self._read_keyring_token(keyring)
        return {keyring.variables[0]: token} if (token := self._keyring_tokens[client]) else {}

    def _read_keyring_token(self, login: KeyringLogin) -> str:
        """Look up the token as the client would. Return "" if none is found or needed."""
        relative_path, token_pattern = login.plaintext_file
        # If the file is missing or unreadable, the token is elsewhere.
        with (
            contextlib.suppress(OSError),
            open(self._resolve_user_path(relative_path), "rb") as file,
        ):
            if re.search(token_pattern, file.read().decode(errors="replace")):
                return ""
        for command in login.commands:
            program = shutil.which(command[0], path=self._environ.get("PATH"))
            if program is None:
                continue
            with contextlib.suppress(subprocess.TimeoutExpired):  # nobody answered the prompt
                completed = subprocess.run(
                    (program, *command[1:]), env=self._environ, stdin=subprocess.DEVNULL,
                    capture_output=True, text=True, check=False, timeout=KEYRING_TIMEOUT_S,
                )  # fmt: skip
                if completed.returncode == 0 and completed.stdout.strip():
                    return completed.stdout.strip()
        return ""

    def _resolve_user_path(self, relative_path: str) -> str:
        """Return the real location of a path that is normally relative to the user's home."""
        for prefix, (variable, subpath) in _LOCATION_OVERRIDES.items():
            directory = self._environ.get(variable, "")
            if os.path.isabs(directory) and f"{relative_path}/".startswith(f"{prefix}/"):
                return os.path.normpath(
                    f"{directory}/{subpath}/{relative_path.removeprefix(prefix)}"
                )
        return os.path.join(self.home, relative_path)

    def _read_user_login(self, login: Login) -> bytes | None:
        """Read the user's own login file, which may be a symlink."""
        try:
            with open(self._resolve_user_path(login.relative_path), "rb") as file:
                return file.read(agent_home.FILE_BYTES_MAX)
        except OSError:  # the client stores it elsewhere, or the user is not logged in
            return None

    def sync_and_untrack_home(self, home: str) -> None:
        """Sync the logins once more, and stop tracking a run's `home`."""
        self.sync_logins()
        with self._lock:
            self._login_by_home.pop(home, None)

    def sync_logins(self) -> int:
        """Copy refreshed logins over outdated ones, and return the number of files written."""
        with self._lock:
            return sum(self._sync_login(login) for login in set(self._login_by_home.values()))

    async def sync_periodically(self, ended: asyncio.Event) -> None:
        """Sync the logins periodically while a race runs, and once more when it has ended."""
        while not ended.is_set():
            await asyncio.to_thread(self.sync_logins)
            with contextlib.suppress(TimeoutError):  # time for the next sync
                await asyncio.wait_for(ended.wait(), SYNC_INTERVAL_S)
        await asyncio.to_thread(self.sync_logins)

    def _sync_login(self, login: Login) -> int:
        user_login = self._read_user_login(login)
        if user_login is None:
            return 0
        run_logins = {
            home: agent_home.read_small_file(home, login.relative_path)
            for home, tracked in self._login_by_home.items()
            if tracked == login
        }
        newest = user_login
        for incoming in run_logins.values():
            newest = (incoming and merge_refreshed_tokens(login, newest, incoming)) or newest
        written = 0
        if newest != user_login:
            _write_atomically(self._resolve_user_path(login.relative_path), newest)
            written += 1
        for home, current in run_logins.items():
            updated = current and merge_refreshed_tokens(login, current, newest)
            if updated:
                with contextlib.suppress(OSError):  # the agent has just removed it
                    agent_home.overwrite_in_place(home, login.relative_path, updated)
                    written += 1
        return written


def _write_atomically(path: str, data: bytes) -> None:
    """Replace the user's login file atomically."""
    path = os.path.realpath(path)
    temp_path = f"{path}.{os.getpid()}.new"
    fd = os.open(temp_path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600)
    try:
        os.write(fd, data)
        os.fsync(fd)
    finally:
        os.close(fd)
    os.replace(temp_path, path)


def _iter_settings_files(roots: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield (home-relative path, real path) for the files in `roots`, up to SETTINGS_BYTES_MAX."""
    bytes_left = SETTINGS_BYTES_MAX
    for relative_path, root in roots.items():
        paths = [root] if os.path.isfile(root) else _walk_files(root)
        for path in paths:
            bytes_left -= os.path.getsize(path)
            if bytes_left < 0:
                return
            yield relative_path + path.removeprefix(root), path


def _walk_files(root: str) -> Iterator[str]:
    """Yield the files under `root`, following symlinks: skills are often linked from one place."""
    visited = set[str]()
    for directory, subdirs, names in os.walk(root, followlinks=True):
        real = os.path.realpath(directory)
        subdirs[:] = [] if real in visited else sorted(set(subdirs) - {"node_modules", ".git"})
        if real in visited:
            continue
        visited.add(real)
        for name in sorted(names):
            path = os.path.join(directory, name)
            if os.path.isfile(path):
                yield path
