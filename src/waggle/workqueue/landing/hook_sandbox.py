"""Give a throw-away checkout the user's hooks, and run a script that starts them in the sandbox."""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import shutil
from collections.abc import Mapping, Sequence

from waggle.base.git.hook_config import list_hook_names
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import read_file
from waggle.base.utils.process import read_last_lines
from waggle.base.utils.text import sanitize_line
from waggle.isolation.sandbox import host_tools
from waggle.isolation.sandbox.process import ProcessEnd
from waggle.isolation.worktree import agent_home, run_dirs
from waggle.isolation.worktree.hooks import (
    CommitHooks,
    expand_home_variable,
    get_checkout_path,
    install_hooks,
    is_readable_file,
)
from waggle.isolation.worktree.run_dirs import Worktree
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.command_paths import expand_home_in_command
from waggle.testrunner.runs.command_results import OUTPUT_LINES_MAX
from waggle.testrunner.runs.runner import TestEnvironment

HOOKS_TIMEOUT_S = 600.0
"""The time limit for all hooks of one commit, or of one push, together."""
QUOTED_LINES_MAX = 30
"""How many of its last lines are quoted from the output of a hook."""
NOT_STARTED_STATUSES = frozenset({126, 127})
"""The exit statuses of a shell that cannot execute a program, or cannot find it."""
INSTALL_STEP = (
    "Hooks have no network in the sandbox, so install what the hook needs beforehand (for the "
    "pre-commit framework, run `pre-commit install-hooks`). Then put it on PATH, or name its "
    "directory in the environment variable WAGGLE_READABLE."
)
ABSOLUTE_PATH = re.compile(r"(?<![\w.}$)])/[\w.+@/-]+")
_MISSING_TOOL = re.compile(
    r"^([\w./]\S*: ((line )?\d+: )?\S+: (command )?not found"
    r"|\S*env: \S+: No such file or directory"
    r"|(fatal|error): cannot (run|exec) .*"
    r"|(Executable )?`\S+` not found.*"
    r"|\S*python[\d.]*: No module named \S+"
    r"|An unexpected error has occurred: CalledProcessError: .*"  # pre-commit installs a hook
    r"|\S+ (Task failed to spawn: .*|.* failed without output \(ENOENT\)\.)"  # lint-staged
    r"|\s*fatal: unable to access .*"
    r"|npm (error|ERR!) (code (EAI_AGAIN|ENOTFOUND|ECONNREFUSED|ENETUNREACH)|could not determ.*))$",
    re.MULTILINE,
)
"""What shells, git and hook managers print when a program is missing or must be downloaded."""
_HOOK_SETTING = re.compile(r"core\.(whitespace|commentchar)=.*|(hooks|gerrit)\.\w+=(true|false)")
"""Settings that hooks commonly read and that cannot hold a secret."""


async def run_hook_script(
    test_env: TestEnvironment,
    hooks: CommitHooks,
    checkout: Worktree,
    script: str,
    arguments: Sequence[str],
    files: Mapping[str, bytes],
    log: str,
) -> ProcessEnd:
    """Run the shell `script` in `checkout`, which first gets `hooks`.

    Its first argument is a directory that has `files`, and the others are `arguments`.
    """
    visible_paths = await asyncio.to_thread(
        _install_hooks_and_script, test_env, hooks, checkout, script, files
    )
    state = test_env.sandbox.to_sandbox_path(checkout, os.path.join(checkout.tmp, "hooks"))
    return await runner.run_in_sandbox(
        test_env,
        checkout,
        shlex.join(["sh", f"{state}/run", state, *arguments]),
        log,
        HOOKS_TIMEOUT_S,
        hidden_mounts=visible_paths,
        extra_env={"PRE_COMMIT_HOME": f"{state}/pre-commit"},
        has_project_variables=False,  # HUSKY=0, as CI sets it, would turn the user's hooks off
    )


def find_missing_tool(log: str) -> str | None:
    """Return the line of `log` which says that a program is missing or has to be downloaded."""
    missing = _MISSING_TOOL.search(read_last_lines(log, OUTPUT_LINES_MAX))
    return missing[0] if missing else None


def quote_output(output: str) -> str:
    """Return the lines of a hook's `output`, indented and each after a line break."""
    return "".join(f"\n  {sanitize_line(line, 300)}" for line in output.splitlines())


def read_hook_settings(repository: Repository) -> dict[str, str]:
    """Return the user's git settings that hooks get in the sandbox."""
    settings = run_dirs.read_git_config(repository).items()
    return {name: value for name, value in settings if _HOOK_SETTING.fullmatch(f"{name}={value}")}


