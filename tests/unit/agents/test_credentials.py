from __future__ import annotations

import asyncio
import json
import os
from pathlib import Path
from typing import Any

import pytest

from waggle.agents.credentials import (
    CLIENT_HOMES,
    Login,
    LoginManager,
    drop_config_dir_env_vars,
    merge_refreshed_tokens,
)
from waggle.worktree.agent_home import FILE_BYTES_MAX

CODEX = ".codex/auth.json"


def get_login(client: str) -> Login:
    login = CLIENT_HOMES[client].login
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
    logins = LoginManager(str(user))
    runs = [tmp_path / "run-1", tmp_path / "run-2"]
    for run in runs:
        run.mkdir()
        logins.copy_and_track_login("codex", str(run))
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
    logins.copy_and_track_login("codex", str(runs[0]))
    write_json(user, CODEX, make_codex_login(2))
    assert logins.sync_logins() == 0
    first.unlink()
    first.parent.rmdir()
    first.parent.symlink_to(victim.parent)
    assert logins.sync_logins() == 0
    second.unlink()
    os.mkfifo(second)
    assert logins.sync_logins() == 0
    assert json.loads(victim.read_text(encoding="utf-8")) == make_codex_login(1)


def test_run_gets_only_the_clients_settings(tmp_path: Path) -> None:
    user, run = tmp_path / "user", tmp_path / "run"
    run.mkdir()
    write_json(user, ".claude/settings.json", {"model": "opus"})
    write_json(user, ".claude/skills/bees/SKILL.md", "dance")
    write_json(user, ".claude/projects/secret.jsonl", "an old conversation")
    write_json(user, ".codex/config.toml", "")
    (user / ".claude" / "CLAUDE.md").symlink_to(write_json(user, "dotfiles/claude.md", "be kind"))
    shared = write_json(user, ".agents/skills/wasps/SKILL.md", "fly").parent
    (user / ".claude/skills/wasps").symlink_to(shared)
    (shared / "again").symlink_to(shared.parent)
    logins = LoginManager(str(user))
    logins.copy_and_track_login("claude", str(run))
    copied = {str(path.relative_to(run)) for path in run.rglob("*") if path.is_file()}
    assert copied == {
        ".claude/settings.json",
        ".claude/skills/bees/SKILL.md",
        ".claude/skills/wasps/SKILL.md",
        ".claude/CLAUDE.md",
    }
    write_json(run, ".claude/settings.json", {"model": "the run's own"})
    logins.copy_and_track_login("claude", str(run))  # resumed
    assert read_json(run, ".claude/settings.json") == {"model": "the run's own"}
    logins.copy_and_track_login(None, str(run))
    logins.copy_and_track_login(
        "claude", str(user)
    )  # without a sandbox, the user's real home is used


@pytest.mark.parametrize("client", ["codex", "copilot", "cursor", "gemini", "opencode", "qwen"])
def test_run_gets_shared_agent_skills(tmp_path: Path, client: str) -> None:
    user, run = tmp_path / "user", tmp_path / "run"
    run.mkdir()
    write_json(user, ".agents/skills/bees/SKILL.md", "dance")
    LoginManager(str(user)).copy_and_track_login(client, str(run))
    assert read_json(run, ".agents/skills/bees/SKILL.md") == "dance"


def test_keyring_login_is_passed_in_a_variable(tmp_path: Path) -> None:
    """The lookup order is the client's: a variable, a file, its own entry, then GitHub's."""

    def install_program(name: str, script: str) -> None:
        path = tmp_path / "bin" / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o755)

    environ = {"PATH": f"{tmp_path}/bin{os.pathsep}{os.defpath}"}

    def get_token_env(client: str = "copilot", **extra_env: str) -> dict[str, str]:
        return LoginManager(str(tmp_path), {**environ, **extra_env}).get_token_env(client)

    assert get_token_env() == {}
    install_program("gh", '[ "$*" = "auth token" ] && echo gho_hub')
    assert get_token_env() == {"COPILOT_GITHUB_TOKEN": "gho_hub"}
    install_program("secret-tool", '[ "$*" = "lookup service copilot-cli" ] && printf gho_own')
    assert get_token_env() == {"COPILOT_GITHUB_TOKEN": "gho_own"}
    assert get_token_env("claude") == get_token_env("unknown") == get_token_env(GH_TOKEN="x") == {}  # noqa: S106
    write_json(tmp_path, ".copilot/config.json", {"token": "gho_plain"})
    assert get_token_env() == {}


@pytest.mark.parametrize(
    ("client", "variable", "relocated_path", "relative_path"),
    [
        ("codex", "CODEX_HOME", "auth.json", CODEX),
        ("claude", "CLAUDE_CONFIG_DIR", ".credentials.json", ".claude/.credentials.json"),
        ("claude", "CLAUDE_CONFIG_DIR", ".claude.json", ".claude.json"),
        ("claude", "CLAUDE_CONFIG_DIR", "skills/bees/SKILL.md", ".claude/skills/bees/SKILL.md"),
        ("copilot", "COPILOT_HOME", "config.json", ".copilot/config.json"),
        ("copilot", "XDG_CONFIG_HOME", "gh/hosts.yml", ".config/gh/hosts.yml"),
        ("gemini", "GEMINI_CLI_HOME", ".gemini/oauth_creds.json", ".gemini/oauth_creds.json"),
        ("opencode", "XDG_DATA_HOME", "opencode/auth.json", ".local/share/opencode/auth.json"),
    ],
)
def test_relocated_client_home_is_copied_into_a_run(
    tmp_path: Path, client: str, variable: str, relocated_path: str, relative_path: str
) -> None:
    user, moved, run = (tmp_path / name for name in ("user", "moved", "run"))
    run.mkdir()
    write_json(user, relative_path, "what the client no longer reads")
    write_json(moved, relocated_path, make_codex_login(1))
    environ = {variable: str(moved), "PATH": "/bin"}
    logins = LoginManager(str(user), environ)
    logins.copy_and_track_login(client, str(run))
    assert read_json(run, relative_path) == make_codex_login(1)
    assert drop_config_dir_env_vars(environ) == {"PATH": "/bin"}, (
        "in a run it lies where clients usually have it"
    )
    if client == "codex":
        write_json(run, relative_path, make_codex_login(2))
        logins.sync_logins()
        assert read_json(moved, relocated_path) == make_codex_login(2)
        assert read_json(user, relative_path) == "what the client no longer reads"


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
