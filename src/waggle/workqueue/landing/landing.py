"""Pass commits that leave `waggle/next` through the user's git policy, and land them.

`waggle/next` is unsigned so that every device builds the same commits. Signatures, sign-offs, the
edits of message hooks and git's wording of a revert are added here, commit by commit. The trees
stay the tested ones.
"""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import tempfile
from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import FailedError, WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.git.transport import build_noninteractive_env
from waggle.base.utils.process import Job
from waggle.base.utils.text import quote_title, sanitize_line, shorten_id
from waggle.isolation.worktree import run_dirs
from waggle.isolation.worktree.commits import open_common_git
from waggle.isolation.worktree.hooks import find_commit_hooks
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.setup.environments import EnvironmentCache, SetupError
from waggle.workqueue.integration.branch import parse_landed_candidates, parse_trailers
from waggle.workqueue.integration.commit_message import append_trailers, reword_revert
from waggle.workqueue.integration.push_errors import PushRefusedError
from waggle.workqueue.integration.refs import move_refs_to_rewritten_tip
from waggle.workqueue.landing.commit_hooks import (
    FULL_SCOPE,
    HookOutcome,
    HookScope,
    describe_startup_files,
    run_commit_hooks,
)
from waggle.workqueue.landing.host_notices import HostNotice
from waggle.workqueue.landing.push_hook import BranchPush, run_push_hook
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
    skipped_hooks: tuple[str, ...]


class RewrittenTip(Struct, frozen=True):
    """The last of the commits that may be pushed."""

    commit: str
    skipped_hooks: tuple[str, ...] = ()
    """The hooks that did not run because of `skip_hooks`."""


class _Commit(Struct, frozen=True, kw_only=True):
    id: str
    tree: str
    parent: str
    merged: tuple[str, ...]
    """Its further parents."""
    author: str
    """The header's value: name, address and date."""
    committer: str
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
    may_skip_hooks: bool = True,
) -> MovedTarget:
    """Have `mover` land the tested `tip`, after hooks and signing.

    Raise the same errors as applying the policy, running the `pre-push` hook and moving the target.
    The target moves atomically.
    """
    scope = HookScope(target=mover.target.commit) if may_skip_hooks else FULL_SCOPE
    rewritten = await rewrite_with_hooks_and_signing(
        test_env,
        mover.target.commit,
        tip,
        environ,
        directory,
        environments=environments,
        scope=scope if run_hooks else None,
    )
    repository, commit, skipped = test_env.repository, rewritten.commit, rewritten.skipped_hooks
    if run_hooks:
        await asyncio.to_thread(announce_startup_files, repository, environ, mover.warn)
        target = mover.target
        push = BranchPush(target=target, branch=target.name, old=target.commit, new=commit)
        try:
            skipped += await run_push_hook(test_env, push, directory, environments)
        except PushRefusedError as error:
            await asyncio.to_thread(mover.record_refusal, error)
            raise
    notice = await asyncio.to_thread(mover.move_and_record, commit, environ)
    await asyncio.to_thread(
        move_refs_to_rewritten_tip, repository, mover.target.selector, tip, commit
    )
    return MovedTarget(commit, notice, skipped)


def describe_skipped_hooks(names: Sequence[str]) -> str:
    """Return a sentence about the hooks `names` that a landing has skipped, or "" without any."""
    if not names:
        return ""
    hooks = f"{' and '.join(names)} {'hook' if len(names) == 1 else 'hooks'}"
    return f"waggle skipped the {hooks}, as `skip_hooks` in .waggle.toml asks."


def announce_startup_files(
    repository: Repository, environ: Mapping[str, str], warn: Callable[[str], None]
) -> None:
    """Call `warn` if the user has a start-up file for husky that may check commits."""
    hooks = find_commit_hooks(repository, environ=environ)
    if hooks.startup_files:
        problem, next_step = describe_startup_files(hooks)
        warn(f"{problem[0].upper()}{problem[1:]}. {next_step}")