def read_scripts(test_env: TestEnvironment, hooks: CommitHooks) -> list[str]:
    """Return the text of each hook file, and of each configured command and its program."""
    hook_files = [(hooks.directory, name) for name in hooks.names]
    other_files = (*hooks.programs, *hooks.startup_files)
    hook_files += [os.path.split(os.path.realpath(path)) for path in other_files]
    scripts = [os.fsdecode(agent_home.read_small_file(*place) or b"") for place in hook_files]
    return scripts + [_expand_home(hook.command, test_env.home) for hook in hooks.configured]


def _install_hooks_and_script(
    test_env: TestEnvironment,
    hooks: CommitHooks,
    checkout: Worktree,
    script: str,
    files: Mapping[str, bytes],
) -> list[str]:
    """Give `checkout` the hooks and the `script` that runs them; return the paths it must see."""
    repository = test_env.repository
    visible_paths = install_hooks(repository, hooks, checkout)
    preamble = "".join(
        f"{shlex.join(['git', 'config', name, value])}\n"
        for name, value in read_hook_settings(repository).items()
    )
    commands = [_expand_home(hook.command, test_env.home) for hook in hooks.configured]
    preamble += _build_hook_configuration(test_env, hooks, commands)
    preamble += _provide_programs(repository, hooks, checkout)
    whole_script = (preamble + script).encode(errors="surrogateescape")
    for name, data in {"run": whole_script, **files}.items():
        agent_home.create_if_missing(checkout.tmp, f"hooks/{name}", data, 0o600)
    # Installed hooks name their interpreter by its absolute path, which need not be on PATH.
    for text in read_scripts(test_env, hooks):
        programs = ABSOLUTE_PATH.findall(text)
        visible_paths += host_tools.find_command_installations(
            programs, checkout.tree, test_env.home
        )
    return visible_paths + _share_pre_commit_cache(test_env, checkout)


def _expand_home(command: str, home: str) -> str:
    return expand_home_in_command(expand_home_variable(command, home), home)


def _build_hook_configuration(
    test_env: TestEnvironment, hooks: CommitHooks, commands: Sequence[str]
) -> str:
    """Return a script that gives a checkout exactly the configured `hooks`, with `commands`."""
    repository = test_env.repository
    entries = Git(repository.git_dir, repository.work_tree, test_env.environ).list_config()
    # The sandbox sees the system's configuration, whose hooks the user may have switched off.
    settings = [(f"hook.{name}.event", "") for name in list_hook_names(entries)]
    for hook, command in zip(hooks.configured, commands, strict=True):
        settings += [
            (f"hook.{hook.name}.event", hook.event),
            (f"hook.{hook.name}.command", command),
            (f"hook.{hook.name}.enabled", "true"),
            (f"hook.{hook.event}.enabled", "true"),
        ]
    lines = [shlex.join(["git", "config", "--add", name, value]) for name, value in settings]
    # An older git in the sandbox would skip the hooks without a word.
    events = dict.fromkeys(hook.event for hook in hooks.configured)
    lines += [f"git hook list {event} >/dev/null" for event in events]
    return "".join(f"{line} || exit\n" for line in lines)


def _provide_programs(repository: Repository, hooks: CommitHooks, checkout: Worktree) -> str:
    """Return a script that adds the untracked programs of configured hooks to the checkout.

    Only the sandbox can tell which are missing, because it mounts directories such as `.venv`.
    """
    script = ""
    for number, program in enumerate(filter(is_readable_file, hooks.programs)):
        path = get_checkout_path(repository, program)
        if path is None:
            continue
        copy = f"program-{number}"
        mode = os.stat(program).st_mode & 0o700
        agent_home.create_if_missing(checkout.tmp, f"hooks/{copy}", read_file(program), mode)
        target, directory = shlex.quote(f"./{path}"), shlex.quote(os.path.dirname(f"./{path}"))
        script += f'[ -e {target} ] || {{ mkdir -p {directory} && cp "$1/{copy}" {target}; }}\n'
    return script


def _share_pre_commit_cache(test_env: TestEnvironment, checkout: Worktree) -> list[str]:
    """Let the pre-commit framework use its installed hooks, through a copy of its database."""
    caches = test_env.environ.get("XDG_CACHE_HOME") or os.path.join(test_env.home, ".cache")
    cache = test_env.environ.get("PRE_COMMIT_HOME") or os.path.join(caches, "pre-commit")
    database, copy = os.path.join(cache, "db.db"), os.path.join(checkout.tmp, "hooks/pre-commit")
    if not os.path.isfile(database):
        return []
    os.mkdir(copy)
    shutil.copy(database, copy)
    return [cache]
