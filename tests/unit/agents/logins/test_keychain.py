"""Logins in the macOS Keychain, with stand-ins for `security` and the client."""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path

import pytest

from waggle.agents.logins.credentials import LoginManager

LOGIN_FILE = ".claude/.credentials.json"
HOUR_MS = 3_600_000


def format_login(token: str, expires_ms: int) -> str:
    tokens = {"accessToken": token, "refreshToken": "once", "expiresAt": expires_ms}
    return json.dumps({"claudeAiOauth": tokens})


def write_script(path: Path, text: str) -> None:
    path.write_text(f"#!/bin/sh\n{text}\n", encoding="utf-8")
    path.chmod(0o755)


def read_tokens(home: Path) -> tuple[str, str]:
    tokens = json.loads((home / LOGIN_FILE).read_text(encoding="utf-8"))["claudeAiOauth"]
    return tokens["accessToken"], tokens["refreshToken"]


@pytest.fixture
def logins(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> LoginManager:
    """Return the logins of a Mac user whose Keychain item is the file `item`."""
    monkeypatch.setattr(sys, "platform", "darwin")
    for name in ("bin", "user/.claude", "run"):
        (tmp_path / name).mkdir(parents=True)
    lookup = f'echo >> {tmp_path}/lookups; [ "$4" = "Claude Code-credentials" ] &&'
    write_script(tmp_path / "bin/security", f"{lookup} cat {tmp_path}/item")
    write_script(tmp_path / "bin/claude", f"cp {tmp_path}/renewed {tmp_path}/item")
    environ = {"PATH": f"{tmp_path}/bin{os.pathsep}{os.defpath}"}
    return LoginManager(str(tmp_path / "user"), environ, lambda: HOUR_MS)


@pytest.mark.parametrize("expires_ms", [0, 9 * HOUR_MS], ids=["expired", "valid"])
def test_run_gets_the_access_token_and_never_the_refresh_token(
    logins: LoginManager, tmp_path: Path, expires_ms: int
) -> None:
    (tmp_path / "item").write_text(format_login("first", expires_ms), encoding="utf-8")
    logins.install_login("claude", str(tmp_path / "run"))
    assert read_tokens(tmp_path / "run") == ("first", "")

    (tmp_path / "run" / LOGIN_FILE).write_text(format_login("own", 99 * HOUR_MS), encoding="utf-8")
    logins.sync_and_untrack_home(str(tmp_path / "run"))
    logins.install_login("claude", str(tmp_path / "run"), is_needed=False)
    assert not (tmp_path / "user" / LOGIN_FILE).exists()


def test_client_renews_an_expired_login_outside_the_sandbox(
    logins: LoginManager, tmp_path: Path
) -> None:
    (tmp_path / "item").write_text(format_login("first", 0), encoding="utf-8")
    (tmp_path / "renewed").write_text(format_login("second", 9 * HOUR_MS), encoding="utf-8")
    logins.install_login("claude", str(tmp_path / "run"))
    assert read_tokens(tmp_path / "run") == ("second", "")


def test_login_file_is_used_after_one_failed_lookup(logins: LoginManager, tmp_path: Path) -> None:
    (tmp_path / "user" / LOGIN_FILE).write_text(format_login("file", 9 * HOUR_MS), encoding="utf-8")
    logins.install_login("claude", str(tmp_path / "run"))
    logins.sync_logins()
    assert read_tokens(tmp_path / "run") == ("file", "")
    assert (tmp_path / "lookups").read_text(encoding="utf-8") == "\n"
