"""Reading a client's login from the macOS Keychain.

The Keychain is found through the home directory, so a run with its own would be logged out. waggle
reads the login outside the sandbox and gives it to the run as the client's login file.
"""

from __future__ import annotations

import hashlib
import os
import sys
import unicodedata
from collections.abc import Callable, Mapping

from waggle.agents.logins import login_files
from waggle.base.utils.process import try_run_process
from waggle.isolation.clients.files import Login

LOOKUP_TIMEOUT_S = 60.0
"""The time limit for a lookup, which may ask the user for permission."""
CACHE_MS = 15_000
"""How long a login is used before the Keychain is asked again."""


class Keychain:
    """The logins in the user's Keychain. It is empty on other systems, and never written."""

    def __init__(self, environ: Mapping[str, str], now_ms: Callable[[], int]) -> None:
        self._environ = environ
        self._now_ms = now_ms
        self._cache: dict[str, tuple[bytes | None, int]] = {}
        """For each service, its login and when that was read."""

    def read_login(self, login: Login, *, fresh: bool = False) -> bytes | None:
        """Return the content that the login file would have, or None if the Keychain has none."""
        if not login.keychain_service or not _is_macos():
            return None
        service = self._get_service_name(login)
        if service in self._cache:
            data, read_at_ms = self._cache[service]
            # A lookup that failed is not repeated, since each one may show a dialog.
            if data is None or (not fresh and self._now_ms() < read_at_ms + CACHE_MS):
                return data
        data = self._look_up(service) or self._cache.get(service, (None, 0))[0]
        self._cache[service] = (data, self._now_ms())
        return data

    def _get_service_name(self, login: Login) -> str:
        """Return the item's name. A client may keep one for each configuration directory."""
        directory = self._environ.get(login.keychain_variable)
        if not directory:
            return login.keychain_service
        digest = hashlib.sha256(os.fsencode(unicodedata.normalize("NFC", directory))).hexdigest()
        return f"{login.keychain_service}-{digest[:8]}"

    def _look_up(self, service: str) -> bytes | None:
        argv = ("security", "find-generic-password", "-w", "-s", service)
        found = try_run_process(argv, cwd=os.sep, environ=self._environ, timeout_s=LOOKUP_TIMEOUT_S)
        data = os.fsencode(found.stdout).strip()
        return data if found.status == 0 and login_files.is_complete(data) else None


def _is_macos() -> bool:
    return sys.platform == "darwin"
