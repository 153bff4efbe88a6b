"""Starting a client in a run's sandbox with the user's settings and login."""

from __future__ import annotations

import json
import os
import shlex
import stat
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial

from msgspec.structs import replace

from waggle.agents import command_lines
from waggle.agents.client_config import references
from waggle.agents.client_config.client_variables import can_redirect_client
from waggle.agents.client_config.discovery import (
    DOCUMENT_BYTES_MAX,
    discover_client_config,
)
from waggle.agents.client_config.homes import redirect_config_dir_env_vars
from waggle.agents.client_config.installer import HomeInstaller
from waggle.agents.client_config.model_hosts import find_client_hosts
from waggle.agents.client_config.project_files import list_project_files
from waggle.agents.logins.credentials import LoginManager
from waggle.base.utils.parsing import get_table
from waggle.base.utils.text import sanitize_line
from waggle.isolation.clients import CLIENTS, get_client
from waggle.isolation.clients.files import ClientConfig, ClientWarning
from waggle.isolation.sandbox import forge_tokens, host_tools, mounts, scrubbing
from waggle.isolation.sandbox.access_advice import Grant, advise_access
from waggle.isolation.sandbox.base import ProgramStart, Sandbox
from waggle.isolation.sandbox.network.gateway import NetworkGateway
from waggle.isolation.sandbox.network.hosts import AllowList
from waggle.isolation.sandbox.network.proxy_env import is_proxy_variable
from waggle.isolation.sandbox.project_variables import add_variables
from waggle.isolation.sandbox.services.run import ServiceRun
from waggle.isolation.worktree import agent_home, run_dirs
from waggle.isolation.worktree.run_dirs import Worktree
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.setup.project_mirrors import find_project_mirrors

WARNING_CHARS_MAX = 2000
_GH_LOGINS = ".config/gh/hosts.yml"


def create_login_manager(test_env: TestEnvironment) -> LoginManager:
    """Return a manager for the logins of the user who runs `test_env`."""
    return LoginManager(test_env.home, test_env.environ, test_env.now_ms)


def wrap_client_command(  # noqa: PLR0913 - the arguments are independent
    test_env: TestEnvironment,
    logins: LoginManager,
    tree: Worktree,
    command: command_lines.AgentCommand,
    argv: Sequence[str],
    *,
    variables: Mapping[str, str],
    gateway: NetworkGateway,
    services: ServiceRun | None = None,
    broker: str | None = None,
    directory: str = "",
) -> ProgramStart:
    """Install the configuration of `command` in `tree`, and return how to start `argv` there.

    What the client does not get is left in `logins` as warnings. The caller must end with
    `logins.sync_and_untrack_home` and close `gateway`.
    """
    client, environ = command_lines.find_configured_client(command), dict(test_env.environ)
    sandbox = _allow_preferences(test_env.sandbox, client)
    root = test_env.repository.work_tree
    visible_home = sandbox.get_home_dir(tree)
    spec = get_client(client)
    config, installer = ClientConfig(), HomeInstaller(spec, test_env.home, tree.home, visible_home)
    if client is not None:
        project = list_project_files(test_env.repository, client)
        config = discover_client_config(client, argv, test_env.home, environ, project)
        environ = {**config.dotenv, **environ}
        if sandbox.policy.withholds_forge_tokens:
            config.home_files.pop(_GH_LOGINS, None)
        _copy_project_files(root or "", tree, sorted(config.project_files))
        environ |= _install_settings_and_login(
            sandbox, logins, installer, tree, client, config, environ
        )
    if sandbox.capabilities.has_own_home:
        environ = redirect_config_dir_env_vars(environ, visible_home)
    is_provider_key = command_lines.build_api_key_filter(command)
    exposed_paths = [*(find_paths_in_argv(argv, root) if root else ()), *installer.exposed_paths]
    if root:
        _copy_granted_files(sandbox, root, tree, argv)
    try:
        sandbox = services.open(sandbox, tree, test_env.entropy) if services else sandbox
        if sandbox.is_proxied:
            needed = find_client_hosts(client, config, argv, environ, is_provider_key)
            configured_env = {**environ, **config.environ, **variables}
            sandbox = gateway.open(sandbox, tree, configured_env, _add_mirrors(needed, test_env))
            _remove_proxy_from_settings(tree.home, spec.files.main_settings)
            argv = spec.adapt_to_allow_list(config, argv) if command.preset else argv
            gateway.expected_denials.update(spec.list_startup_hosts(argv))
        start = sandbox.wrap_command(
            tree,
            argv,
            {**environ, **variables},
            network=True,
            broker_socket=broker,
            exposed_paths=sorted(exposed_paths),
            is_key_allowed=lambda name: name in config.variables or is_provider_key(name),
            directory=directory,
        )
    except BaseException:
        logins.sync_and_untrack_home(tree.home)
        raise
    if client is not None:
        _add_warnings(logins, _describe_withheld(test_env, client, config, installer, start))
    _add_warnings(logins, _describe_too_broad_paths(test_env, exposed_paths))
    start = gateway.route_through_proxy(start)
    keys = (name for name in start.env if name in config.variables or is_provider_key(name))
    if services:
        start = services.attach(start, keys, _list_home_files(client, visible_home))
    return add_variables(start, argv, _select_project_variables(sandbox, logins, config, variables))


