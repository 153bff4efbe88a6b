"""Build a command's sandbox from its options, the project's settings and environment variables."""

from __future__ import annotations

import os
import re
from typing import Literal, cast, get_args

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.shared_types import SandboxChoice
from waggle.base.utils.user_dirs import create_worktrees_dir
from waggle.core.log.journal import invitation_secret, operator_key
from waggle.core.log.space import Runtime
from waggle.isolation.sandbox import backend
from waggle.isolation.sandbox.base import Sandbox
from waggle.isolation.sandbox.forge_tokens import list_token_paths
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.sandbox.refusal import NoSandboxError, RefusingSandbox
from waggle.isolation.sandbox.secret_masks import list_env_file_names
from waggle.isolation.sandbox.service_spec import Services
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.workqueue.settings import allow_list, untrusted_tasks
from waggle.workqueue.settings import policy as work_policy
from waggle.workqueue.settings.checkout import Checkout
from waggle.workqueue.settings.policy_sources import (
    find_head_commit,
    is_forge_configured,
    read_checkout_file,
)

StartsPrograms = Literal["yes", "maybe", "no"]
"""Whether a command starts programs. Calls to a model need no sandbox."""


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
    has_policy: bool = True
    """False if that file is invalid, and its allow-list and services are therefore left unread."""
    is_forge_task: bool = False
    """Whether the programs work on a task from a forge, which restricts them."""
    has_forge_changes: bool = False
    """Whether they run an integration branch that may contain changes for a forge's tasks."""
    starts_programs: StartsPrograms = "yes"


def build_test_environment(
    checkout: Checkout, runtime: Runtime, options: SandboxOptions
) -> TestEnvironment:
    """Return the environment for running programs.

    Raises `not_found` if a path or variable in `options` does not exist, and `environment` if the
    command starts programs and its sandbox does not work here.
    """
    writable = (*options.writable, *_read_paths_from_env_var(checkout, "WAGGLE_WRITABLE"))
    readable = (*options.readable, *_read_paths_from_env_var(checkout, "WAGGLE_READABLE"))
    allowed_hosts: tuple[str, ...] | None = ()
    services = None
    if options.has_policy:
        commit = options.policy_commit
        allowed_hosts = allow_list.resolve_allowed_hosts(checkout, options.network, commit)
        services = load_services(checkout, commit)
    policy = SandboxPolicy(
        writable=tuple(os.path.join(checkout.cwd, path) for path in writable),
        readable=tuple(os.path.join(checkout.cwd, path) for path in readable),
        variables=_resolve_passed_variables(checkout, options.variables),
        env=options.env,
        ports=options.ports,
        hidden=(*_list_secret_files(checkout), *options.hidden),
        allowed_hosts=allowed_hosts,
        services=services,
    )
    sandbox = _select_sandbox(checkout, policy, options)
    test_env = TestEnvironment(
        repository=checkout.repository,
        sandbox=sandbox,
        environ=checkout.environ,
        now_ms=runtime.now_ms,
        entropy=runtime.entropy,
        warn=checkout.warn,
        own_commit=options.policy_commit or find_head_commit(checkout),
    )
    return _apply_forge_restrictions(checkout, options, test_env)


def _select_sandbox(checkout: Checkout, policy: SandboxPolicy, options: SandboxOptions) -> Sandbox:
    """Return the command's sandbox. One that may start no program is refused only if it does."""
    choice = _resolve_choice(checkout, options)
    place = (checkout.repository, create_worktrees_dir(checkout.environ), policy, checkout.environ)
    if options.starts_programs == "no":
        return RefusingSandbox(*place)
    try:
        return backend.select_sandbox(*place, choice=choice, request_fields=checkout.request_fields)
    except NoSandboxError as refusal:
        if options.starts_programs == "yes":
            raise
        return RefusingSandbox(*place, refusal)


