"""Giving runs their client's login, and keeping that login valid.

A refresh token works once. If two clients spend the same one, the service logs both out. A client's
own lock cannot prevent that, because each run has its own home directory. So:

- If the client has a command that refreshes its login, runs get only the access token. waggle runs
  that command on the user's own login shortly before the token expires, and hands out the new one.
- Otherwise runs get the whole login. While it is expired they start one at a time, and the tokens
  that one of them obtains are copied to the user's login and to the other runs.

An agent can write anything to its home directory, so only the tokens of a login are copied back,
into the file that the user already has. At worst, an agent can invalidate a login.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shutil
import threading
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence

from msgspec import Struct

from waggle.agents.client_config.homes import resolve_user_path
from waggle.agents.logins import login_files, login_refresh
from waggle.agents.logins.keychain import Keychain
from waggle.base.utils.files import fsync_descriptor, read_file
from waggle.base.utils.process import try_run_process
from waggle.base.utils.waiting import wait_at_most
from waggle.isolation.clients import get_client
from waggle.isolation.clients.files import ClientWarning, KeyringLogin, Login
from waggle.isolation.worktree import agent_home

KEYRING_TIMEOUT_S = 20.0
"""The time limit for a keyring lookup or a credential helper, which may prompt for a password."""
SYNC_INTERVAL_S = 1.0
"""How often the logins in the home directories are compared."""
TURN_MS = 30_000
"""How long other runs wait for one run to refresh an expired login."""
RETRY_MS = 30_000
"""The shortest time between two attempts to refresh the same login."""
CLIENT_LEAD_S = 300
"""How long before an access token expires clients refresh it themselves."""
HELPER_TTL_MS = 300_000
"""How long a client uses the output of a credential helper by default."""
_REJECTED_MARKER = ".waggle-login-rejected"
"""The file in a run's home that says that the service rejected the run's access token."""
_WAIT_S_MAX = 180.0
"""The longest wait for the lock, in case its holder has been suspended."""


class _RunLogin(Struct, kw_only=True):
    login: Login
    has_refresh_token: bool
    is_needed: bool
    source: bytes
    """The user's login as it was when the run last got it."""
    lock_fd: int | None = None
    """The login's lock, while it is this run's turn to refresh it."""
    turn_ends_ms: int = 0


class _HelperOutput(Struct, kw_only=True):
    command: str
    environ: Mapping[str, str]
    ttl_ms: int
    renew_at_ms: int = 0