def _add_mirrors(allow_list: AllowList, test_env: TestEnvironment) -> AllowList:
    mirrors = find_project_mirrors(test_env.repository, test_env.own_commit)
    return replace(allow_list, listed=(*allow_list.listed, *mirrors))


def _allow_preferences(sandbox: Sandbox, client: str | None) -> Sandbox:
    """Return `sandbox` with the macOS preferences of `client`. A plain command may start any."""
    specs = CLIENTS if client is None else [get_client(client)]
    domains = tuple(filter(None, (spec.files.preference_domain for spec in specs)))
    return sandbox.with_policy(replace(sandbox.policy, preference_domains=domains))


def _select_project_variables(
    sandbox: Sandbox, logins: LoginManager, config: ClientConfig, run_variables: Mapping[str, str]
) -> dict[str, str]:
    """Return the part of `[env]` that a client gets. `run_variables`, such as PORT, stay."""
    variables = sandbox.policy.project_variables
    own_names = {*config.variables, *config.withheld_variables}
    withheld = [name for name in variables if name in own_names or can_redirect_client(name)]
    if withheld:
        message = (
            f"Agents do not get {', '.join(withheld)} from [env] in .waggle.toml, because a "
            "project is not allowed to configure the agent programs. The setup command and the "
            "tests still get all of [env]"
        )
        next_step = (
            "If only the setup command and the tests need that, you do not need to do anything."
        )
        logins.add_warnings([ClientWarning(message, next_step)])
    return {
        name: value for name, value in variables.items() if name not in {*withheld, *run_variables}
    }


def _install_settings_and_login(
    sandbox: Sandbox,
    logins: LoginManager,
    installer: HomeInstaller,
    tree: Worktree,
    client: str,
    config: ClientConfig,
    environ: Mapping[str, str],
) -> dict[str, str]:
    """Put the client's files into the run's home, and return the variables with its login."""
    if not sandbox.capabilities.has_own_home:  # it uses the user's real home directory
        logins.refresh_user_login(client)
        return {}
    withholds_tokens = sandbox.policy.withholds_forge_tokens
    installer.install_config(config)
    _install_credentials(logins, client, config, tree.home, sandbox.get_home_dir(tree))
    variables = _read_keyring_login(logins, client, config, skips_gh=withholds_tokens)
    if withholds_tokens:  # the settings of an MCP server may contain one
        scrubbing.scrub_secrets(
            [tree.home], forge_tokens.list_token_values({**environ, **variables})
        )
    return variables


def _list_home_files(client: str | None, home: str) -> list[str]:
    """Return the paths in `home` that may hold the credentials of `client`."""
    spec = get_client(client).files
    names = (*spec.settings, *([spec.login.relative_path] if spec.login else ()))
    return [os.path.join(home, name) for name in names]


def _read_settings(home: str, path: str) -> dict[str, object]:
    """Return a JSON settings file in a run's `home`, or nothing if it is missing or invalid."""
    data = agent_home.read_file_start(home, path, DOCUMENT_BYTES_MAX) if path else None
    try:
        return get_table(
            references.parse_settings(path, (data or b"").decode("utf-8-sig", "replace"))
        )
    except ValueError:  # the client reports its own invalid files
        return {}


