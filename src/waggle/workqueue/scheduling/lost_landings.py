"""Which recorded landings a target has lost, as opposed to those that it has yet to fetch.

Only a fetch after the record's arrival tells the two apart, and readers do not fetch. What such a
fetch has shown is therefore kept here.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from waggle.base.git.locate import Repository
from waggle.base.utils import local_files
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration.target import Target
from waggle.workqueue.integration.target_files import get_target_dir
from waggle.workqueue.records.branch import LandingRecord

REFLOG_ENTRIES_MAX = 200
"""How many of a target's earlier positions are searched for commits that it has lost."""


def record_lost(store_dir: str, target: Target, records: Iterable[LandingRecord]) -> None:
    """Remember that `target` lacked the commits of `records` when it was fetched after them."""
    keys = set(map(_get_key, records))
    if not keys:
        return
    known = _load_keys(store_dir, target)
    if not keys <= known:
        directory = get_target_dir(store_dir, target.selector)
        local_files.LOST_LANDINGS.save(directory, sorted(known | keys))


def filter_lost(
    repository: Repository, target: Target, absent: Mapping[str, LandingRecord]
) -> set[str]:
    """Return the candidates among those `absent` from `target` that no fetch would bring."""
    if not absent:
        return set()
    known = _load_keys(repository.store_dir, target)
    removed = _list_removed_commits(repository, target)
    return {
        candidate
        for candidate, record in absent.items()
        if _get_key(record) in known or record.commit in removed
    }


def _list_removed_commits(repository: Repository, target: Target) -> set[str]:
    """Return the commits that `target` had at an earlier fetch, which may be a `git fetch`."""
    git = open_common_git(repository)
    limit = f"--max-count={REFLOG_ENTRIES_MAX}"
    earlier = git.run_text("rev-list", "--walk-reflogs", limit, target.ref, "--").split()
    if not earlier:
        return set()
    revisions = (*earlier, f"^{target.commit}", "--")
    return set(git.run_text("rev-list", "--ignore-missing", *revisions).split())


def _get_key(record: LandingRecord) -> str:
    return f"{record.candidate} {record.at}"


def _load_keys(store_dir: str, target: Target) -> set[str]:
    directory = get_target_dir(store_dir, target.selector)
    return local_files.LOST_LANDINGS.load(directory, set[str]) or set()
