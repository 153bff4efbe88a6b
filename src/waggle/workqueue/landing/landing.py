"""Pass commits that leave `waggle/next` through the user's git policy, and land them.

`waggle/next` is unsigned so that every device builds the same commits. Signatures, sign-offs and
the edits of message hooks are added here, commit by commit. The trees stay the tested ones.
"""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import tempfile
from collections.abc import Callable, Mapping

from msgspec import Struct

from waggle.base.errors import FailedError, WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.git.transport import build_noninteractive_env
from waggle.base.utils.process import Job
from waggle.base.utils.text import quote_title, sanitize_line, shorten_id
from waggle.isolation.worktree import run_dirs
from waggle.isolation.worktree.commits import open_common_git
from waggle.isolation.worktree.hooks import find_commit_hooks, has_push_hook
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.setup.environments import EnvironmentCache, SetupError
from waggle.workqueue.integration.branch import parse_landed_candidates
from waggle.workqueue.integration.commit_message import append_trailers
from waggle.workqueue.integration.refs import move_refs_to_rewritten_tip
from waggle.workqueue.landing.commit_hooks import run_commit_hooks
from waggle.workqueue.landing.host_notices import HostNotice
from waggle.workqueue.landing.target_mover import TargetMover
from waggle.workqueue.settings.git_policy import find_required_signoff_trailer, requires_signature

SIGNING_TIMEOUT_S = 120.0
"""For one commit; long enough to type a PIN or touch a hardware key."""
_SKIP_HOOKS = "To skip your commit hooks, add --no-verify to your `waggle land` command."


class HookRejectedError(FailedError):
    """A commit hook rejected one of the candidates that were to land."""

    candidate = ""
    rejection = ""
    is_retried = False
    """Whether the candidate has been failed for it, so that an agent makes another."""


class MovedTarget(Struct, frozen=True):
    """The commit that a target has moved to, and what its host said about that."""

    commit: str
    host_notice: HostNotice | None


class _Commit(Struct, frozen=True, kw_only=True):
    id: str
    tree: str
    parent: str
    merged: tuple[str, ...]
    """Its further parents."""
    author: str
    """The header's value: name, address and date."""
    message: str
    is_signed: bool


async def land_commits(
    test_env: TestEnvironment,
    mover: TargetMover,
    tip: str,
    environ: Mapping[str, str],
    directory: str,
    *,
    environments: EnvironmentCache | None = None,
    run_hooks: bool = True,
) -> MovedTarget:
    """Have `mover` land the tested `tip`, after hooks and signing.

    Raise the same errors as applying the policy and moving the target. The target moves atomically.
    """
    commit = await rewrite_with_hooks_and_signing(
        test_env,
        mover.target.commit,
        tip,
        environ,
        directory,
        environments=environments,
        run_hooks=run_hooks,
    )
    repository = test_env.repository
    if run_hooks and mover.target.remote:
        await asyncio.to_thread(announce_skipped_push_hook, repository, environ, mover.warn)
    notice = await asyncio.to_thread(mover.move_and_record, commit, environ)
    await asyncio.to_thread(
        move_refs_to_rewritten_tip, repository, mover.target.selector, tip, commit
    )
    return MovedTarget(commit, notice)


def announce_skipped_push_hook(
    repository: Repository, environ: Mapping[str, str], warn: Callable[[str], None]
) -> None:
    """Call `warn` if the user has a `pre-push` hook, which waggle's pushes skip."""
    if has_push_hook(repository, environ):
        warn(
            "waggle pushes without running your pre-push hook, because the hook could run "
            "agents' code outside the sandbox. To have the hook's checks run before changes "
            "land, add them to `tests` or `slow_tests` in .waggle.toml. Commit that file to the "
            "branch that the changes land on, and push it."
        )


async def rewrite_with_hooks_and_signing(
    test_env: TestEnvironment,
    base: str,
    tip: str,
    environ: Mapping[str, str],
    directory: str,
    *,
    environments: EnvironmentCache | None = None,
    run_hooks: bool = True,
    previous_tip: str | None = None,
) -> str:
    """Return the tip of the commits `base..tip` after hooks, sign-off and signing.

    Commits that need no change keep their ids, and equal ones of `previous_tip` are reused. Hooks
    run below `directory`, with the setup from `environments`. Raise `failed` if a hook refuses, and
    `environment` if a hook cannot run or signing fails. No ref moves.
    """
    repository = test_env.repository
    if not await asyncio.to_thread(_needs_hooks_or_signing, repository, base, tip, environ):
        return tip
    sign = await asyncio.to_thread(requires_signature, repository, environ)
    originals = await asyncio.to_thread(_read_commits, repository, base, tip)
    earlier = await asyncio.to_thread(_read_commits, repository, base, previous_tip or base)
    reusable = {
        (commit.parent, commit.tree, commit.message): commit.id
        for commit in (*originals, *earlier)
        if commit.is_signed == sign
    }
    # All hooks come first, so that nobody unlocks a key for commits that will not land.
    messages = [
        await _run_hooks_and_get_message(test_env, commit, directory, environments)
        if run_hooks
        else commit.message
        for commit in originals
    ]
    parent = base
    for commit, message in zip(originals, messages, strict=True):
        signoff = await asyncio.to_thread(
            find_required_signoff_trailer, repository, commit.parent, environ
        )
        final = append_trailers(message, [signoff] if signoff else [])
        parent = reusable.get((parent, commit.tree, final)) or await _write_commit(
            repository, commit, parent, final, environ, sign=sign
        )
    return parent