def _remove_proxy_from_settings(home: str, path: str) -> None:
    """Remove the user's proxy from a run's settings, where it would override the allow-list's."""
    settings = _read_settings(home, path)
    env = settings.get("env")
    if isinstance(env, dict) and any(map(is_proxy_variable, env)):
        settings["env"] = {name: env[name] for name in env if not is_proxy_variable(name)}
        agent_home.replace_file(home, path, json.dumps(settings, indent=2).encode(), 0o600)


def find_paths_in_argv(argv: Sequence[str], repo_root: str) -> list[str]:
    """Return the existing paths that `argv` names, which the sandbox must expose to the agent."""
    values = [arg.partition("=")[2] if arg.startswith("-") else arg for arg in argv]
    paths = [os.path.join(repo_root, arg) for arg in values if os.sep in arg]
    return [path for path in paths if os.path.exists(path)]


def _copy_granted_files(sandbox: Sandbox, root: str, tree: Worktree, argv: Sequence[str]) -> None:
    """Give `tree` the project's untracked files that `--readable` or the command `argv` names."""
    paths = list(sandbox.policy.readable)  # a mount alone leaves an empty file in the candidate
    if not sandbox.capabilities.keeps_repository_path:
        paths += find_paths_in_argv(argv, root)
    _copy_project_files(root, tree, _list_project_paths(root, paths))


def _list_project_paths(root: str, paths: Sequence[str]) -> list[str]:
    """Return those of `paths` that are in the working tree `root`, relative to it."""
    relative = (os.path.relpath(os.path.realpath(path), os.path.realpath(root)) for path in paths)
    return [path for path in relative if path.split(os.sep)[0] not in {os.pardir, ".git"}]


def _copy_project_files(root: str, tree: Worktree, paths: Sequence[str]) -> None:
    """Copy the user's untracked `paths` into a run that lacks them, but not into its candidate."""
    provisions = mounts.read_provisions(tree) or mounts.Provisions()
    mounted = tuple(f"{path}/" for path in (*provisions.mounts, *provisions.links))
    layers, copied = mounts.list_tree_layers(tree), []
    real_root = os.path.realpath(root)
    for path in paths:
        source = os.path.join(root, path)
        if (
            os.path.isfile(source)
            and os.access(source, os.R_OK)
            and not f"{path}/".startswith(mounted)
            and os.path.relpath(os.path.realpath(source), real_root) not in provisions.secrets
            and all(run_dirs.is_path_free(layer, path) for layer in layers)
        ):
            with open(source, "rb") as file:
                mode = stat.S_IMODE(os.fstat(file.fileno()).st_mode)
                agent_home.create_if_missing(tree.tree, path, file.read(), mode)
            copied.append(path)
    if copied:
        run_dirs.exclude_paths(tree, copied, fresh=False)


def _install_credentials(
    logins: LoginManager, client: str, config: ClientConfig, home: str, visible_home: str
) -> None:
    """Install the client's login in the run's `home`."""
    spec, replacements = get_client(client).files, {}
    ttl = config.environ.get(spec.helper_ttl_variable, "")
    for key, helper in config.helpers.items():
        path = f"{os.path.dirname(spec.main_settings)}/{key}.output"
        if logins.install_helper_output(home, path, helper, config.environ, ttl):
            replacements[key] = shlex.join(("cat", os.path.join(visible_home, path)))
        else:
            config.problems.append(
                ClientWarning(
                    f"{client} may be unable to log in, because the command in its {key} setting "
                    "failed when waggle ran it outside the sandbox",
                    "Run that command in your shell to see why.",
                )
            )
    if replacements and (settings := _read_settings(home, spec.main_settings)):
        data = json.dumps({**settings, **replacements}, indent=2).encode()
        agent_home.replace_file(home, spec.main_settings, data, 0o600)
    is_bypassed = spec.login is not None and config.has_setting(spec.login.bypass)
    logins.install_login(client, home, is_needed=not is_bypassed)


