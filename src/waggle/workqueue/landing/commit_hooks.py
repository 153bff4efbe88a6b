"""Run the user's commit hooks on a change, in the sandbox.

Hooks run the project's linters and scripts, and so the candidate's code. They get what a test run
gets: a throw-away checkout and no network. Only their decision and the message come back.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import re
import shutil
import weakref
from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.git.locate import Repository
from waggle.base.utils.files import read_file
from waggle.base.utils.process import read_last_lines
from waggle.base.utils.text import format_duration, sanitize_line
from waggle.isolation.sandbox import mounts
from waggle.isolation.sandbox.process import ProcessEnd
from waggle.isolation.sandbox.variables import filter_variables
from waggle.isolation.worktree import agent_home, commits, run_dirs
from waggle.isolation.worktree.hooks import (
    CommitHooks,
    commit_with_base_hook_definitions,
    digest_hooks,
    find_commit_hooks,
)
from waggle.isolation.worktree.run_dirs import Worktree
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.run_cache import list_lasting_variables, read_last_install_time_ms
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.setup.environments import EnvironmentCache
from waggle.workqueue.integration.commit_message import (
    append_trailers,
    clean_message,
    list_waggle_trailers,
)
from waggle.workqueue.landing.hook_records import HookRecords, MessageEdit
from waggle.workqueue.landing.hook_sandbox import (
    ABSOLUTE_PATH,
    HOOKS_TIMEOUT_S,
    INSTALL_STEP,
    NOT_STARTED_STATUSES,
    QUOTED_LINES_MAX,
    find_missing_tool,
    quote_output,
    read_hook_settings,
    read_scripts,
    run_hook_script,
)
from waggle.workqueue.settings.git_policy import find_required_signoff_trailer
from waggle.workqueue.settings.skip_hooks import apply_skip_hooks

_DIFF_BYTES_MAX = 2000
_PRE_COMMIT = "pre-commit"
_RUN_LOCKS = weakref.WeakValueDictionary[str, asyncio.Lock]()
_COMMAND_NAME = re.compile(r"\w[\w.+-]*")
_PATCH_POSITION = re.compile(rb"^(@@ .*|index .*\n(?=--- ))", re.MULTILINE)
"""The parts of a patch that depend on the rest of a text file. Binary files keep their ids."""
_SCRIPT = """\
state=$1 base=$2 commit=$3 directory=$4 skipped=$5 startup_hook=$6
shift 6
git update-ref refs/heads/waggle/next "$base" || exit
git symbolic-ref HEAD refs/heads/waggle/next || exit
[ "$directory" = .git/hooks ] || git config core.hooksPath "$directory" || exit
cp "$state/message" .git/COMMIT_EDITMSG || exit
show_changes() {
    git diff --no-ext-diff "$commit" -- | grep '' || git diff --no-ext-diff --cached "$commit" --
}
run_startup_files() {
    n=$hook hook_name=$hook startup=$state/startup GIT_EDITOR=: \\
        sh -c '. "$startup"; exit 0' "$directory/$hook" $arguments </dev/null
}
check_with_startup_files() {
    run_startup_files >"$state/output" 2>&1 && return
    status=$?
    # If they fail with nothing staged too, they miss something here, and the change is not why.
    (export GIT_INDEX_FILE="$state/index"; git read-tree "$base" && run_startup_files) \\
        >/dev/null 2>&1 || return 0
    cat "$state/output"
    echo "Your start-up file for husky refused the commit."
    exit $status
}
show_changes >"$state/before"
for hook; do
    echo "$hook" >"$state/hook"
    echo "waggle runs the $hook hook."
    case $hook in
        pre-commit) arguments= ;;
        prepare-commit-msg) arguments='.git/COMMIT_EDITMSG message' ;;
        commit-msg) arguments=.git/COMMIT_EDITMSG ;;
    esac
    if [ "$hook" = "$startup_hook" ]; then
        check_with_startup_files
        rm "$state/startup"  # it may hold a token, and the hook runs the candidate's code
    fi
    case " $skipped " in
        *" $hook "*) options='-c core.hooksPath=/dev/null' ;;
        *) options= ;;
    esac
    GIT_EDITOR=: git $options hook run --ignore-missing "$hook" -- $arguments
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
    """Which hook refused the change, with the end of its output; "" if none did.

    It is stored, goes into prompts, and `forge.hook_output` matches its first line.
    """
    blocker: str = ""
    """Why the hooks cannot run on this machine. That is not the candidate's fault."""
    next_step: str = ""
    """What the user can do about `blocker`."""
    has_passed_pre_commit: bool = False
    """Whether `pre-commit` passed in the run that this describes, even if a later hook did not."""
    skipped: tuple[str, ...] = ()
    """The hooks that did not run because of `skip_hooks`."""
    is_tree_unchecked: bool = False
    """Whether `pre-commit` has accepted the changed lines only in another tree."""