async def run_hooks_on_commits(
    test_env: TestEnvironment, base: str, tip: str, directory: str, environments: EnvironmentCache
) -> None:
    """Run the hooks on `base..tip` as a landing would, which then reuses their passes.

    Raise `failed` if a hook refuses, and `environment` if one cannot run.
    """
    for commit in await asyncio.to_thread(_read_commits, test_env.repository, base, tip):
        await _run_hooks_and_get_message(test_env, commit, directory, environments)


def _needs_hooks_or_signing(
    repository: Repository, base: str, tip: str, environ: Mapping[str, str]
) -> bool:
    return requires_signature(repository, environ) or any(
        find_required_signoff_trailer(repository, commit, environ)
        or find_commit_hooks(repository, commit, environ).names
        for commit in (base, tip)
    )


def _read_commits(repository: Repository, base: str, tip: str) -> list[_Commit]:
    """Return the commits `base..tip`, oldest first; none if git no longer has `tip`."""
    git, commits = open_common_git(repository), []
    options = ("--reverse", "--first-parent", "--ignore-missing")
    with git.open_batch_reader() as read_object:
        for commit in git.run_text("rev-list", *options, tip, f"^{base}").split():
            head, _, message = read_object(commit).decode(errors="replace").partition("\n\n")
            headers = dict(line.partition(" ")[::2] for line in head.split("\n"))
            parent, *merged = re.findall(r"^parent (\w+)", head, re.MULTILINE) or [""]
            commits.append(
                _Commit(
                    id=commit,
                    tree=headers["tree"],
                    parent=parent,
                    merged=tuple(merged),
                    author=headers["author"],
                    message=message,
                    is_signed=any(name.startswith("gpgsig") for name in headers),
                )
            )
    return commits


async def _run_hooks_and_get_message(
    test_env: TestEnvironment,
    commit: _Commit,
    directory: str,
    environments: EnvironmentCache | None,
) -> str:
    """Run the hooks on `commit` and return its message as they leave it."""
    candidates = parse_landed_candidates([commit.message])
    if not candidates:  # a revert, which `git revert` does not submit to these hooks either
        return commit.message
    candidate = shorten_id(candidates[0])
    subject = commit.message.partition("\n")[0]
    change = f"{quote_title(subject)} ({candidate})"
    os.makedirs(directory, exist_ok=True)
    scratch = tempfile.mkdtemp(prefix="hooks-", dir=directory)
    checkout, log = os.path.join(scratch, "run"), os.path.join(scratch, "hooks.log")
    try:
        outcome = await run_commit_hooks(
            test_env, commit.parent, commit.id, commit.message, checkout, log, environments
        )
    except SetupError as error:
        raise WaggleError(
            "environment",
            f"nothing landed, because your commit hooks could not check the change {change}. The "
            f"project has to be set up before they run, and that failed: {error.message}",
            f"{error.next_step} {_SKIP_HOOKS}",
        ) from error
    finally:
        await asyncio.to_thread(run_dirs.remove_run_dir, scratch)
    if outcome.blocker:
        raise WaggleError(
            "environment",
            f"nothing landed, because your commit hooks could not check the change {change}. "
            f"{outcome.blocker}",
            f"{outcome.next_step} {_SKIP_HOOKS}",
        )
    if outcome.rejection:
        # The reason reaches the next agent, and the user pastes it into a shell.
        reason = " ".join(re.sub(r"[^\w.,:;()/+=-]", " ", outcome.rejection).split())[:200]
        rejected = HookRejectedError(
            "failed",
            f"nothing landed, because your commit hooks did not accept the change {change}: "
            f"{outcome.rejection}",
            f"Run `waggle reject {candidate} --reason {shlex.quote(reason)}`. Any other changes "
            "can then land, and `waggle work` has an agent try this change's task again.",
        )
        rejected.candidate, rejected.rejection = candidates[0], outcome.rejection
        raise rejected
    return outcome.message


async def _write_commit(
    repository: Repository,
    original: _Commit,
    parent: str,
    message: str,
    environ: Mapping[str, str],
    *,
    sign: bool,
) -> str:
    """Write `original` on `parent` with `message` and the user as its committer."""
    name, email, date = re.split(r" <|> ", original.author)
    author = {"GIT_AUTHOR_NAME": name, "GIT_AUTHOR_EMAIL": email, "GIT_AUTHOR_DATE": f"@{date}"}
    git = Git(repository.git_dir, environ={**build_noninteractive_env(environ), **author})
    parents = (word for commit in (parent, *original.merged) for word in ("-p", commit))
    options = ("--gpg-sign" if sign else "--no-gpg-sign", *parents, original.tree)
    command = git.build_command(("-c", "i18n.commitEncoding=UTF-8", "commit-tree", *options))
    with Job(repository.work_tree or repository.git_dir, git.environ, SIGNING_TIMEOUT_S) as job:
        try:
            result = await asyncio.to_thread(job.run, command, message.encode())
        finally:
            job.stop()  # if this was cancelled, a PIN prompt may still be open
    if result.status == 0:
        return result.stdout.decode().strip()
    cause = " / ".join(filter(None, map(str.strip, result.stderr.splitlines())))[-400:]
    if result.status is None:
        cause = f"signing timed out after {SIGNING_TIMEOUT_S:g} s"
    next_step = "Check `git config user.name` and `git config user.email`, and then try again."
    problem = "git could not write the commits"
    if sign:
        problem = "git could not sign the commits, which your setting commit.gpgsign requires"
        next_step = (
            "Check the git settings user.signingkey, user.name and user.email. Unlock the key in "
            "ssh-agent or gpg-agent, because waggle cannot ask for a passphrase. Then try again."
        )
    raise WaggleError(
        "environment",
        f"nothing landed, because {problem}: {sanitize_line(cause, 400)}",
        next_step,
    )
