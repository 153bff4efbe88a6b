"""The check that each installed client is logged in inside the sandbox as it is outside."""

from __future__ import annotations

import asyncio
import os
import shutil
import tempfile

from waggle.agents import command_lines
from waggle.agents.client_config.discovery import discover_client_config
from waggle.agents.runs.client_sandbox import create_login_manager, wrap_client_command
from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.revisions import resolve_head_commit
from waggle.base.utils.process import run_process
from waggle.base.utils.user_dirs import create_worktrees_dir
from waggle.interfaces.diagnostics.findings import (
    Diagnoses,
    Diagnosis,
    make_note,
    make_ok,
    make_warning,
)
from waggle.isolation.clients import CLIENTS
from waggle.isolation.clients.base import Client
from waggle.isolation.sandbox.access_advice import Grant, advise_access
from waggle.isolation.sandbox.network.gateway import NetworkGateway
from waggle.isolation.sandbox.process import run_program
from waggle.isolation.worktree import run_dirs
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.runner import TestEnvironment

STATUS_TIMEOUT_S = 60.0
"""The time limit for a client's login check."""
_CODE = "client-login"
_NO_BROWSER = {"NO_BROWSER": "1"}
"""Makes a client fail instead of starting a new login."""


def check_client_logins(repository: Repository, test_env: TestEnvironment) -> Diagnoses:
    """Run the login check of each installed client inside the sandbox and outside it."""
    path = test_env.environ.get("PATH", "")
    installed = [client for client in CLIENTS if shutil.which(client.program, path=path)]
    for client in installed:
        config = discover_client_config(client.name, (), test_env.home, test_env.environ, None)
        if limit := client.find_login_limit(config):
            yield make_note(_CODE, *limit)
    try:
        base = resolve_head_commit(repository) if installed else ""
    except WaggleError:  # without a commit there is nothing to start an agent on
        return
    for client in installed:
        directory = tempfile.mkdtemp(prefix="doctor-", dir=create_worktrees_dir(test_env.environ))
        try:
            yield from _check_client(test_env, client, base, directory)
        finally:
            run_dirs.remove_run_dir(directory)


def _check_client(
    test_env: TestEnvironment, client: Client, base: str, directory: str
) -> Diagnoses:
    argv, name = client.files.status_argv, client.name
    tree = asyncio.run(runner.check_out_commit(test_env, os.path.join(directory, "run"), base))
    logins = create_login_manager(test_env)
    with NetworkGateway() as gateway:
        start = wrap_client_command(
            test_env,
            logins,
            tree,
            command_lines.resolve_agent_spec(name),
            argv or ("true",),
            variables=_NO_BROWSER,
            gateway=gateway,
        )
        try:
            inside = run_program(start, directory, STATUS_TIMEOUT_S)
        finally:
            logins.sync_and_untrack_home(tree.home)
    for warning in logins.take_access_warnings():
        yield make_warning(_CODE, warning.message, warning.next_step)
    if not argv:
        message = (
            f"{name} is installed, but waggle cannot tell whether it is logged in, because it has "
            "no command that checks that"
        )
        yield make_note(
            _CODE,
            message,
            f'To find out, give it a small task: `waggle race "TASK" --agent {name}`.',
        )
        return
    # Not in the user's checkout, where a client might ask its model to summarize old sessions.
    environ = {**test_env.environ, **_NO_BROWSER}
    outside = run_process(argv, cwd=tree.tree, environ=environ, timeout_s=STATUS_TIMEOUT_S)
    yield compare_login_statuses(name, " ".join(argv), inside.status, outside.status)


def compare_login_statuses(
    name: str, command: str, inside: int | None, outside: int | None
) -> Diagnosis:
    """Explain the exit statuses of a login check. Its output is not shown: it may hold a key."""
    if inside == 0:
        return make_ok(_CODE, f"{name} is logged in inside the sandbox (`{command}`)")
    result = "does not finish" if inside is None else f"exits with {inside}"
    if outside != 0:
        return make_note(
            _CODE,
            f"{name} is installed, but reports no login (`{command}` {result})",
            f"To use it as an agent, run `{name}` and log in. "
            f"Ignore this if {name} already works in your shell, for example with an API key.",
        )
    return make_warning(
        _CODE,
        f"{name} is logged in outside the sandbox, but inside it `{command}` {result}",
        advise_access(
            f"{name} will probably fail as an agent. The sandbox has no keyring, and has only the "
            f"variables and files that {name}'s settings name. Store the login in a file, or pass "
            "other variables and files with",
            Grant("variable"),
            Grant("read"),
        ),
    )