def load_services(checkout: Checkout, policy_commit: str | None) -> Services | None:
    """Return the services of `policy_commit`, or else of the user's checkout. Raise `invalid`.

    An uncommitted file can turn services on, so that the user's data is safe as soon as the table
    is written, but cannot change committed ones.
    """
    repository = checkout.cwd_repository
    commit = policy_commit or find_head_commit(checkout)
    project = work_policy.read_service_policy(repository, commit) if commit else None
    if policy_commit is None and project is None:
        project = work_policy.parse_service_policy(read_checkout_file(checkout))
    return work_policy.load_services(repository, project, commit) if project else None


def _list_secret_files(checkout: Checkout) -> list[str]:
    """Return the paths of the operator's key, and of the files with an invitation or a token."""
    paths = [operator_key.get_key_path(checkout.environ), *list_token_paths(checkout.environ)]
    if path := invitation_secret.get_variable(checkout.environ, invitation_secret.FILE_VARIABLE):
        # Kubernetes mounts a secret as a symbolic link.
        paths.append(os.path.realpath(os.path.join(checkout.cwd, path)))
    return paths


def _apply_forge_restrictions(
    checkout: Checkout, options: SandboxOptions, test_env: TestEnvironment
) -> TestEnvironment:
    if options.is_forge_task:
        return untrusted_tasks.restrict_for_forge_tasks(test_env)
    if options.has_forge_changes and test_env.sandbox.capabilities.restricts_network:
        return untrusted_tasks.restrict_for_forge_tasks(test_env)
    if options.has_forge_changes or is_forge_configured(checkout, options.policy_commit):
        return untrusted_tasks.withhold_forge_tokens(test_env)
    return test_env


def _resolve_choice(checkout: Checkout, options: SandboxOptions) -> SandboxChoice:
    """Return the backend that the user asks for. No file in the repository has a say in this."""
    if options.is_disabled and options.choice not in {None, "none"}:
        raise WaggleError(
            "usage",
            f"--no-sandbox contradicts --sandbox {options.choice}; nothing was started",
            "Use only one of the two options. A resumed race keeps the option that it was "
            "started with.",
        )
    if options.is_disabled:
        return "none"
    choice = options.choice or checkout.environ.get("WAGGLE_SANDBOX") or "auto"
    if choice not in get_args(SandboxChoice):
        raise WaggleError(
            "usage",
            f"nothing was started, because the environment variable WAGGLE_SANDBOX is {choice!r}, "
            "which is not a kind of sandbox that waggle knows",
            f"Unset it, or set it to one of: {', '.join(get_args(SandboxChoice))}.",
        )
    return cast("SandboxChoice", choice)


def _resolve_passed_variables(checkout: Checkout, names: tuple[str, ...]) -> tuple[str, ...]:
    """Return `names` and those in WAGGLE_ENV, which unlike `names` need not be set."""
    standing = re.findall(r"[^\s,:;]+", checkout.environ.get("WAGGLE_ENV", ""))
    # The argument is not repeated in the message, because it may be a secret's value.
    if not all(re.fullmatch(r"[^\s=]+", name) for name in (*names, *standing)):
        raise WaggleError(
            "usage",
            "nothing was started, because --env and WAGGLE_ENV take only a variable's name, "
            "without its value",
            "Export the variable in your shell, then pass --env NAME.",
        )
    unset = list_unset_variables(checkout, names)
    for position, name in enumerate(names, 1):
        if name in unset:
            label = name if re.fullmatch(r"[A-Z_]+|[a-z_]+", name) else f"--env number {position}"
            raise WaggleError(
                "not_found",
                f"nothing was started, because waggle cannot pass {label} to agents and tests: no "
                "such variable is set in your shell or in an ignored .env file",
                "Export the variable in your shell, or correct its name in --env.",
            )
    return (*names, *standing)


def list_unset_variables(checkout: Checkout, names: tuple[str, ...]) -> list[str]:
    """Return those of `names` that neither the shell nor an ignored `.env` file sets."""
    unset = [name for name in names if name not in checkout.environ]
    in_files = list_env_file_names(checkout.repository) if unset else set()
    return [name for name in unset if name not in in_files]


def _read_paths_from_env_var(checkout: Checkout, variable: str) -> list[str]:
    return [path for path in checkout.environ.get(variable, "").split(os.pathsep) if path]