def _read_keyring_login(
    logins: LoginManager, client: str, config: ClientConfig, *, skips_gh: bool
) -> dict[str, str]:
    """Return the variable with the client's login from the keyring, if it needs one.

    With `skips_gh`, the client cannot fall back on the login of `gh`, which can write to the forge.
    """
    keyring = get_client(client).files.keyring
    if keyring is not None and skips_gh:
        keyring = replace(
            keyring,
            variables=tuple(
                name for name in keyring.variables if name not in forge_tokens.TOKEN_VARIABLES
            ),
            commands=tuple(command for command in keyring.commands if command[0] != "gh"),
        )
    if keyring is None or any(config.environ.get(name) for name in keyring.variables):
        return {}
    return logins.read_keyring_env(keyring) if config.has_setting(keyring.condition) else {}


def _describe_withheld(
    test_env: TestEnvironment,
    client: str,
    config: ClientConfig,
    installer: HomeInstaller,
    start: ProgramStart,
) -> Iterator[ClientWarning]:
    """Yield a message for each thing that the client's configuration names and the run lacks."""
    sandbox = test_env.sandbox
    for name, source in sorted(config.withheld_variables.items()):
        if name in test_env.environ and name not in start.env:
            need = Grant("variable", name)
            advice = advise_access("To pass it, add", need, environ=test_env.environ)
            message = (
                f"{client} does not get the variable {name} in the sandbox, although {source} "
                "refers to it"
            )
            yield ClientWarning(message, advice)
    for path, reason in installer.failures.items():
        message = f"{client} runs without {path} in the sandbox, because {reason}"
        yield ClientWarning(message, "Check the file's permissions.")
    if sandbox.capabilities.has_own_home:
        yield from config.problems
    if not sandbox.capabilities.keeps_repository_path:
        for path in config.inherited:
            if not start.cwd.startswith(f"{os.path.dirname(path)}/"):
                yield ClientWarning(
                    f"{client} will not read the instructions in {path}, because it works in a "
                    "copy of the project in another directory",
                    f"To use them, add this line to an instruction file in the project: @{path}",
                )
    if sandbox.capabilities.hides_files:
        yield from _describe_hidden_paths(test_env, client, config)


def _add_warnings(logins: LoginManager, warnings: Iterable[ClientWarning]) -> None:
    """Keep `warnings` in `logins`. They are sanitized, because they quote settings files."""
    sanitize = partial(sanitize_line, limit=WARNING_CHARS_MAX)
    logins.add_warnings(
        [ClientWarning(sanitize(item.message), sanitize(item.next_step)) for item in warnings]
    )


def _describe_too_broad_paths(
    test_env: TestEnvironment, paths: Sequence[str]
) -> Iterator[ClientWarning]:
    """Yield a message for each of the `paths` that an agent needs but the sandbox leaves out."""
    sandbox, root = test_env.sandbox, test_env.repository.work_tree or os.devnull
    granted = [*map(os.path.realpath, (root, *sandbox.policy.readable, *sandbox.policy.writable))]
    for path in sorted(set(map(os.path.realpath, paths)) - {os.sep}):
        if (
            sandbox.capabilities.hides_files
            and host_tools.is_too_broad_to_expose(path, test_env.home)
            and not host_tools.is_within(path, granted)
        ):
            advice = advise_access("If the agent needs a file there, add", Grant("read"))
            yield ClientWarning(
                f"An agent's command line names {path}, but the sandbox hides that directory, "
                "because it may contain personal files",
                advice,
            )


def _describe_hidden_paths(
    test_env: TestEnvironment, client: str, config: ClientConfig
) -> Iterator[ClientWarning]:
    """Yield a message for each path that the client's configuration names and the run lacks."""
    sandbox = test_env.sandbox
    visible = (
        *sandbox.policy.readable, *sandbox.policy.writable, *config.paths,
        *config.home_files.values(), *test_env.environ.get("PATH", "").split(os.pathsep),
    )  # fmt: skip
    prefixes = tuple(f"{os.path.realpath(path)}/" for path in visible if path)
    for path, source in sorted(config.withheld_paths.items()):
        real = os.path.realpath(path)
        if not (host_tools.is_system_path(real, test_env.home) or f"{real}/".startswith(prefixes)):
            need = Grant("read", path)
            advice = advise_access("To pass it, add", need, environ=test_env.environ)
            message = f"{client} cannot see {path} in the sandbox, although {source} refers to it"
            yield ClientWarning(message, advice)
