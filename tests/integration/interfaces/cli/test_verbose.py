"""The debug log of `--verbose` and WAGGLE_VERBOSE."""

from __future__ import annotations

import shlex
import subprocess
from collections.abc import Iterator

import pytest
from tests.support.race.workspace import Workspace

from waggle.base.utils.debug import (
    is_debug_enabled,
    log_debug,
    log_state_if_changed,
    set_debug_logger,
)
from waggle.interfaces.cli.main import run_command_line
from waggle.interfaces.cli.verbose import ARGUMENT_CHARS_MAX, enable_debug_log, format_command

SECRET = "-".join(["made", "up", "value"])  # noqa: FLY002 - a literal would trip secret scanners


@pytest.fixture(autouse=True)
def _disable_debug_log_afterwards() -> Iterator[None]:
    yield
    set_debug_logger(None)


@pytest.mark.parametrize(
    ("argv", "env"),
    [
        (("--verbose", "task", "add", "x"), {}),
        (("-C", ".", "--verbose", "task", "add", "x"), {}),
        (("task", "add", "x", "--verbose"), {}),
        (("task", "add", "--priority=1", "--verbose", "x"), {}),
        (("task", "add", "x"), {"WAGGLE_VERBOSE": "1"}),
    ],
)
def test_git_commands_are_logged_to_stderr(
    workspace: Workspace, argv: tuple[str, ...], env: dict[str, str]
) -> None:
    workspace.json("init")
    # Only git resolves such a revision.
    outcome = workspace.waggle(*argv, "--base", "HEAD~0", "--json", env=env)
    assert outcome.object["ok"] is True
    assert " waggle.git: git --git-dir=" in outcome.err


def test_log_is_off_unless_requested(workspace: Workspace) -> None:
    workspace.json("init")
    for argv in (("--", "--verbose"), ("x", "--test", "--verbose")):  # a value, not the option
        outcome = workspace.waggle("task", "add", *argv, env={"WAGGLE_VERBOSE": "0"})
        assert (outcome.status, outcome.err) == (0, "")
    assert not is_debug_enabled()


def test_logging_is_imported_only_when_verbose(subprocess_workspace: Workspace) -> None:
    workspace, profile = subprocess_workspace, {"PYTHONPROFILEIMPORTTIME": "1"}
    workspace.json("init")

    def list_imports(*argv: str) -> set[str]:
        outcome = workspace.waggle(*argv, env=profile)
        assert outcome.status == 0, outcome
        return {line.rpartition("|")[2].strip() for line in outcome.err.splitlines()}

    assert "logging" not in list_imports("task", "list")
    assert "logging" in list_imports("task", "list", "--verbose")


def test_the_broker_ignores_verbose(workspace: Workspace, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(workspace.repo_root)
    assert run_command_line(["init", "--verbose"]) == 0
    assert not is_debug_enabled()


@pytest.mark.parametrize(
    ("argv", "expected"),
    [
        (["git", "push", f"https://ann:{SECRET}@example.com/r"], "https://***@example.com/r"),
        (["git", "push", f"https://{SECRET}@example.com/r"], "https://***@example.com/r"),
        (["git", "push", f"https://a:b@{SECRET}@example.com/r"], "https://***@example.com/r"),
        (["git", "fetch", f"https://example.com/r?sig={SECRET}"], "https://example.com/r?***"),
        (["git", "-c", f"http.extraHeader=X-Id: {SECRET}"], "http.extraHeader=***"),
        (["curl", "-H", f"Authorization: Bearer {SECRET}"], "Authorization: ***"),
        (["bwrap", "--setenv", "NAME", SECRET], "***"),
        (["env", f"NAME={SECRET}"], "NAME=***"),
        (["sh", "-c", f"NAME='a {SECRET}' make test"], "NAME=*** make test"),
        (["agent", f"--api-key={SECRET}"], "--api-key=***"),
        (["agent", "--password", SECRET], "***"),
        (["git", "log", "--format=%H"], "--format=%H"),
        (["git", "fetch", "git@example.com:r"], "git@example.com:r"),
    ],
)
def test_credentials_are_redacted(argv: list[str], expected: str) -> None:
    assert shlex.split(format_command(argv, [])) == [*argv[:-1], expected]


def test_long_argument_is_truncated_after_redaction() -> None:
    line = format_command(["agent", "x" * (ARGUMENT_CHARS_MAX - 5) + SECRET + "y" * 99], [SECRET])
    assert line.endswith("x***yy...'")


def test_secret_values_of_the_environment_are_redacted(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    enable_debug_log()
    subprocess.run(["sh", "-c", f": {SECRET}"], env={"SOME_TOKEN": SECRET}, check=True)
    monkeypatch.setenv("SOME_API_KEY", SECRET)
    log_debug("scheduler", f"waits: {SECRET}\n\x1b[2J")
    process_line, scheduler_line = capsys.readouterr().err.splitlines()
    assert process_line.endswith(" waggle.process: sh -c ': ***'")
    assert " waggle.scheduler: waits: ***" in scheduler_line
    assert "\x1b" not in scheduler_line


def test_unchanged_state_is_logged_once(capsys: pytest.CaptureFixture[str]) -> None:
    enable_debug_log()
    for state in ("waits", "waits", "is ready", "waits"):
        log_state_if_changed("scheduler", "task 1", state)
    messages = [line.partition(": ")[2] for line in capsys.readouterr().err.splitlines()]
    assert messages == ["task 1 waits", "task 1 is ready", "task 1 waits"]
