"""Run the user's commit hooks on a change, in the sandbox.

Hooks run the project's linters and scripts, and so the candidate's code. They get what a test run
gets: a throw-away checkout and no network. Only their decision and the message come back.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import re
import shlex
import shutil
from collections.abc import Sequence

import msgspec
from msgspec import Struct

from waggle.base.git.hook_config import list_hook_names
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.utils.files import prune_cache, read_cache_file, read_file, write_private_file
from waggle.base.utils.process import read_last_lines
from waggle.base.utils.text import format_duration, sanitize_line
from waggle.isolation.sandbox import host_tools
from waggle.isolation.sandbox.process import ProcessEnd
from waggle.isolation.worktree import agent_home, commits, run_dirs
from waggle.isolation.worktree.hooks import (
    CommitHooks,
    commit_with_base_hook_definitions,
    digest_hooks,
    expand_home_variable,
    find_commit_hooks,
    get_checkout_path,
    install_hooks,
    is_readable_file,
)
from waggle.isolation.worktree.run_dirs import Worktree
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.command_paths import expand_home_in_command
from waggle.testrunner.runs.command_results import OUTPUT_LINES_MAX
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.setup.environments import EnvironmentCache
from waggle.workqueue.integration.commit_message import (
    append_trailers,
    clean_message,
    list_waggle_trailers,
)
from waggle.workqueue.settings.git_policy import find_required_signoff_trailer

HOOKS_TIMEOUT_S = 600.0
"""The time limit for all hooks of one commit together."""
_OUTPUT_LINES = 30
_DIFF_BYTES_MAX = 2000
_REMEMBERED_MAX = 2000
"""How many accepted changes a device remembers."""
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
_SCRIPT = """\
state=$1 base=$2 commit=$3 directory=$4
shift 4
git update-ref refs/heads/waggle/next "$base" || exit
git symbolic-ref HEAD refs/heads/waggle/next || exit
[ "$directory" = .git/hooks ] || git config core.hooksPath "$directory" || exit
cp "$state/message" .git/COMMIT_EDITMSG || exit
show_changes() {
    git diff --no-ext-diff "$commit" -- | grep '' || git diff --no-ext-diff --cached "$commit" --
}
show_changes >"$state/before"
for hook; do
    echo "$hook" >"$state/hook"
    case $hook in
        pre-commit) arguments= ;;
        prepare-commit-msg) arguments='.git/COMMIT_EDITMSG message' ;;
        commit-msg) arguments=.git/COMMIT_EDITMSG ;;
    esac
    GIT_EDITOR=: git hook run --ignore-missing "$hook" -- $arguments
    status=$?
    show_changes >"$state/after"
    cmp -s "$state/before" "$state/after" || { mv "$state/after" "$state/diff"; exit 1; }
    [ $status = 0 ] || exit $status
done
cp .git/COMMIT_EDITMSG "$state/message"
"""
"""Runs in the checkout. HEAD is not the target, on which many hooks forbid commits."""


class HookOutcome(Struct, frozen=True, kw_only=True):
    """The outcome of running the commit hooks on a change."""

    message: str
    """The commit message as the hooks left it, without a sign-off that the policy added."""
    rejection: str = ""
    """Which hook refused the change, with the end of its output; "" if none did."""
    blocker: str = ""
    """Why the hooks cannot run on this machine. That is not the candidate's fault."""
    next_step: str = ""
    """What the user can do about `blocker`."""


def build_commit_hook_prompt_hint(repository: Repository) -> str:
    """Return a sentence for the agent's prompt if a hook checks commit messages, or else ""."""
    if "commit-msg" not in find_commit_hooks(repository).names:
        return ""
    return (
        "A commit-msg hook will check your commit message, so follow the conventions that"
        " `git log` shows."
    )


