"""The local branches that show the merge queue: `waggle/next` and `waggle/review`."""

from __future__ import annotations

from waggle.git.locate import Repository
from waggle.workqueue.integration.target import find_checkout_dir
from waggle.worktree.commits import open_common_git

NEXT_REF = "refs/heads/waggle/next"
REVIEW_REF = "refs/heads/waggle/review"


def update_queue_refs(repository: Repository, next_tip: str, review_tip: str) -> None:
    """Point both branches at their tips, except one that is checked out somewhere."""
    current = read_queue_refs(repository)
    for ref, tip in ((NEXT_REF, next_tip), (REVIEW_REF, review_tip)):
        if current.get(ref) != tip:
            _move_ref(repository, ref, tip)


def move_refs_to_rewritten_tip(repository: Repository, tip: str, landed: str) -> None:
    """Move the branches at `tip` to `landed`, its signed copy, so that they list nothing new."""
    if landed != tip:
        for ref, commit in read_queue_refs(repository).items():
            if commit == tip:
                _move_ref(repository, ref, landed)


def read_queue_refs(repository: Repository) -> dict[str, str]:
    """Return the commit of each of the two branches that exists."""
    listed = open_common_git(repository).run_text(
        "for-each-ref", "--format=%(refname) %(objectname)", NEXT_REF, REVIEW_REF
    )
    return dict(line.split() for line in listed.splitlines())


def _move_ref(repository: Repository, ref: str, commit: str) -> None:
    if find_checkout_dir(repository, ref) is None:
        reason = "waggle: rebuild the queue"
        open_common_git(repository).run("update-ref", "--no-deref", "-m", reason, ref, commit)


def find_latest_non_queue_commit(repository: Repository, commit: str) -> str:
    """Return the latest commit at or below `commit` that did not land through the queue."""
    options = ("-1", "--first-parent", "--invert-grep", "--grep=^Waggle-")
    return open_common_git(repository).run_text("rev-list", *options, commit) or commit
