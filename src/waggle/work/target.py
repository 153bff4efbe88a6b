"""The branch that results land on, and `waggle/next`, on which they stand until then."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.files import read_note, write_private
from waggle.git.host import job_at, read_porcelain, unattended
from waggle.git.locate import Repository
from waggle.git.program import Git, GitFailedError
from waggle.git.trouble import Trouble, classify
from waggle.work.branch import named_in
from waggle.work.commit_message import RESULT
from waggle.work.model import Work
from waggle.worktree.commits import main_git

PUSH_S = 900.0
"""How long a push or a fetch may take; hooks of the user's may run tests in it."""
_NOTE = "work.json"


class WorkSettings(Struct, frozen=True, kw_only=True):
    """What this device's workers were started with last: `next`, `land` and `sync` go by it."""

    onto: str = ""
    tests: tuple[str, ...] = ()
    setup: str | None = None


def settings_of(store_dir: str) -> WorkSettings | None:
    """What workers were started with here; None where none ever was."""
    return read_note(f"{store_dir}/{_NOTE}", WorkSettings)


def keep_settings(store_dir: str, settings: WorkSettings) -> None:
    """Keep that for the commands that follow."""
    write_private(f"{store_dir}/{_NOTE}", msgspec.json.encode(settings).decode())


class Target(Struct, frozen=True, kw_only=True):
    """A branch that results are to land on: a remote's, or one that this repository alone has."""

    name: str
    """Without `refs/heads/`."""
    remote: str | None
    ref: str
    """Where its commit stands here."""
    commit: str


def find(repository: Repository, named: str, environ: Mapping[str, str]) -> Target:
    """Target of a name, fetched anew; without one, the remote's default branch.

    A remote that cannot be reached is as it was seen last. Raises `not_found`.
    """
    git = main_git(repository)
    remotes = git.text("remote").split()
    remote = "origin" if "origin" in remotes else remotes[0] if len(remotes) == 1 else None
    name = named
    if remote and named.startswith(f"{remote}/"):
        name = named.removeprefix(f"{remote}/")
    name = name or _default(repository, git, remote)
    if remote is not None:
        _fetch(repository, remote, name, environ)
        ref = f"refs/remotes/{remote}/{name}"
        if commit := find_commit(git, ref):
            return Target(name=name, remote=remote, ref=ref, commit=commit)
    ref = f"refs/heads/{name}"
    if commit := find_commit(git, ref):
        return Target(name=name, remote=None, ref=ref, commit=commit)
    raise WaggleError(
        "not_found",
        f"there is no branch {name!r} to land on",
        "Name one with --onto; a new repository needs a first commit, and a push if it has a "
        "remote.",
    )


def find_commit(git: Git, ref: str) -> str:
    """Return the commit of `ref`, or "" if there is none."""
    return git.text("rev-parse", "--verify", "--quiet", f"{ref}^{{commit}}", ok=(0, 1, 128))


def _default(repository: Repository, git: Git, remote: str | None) -> str:
    """The remote's default branch, else the one that the user stands on."""
    if remote is not None:
        head = git.text("symbolic-ref", "--quiet", f"refs/remotes/{remote}/HEAD", ok=(0, 1, 128))
        if head:
            return head.removeprefix(f"refs/remotes/{remote}/")
    here = Git(repository.git_dir)
    return here.text("symbolic-ref", "--quiet", "--short", "HEAD", ok=(0, 1, 128)) or "main"


def _fetch(repository: Repository, remote: str, name: str, environ: Mapping[str, str]) -> None:
    git = Git(repository.common_dir, environ=unattended(environ))
    spec = f"+refs/heads/{name}:refs/remotes/{remote}/{name}"
    asked = ("fetch", "--quiet", "--no-tags", "--no-write-fetch-head", "--no-auto-maintenance")
    with job_at(git, PUSH_S) as job:
        job.run(git.command((*asked, "--refmap=", remote, spec)))


# --- what it has ---------------------------------------------------------------------------------