async def run_commit_hooks(
    test_env: TestEnvironment,
    base: str,
    commit: str,
    message: str,
    directory: str,
    log: str,
    environments: EnvironmentCache | None = None,
) -> HookOutcome:
    """Run the commit hooks on the change from `base` to `commit` with the full `message`.

    `directory` is a scratch directory, which is removed afterwards, and `log` gets the output. If
    hooks have to run, `environments` provides the setup of `commit`, or raises `SetupError`.
    """
    repository = test_env.repository
    hooks = await asyncio.to_thread(find_commit_hooks, repository, base, test_env.environ)
    if not hooks.names:
        return HookOutcome(message=message)
    signoff = await asyncio.to_thread(
        find_required_signoff_trailer, repository, base, test_env.environ
    )
    accepted = await asyncio.to_thread(_AcceptedChange, repository, hooks, base, commit, signoff)
    text = accepted.get_edited_message(clean_message(message))
    if text is None:
        if environments is not None:
            test_env = await environments.prepare(commit)
        signed_off = append_trailers(message, [signoff] if signoff else [])
        try:
            outcome = await _run_hooks(test_env, hooks, base, commit, signed_off, directory, log)
        finally:
            await asyncio.to_thread(run_dirs.remove_run_dir, directory)
        if outcome.rejection or outcome.blocker:
            return msgspec.structs.replace(outcome, message=message)
        lines = outcome.message.split("\n")
        if signoff and signoff not in message.split("\n"):  # the sign-off is added at landing
            lines = [line for line in lines if line != signoff]
        text = clean_message("\n".join(lines))
        accepted.record_accepted_message(clean_message(message), text)
    if text == clean_message(message):
        return HookOutcome(message=message)
    return HookOutcome(message=append_trailers(text, list_waggle_trailers(message)))


class _AcceptedChange:
    """The messages with which this device's hooks have accepted one change."""

    def __init__(
        self, repository: Repository, hooks: CommitHooks, base: str, commit: str, signoff: str
    ) -> None:
        self._directory = os.path.join(repository.store_dir, "hooks-passed")
        changes = commits.list_file_changes(repository, base, commit)
        self._key = ascii((digest_hooks(repository, hooks, base), changes, signoff))

    def _build_path(self, message: str) -> str:
        name = hashlib.sha256(f"{self._key}{message}".encode()).hexdigest()
        return os.path.join(self._directory, name)

    def get_edited_message(self, message: str) -> str | None:
        """Return `message` as the hooks edited it, or None if they have not accepted it."""
        return read_cache_file(self._build_path(message), str)

    def record_accepted_message(self, message: str, edited: str) -> None:
        """Record that the hooks accepted `message` and turned it into `edited`."""
        os.makedirs(self._directory, exist_ok=True)
        for accepted in {message, edited}:
            write_private_file(self._build_path(accepted), msgspec.json.encode(edited).decode())
        prune_cache(os.scandir(self._directory), _REMEMBERED_MAX)


async def _run_hooks(
    test_env: TestEnvironment,
    hooks: CommitHooks,
    base: str,
    commit: str,
    message: str,
    dir_path: str,
    log: str,
) -> HookOutcome:
    repository = test_env.repository
    staged = await asyncio.to_thread(
        commit_with_base_hook_definitions, repository, hooks, base, commit
    )
    checkout = await runner.check_out_commit(test_env, dir_path, staged)
    visible_paths = await asyncio.to_thread(
        _install_hooks_and_runner, test_env, hooks, checkout, message
    )
    state = test_env.sandbox.to_sandbox_path(checkout, os.path.join(checkout.tmp, "hooks"))
    directory = hooks.checkout_path or hooks.directory
    command = shlex.join(["sh", f"{state}/run", state, base, staged, directory, *hooks.names])
    variables = {"PRE_COMMIT_HOME": f"{state}/pre-commit"}
    process_end = await runner.run_in_sandbox(
        test_env,
        checkout,
        command,
        log,
        HOOKS_TIMEOUT_S,
        hidden_mounts=visible_paths,
        extra_env=variables,
        has_project_variables=False,  # HUSKY=0, as CI sets it, would turn the user's hooks off
    )
    changes = await asyncio.to_thread(commits.list_file_changes, repository, base, commit)
    return _interpret_hook_run(
        checkout, process_end, log, [change.path for change in changes if change.is_deleted]
    )


