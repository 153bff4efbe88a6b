"""Sandbox options, and the test environment built from them and from environment variables."""

from __future__ import annotations

import os
import re
from functools import partial
from typing import Annotated, cast, get_args

from msgspec import Struct

from waggle.commands import allow_list
from waggle.commands.context import Context
from waggle.commands.operation import opt
from waggle.errors import WaggleError
from waggle.sandbox import backend
from waggle.sandbox.backend import SandboxChoice
from waggle.sandbox.forge_tokens import list_token_paths
from waggle.sandbox.policy import SandboxPolicy
from waggle.sandbox.service_spec import Services
from waggle.state.task_lists import has_forge_tasks, is_forge_task
from waggle.store import invitation_secret, operator_key
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.workqueue.settings import policy as work_policy
from waggle.workqueue.workers import untrusted_tasks

SECONDS_MAX = work_policy.SECONDS_MAX
TimeoutOpt = Annotated[
    float | None,
    opt(
        "timeout in seconds per agent and test run (default: from .waggle.toml, or 3600 for "
        "agents and 900 for tests)",
        "S",
        minimum=0.001,
        maximum=SECONDS_MAX,
    ),
]
SilenceTimeoutOpt = Annotated[
    float,
    opt(
        "pause a client whose model gives no response, or only errors, for this many seconds",
        "S",
        minimum=0.001,
        maximum=SECONDS_MAX,
    ),
]
WritableOpt = Annotated[
    tuple[str, ...], opt("give agents and tests read-write access to a path", "PATH")
]
ReadableOpt = Annotated[
    tuple[str, ...], opt("give agents and tests read-only access to a path", "PATH")
]
EnvOpt = Annotated[tuple[str, ...], opt("pass an environment variable to agents and tests", "NAME")]
PortOpt = Annotated[
    tuple[int, ...],
    opt("let tests connect to a local port, such as a database's", "N", minimum=1, maximum=65535),
]
NetworkOpt = Annotated[
    tuple[str, ...],
    opt(
        "limit agents to their model, package registries and this host (`defaults`: no host)",
        "HOST",
    ),
]
SandboxOpt = Annotated[
    SandboxChoice | None,
    opt("the sandbox backend; container relies on the container around waggle (default: auto)"),
]
NoSandboxOpt = Annotated[
    bool, opt("disable the sandbox (agents and tests get your full permissions)")
]


class SandboxOptions(Struct, frozen=True, kw_only=True):
    """The sandbox settings given on the command line."""

    writable: tuple[str, ...] = ()
    readable: tuple[str, ...] = ()
    variables: tuple[str, ...] = ()
    env: dict[str, str] = {}
    """The project's `[env]` table."""
    ports: tuple[int, ...] = ()
    hidden: tuple[str, ...] = ()
    choice: SandboxChoice | None = None
    """The backend that --sandbox names. WAGGLE_SANDBOX applies if there is none."""
    is_disabled: bool = False
    network: tuple[str, ...] = ()
    policy_commit: str | None = None
    """The commit whose `.waggle.toml` has the network allow-list, if not the user's last one."""
    task: str | None = None
    """The task that the programs work on. One from a forge restricts them."""
    runs_queue_branch: bool = False
    """Whether they run the integration branch, which may contain changes for a forge's tasks."""


def build_test_environment(context: Context, options: SandboxOptions) -> TestEnvironment:
    """Return the environment for running programs, sandboxed if a sandbox is available.

    Raises `not_found` if a path or variable in `options` does not exist, and `environment` if the
    requested backend does not work here.
    """
    writable = (*options.writable, *_read_paths_from_env_var(context, "WAGGLE_WRITABLE"))
    readable = (*options.readable, *_read_paths_from_env_var(context, "WAGGLE_READABLE"))
    policy = SandboxPolicy(
        writable=tuple(os.path.join(context.cwd, path) for path in writable),
        readable=tuple(os.path.join(context.cwd, path) for path in readable),
        variables=_resolve_passed_variables(context, options.variables),
        env=options.env,
        ports=options.ports,
        hidden=(*_list_secret_files(context), *options.hidden),
        allowed_hosts=allow_list.resolve_allowed_hosts(
            context, options.network, options.policy_commit
        ),
        services=load_services(context, options.policy_commit),
    )
    choice = _resolve_choice(context, options)
    sandbox = backend.select_sandbox(
        context.repository, context.worktrees_dir, policy, context.environ, choice=choice
    )
    test_env = TestEnvironment(
        repository=context.repository,
        sandbox=sandbox,
        environ=context.environ,
        now_ms=context.runtime.now_ms,
        entropy=context.runtime.entropy,
        warn=partial(context.emit, "warning"),
    )
    return _apply_forge_restrictions(context, options, test_env)