def history(repository: Repository, commit: str, work: Work, noted: Iterable[str]) -> list[str]:
    """Results that a commit holds, the oldest first: by its history, and as was noted."""
    if not work.results:
        return []
    # Not by dates: a commit with an old one would hide what stands below it.
    first = min(work.results.values(), key=lambda one: one.at).base
    asked = ("log", "--reverse", "--topo-order", "--format=%B%x00", "--ignore-missing")
    named = ("--fixed-strings", "--grep=Waggle-", commit, f"^{first}")
    said = main_git(repository).run(*asked, *named)
    messages = said.decode(errors="replace").split("\0")
    there = named_in(messages)
    # What was squashed has no message of its own; one that takes it back counts all the same.
    squashed = named_in([*(f"{RESULT}: {one}" for one in noted if one in work.results), *messages])
    return [*(one for one in squashed if one not in there), *there]


def noted_in(repository: Repository, commit: str, noted: Sequence[tuple[str, str]]) -> list[str]:
    """Those of some results whose commit on the target is in its history still."""
    git, holds = main_git(repository), dict[str, bool]()
    for _, one in noted:
        if one not in holds:
            asked = ("merge-base", "--is-ancestor", one, commit)
            holds[one] = git.call(*asked, ok=(0, 1, 128))[0] == 0
    return [result for result, one in noted if holds[one]]


# --- moving branches -----------------------------------------------------------------------------


def checked_out(repository: Repository, ref: str) -> str | None:
    """Folder in which a branch is checked out, if any."""
    rows = main_git(repository).text("worktree", "list", "--porcelain").split("\n")
    folder = None
    for row in rows:
        if row.startswith("worktree "):
            folder = row.removeprefix("worktree ")
        if row == f"branch {ref}":
            return folder
    return None


def move(repository: Repository, target: Target, tip: str, environ: Mapping[str, str]) -> None:
    """Move the target from the commit that was folded onto to what was tested, or not at all.

    The user's own hooks have their say. Raises `busy` where it has moved meanwhile, `not_allowed`
    where the remote does not let this branch be pushed to, `unreachable`, `would_lose`.
    """
    if target.remote is None:
        _move_here(repository, target, tip)
        return
    where = f"refs/heads/{target.name}"
    lease = f"--force-with-lease={where}:{target.commit}"
    if trouble := push(repository, target.remote, {where: tip}, environ, lease):
        raise _refused(target, trouble)
    main_git(repository).run("update-ref", "--no-deref", target.ref, tip)


def push(
    repository: Repository,
    remote: str,
    refs: Mapping[str, str],
    environ: Mapping[str, str],
    *options: str,
) -> Trouble | None:
    """Point a remote's branches (name to commit) at commits; give why that failed, if it did."""
    git = Git(repository.common_dir, environ=unattended(environ))
    specs = [f"{commit}:{name}" for name, commit in refs.items()]
    asked = git.command(("push", "--porcelain", "--no-follow-tags", *options, remote, *specs))
    with job_at(git, PUSH_S) as job:
        done = job.run(asked)
    if done.status == 0:
        return None
    found = read_porcelain(done.out.decode(errors="replace"), done.said).values()
    return next(filter(None, found), None) or classify(done.said, done.status or 1)


def _refused(target: Target, trouble: Trouble) -> WaggleError:
    if trouble.kind in {"rewound", "busy"}:
        return WaggleError(
            "busy",
            f"{target.name} has moved since it was tested; nothing landed",
            "Repeat: the branch is laid on what is there now, and tested anew.",
        )
    if trouble.kind in {"denied", "readonly", "layout"}:
        return WaggleError(
            "not_allowed",
            f"{target.remote} does not let {target.name} be pushed to: {trouble.text}",
            "Nothing landed. `waggle land --as NAME` pushes a branch for a pull request.",
        )
    return WaggleError(
        "unreachable",
        f"no word came that {target.name} has moved; {target.remote}: {trouble.text}",
        f"{trouble.next_step} Then repeat: what has landed does not land again.",
    )


def _move_here(repository: Repository, target: Target, tip: str) -> None:
    """Move a branch that this repository alone has; with the files where it is checked out."""
    folder = checked_out(repository, target.ref)
    if folder is None:
        main_git(repository).run("update-ref", target.ref, tip, target.commit)
        return
    git = Git(main_git(repository).text("-C", folder, "rev-parse", "--absolute-git-dir"), folder)
    try:
        git.run("merge", "--ff-only", "--quiet", tip)
    except GitFailedError as error:
        raise WaggleError(
            "would_lose",
            f"{target.name} is checked out in {folder}, where changed files are in the way",
            "Commit or stash them there, then repeat; nothing landed.",
        ) from error
