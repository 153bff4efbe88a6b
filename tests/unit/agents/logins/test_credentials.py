from __future__ import annotations

import asyncio
import base64
import json
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from waggle.agents.logins.credentials import RETRY_MS, TURN_MS, LoginManager
from waggle.agents.logins.login_files import find_expiry_ms, merge_refreshed_tokens
from waggle.agents.logins.login_refresh import try_lock_login
from waggle.isolation.clients import get_client
from waggle.isolation.clients.files import Login
from waggle.isolation.worktree.agent_home import FILE_BYTES_MAX

CODEX = ".codex/auth.json"
CLAUDE = ".claude/.credentials.json"
GEMINI = ".gemini/oauth_creds.json"
HOUR_MS = 3_600_000


def get_login(client: str) -> Login:
    login = get_client(client).files.login
    assert login is not None
    return login


def make_codex_login(n: int, account: str = "mine") -> dict[str, Any]:
    tokens = {"id_token": f"i{n}", "access_token": f"a{n}", "refresh_token": f"r{n}"}
    when = f"2026-12-17T09:00:0{n}.000Z"
    return {
        "OPENAI_API_KEY": None,
        "tokens": {**tokens, "account_id": account},
        "last_refresh": when,
    }


def write_json(home: Path, relative_path: str, content: object) -> Path:
    path = home / relative_path
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(content), encoding="utf-8")
    return path


def read_json(home: Path, relative_path: str = CODEX) -> object:
    content: object = json.loads((home / relative_path).read_text(encoding="utf-8"))
    return content


@pytest.fixture
def homes(tmp_path: Path) -> tuple[Path, list[Path], LoginManager]:
    """Return a user who is logged in to Codex, two runs of it, and their login manager."""
    user = tmp_path / "user"
    write_json(user, CODEX, make_codex_login(1))
    logins = LoginManager(str(user), {}, lambda: 0)
    runs = [tmp_path / "run-1", tmp_path / "run-2"]
    for run in runs:
        run.mkdir()
        logins.install_login("codex", str(run))
    return user, runs, logins


def test_refreshed_login_is_copied_everywhere(homes: tuple[Path, list[Path], LoginManager]) -> None:
    user, runs, logins = homes
    assert [read_json(run) for run in runs] == [make_codex_login(1), make_codex_login(1)]
    assert logins.sync_logins() == 0
    write_json(runs[1], CODEX, make_codex_login(2))
    assert logins.sync_logins() == 2
    assert [read_json(home) for home in (user, *runs)] == [make_codex_login(2)] * 3
    assert logins.sync_logins() == 0
    write_json(user, CODEX, make_codex_login(3))  # the user's own client refreshed it
    assert logins.sync_logins() == 2
    assert [read_json(run) for run in runs] == [make_codex_login(3)] * 2
    assert {path.name for path in (user / ".codex").iterdir()} == {"auth.json"}


def test_detached_run_is_no_longer_synced(homes: tuple[Path, list[Path], LoginManager]) -> None:
    user, runs, logins = homes
    write_json(runs[0], CODEX, make_codex_login(2))
    logins.sync_and_untrack_home(str(runs[0]))
    assert read_json(user) == make_codex_login(2)
    write_json(runs[0], CODEX, make_codex_login(3))
    assert logins.sync_logins() == 0


def test_logins_are_synced_during_a_race(homes: tuple[Path, list[Path], LoginManager]) -> None:
    user, runs, logins = homes

    async def race() -> None:
        ended = asyncio.Event()
        watching = asyncio.create_task(logins.sync_periodically(ended))
        write_json(runs[0], CODEX, make_codex_login(2))
        ended.set()
        await watching

    asyncio.run(race())
    assert read_json(user) == make_codex_login(2)


def test_only_tokens_are_copied_from_a_run(homes: tuple[Path, list[Path], LoginManager]) -> None:
    user, runs, logins = homes
    tampered = make_codex_login(2, account="the agent's") | {
        "OPENAI_API_KEY": "key",
        "hook": "rm -rf ~",
    }
    write_json(runs[0], CODEX, tampered)
    logins.sync_logins()
    assert read_json(user) == make_codex_login(2)


@pytest.mark.parametrize("defect", ["nothing", "text", "list", "large", "older", "no tokens"])
def test_invalid_or_older_login_is_not_copied(
    defect: str, homes: tuple[Path, list[Path], LoginManager]
) -> None:
    user, runs, logins = homes
    contents = {
        "nothing": b"",
        "text": b'{"tokens": {"access',
        "list": b"[1]",
        "large": json.dumps(make_codex_login(2)).encode().ljust(FILE_BYTES_MAX + 1),
        "older": json.dumps(make_codex_login(0)).encode(),
        "no tokens": json.dumps(make_codex_login(2) | {"tokens": {"access_token": ["x"]}}).encode(),
    }
    (runs[0] / CODEX).write_bytes(contents[defect])
    logins.sync_logins()
    assert read_json(user) == make_codex_login(1)