class HookScope(Struct, frozen=True, kw_only=True):
    """What a run of the hooks may leave out. By default, it leaves out nothing."""

    target: str = ""
    """The commit of the target whose `skip_hooks` applies, if that setting does."""
    checks_message: bool = True
    """Whether the message hooks run, and not only `pre-commit`."""
    accepts_other_tree: bool = False
    """Whether it is enough that `pre-commit` has accepted the same lines in another tree."""


FULL_SCOPE: HookScope = HookScope()


def describe_startup_files(hooks: CommitHooks) -> tuple[str, str]:
    """Return why a check in the start-up files of `hooks` may be off, and the next step."""
    problem = (
        f"a check in {' or '.join(hooks.startup_files)} may not protect agents' changes. waggle "
        f"runs husky's start-up file only before the {hooks.startup_hook} hook, without a network "
        "or your home directory, and ignores it if it also fails there with nothing staged"
    )
    return problem, "To be sure of such a check, move it to a hook, or to `tests` in .waggle.toml."


async def run_commit_hooks(
    test_env: TestEnvironment,
    base: str,
    commit: str,
    message: str,
    directory: str,
    log: str,
    environments: EnvironmentCache | None = None,
    scope: HookScope = FULL_SCOPE,
) -> HookOutcome:
    """Run the commit hooks on the change from `base` to `commit` with the full `message`.

    `directory` is a scratch directory, which is removed afterwards, and `log` gets the output. If
    hooks have to run, `environments` provides the setup of `commit`, or raises `SetupError`.
    """
    repository = test_env.repository
    hooks = await asyncio.to_thread(find_commit_hooks, repository, base, test_env.environ)
    if hooks.names and scope.target:
        hooks = await asyncio.to_thread(
            apply_skip_hooks, repository, hooks, scope.target, base, commit
        )
    if not hooks.names:
        return HookOutcome(message=message, skipped=hooks.skipped)
    signoff = await asyncio.to_thread(
        find_required_signoff_trailer, repository, base, test_env.environ
    )
    setup_key = await asyncio.to_thread(environments.compute_key, commit) if environments else ""
    records = await asyncio.to_thread(
        _open_records, test_env, hooks, base, commit, signoff, setup_key
    )
    given, trailers = clean_message(message), list_waggle_trailers(message)
    # Several agents may submit the same tree at the same time.
    async with _RUN_LOCKS.setdefault(records.key, asyncio.Lock()):
        edit = records.find_edit(given) if scope.checks_message else None
        # On another base the hooks check the original again, so that they edit nothing twice.
        original = edit.original if edit else given
        if due := _list_due_hooks(hooks, records, edit, scope):
            if environments is not None:
                test_env = await environments.prepare(commit)
            shown = message if original == given else append_trailers(original, trailers)
            shown = append_trailers(shown, [signoff] if signoff else [])
            try:
                outcome = await _run_hooks(
                    test_env, replace(hooks, names=due), base, commit, shown, directory, log
                )
            finally:
                await asyncio.to_thread(run_dirs.remove_run_dir, directory)
            if outcome.has_passed_pre_commit:
                records.record_pre_commit_pass()
            if outcome.rejection or outcome.blocker:
                return replace(outcome, message=message)
            if due != (_PRE_COMMIT,):
                edit = edit or MessageEdit(given, _remove_signoff(outcome.message, given, signoff))
                records.record_edit(edit)
                records.record_pass(original)
    if edit is not None and edit.edited != given:
        message = append_trailers(edit.edited, trailers)
    is_unchecked = _PRE_COMMIT in hooks.names and _PRE_COMMIT not in due
    is_unchecked = is_unchecked and not records.has_passed(None)
    return HookOutcome(message=message, skipped=hooks.skipped, is_tree_unchecked=is_unchecked)