class LoginManager:
    """Keeps a race's clients and the user logged in."""

    def __init__(self, home: str, environ: Mapping[str, str], now_ms: Callable[[], int]) -> None:
        """Manage the logins in the user's `home`, or wherever `environ` relocates them."""
        self.home = home
        self._environ = environ
        self._now_ms = now_ms
        self._keychain = Keychain(environ, now_ms)
        self._runs: dict[str, _RunLogin] = {}
        self._helpers: dict[tuple[str, str], _HelperOutput] = {}
        self._retry_at_ms: dict[bytes, int] = {}
        """For each content of a login file, when refreshing it may be tried again."""
        self._unused_logins: set[bytes] = set()
        """Expired logins that a client did not refresh during its turn."""
        self._rejected_logins: set[bytes] = set()
        """Logins that need a refresh although they have not expired."""
        self._warnings: dict[ClientWarning, bool] = {}
        """Each warning, and whether it has been reported."""
        self._lock = threading.Lock()

    def add_warnings(self, warnings: Sequence[ClientWarning]) -> None:
        """Keep `warnings` for `take_access_warnings`."""
        with self._lock:
            self._warnings = {**dict.fromkeys(warnings, False), **self._warnings}

    def take_access_warnings(self) -> list[ClientWarning]:
        """Return the warnings that have not been reported yet."""
        with self._lock:
            warnings = [warning for warning, reported in self._warnings.items() if not reported]
            self._warnings = dict.fromkeys(self._warnings, True)
        return warnings

    # --- Starting a run --------------------------------------------------------------------------

    def install_login(self, client: str, home: str, *, is_needed: bool = True) -> None:
        """Put the user's current login into a run's `home`, and keep it current.

        `is_needed` is false if the client logs in another way, so that expiry does not matter.
        """
        login = get_client(client).files.login
        if login is None or os.path.realpath(home) == os.path.realpath(self.home):
            return
        with self._lock:
            self._copy_back(login, home)  # a killed race may have left the only valid token there
            self._check_for_rejection(login, home)
        lock_fd = self._refresh_or_take_turn(login) if is_needed else None
        with self._lock:
            data = self._read_user_login(login)
            has_refresh_token = not self._has_refresher(login) or (
                is_needed and (lock_fd is not None or data in self._unused_logins)
            )
            # waggle does not write to the Keychain, so a token that a run obtained would be lost.
            has_refresh_token = has_refresh_token and self._keychain.read_login(login) is None
            self._end_turn(self._runs.get(home))
            run = self._runs[home] = _RunLogin(
                login=login,
                has_refresh_token=has_refresh_token,
                is_needed=is_needed,
                source=data or b"",
                lock_fd=lock_fd,
                turn_ends_ms=self._now_ms() + TURN_MS,
            )
            agent_home.remove_file(home, login.relative_path)
            if data is not None:
                _write_run_login(home, run)

    def record_pause(self, home: str, error_kind: str) -> None:
        """Record why the run in `home` is paused, so that a rejected token is not used again."""
        if error_kind == "login":
            agent_home.create_if_missing(home, _REJECTED_MARKER, b"", 0o600)

    def _check_for_rejection(self, login: Login, home: str) -> None:
        """Treat the user's login as expired if the run in `home` failed with that very token."""
        if agent_home.read_small_file(home, _REJECTED_MARKER) is not None:
            agent_home.remove_file(home, _REJECTED_MARKER)
            data, used = (
                self._read_user_login(login),
                agent_home.read_small_file(home, login.relative_path),
            )
            if (
                data
                and used
                and login_files.have_same_content(login_files.strip_refresh_tokens(data), used)
            ):
                self._rejected_logins.add(data)

    def refresh_user_login(self, client: str) -> None:
        """Refresh the login if it is about to expire, for runs that use the user's own home."""
        login = get_client(client).files.login
        if login and self._has_refresher(login):
            lock_fd = self._refresh_or_take_turn(login)
            if lock_fd is not None:
                os.close(lock_fd)

    def _refresh_or_take_turn(self, login: Login) -> int | None:
        """Make sure that `login` is valid, or else return its lock so that a run can refresh it."""
        for _ in range(int(_WAIT_S_MAX / login_refresh.POLL_INTERVAL_S)):
            data = self._read_user_login(login)
            if not self._is_due(login, data) or data in self._unused_logins:
                break
            lock_fd = login_refresh.try_lock_login(self._resolve(login.relative_path))
            if lock_fd is not None:
                self._run_refresher(login)
                if self._read_user_login(login) == data and data not in self._unused_logins:
                    return lock_fd
                os.close(lock_fd)
                break
            self._copy_logins()
            time.sleep(login_refresh.POLL_INTERVAL_S)
        return None

    def _run_refresher(self, login: Login) -> None:
        """Have the client refresh `login` if that is still due. The caller holds its lock."""
        self._keychain.read_login(login, fresh=True)
        data = self._read_user_login(login)
        if data is None or login.refresher is None or not self._has_refresher(login):
            return
        if self._is_due(login, data) and self._now_ms() >= self._retry_at_ms.get(data, 0):
            login_refresh.run_refresher(login.refresher, self._environ)
            self._keychain.read_login(login, fresh=True)
            self._retry_at_ms[self._read_user_login(login) or b""] = self._now_ms() + RETRY_MS

    def _has_refresher(self, login: Login) -> bool:
        path = self._environ.get("PATH", "")
        return bool(login.refresher and shutil.which(login.refresher.argv[0], path=path))

    def _is_due(self, login: Login, data: bytes | None) -> bool:
        expiry_ms = login_files.find_expiry_ms(login, data or b"")
        lead_s = (
            login.refresher.lead_s
            if login.refresher and self._has_refresher(login)
            else CLIENT_LEAD_S
        )
        if data in self._rejected_logins and data not in self._unused_logins:
            return True
        return expiry_ms is not None and expiry_ms < self._now_ms() + lead_s * 1000

    def _resolve(self, relative_path: str) -> str:
        return resolve_user_path(self.home, self._environ, relative_path)

    def _read_user_login(self, login: Login) -> bytes | None:
        """Read the user's own login file, which may be a symlink, or its Keychain item."""
        if data := self._keychain.read_login(login):
            return data
        try:
            return read_file(self._resolve(login.relative_path))
        except OSError:  # the client stores it elsewhere, or the user is not logged in
            return None

    # --- Keyrings and credential helpers ---------------------------------------------------------

    def read_keyring_env(self, keyring: KeyringLogin) -> dict[str, str]:
        """Return the variable that passes a client its token from the user's keyring, if needed."""
        if any(self._environ.get(name) for name in keyring.variables):
            return {}
        relative_path, token_pattern = keyring.plaintext_file
        path = self._resolve(relative_path)
        with contextlib.suppress(OSError), open(path, "rb") as file:  # the token is elsewhere
            if re.search(token_pattern, file.read().decode(errors="replace")):
                return {}
        for command in keyring.commands:
            if token := self._read_command_output(command, self._environ).decode(errors="replace"):
                wrapped = re.search(r'"accessToken": *"([^"]+)"', token)  # it may be in JSON
                return {keyring.variables[0]: wrapped[1] if wrapped else token}
        return {}

    def install_helper_output(
        self, home: str, path: str, command: str, environ: Mapping[str, str], ttl: str = ""
    ) -> bool:
        """Keep the output of the user's `command` at `path` in `home`. Return whether it worked.

        Such a command often asks a password manager, which no sandbox can reach. `ttl` is the
        user's setting for how many milliseconds the client uses the output.
        """
        ttl_ms = int(ttl) if ttl.isdecimal() else HELPER_TTL_MS
        helper = _HelperOutput(command=command, environ=environ, ttl_ms=ttl_ms)
        if not self._renew_helper_output(home, path, helper):
            return False
        with self._lock:
            self._helpers[home, path] = helper
        return True

    def _renew_helper_output(self, home: str, path: str, helper: _HelperOutput) -> bool:
        helper.renew_at_ms = self._now_ms() + helper.ttl_ms // 2
        output = self._read_command_output(("/bin/sh", "-c", helper.command), helper.environ)
        if output:
            with contextlib.suppress(OSError):  # the agent has put something in the way
                _write_visible_file(home, path, output)
        return bool(output)

    def _read_command_output(self, argv: Sequence[str], environ: Mapping[str, str]) -> bytes:
        """Return what a command prints, or nothing if it is missing, fails or takes too long."""
        result = try_run_process(argv, cwd=self.home, environ=environ, timeout_s=KEYRING_TIMEOUT_S)
        return result.stdout.strip() if result.status == 0 else b""

    # --- While runs are active -------------------------------------------------------------------

    def sync_and_untrack_home(self, home: str) -> None:
        """Sync the logins once more, and stop tracking a run's `home`."""
        self._copy_logins()
        with self._lock:
            self._end_turn(self._runs.pop(home, None))
            self._helpers = {key: value for key, value in self._helpers.items() if key[0] != home}

    def sync_logins(self) -> int:
        """Renew what is about to expire, copy it around, and return the number of files written."""
        written = self._copy_logins()
        with self._lock:
            logins = {run.login for run in self._runs.values() if run.is_needed}
            helpers = dict(self._helpers)
        for login in logins:
            if login.refresher and self._is_due(login, self._read_user_login(login)):
                lock_fd = login_refresh.try_lock_login(self._resolve(login.relative_path))
                if lock_fd is not None:
                    self._run_refresher(login)
                    os.close(lock_fd)
                    written += self._copy_logins()
        for (home, path), helper in helpers.items():
            if self._now_ms() >= helper.renew_at_ms:
                written += self._renew_helper_output(home, path, helper)
        return written

    @contextlib.asynccontextmanager
    async def keep_synced(self) -> AsyncIterator[None]:
        """Sync the logins while the block runs, and once more after it."""
        ended = asyncio.Event()
        job = asyncio.create_task(self.sync_periodically(ended))
        try:
            yield
        finally:
            ended.set()
            await asyncio.wait({job})  # its failure must not replace the outcome of the block

    async def sync_periodically(self, ended: asyncio.Event) -> None:
        """Sync the logins periodically while a race runs, and once more when it has ended."""
        while not ended.is_set():
            await asyncio.to_thread(self.sync_logins)
            await wait_at_most(ended.wait(), SYNC_INTERVAL_S)
        await asyncio.to_thread(self._copy_logins)

    def _copy_logins(self) -> int:
        """Copy refreshed tokens over outdated ones, and return the number of files written."""
        with self._lock:
            lent = [(run.login, home) for home, run in self._runs.items() if run.has_refresh_token]
            written = sum(self._copy_back(login, home) for login, home in lent)
            return written + sum(self._update_run(home, run) for home, run in self._runs.items())

    def _copy_back(self, login: Login, home: str) -> bool:
        """Copy a run's tokens to the user's login if they are newer. Return whether they are."""
        current = self._read_user_login(login)
        incoming = agent_home.read_small_file(home, login.relative_path)
        if not (current and incoming) or self._keychain.read_login(login):
            return False
        run = self._runs.get(home)
        is_expected = run is not None and run.lock_fd is not None and run.source == current
        merged = login_files.merge_refreshed_tokens(
            login, current, incoming, is_expected=is_expected
        )
        if merged:
            _write_atomically(self._resolve(login.relative_path), merged)
        return bool(merged)

    def _update_run(self, home: str, run: _RunLogin) -> bool:
        """Give a run the user's login if that has changed, and return whether it lacked it."""
        data = self._read_user_login(run.login)
        if data is None or data == run.source or not login_files.is_complete(data):
            if run.lock_fd is not None and self._now_ms() >= run.turn_ends_ms:
                self._unused_logins.add(run.source)
                self._end_turn(run)
            return False
        self._end_turn(run)
        run.source = data
        if run.has_refresh_token and self._has_refresher(run.login):
            run.has_refresh_token = False
        elif run.has_refresh_token:
            current = agent_home.read_small_file(home, run.login.relative_path) or b""
            if login_files.have_same_content(current, data):
                return False
        return _write_run_login(home, run)

    @staticmethod
    def _end_turn(run: _RunLogin | None) -> None:
        if run is not None and run.lock_fd is not None:
            os.close(run.lock_fd)
            run.lock_fd = None


def _write_run_login(home: str, run: _RunLogin) -> bool:
    data = run.source if run.has_refresh_token else login_files.strip_refresh_tokens(run.source)
    try:
        _write_visible_file(home, run.login.relative_path, data)
    except OSError:  # the agent has put something in the way, which affects only the agent
        return False
    return True


def _write_visible_file(home: str, path: str, data: bytes) -> None:
    """Write a private file such that a sandbox that is already running sees it."""
    try:
        agent_home.overwrite_in_place(home, path, data)
    except FileNotFoundError:
        agent_home.replace_file(home, path, data, 0o600)


def _write_atomically(path: str, data: bytes) -> None:
    """Replace the user's login file atomically."""
    path = os.path.realpath(path)
    temp_path = f"{path}.{os.getpid()}.new"
    fd = os.open(temp_path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600)
    try:
        os.write(fd, data)
        fsync_descriptor(fd)
    finally:
        os.close(fd)
    os.replace(temp_path, path)