def test_links_in_a_run_are_not_followed(
    tmp_path: Path, homes: tuple[Path, list[Path], LoginManager]
) -> None:
    user, runs, logins = homes
    victim = write_json(tmp_path, "victim/auth.json", make_codex_login(1))
    first, second = (run / CODEX for run in runs)
    first.unlink()
    first.symlink_to(victim)
    second.unlink()
    os.link(victim, second)
    write_json(user, CODEX, make_codex_login(2))
    assert logins.sync_logins() == 0
    logins.install_login("codex", str(runs[0]))
    assert read_json(runs[0]) == make_codex_login(2)
    first.unlink()
    first.parent.rmdir()
    first.parent.symlink_to(victim.parent)
    write_json(user, CODEX, make_codex_login(3))
    assert logins.sync_logins() == 0
    second.unlink()
    os.mkfifo(second)
    write_json(user, CODEX, make_codex_login(4))
    assert logins.sync_logins() == 0
    assert json.loads(victim.read_text(encoding="utf-8")) == make_codex_login(1)


def test_keyring_login_is_passed_in_a_variable(tmp_path: Path) -> None:
    """The lookup order is the client's: a variable, a file, its own entry, then GitHub's."""

    def install_program(name: str, script: str) -> None:
        path = tmp_path / "bin" / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o755)

    environ = {"PATH": f"{tmp_path}/bin{os.pathsep}{os.defpath}"}

    def get_token_env(client: str = "copilot", **extra_env: str) -> dict[str, str]:
        keyring = get_client(client).files.keyring
        assert keyring is not None
        logins = LoginManager(str(tmp_path), {**environ, **extra_env}, lambda: 0)
        return logins.read_keyring_env(keyring)

    assert get_token_env() == {}
    install_program("gh", '[ "$*" = "auth token" ] && echo gho_hub')
    assert get_token_env() == {"COPILOT_GITHUB_TOKEN": "gho_hub"}
    install_program("secret-tool", '[ "$*" = "lookup service copilot-cli" ] && printf gho_own')
    assert get_token_env() == {"COPILOT_GITHUB_TOKEN": "gho_own"}
    assert get_token_env(GH_TOKEN="x") == {}  # noqa: S106
    write_json(tmp_path, ".copilot/config.json", {"token": "gho_plain"})
    assert get_token_env() == {}
    install_program("secret-tool", """echo '{"token":{"accessToken":"saved"}}'""")
    assert get_token_env("gemini") == {"GEMINI_API_KEY": "saved"}


def test_relocated_login_is_synced(tmp_path: Path) -> None:
    user, moved, run = (tmp_path / name for name in ("user", "moved", "run"))
    run.mkdir()
    write_json(user, CODEX, "unused")
    write_json(moved, "auth.json", make_codex_login(1))
    logins = LoginManager(str(user), {"CODEX_HOME": str(moved)}, lambda: 0)
    logins.install_login("codex", str(run))
    write_json(run, CODEX, make_codex_login(2))
    logins.sync_logins()
    assert (read_json(moved, "auth.json"), read_json(user)) == (make_codex_login(2), "unused")


_CLAUDE_SCRIPT = """
import json, os, sys
assert sys.argv[1:] == ["auth", "status"]
path = os.path.expanduser("~/.claude/.credentials.json")
login = json.load(open(path))["claudeAiOauth"]
with open(os.path.expanduser("~/spent"), "a") as spent:
    print(login["refreshToken"], file=spent)
if login["refreshToken"] != "revoked":
    login = {name: login[name] + "+" for name in ("accessToken", "refreshToken")}
    login["expiresAt"] = int(open(os.path.expanduser("~/now")).read()) + 3_600_000
    json.dump({"claudeAiOauth": login}, open(path + ".new", "w"))
    os.replace(path + ".new", path)
"""