async def rewrite_with_hooks_and_signing(
    test_env: TestEnvironment,
    base: str,
    tip: str,
    environ: Mapping[str, str],
    directory: str,
    *,
    environments: EnvironmentCache | None = None,
    scope: HookScope | None = FULL_SCOPE,
    previous_tip: str | None = None,
) -> RewrittenTip:
    """Return the tip of the commits `base..tip` after hooks, rewording, sign-off and signing.

    Commits that need no change keep their ids, and equal ones of `previous_tip` are reused. The
    hooks in `scope`, or none if it is None, run below `directory` with the setup from
    `environments`. Raise `failed` if a hook refuses, and `environment` if a hook cannot run or
    signing fails. No ref moves.
    """
    repository = test_env.repository
    originals = await asyncio.to_thread(_read_commits, repository, base, tip)
    has_revert = any(reword_revert(commit.message) != commit.message for commit in originals)
    has_policy = await asyncio.to_thread(_needs_hooks_or_signing, repository, base, tip, environ)
    if not (has_revert or has_policy):
        return RewrittenTip(tip)
    sign = await asyncio.to_thread(requires_signature, repository, environ)
    earlier = await asyncio.to_thread(_read_commits, repository, base, previous_tip or base)
    reusable = {
        (commit.parent, commit.tree, commit.message): commit.id
        for commit in (*originals, *earlier)
        if commit.is_signed == sign
    }
    # All hooks come first, so that nobody unlocks a key for commits that will not land.
    outcomes = [HookOutcome(message=commit.message) for commit in originals]
    if scope and has_policy:
        outcomes = await _HookRunner(test_env, directory, environments, scope).check(originals)
    parent, is_users = base, sign
    for commit, outcome in zip(originals, outcomes, strict=True):
        signoff = await asyncio.to_thread(
            find_required_signoff_trailer, repository, commit.parent, environ
        )
        message = append_trailers(outcome.message, [signoff] if signoff else [])
        # Rewording alone needs no git identity, and gives the same commits on every device.
        is_users = is_users or message != commit.message
        message = reword_revert(message)
        parent = reusable.get((parent, commit.tree, message)) or await _write_commit(
            repository, commit, parent, message, environ, sign=sign, is_users=is_users
        )
    skipped = dict.fromkeys(name for outcome in outcomes for name in outcome.skipped)
    return RewrittenTip(parent, tuple(skipped))


async def run_hooks_on_commits(
    test_env: TestEnvironment, base: str, tip: str, directory: str, environments: EnvironmentCache
) -> None:
    """Run the hooks on `base..tip` as a landing on `base` would, which then reuses their passes.

    Raise `failed` if a hook refuses, and `environment` if one cannot run.
    """
    commits = await asyncio.to_thread(_read_commits, test_env.repository, base, tip)
    await _HookRunner(test_env, directory, environments, HookScope(target=base)).check(commits)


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
                    committer=headers["committer"],
                    message=message,
                    is_signed=any(name.startswith("gpgsig") for name in headers),
                )
            )
    return commits