def _list_due_hooks(
    hooks: CommitHooks, records: HookRecords, edit: MessageEdit | None, scope: HookScope
) -> tuple[str, ...]:
    """Return the hooks in `scope` without a stored pass. `pre-commit` never sees the message."""
    settled = set()
    if records.has_passed(None) or (scope.accepts_other_tree and records.has_patch_passed()):
        settled.add(_PRE_COMMIT)
    if not scope.checks_message or (edit is not None and records.has_passed(edit.original)):
        settled |= {*hooks.names} - {_PRE_COMMIT}
    return tuple(name for name in hooks.names if name not in settled)


def _remove_signoff(edited: str, original: str, signoff: str) -> str:
    """Return `edited` without a `signoff` that `original` lacks, which is added at landing."""
    lines = edited.split("\n")
    if signoff and signoff not in original.split("\n"):
        lines = [line for line in lines if line != signoff]
    return clean_message("\n".join(lines))


def _open_records(
    test_env: TestEnvironment,
    hooks: CommitHooks,
    base: str,
    commit: str,
    signoff: str,
    setup_key: str,
) -> HookRecords:
    """Return the records of `commit`, under a key that has what decides the hooks' results."""
    repository, policy = test_env.repository, test_env.sandbox.policy
    changes = commits.list_file_changes(repository, base, commit)
    variables = filter_variables(test_env.environ, policy.variables.__contains__, network=False)
    environment = (
        read_hook_settings(repository),
        _describe_named_programs(test_env, hooks),
        test_env.sandbox.name,
        [sorted(granted) for granted in (policy.readable, policy.writable, policy.ports)],
        list_lasting_variables(variables),
        read_last_install_time_ms(test_env, mounts.list_provisionable_paths(repository)),
    )
    hooks_key = digest_hooks(repository, hooks, base)
    tree = commits.get_tree_id(repository, commit)  # with `changes`, that fixes the base's too
    return HookRecords(
        repository,
        change_key=ascii((hooks_key, changes, signoff)),
        inputs_key=ascii((tree, setup_key, *environment)),
        patch_key=ascii((hooks_key, _digest_patch(repository, base, commit), *environment)),
    )


def _digest_patch(repository: Repository, base: str, commit: str) -> str:
    """Return a hash of the lines that a change adds and removes, wherever they are in a file."""
    options = ("--patch", "--unified=0", "--full-index", "--no-renames")
    patch = commits.run_diff_tree(repository, base, commit, *options)
    return hashlib.sha256(_PATCH_POSITION.sub(b"@@", patch)).hexdigest()


def _describe_named_programs(
    test_env: TestEnvironment, hooks: CommitHooks
) -> list[tuple[str, int]]:
    """Return the programs that `hooks` name, by path or on PATH, with when they last changed."""
    text = "\n".join(read_scripts(test_env, hooks))
    words = {*ABSOLUTE_PATH.findall(text), *_COMMAND_NAME.findall(text)}
    search_path = os.pathsep.join(filter(os.path.isabs, os.get_exec_path(test_env.environ)))
    programs = filter(None, (shutil.which(word, path=search_path) for word in sorted(words)))
    return [(program, os.stat(program).st_ctime_ns) for program in programs]