def _install_hooks_and_runner(
    test_env: TestEnvironment, hooks: CommitHooks, checkout: Worktree, message: str
) -> list[str]:
    """Give `checkout` the hooks and the script that runs them; return the paths it must see."""
    repository = test_env.repository
    visible_paths = install_hooks(repository, hooks, checkout)
    settings = "".join(
        f"{shlex.join(['git', 'config', name, value])}\n"
        for name, value in run_dirs.read_git_config(repository).items()
        if _HOOK_SETTING.fullmatch(f"{name}={value}")
    )
    commands = [_expand_home(hook.command, test_env.home) for hook in hooks.configured]
    runner_script = settings + _build_hook_configuration(test_env, hooks, commands)
    runner_script += _provide_programs(repository, hooks, checkout) + _SCRIPT
    files = {
        "run": runner_script.encode(errors="surrogateescape"),
        "message": message.encode(errors="replace"),
    }
    for name, data in files.items():
        agent_home.create_if_missing(checkout.tmp, f"hooks/{name}", data, 0o600)
    # Installed hooks name their interpreter by its absolute path, which need not be on PATH.
    hook_files = [(hooks.directory, name) for name in hooks.names]
    hook_files += [os.path.split(os.path.realpath(path)) for path in hooks.programs]
    scripts = [os.fsdecode(agent_home.read_small_file(*place) or b"") for place in hook_files]
    for script in (*scripts, *commands):
        programs = re.findall(r"(?<![\w.}$)])/[\w.+@/-]+", script)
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


def _interpret_hook_run(
    checkout: Worktree, process_end: ProcessEnd, log: str, deleted: Sequence[str]
) -> HookOutcome:
    """Interpret a finished run on a change that removes the files `deleted`."""

    def read_state(name: str, bytes_max: int = agent_home.FILE_BYTES_MAX) -> str:
        data = agent_home.read_file_start(checkout.tmp, f"hooks/{name}", bytes_max) or b""
        return data.decode(errors="replace")

    hook, message = sanitize_line(read_state("hook").strip(), 20), read_state("message")
    if not process_end.exit:
        rejection = "" if clean_message(message) else "the commit hooks left an empty message"
        return HookOutcome(message=message, rejection=rejection)
    output = _quote_output(read_last_lines(log, _OUTPUT_LINES))
    missing = _MISSING_TOOL.search(read_last_lines(log, OUTPUT_LINES_MAX))
    cause = (
        missing[0] if missing else output if process_end.exit in {126, 127} or not hook else None
    )
    if diff := read_state("diff", _DIFF_BYTES_MAX):
        rejection = f"the {hook} hook rewrote files; make these edits part of the change"
        output += _quote_output(diff)
    elif process_end.timed_out:
        rejection = f"the {hook} hook did not finish within {format_duration(HOOKS_TIMEOUT_S)}"
    elif cause is not None and not any(path in cause for path in deleted):
        return HookOutcome(
            message=message,
            blocker=f"the {hook or 'commit'} hook cannot run in the sandbox{output}",
            next_step=(
                "Hooks have no network there. Install what the hook needs (for the pre-commit"
                " framework, run `pre-commit install-hooks`), and put it on PATH or name its"
                " directory in WAGGLE_READABLE."
            ),
        )
    else:
        rejection = f"the {hook} hook refused the commit (exit status {process_end.exit})"
    return HookOutcome(message=message, rejection=rejection + output)


def _quote_output(output: str) -> str:
    return "".join(f"\n  {sanitize_line(line, 300)}" for line in output.splitlines())
