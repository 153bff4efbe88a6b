"""Skip rebuilding the queue's branches when nothing that they are built from has changed.

A rebuild reads every task, finished ones included, so an idle sync would otherwise get slower for
as long as a project lives.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from hashlib import blake2b
from typing import TYPE_CHECKING

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.git.removed_commits import load_removed_commits
from waggle.space import LocalSpace
from waggle.utils.files import read_cache_file, write_cache_file
from waggle.view.accepted_vector import join_accepted_head_ids
from waggle.view.trust import get_trusted_replicas
from waggle.workqueue.integration import refs, target
from waggle.workqueue.integration.work_settings import load_settings
from waggle.workqueue.scheduling import status_cache

if TYPE_CHECKING:
    from waggle.workqueue.scheduling.snapshot import Snapshot

_CACHE_FILE = "refreshed.json"


class _LastRefresh(Struct, frozen=True, kw_only=True):
    """What the last rebuild read and wrote."""

    inputs_hash: str
    status_token: int
    """Identifies the status that it stored, which any other command's snapshot replaces."""
    tips_by_ref: dict[str, str]


def refresh_unless_current(
    space: LocalSpace,
    environ: Mapping[str, str],
    refresh: Callable[[], Snapshot],
    warn: Callable[[str], None],
) -> None:
    """Call `refresh`, unless it would produce the same branches and status as the last time."""
    store_dir, inputs_hash = space.store_dir, _hash_inputs(space)
    path = os.path.join(store_dir, _CACHE_FILE)
    last, status = read_cache_file(path, _LastRefresh), status_cache.load_status(store_dir)
    if (
        last is not None
        and last.inputs_hash == inputs_hash
        and last.status_token == status_cache.read_change_token(store_dir)
        and status is not None
        and _is_settled(status)
        and last.tips_by_ref == refs.read_queue_refs(space.repository)
        and _is_target_unchanged(space, status, environ, warn)
    ):
        status_cache.save_status(store_dir, replace(status, at_ms=space.runtime.now_ms()))
        tips_by_ref = last.tips_by_ref
    else:
        snapshot = refresh()
        tips = snapshot.tip, snapshot.review_tips[-1]
        tips_by_ref = dict(zip(refs.list_queue_refs(""), tips, strict=True))
    token = status_cache.read_change_token(store_dir)
    last = _LastRefresh(inputs_hash=inputs_hash, status_token=token, tips_by_ref=tips_by_ref)
    write_cache_file(path, msgspec.json.encode(last))


def _hash_inputs(space: LocalSpace) -> str:
    """Return a hash of the accepted entries, trusted devices, settings and removed commits."""
    db = space.refresh_view()
    inputs = (
        space.name,
        space.view.version,
        join_accepted_head_ids(db),
        sorted(get_trusted_replicas(db, space.replica)),
        load_settings(space.store_dir),
        sorted(load_removed_commits(space.store_dir)),
    )
    return blake2b(msgspec.json.encode(inputs), digest_size=32).hexdigest()


def _is_settled(status: status_cache.CachedStatus) -> bool:
    """Return whether neither an expiring claim nor newly fetched objects can change `status`."""
    has_claim = any(task.state == "running" for task in status.tasks.values())
    return not (has_claim or status.unfit or status.stuck or status.is_stale)


def _is_target_unchanged(
    space: LocalSpace,
    status: status_cache.CachedStatus,
    environ: Mapping[str, str],
    warn: Callable[[str], None],
) -> bool:
    """Fetch the target, and return whether it is still the one in `status`."""
    settings = load_settings(space.store_dir)
    onto = target.fetch_target_branch(
        space.repository, settings.onto if settings else "", environ, expected=status.base
    )
    if onto.renamed_from:  # only the first fetch notices a rename
        warn(target.describe_rename(onto))
    return (onto.name, onto.commit) == (status.onto, status.base)
