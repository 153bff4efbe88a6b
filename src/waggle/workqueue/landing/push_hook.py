"""Run the user's `pre-push` hook in the sandbox, before waggle pushes a branch of the project.

The hook finds what it would in a clone whose user types `git push`: the branch is checked out at
the commit to be pushed, and its upstream is what the remote has. The push itself runs no hook.
"""

from __future__ import annotations

import asyncio
import os
import re
import tempfile
from collections.abc import Sequence

from msgspec import Struct

from waggle.base.actions import UserAction
from waggle.base.git.hook_config import PRE_PUSH
from waggle.base.git.locate import Repository
from waggle.base.utils.process import read_last_lines
from waggle.base.utils.text import format_duration
from waggle.isolation.worktree import agent_home, commits, run_dirs
from waggle.isolation.worktree.hooks import (
    CommitHooks,
    commit_with_base_hook_definitions,
    find_push_hooks,
)
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.setup.environments import EnvironmentCache, SetupError
from waggle.workqueue.integration.push_errors import PushRefusal, PushRefusedError
from waggle.workqueue.integration.target import Target
from waggle.workqueue.integration.task_targets import format_onto_option
from waggle.workqueue.landing.hook_sandbox import (
    HOOKS_TIMEOUT_S,
    INSTALL_STEP,
    NOT_STARTED_STATUSES,
    QUOTED_LINES_MAX,
    find_missing_tool,
    quote_output,
    run_hook_script,
)
from waggle.workqueue.settings.skip_hooks import read_skip_hooks

_HTTP_CREDENTIALS = re.compile(r"^(https?://)[^/]*@", re.IGNORECASE)
_REJECT_STEP = (
    "If the hook objects to one of the changes, leave that change out with `waggle reject "
    "CANDIDATE --reason TEXT`, and an agent tries its task again. `waggle next` lists the changes. "
    "The hook runs in waggle's sandbox, so it also fails if it needs a network."
)
_SCRIPT = """\
state=$1 directory=$2 runner=$3 remote=$4 target=$5 base=$6 branch=$7 old=$8 new=$9
shift 9
set -e
put_ref() {
    # A ref such as `topic/x` or `topic` may be in the way of the other.
    git update-ref --no-deref "$1" "$2" 2>/dev/null && return
    git for-each-ref --format='delete %(refname)' "$1/" | git update-ref --no-deref --stdin
    parent=$1
    while parent=${parent%/*}; [ "$parent" != refs ]; do
        ! git show-ref --verify --quiet "$parent" || git update-ref --no-deref -d "$parent"
    done
    git update-ref --no-deref "$1" "$2"
}
# The files that define the hooks stay as the target has them, and git does not see that.
git diff-tree -r -z --name-only --no-renames --diff-filter=d HEAD "$new" >"$state/edited"
if [ "$(git rev-parse HEAD)" != "$new" ]; then
    git read-tree --reset "$new"
    git update-index -z --skip-worktree --stdin <"$state/edited"
    git update-index -q --refresh
fi
put_ref "refs/heads/$target" "$base"
put_ref "refs/remotes/$remote/$target" "$base"
put_ref "refs/heads/$branch" "$new"
git symbolic-ref HEAD "refs/heads/$branch"
if git cat-file -e "$old" 2>/dev/null; then
    upstream=$branch
    put_ref "refs/remotes/$remote/$branch" "$old"
else
    upstream=$target
    git update-ref --no-deref -d "refs/remotes/$remote/$branch" 2>/dev/null || :
fi
git config "remote.$remote.url" >/dev/null || git config "remote.$remote.url" "$1"
git config "remote.$remote.fetch" "+refs/heads/*:refs/remotes/$remote/*"
git config "branch.$branch.remote" "$remote"
git config "branch.$branch.merge" "refs/heads/$upstream"
git config push.default upstream
[ "$directory" = .git/hooks ] || git config core.hooksPath "$directory"
echo "refs/heads/$branch $new refs/heads/$branch $old" >"$state/refs"
# waggle uploads the content of Git LFS itself, and the sandbox has no network for that.
export GIT_LFS_SKIP_PUSH=1
echo started >"$state/started"
for url; do
    case $runner in
        file) PATH=$(git --exec-path):$PATH "$directory/pre-push" "$remote" "$url" <"$state/refs" ;;
        git) git hook run --to-stdin="$state/refs" pre-push -- "$remote" "$url" ;;
    esac
done
"""
"""Runs in the checkout, and starts the hook once for each URL of the remote, as git does.

`git hook run` can give a hook its input only since git 2.40, which any configured hook implies.
"""


class BranchPush(Struct, frozen=True, kw_only=True):
    """The update of a branch on the remote of `target`, which may be the target itself."""

    target: Target
    branch: str
    old: str
    """The commit that the branch has on the remote, or "" if it is new there."""
    new: str


class _PushHookFailure(Struct, frozen=True):
    """Why the hook has not allowed a push."""

    cause: str
    """A clause about the hook, with the end of its output."""
    next_step: str
    is_refusal: bool = False
    """Whether the hook has run and said no."""