class _HookRunner(Struct, frozen=True):
    """Runs the hooks on the commits of one landing."""

    test_env: TestEnvironment
    directory: str
    environments: EnvironmentCache | None
    scope: HookScope

    async def check(self, commits: Sequence[_Commit]) -> list[HookOutcome]:
        """Return the outcome for each of `commits`. Raise if a hook refuses one or cannot run.

        `pre-commit` sees each change by itself, because a later one may remove a secret that stays
        in the history. For that it may have run on another base. It then runs once more, on the
        tip, because changes that pass by themselves can fail together.
        """
        lenient = replace(self.scope, accepts_other_tree=True)
        outcomes = [await self._check_commit(commit, lenient) for commit in commits]
        pairs = zip(commits, outcomes, strict=True)
        unchecked = [commit for commit, outcome in pairs if outcome.is_tree_unchecked]
        if not unchecked:
            return outcomes
        branch = replace(commits[-1], parent=unchecked[0].parent)
        whole = await self._run(branch, replace(self.scope, checks_message=False))
        if not (whole.rejection or whole.blocker):
            return outcomes
        # This finds the commit to blame. There is none if the hook only objects to having all
        # changes in one commit, which is not how they land.
        return [await self._check_commit(commit, self.scope) for commit in commits]

    async def _check_commit(self, commit: _Commit, scope: HookScope) -> HookOutcome:
        if not parse_trailers(commit.message):  # it only merges the target into a pull request
            return HookOutcome(message=commit.message)
        candidate = next(iter(parse_landed_candidates([commit.message])), "")
        # `git revert` does not submit its message to `commit-msg` either.
        outcome = await self._run(commit, replace(scope, checks_message=bool(candidate)))
        if outcome.blocker or outcome.rejection:
            raise _make_hook_error(commit, candidate, outcome)
        return outcome

    async def _run(self, commit: _Commit, scope: HookScope) -> HookOutcome:
        os.makedirs(self.directory, exist_ok=True)
        scratch = tempfile.mkdtemp(prefix="hooks-", dir=self.directory)
        checkout, log = os.path.join(scratch, "run"), os.path.join(scratch, "hooks.log")
        change = (commit.parent, commit.id, commit.message)
        try:
            return await run_commit_hooks(
                self.test_env, *change, checkout, log, self.environments, scope
            )
        except SetupError as error:
            blocker = (
                f"The project has to be set up before they run, and that failed: {error.message}"
            )
            return HookOutcome(message=commit.message, blocker=blocker, next_step=error.next_step)
        finally:
            await asyncio.to_thread(run_dirs.remove_run_dir, scratch)


def _make_hook_error(commit: _Commit, candidate: str, outcome: HookOutcome) -> WaggleError:
    """Return why `commit` cannot land. It has `candidate`, or is a revert if that is ""."""
    change = "the revert of a rejected change"
    if candidate:
        subject = commit.message.partition("\n")[0]
        change = f"the change {quote_title(subject)} ({shorten_id(candidate)})"
    if outcome.blocker:
        return WaggleError(
            "environment",
            f"nothing landed, because your commit hooks could not check {change}. "
            f"{outcome.blocker}",
            f"{outcome.next_step} {_SKIP_HOOKS}",
        )
    problem = (
        f"nothing landed, because your commit hooks did not accept {change}: {outcome.rejection}"
    )
    if not candidate:
        return WaggleError(
            "failed",
            problem,
            "Revert the change yourself with `git revert`, and correct what the hook objects to. "
            f"{_SKIP_HOOKS}",
        )
    # The reason reaches the next agent, and the user pastes it into a shell.
    reason = " ".join(re.sub(r"[^\w.,:;()/+=-]", " ", outcome.rejection).split())[:200]
    rejected = HookRejectedError(
        "failed",
        problem,
        f"Run `waggle reject {shorten_id(candidate)} --reason {shlex.quote(reason)}`. Any other "
        "changes can then land, and `waggle work` has an agent try this change's task again.",
    )
    rejected.candidate, rejected.rejection = candidate, outcome.rejection
    return rejected


def _build_identity_variables(role: str, header: str) -> dict[str, str]:
    name, email, date = re.split(r" <|> ", header)
    return {f"GIT_{role}_NAME": name, f"GIT_{role}_EMAIL": email, f"GIT_{role}_DATE": f"@{date}"}


async def _write_commit(
    repository: Repository,
    original: _Commit,
    parent: str,
    message: str,
    environ: Mapping[str, str],
    *,
    sign: bool,
    is_users: bool,
) -> str:
    """Write `original` on `parent` with `message`. The user is its committer if it `is_users`."""
    identity = _build_identity_variables("AUTHOR", original.author)
    if not is_users:
        identity |= _build_identity_variables("COMMITTER", original.committer)
    git = Git(repository.git_dir, environ={**build_noninteractive_env(environ), **identity})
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