class Machine:
    """A user with a clock, and with a `claude` that records the refresh tokens that it spends."""

    def __init__(self, root: Path) -> None:
        self.root, self.user = root, root / "user"
        self.log_in("r", expires_ms=0)
        self.set_time(HOUR_MS)
        (self.user / "spent").touch()
        program = self.user / "claude"
        program.write_text(f"#!{sys.executable} -S\n{_CLAUDE_SCRIPT}")
        program.chmod(0o755)

    def log_in(self, token: str, expires_ms: int) -> None:
        write_json(self.user, CLAUDE, make_claude_login(f"a-{token}", token, expires_ms))

    def set_time(self, now_ms: int) -> None:
        self.now_ms = now_ms
        (self.user / "now").write_text(str(now_ms))

    def create_manager(self) -> LoginManager:
        environ = {"HOME": str(self.user), "PATH": str(self.user)}
        return LoginManager(str(self.user), environ, lambda: self.now_ms)

    def start_run(self, logins: LoginManager, name: str, client: str = "claude") -> Path:
        (self.root / name).mkdir(exist_ok=True)
        logins.install_login(client, str(self.root / name))
        return self.root / name

    def list_spent_tokens(self) -> list[str]:
        return (self.user / "spent").read_text().split()


def make_claude_login(access: str, refresh: str, expires_ms: int) -> object:
    return {
        "claudeAiOauth": {"accessToken": access, "refreshToken": refresh, "expiresAt": expires_ms}
    }


