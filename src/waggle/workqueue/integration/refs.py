"""waggle's own branches, such as `waggle/next` and `waggle/review`, which show the merge queue."""

from __future__ import annotations

from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import ZERO_OID
from waggle.base.utils import local_files
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration.target import find_checkout_dir


def get_queue_branches(selector: str) -> tuple[str, str]:
    """Return the integration branch and the review branch of the target with this `selector`."""
    prefix = f"waggle/onto/{selector}" if selector else "waggle"
    return f"{prefix}/next", f"{prefix}/review"


def list_queue_refs(selector: str) -> list[str]:
    """Return the full names of those two branches."""
    return [f"refs/heads/{name}" for name in get_queue_branches(selector)]


def update_queue_refs(
    repository: Repository, selector: str, next_tip: str, review_tip: str
) -> None:
    """Point both branches at their tips, except one that is checked out somewhere."""
    current = read_queue_refs(repository, selector)
    for ref, tip in zip(list_queue_refs(selector), (next_tip, review_tip), strict=True):
        if current.get(ref) != tip:
            _move_ref(repository, ref, tip)


def move_refs_to_rewritten_tip(
    repository: Repository, selector: str, tip: str, landed: str
) -> None:
    """Move the branches at `tip` to `landed`, its signed copy, so that they list nothing new."""
    if landed != tip:
        for ref, commit in read_queue_refs(repository, selector).items():
            if commit == tip:
                _move_ref(repository, ref, landed)


def delete_queue_refs(repository: Repository, selector: str) -> None:
    """Delete both branches, except one that is checked out somewhere."""
    for ref in read_queue_refs(repository, selector):
        _move_ref(repository, ref, ZERO_OID)


def read_queue_refs(repository: Repository, selector: str = "") -> dict[str, str]:
    """Return the commit of each of the two branches that exists."""
    return open_common_git(repository).list_refs(*list_queue_refs(selector))


def read_pull_request_commits(repository: Repository) -> dict[str, list[str]]:
    """Return the commits that `waggle land --as` has put on each branch from this clone."""
    return local_files.PULL_REQUEST_COMMITS.load(repository.store_dir, dict[str, list[str]]) or {}


def _move_ref(repository: Repository, ref: str, commit: str) -> None:
    if find_checkout_dir(repository, ref) is None:
        reason = "waggle: rebuild the queue"
        open_common_git(repository).run("update-ref", "--no-deref", "-m", reason, ref, commit)


def find_latest_non_queue_commit(repository: Repository, commit: str) -> str:
    """Return the latest commit at or below `commit` that did not land through the queue."""
    options = ("-1", "--first-parent", "--invert-grep", "--grep=^Waggle-")
    return open_common_git(repository).run_text("rev-list", *options, commit) or commit