async def _run_hooks(
    test_env: TestEnvironment,
    hooks: CommitHooks,
    base: str,
    commit: str,
    message: str,
    dir_path: str,
    log: str,
) -> HookOutcome:
    """Run `hooks` as `base` defines them, and show `pre-commit` all of the change."""
    staged = await asyncio.to_thread(
        commit_with_base_hook_definitions, test_env.repository, hooks, base, commit
    )
    change = (base, commit, staged)
    outcome = await _run_hooks_on_staged(test_env, hooks, change, message, dir_path, log)
    if staged == commit or not outcome.has_passed_pre_commit:
        return outcome
    # That run hid the edits to the hooks' own files, which a secret scanner has to see too.
    await asyncio.to_thread(run_dirs.remove_run_dir, dir_path)
    hooks, change = replace(hooks, names=(_PRE_COMMIT,)), (base, commit, commit)
    whole = await _run_hooks_on_staged(test_env, hooks, change, message, dir_path, log)
    # A new hook often needs a tool that is not installed yet, which is not the change's fault.
    return whole if whole.rejection else outcome


async def _run_hooks_on_staged(
    test_env: TestEnvironment,
    hooks: CommitHooks,
    change: tuple[str, str, str],
    message: str,
    dir_path: str,
    log: str,
) -> HookOutcome:
    """Run `hooks` once. `change` is the base, the commit, and the commit to stage in its place."""
    repository = test_env.repository
    base, commit, staged = change
    checkout = await runner.check_out_commit(test_env, dir_path, staged)
    files = {"message": message.encode(errors="replace")}
    if hooks.startup_hook in hooks.names:
        files["startup"] = b"\n".join(map(read_file, hooks.startup_files))
    directory = hooks.checkout_path or hooks.directory
    arguments = (base, staged, directory, " ".join(hooks.skipped), hooks.startup_hook, *hooks.names)
    process_end = await run_hook_script(test_env, hooks, checkout, _SCRIPT, arguments, files, log)
    changes = await asyncio.to_thread(commits.list_file_changes, repository, base, commit)
    outcome = _interpret_hook_run(
        checkout, process_end, log, [change.path for change in changes if change.is_deleted]
    )
    # The script stops at the first hook that fails, and `pre-commit` comes first.
    reached_later_hook = _read_state(checkout, "hook").strip() in hooks.names[1:]
    has_passed = hooks.names[0] == _PRE_COMMIT and (reached_later_hook or not process_end.exit)
    return replace(outcome, has_passed_pre_commit=has_passed)


def _read_state(checkout: Worktree, name: str, bytes_max: int = agent_home.FILE_BYTES_MAX) -> str:
    data = agent_home.read_file_start(checkout.tmp, f"hooks/{name}", bytes_max) or b""
    return data.decode(errors="replace")


def _interpret_hook_run(
    checkout: Worktree, process_end: ProcessEnd, log: str, deleted: Sequence[str]
) -> HookOutcome:
    """Interpret a finished run on a change that removes the files `deleted`."""
    hook = sanitize_line(_read_state(checkout, "hook").strip(), 20)
    message = _read_state(checkout, "message")
    if not process_end.exit:
        rejection = "" if clean_message(message) else "the commit hooks left an empty message"
        return HookOutcome(message=message, rejection=rejection)
    # The progress of an earlier hook would push this one's error out of the stored reason.
    _, _, own_output = read_last_lines(log, QUOTED_LINES_MAX).rpartition(
        f"waggle runs the {hook} hook."
    )
    output = quote_output(own_output.strip("\n"))
    cause = find_missing_tool(log)
    if cause is None and (process_end.exit in NOT_STARTED_STATUSES or not hook):
        cause = output
    if diff := _read_state(checkout, "diff", _DIFF_BYTES_MAX):
        rejection = f"the {hook} hook rewrote files; make these edits part of the change"
        output += quote_output(diff)
    elif process_end.timed_out:
        rejection = f"the {hook} hook did not finish within {format_duration(HOOKS_TIMEOUT_S)}"
    elif cause is not None and not any(path in cause for path in deleted):
        return HookOutcome(
            message=message,
            blocker=f"The {hook or 'commit'} hook cannot run in waggle's sandbox.{output}",
            next_step=INSTALL_STEP,
        )
    else:
        rejection = f"the {hook} hook refused the commit (exit status {process_end.exit})"
    return HookOutcome(message=message, rejection=rejection + output)
