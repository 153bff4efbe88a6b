"""Brings about the items of a forge and of a refused landing, in an in-process workspace.

Each function for an item returns another one, which follows that item's first instruction.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from tests.support.forge.memory import MemoryForge
from tests.support.forge.pull_scenarios import get_only_pull
from tests.support.race.workspace import FIX, TEST, InProcessWorkspace

from waggle.forge.tokens import TOKEN_VARIABLE
from waggle.workqueue.settings.forge_settings import NEEDS_HUMAN_LABEL

PROTECTION = "GH006: Protected branch update failed"


def add_remote(workspace: InProcessWorkspace) -> MemoryForge:
    """Push the project to the repository of a new forge, which waggle does not use yet."""
    forge = MemoryForge(workspace.directory / "forge.git")
    workspace.git("remote", "add", "origin", forge.clone_url)
    workspace.git("push", "-q", "--force", "origin", "main")
    workspace.choose_origin()
    return forge


def connect_forge(workspace: InProcessWorkspace, settings: str = "") -> MemoryForge:
    """Have the commands that run in-process use a forge in memory, with further `settings`."""
    forge = add_remote(workspace)
    location = forge.location
    table = f'kind = "gitea"\nurl = "{location.url}"\nrepository = "{location.repository}"\n'
    workspace.commit({".waggle.toml": f"tests = [{TEST!r}]\n[forge]\n{table}{settings}"})
    workspace.git("push", "-q", "origin", "main")
    workspace.env[TOKEN_VARIABLE] = forge.get_token()

    def open_driver(checkout, *_arguments, **_options):
        is_valid = checkout.environ[TOKEN_VARIABLE] == forge.get_token()
        return forge.open_driver("valid" if is_valid else "wrong")

    opener = "waggle.interfaces.commands.forge.rounds.open_forge_driver"
    workspace._monkeypatch.setattr(opener, open_driver)  # noqa: SLF001 - it has the test's lifetime
    return forge


def refuse_pushes(forge: MemoryForge, refs: str, explanation: str) -> Path:
    """Have a hook refuse the pushes to the shell pattern `refs`, and return that hook."""
    hook = forge.repository.path / "hooks" / "update"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(f"#!/bin/sh\ncase $1 in {refs}) echo '{explanation}' >&2; exit 1;; esac\n")
    hook.chmod(0o755)
    return hook


def fix_sum(workspace: InProcessWorkspace, *options: str):
    """Run a worker whose agent fixes the project's bug, and return its outcome."""
    agent = workspace.write_agent("ant", f"open('calc.py', 'w').write({FIX!r})\n")
    return workspace.waggle("work", "--agent", agent, "--test", TEST, "--no-reviewer", *options)


def revoke_forge_token(workspace: InProcessWorkspace) -> Callable[[], None]:
    """Cause an item of the kind `forge`."""
    forge = connect_forge(workspace)
    workspace.env[TOKEN_VARIABLE] = forge.get_token("wrong")
    workspace.expect_error("forge", "sync")

    def replace_token() -> None:
        workspace.env[TOKEN_VARIABLE] = forge.get_token()
        workspace.json("forge", "sync")

    return replace_token


def fail_revision_of_pull_request(workspace: InProcessWorkspace) -> Callable[[], None]:
    """Cause an item of the kind `pull request`: CI fails, and the agent changes nothing."""
    forge = connect_forge(workspace)
    forge.create_issue("Fix the sum")
    fix_sum(workspace)
    pull = get_only_pull(forge)
    forge.report_check(pull.head, "lint", "failure")
    fix_sum(workspace)

    def remove_label() -> None:
        forge.unlabel_issue(pull.number, NEEDS_HUMAN_LABEL)
        workspace.json("forge", "sync")

    return remove_label


def protect_target(workspace: InProcessWorkspace) -> Callable[[], None]:
    """Cause an item of the kind `landing`."""
    hook = refuse_pushes(add_remote(workspace), "refs/heads/main", PROTECTION)
    workspace.json("task", "add", "Fix the sum")
    fix_sum(workspace, "--land")

    def allow_push() -> None:
        hook.unlink()
        workspace.json("land")

    return allow_push