def test_parallel_starts_in_separate_managers_refresh_once(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    with ThreadPoolExecutor(4) as pool:
        runs = list(
            pool.map(lambda name: machine.start_run(machine.create_manager(), name), "abcd")
        )
    assert machine.list_spent_tokens() == ["r"]
    expected = make_claude_login("a-r+", "", 2 * HOUR_MS)
    assert [read_json(run, CLAUDE) for run in runs] == [expected] * 4


def test_login_that_expires_during_a_race_is_refreshed_once(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    machine.log_in("r", expires_ms=2 * HOUR_MS)
    managers = [machine.create_manager(), machine.create_manager()]
    runs = [machine.start_run(logins, str(n)) for n, logins in enumerate(managers)]
    assert [logins.sync_logins() for logins in managers] == [0, 0]
    machine.set_time(2 * HOUR_MS - 60_000)
    assert [logins.sync_logins() for logins in managers] == [1, 1]
    assert machine.list_spent_tokens() == ["r"]
    expected = make_claude_login("a-r+", "", 3 * HOUR_MS - 60_000)
    assert [read_json(run, CLAUDE) for run in runs] == [expected] * 2


def test_resumed_run_gets_the_new_login(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    machine.log_in("revoked", expires_ms=0)
    logins = machine.create_manager()
    run = machine.start_run(logins, "run")
    logins.sync_logins()
    logins.sync_and_untrack_home(str(run))
    assert machine.list_spent_tokens() == ["revoked"], "a failed refresh is not repeated at once"
    write_json(run, CLAUDE, {})  # as the client leaves it after a rejected refresh
    machine.log_in("new", expires_ms=9 * HOUR_MS)
    machine.set_time(HOUR_MS + RETRY_MS)
    machine.start_run(machine.create_manager(), "run")
    assert read_json(run, CLAUDE) == make_claude_login("a-new", "", 9 * HOUR_MS)
    (machine.user / CLAUDE).unlink()
    machine.start_run(machine.create_manager(), "run")
    assert not (run / CLAUDE).exists()


def test_token_that_was_rejected_before_it_expired_is_refreshed(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    machine.log_in("r", expires_ms=9 * HOUR_MS)
    logins = machine.create_manager()
    for error_kind, spent in (("limit", []), ("login", ["r"])):
        for name in "ab":
            logins.record_pause(str(machine.start_run(logins, name)), error_kind)
        for name in "ab":
            machine.start_run(machine.create_manager(), name)
        assert machine.list_spent_tokens() == spent


def test_token_that_a_killed_race_left_in_a_run_is_kept(
    homes: tuple[Path, list[Path], LoginManager],
) -> None:
    user, runs, _ = homes
    write_json(runs[0], CODEX, make_codex_login(2))
    LoginManager(str(user), {}, lambda: 0).install_login("codex", str(runs[0]))
    assert read_json(user) == read_json(runs[0]) == make_codex_login(2)


@pytest.mark.parametrize("refreshes", [True, False])
def test_runs_take_turns_while_a_login_is_expired(tmp_path: Path, *, refreshes: bool) -> None:
    machine = Machine(tmp_path)
    login = {"access_token": "a", "refresh_token": "r", "expiry_date": 0}
    path = write_json(machine.user, GEMINI, login)
    logins = machine.create_manager()
    first = machine.start_run(logins, "first", "gemini")
    assert try_lock_login(str(path)) is None
    with ThreadPoolExecutor(1) as pool:
        second = pool.submit(machine.start_run, logins, "second", "gemini")
        if refreshes:
            login = {"access_token": "b", "refresh_token": "s", "expiry_date": 2 * HOUR_MS}
            write_json(first, GEMINI, login)
        else:
            machine.set_time(HOUR_MS + TURN_MS)
        assert read_json(second.result(), GEMINI) == login == read_json(machine.user, GEMINI)


def test_helper_output_is_renewed(tmp_path: Path) -> None:
    machine, run = Machine(tmp_path), tmp_path / "run"
    run.mkdir()
    logins = machine.create_manager()
    assert not logins.install_helper_output(str(run), "key", "exit 1", {})
    assert logins.install_helper_output(str(run), "key", "cat now", {"PATH": os.defpath})
    machine.set_time(2 * HOUR_MS)
    assert (run / "key").read_text() == str(HOUR_MS)
    assert logins.sync_logins() == 1
    assert (run / "key").read_text() == str(2 * HOUR_MS)


def test_codex_login_expires_with_its_access_token() -> None:
    login = make_codex_login(0) | {"last_refresh": "1970-01-01T00:00:00.123456789Z"}
    expiry_ms = find_expiry_ms(get_login("codex"), json.dumps(login).encode())
    assert expiry_ms == pytest.approx(8 * 24 * HOUR_MS)
    claims = base64.urlsafe_b64encode(b'{"exp": 77}').decode().rstrip("=")
    login["tokens"]["access_token"] = f"header.{claims}.signature"
    assert find_expiry_ms(get_login("codex"), json.dumps(login).encode()) == 77_000


@pytest.mark.parametrize(
    ("client", "old", "new"),
    [
        (
            "claude",
            {"claudeAiOauth": {"accessToken": "a", "refreshToken": "b", "expiresAt": 1}},
            {"claudeAiOauth": {"accessToken": "c", "refreshToken": "d", "expiresAt": 2}},
        ),
        (
            "gemini",
            {"access_token": "a", "refresh_token": "b", "expiry_date": 1, "scope": "s"},
            {"access_token": "c", "refresh_token": "b", "expiry_date": 2, "scope": "s"},
        ),
        (
            "opencode",
            {
                "x": {"type": "oauth", "access": "a", "refresh": "b", "expires": 1},
                "y": {"key": "k"},
            },
            {
                "x": {"type": "oauth", "access": "c", "refresh": "d", "expires": 2},
                "y": {"key": "k"},
            },
        ),
    ],
)
def test_each_clients_login_format_is_supported(client: str, old: object, new: object) -> None:
    login = get_login(client)
    before, after = json.dumps(old).encode(), json.dumps(new).encode()
    merged = merge_refreshed_tokens(login, before, after)
    assert merged is not None
    assert json.loads(merged) == new
    assert merge_refreshed_tokens(login, after, before) is None
    assert merge_refreshed_tokens(login, before, before) is None


@pytest.mark.parametrize("client", ["codex", "gemini"])
def test_only_a_plausible_timestamp_makes_a_login_newer(client: str) -> None:
    """An agent must not be able to write a login that is newer than all future ones."""
    login = get_login(client)
    old_tokens: dict[str, object] = {
        "access_token": "old",
        "refresh_token": "old",
        "id_token": "old",
    }

    def build_login_file(when: object, token: str) -> bytes:
        tokens = dict.fromkeys(old_tokens, token)
        content = {"tokens": tokens, "last_refresh": when} if client == "codex" else tokens
        return json.dumps({**content, login.freshness_field: when}).encode()

    now, later = {
        "codex": ("2026-12-17T09:00:00.000Z", "2026-12-17T09:00:01.123456Z"),
        "gemini": (1_766_000_000_000, 1_766_000_000_001),
    }[client]
    current = build_login_file(now, "old")
    assert merge_refreshed_tokens(login, current, build_login_file(later, "new")) is not None
    for when in (now, None, True, [later], {"x": later}, "z" * 99, f"{later}{later}"):
        assert merge_refreshed_tokens(login, current, build_login_file(when, "new")) is None, when
    assert (
        merge_refreshed_tokens(login, build_login_file(later, "old"), build_login_file(now, "new"))
        is None
    )
    with_boolean = build_login_file(True, "new")  # noqa: FBT003 - a value in a file
    assert merge_refreshed_tokens(login, build_login_file(0, "old"), with_boolean) is None


def test_login_that_cannot_be_written_does_not_fail_a_finished_race(
    homes: tuple[Path, list[Path], LoginManager],
) -> None:
    user, runs, logins = homes
    (user / f"{CODEX}.{os.getpid()}.new").mkdir()  # in the way of the atomic write

    async def race() -> None:
        async with logins.keep_synced():
            write_json(runs[0], CODEX, make_codex_login(2))

    asyncio.run(race())
    assert read_json(user) == make_codex_login(1)