def load_services(context: Context, policy_commit: str | None) -> Services | None:
    """Return the services of `policy_commit`, or else of the user's checkout. Raise `invalid`.

    An uncommitted file can turn services on, so that the user's data is safe as soon as the table
    is written, but cannot change committed ones.
    """
    repository = context.cwd_repository
    commit = policy_commit or allow_list.find_head_commit(context)
    project = work_policy.read_service_policy(repository, commit) if commit else None
    if policy_commit is None and project is None:
        project = work_policy.parse_service_policy(allow_list.read_checkout_file(context))
    return work_policy.load_services(repository, project, commit) if project else None


def _list_secret_files(context: Context) -> list[str]:
    """Return the paths of the operator's key, and of the files with an invitation or a token."""
    paths = [operator_key.get_key_path(context.environ), *list_token_paths(context.environ)]
    if path := invitation_secret.get_variable(context.environ, invitation_secret.FILE_VARIABLE):
        # Kubernetes mounts a secret as a symbolic link.
        paths.append(os.path.realpath(os.path.join(context.cwd, path)))
    return paths


def _apply_forge_restrictions(
    context: Context, options: SandboxOptions, test_env: TestEnvironment
) -> TestEnvironment:
    if options.task and is_forge_task(context.space.refresh_view(), options.task):
        return untrusted_tasks.restrict_for_forge_tasks(test_env)
    has_forge_changes = options.runs_queue_branch and has_forge_tasks(context.space.refresh_view())
    if has_forge_changes and test_env.sandbox.capabilities.restricts_network:
        return untrusted_tasks.restrict_for_forge_tasks(test_env)
    if has_forge_changes or allow_list.is_forge_configured(context, options.policy_commit):
        return untrusted_tasks.withhold_forge_tokens(test_env)
    return test_env


def _resolve_choice(context: Context, options: SandboxOptions) -> SandboxChoice:
    """Return the backend that the user asks for. No file in the repository has a say in this."""
    if options.is_disabled and options.choice not in {None, "none"}:
        raise WaggleError(
            "usage",
            f"--no-sandbox contradicts --sandbox {options.choice}; nothing was started",
            "Use only one of them. A resumed race keeps the one that it was started with.",
        )
    if options.is_disabled:
        return "none"
    choice = options.choice or context.environ.get("WAGGLE_SANDBOX") or "auto"
    if choice not in get_args(SandboxChoice):
        raise WaggleError(
            "usage",
            f"WAGGLE_SANDBOX is {choice!r}, which is not a sandbox backend; nothing was started",
            f"Unset it, or set it to one of: {', '.join(get_args(SandboxChoice))}.",
        )
    return cast("SandboxChoice", choice)


def _resolve_passed_variables(context: Context, names: tuple[str, ...]) -> tuple[str, ...]:
    """Return `names` and those in WAGGLE_ENV, which unlike `names` need not be set."""
    standing = re.findall(r"[^\s,:;]+", context.environ.get("WAGGLE_ENV", ""))
    # The argument is not repeated in the message, because it may be a secret's value.
    if not all(re.fullmatch(r"[^\s=]+", name) for name in (*names, *standing)):
        raise WaggleError(
            "usage",
            "--env and WAGGLE_ENV take a variable's name without its value; nothing was started",
            "Export the variable in your shell, then pass --env NAME.",
        )
    for position, name in enumerate(names, 1):
        if name not in context.environ:
            label = name if re.fullmatch(r"[A-Z_]+|[a-z_]+", name) else f"--env number {position}"
            raise WaggleError(
                "not_found",
                f"cannot pass {label} to agents and tests: no such variable is set",
                "Export the variable in your shell, or correct its name in --env.",
            )
    return (*names, *standing)


def _read_paths_from_env_var(context: Context, variable: str) -> list[str]:
    return [path for path in context.environ.get(variable, "").split(os.pathsep) if path]