async def run_push_hook(
    test_env: TestEnvironment,
    push: BranchPush,
    directory: str,
    environments: EnvironmentCache | None = None,
) -> tuple[str, ...]:
    """Run the `pre-push` hook on `push`, and return its name if `skip_hooks` has left it out.

    It runs below `directory`, with the setup from `environments`. Raise `PushRefusedError` if it
    fails or cannot run.
    """
    repository, base = test_env.repository, push.target.commit
    if push.target.remote is None or push.old == push.new:
        return ()
    hooks = await asyncio.to_thread(find_push_hooks, repository, base, test_env.environ)
    if not hooks.names:
        return ()
    # Even a personal hook is skipped, because no worker could land past one that needs a network.
    if PRE_PUSH in await asyncio.to_thread(read_skip_hooks, repository, base):
        return (PRE_PUSH,)
    try:
        if environments is not None:
            test_env = await environments.prepare(push.new)
        failure = await _check_push(test_env, hooks, push, directory)
    except SetupError as error:
        cause = f"could not run. It needs the project's setup, which failed: {error.message}"
        failure = _PushHookFailure(cause, error.next_step)
    if failure:
        raise _make_error(push, failure)
    return ()


async def _check_push(
    test_env: TestEnvironment, hooks: CommitHooks, push: BranchPush, directory: str
) -> _PushHookFailure | None:
    """Run `hooks` as the target defines them, so that no change can switch them off."""
    guarded = await asyncio.to_thread(
        commit_with_base_hook_definitions, test_env.repository, hooks, push.target.commit, push.new
    )
    failure = await _run_on_files_of(guarded, test_env, hooks, push, directory)
    if failure or guarded == push.new:
        return failure
    # That run hid the edits to the hooks' own files, which a secret scanner has to see too. A new
    # hook often needs a tool that is not installed yet, which is not the change's fault.
    failure = await _run_on_files_of(push.new, test_env, hooks, push, directory)
    return failure if failure and failure.is_refusal else None


async def _run_on_files_of(
    commit: str, test_env: TestEnvironment, hooks: CommitHooks, push: BranchPush, directory: str
) -> _PushHookFailure | None:
    """Run `hooks` once for `push`, in a working tree that has the files of `commit`."""
    arguments = await asyncio.to_thread(_build_arguments, test_env.repository, hooks, push)
    os.makedirs(directory, exist_ok=True)
    scratch = tempfile.mkdtemp(prefix="hooks-", dir=directory)
    log = os.path.join(scratch, "hooks.log")
    try:
        checkout = await runner.check_out_commit(test_env, os.path.join(scratch, "run"), commit)
        end = await run_hook_script(test_env, hooks, checkout, _SCRIPT, arguments, {}, log)
        output = quote_output(read_last_lines(log, QUOTED_LINES_MAX).strip("\n"))
        # A sentence of waggle's follows the hook's output, so that the advice does not run into it.
        gap = "\n" if output else " "
        if end.timed_out:
            limit = format_duration(HOOKS_TIMEOUT_S)
            cause = f"did not finish.{output}{gap}waggle stopped it after {limit}"
            step = "Move the hook's slow checks to `slow_tests` in .waggle.toml."
            return _PushHookFailure(cause, step, is_refusal=True)
        if not end.exit:
            return None
        output += f"{gap}The hook exited with {end.exit}"
        has_started = agent_home.read_small_file(checkout.tmp, "hooks/started")
        if not has_started or end.exit in NOT_STARTED_STATUSES or find_missing_tool(log):
            return _PushHookFailure(f"cannot run in waggle's sandbox.{output}", INSTALL_STEP)
        cause = f"refused it.{output}"
        return _PushHookFailure(cause, _REJECT_STEP, is_refusal=True)
    finally:
        await asyncio.to_thread(run_dirs.remove_run_dir, scratch)


def _build_arguments(repository: Repository, hooks: CommitHooks, push: BranchPush) -> Sequence[str]:
    """Return the arguments of `_SCRIPT` after the first."""
    target, remote = push.target, push.target.remote or ""
    git = commits.open_common_git(repository)
    urls = git.run_text("remote", "get-url", "--push", "--all", "--", remote).split("\n")
    hook_runner = "git" if hooks.configured else "file"
    return (
        hooks.checkout_path or hooks.directory,
        hook_runner,
        *(remote, target.name, target.commit),
        *(push.branch, push.old or "0" * len(push.new), push.new),
        # The hook may start an agent's code, which must not get the user's token.
        *(_HTTP_CREDENTIALS.sub(r"\1", url) for url in urls),
    )


def _make_error(push: BranchPush, failure: _PushHookFailure) -> PushRefusedError:
    skip = (
        "To push once without your hooks, add --no-verify to a `waggle land` command. To have "
        f'waggle skip this hook from now on, add "{PRE_PUSH}" to `skip_hooks` in .waggle.toml, and '
        f"push that to {push.target.name}."
    )
    steps = [failure.next_step, skip]
    refusal = PushRefusal(
        explanation=failure.cause,
        is_rule=False,  # it is this device's hook, and not a rule of the remote
        is_about_branch=failure.is_refusal and push.branch == push.target.name,
        remedies=tuple(UserAction(label=step) for step in steps),
    )
    if refusal.is_about_branch:
        command = f"waggle land --as NAME{format_onto_option(push.target.selector)}"
        steps.insert(
            1,
            f"If the hook forbids pushes to {push.branch}, push a branch for a pull request with "
            f"`{command}`.",
        )
    error = PushRefusedError(
        "not_allowed",
        f"nothing was pushed to {push.branch}, because your pre-push hook {failure.cause}",
        " ".join(steps),
    )
    error.refusal = refusal
    return error
