"""Skip rebuilding the queue's branches when nothing that they are built from has changed."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from hashlib import blake2b
from typing import TYPE_CHECKING

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from waggle.base.git.removed_commits import load_removed_commits
from waggle.base.utils.files import read_cache_file, write_cache_file
from waggle.core.ledger.requests import list_offered_names
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.accepted_vector import join_accepted_head_ids
from waggle.core.state.claims import group_active_claims_by_task
from waggle.workqueue.integration import refs, target
from waggle.workqueue.integration.remote_branches import LIST_TIMEOUT_S
from waggle.workqueue.integration.target_files import get_target_file
from waggle.workqueue.integration.work_settings import load_settings
from waggle.workqueue.scheduling import status_cache

if TYPE_CHECKING:
    from waggle.workqueue.scheduling.snapshot import Snapshot

REUSE_MS_MAX = 600_000
"""A rebuild is repeated after this long, for what cannot be watched, such as a failed transfer."""
STATUS_AGE_MS_MAX = 60_000
"""How far the time in an unchanged status may lag behind the last check."""
_CACHE_FILE = "refreshed.json"


class _RefreshBasis(Struct, frozen=True, kw_only=True):
    """What a rebuild read, and the branches that it built."""

    inputs_hash: str
    onto: target.Target
    tips_by_ref: dict[str, str]
    objects_token: int | None
    """None unless newly fetched objects could change the result."""


class _LastRefresh(Struct, frozen=True, kw_only=True):
    basis: _RefreshBasis
    at_ms: int
    expires_ms: int
    status_token: int
    """Identifies the status that it stored, which any other command's snapshot replaces."""


class QueueRefresher:
    """Rebuilds one target's branches when they may be out of date, for `sync` and for workers."""

    def __init__(
        self,
        space: LocalSpace,
        environ: Mapping[str, str],
        warn: Callable[[str], None] | None = None,
    ) -> None:
        self._space = space
        self._environ = environ
        self._warn = warn
        self._selector = ""
        self._own: _LastRefresh | None = None
        """This object's last rebuild. Another process may have made a later one."""

    def refresh(self, take_snapshot: Callable[[], Snapshot]) -> Snapshot:
        """Call `take_snapshot`, and record what its result depends on."""
        space, now_ms = self._space, self._space.runtime.now_ms()
        inputs_hash, objects_token = _hash_inputs(space), _read_objects_token(space)
        snapshot = take_snapshot()
        self._selector, branch = snapshot.target.selector, snapshot.review_branch
        tips = snapshot.tip, snapshot.review_tips[-1]
        may_lack_objects = branch.excluded or branch.blocked_reason or snapshot.list_notices()
        self._own = _LastRefresh(
            basis=_RefreshBasis(
                inputs_hash=inputs_hash,
                onto=snapshot.target,
                tips_by_ref=dict(zip(refs.list_queue_refs(self._selector), tips, strict=True)),
                objects_token=objects_token if may_lack_objects else None,
            ),
            at_ms=now_ms,
            expires_ms=_find_next_deadline_ms(space, snapshot, now_ms),
            status_token=self._read_status_token(),
        )
        write_cache_file(self._path, msgspec.json.encode(self._own))
        return snapshot

    @property
    def expires_ms(self) -> int:
        """When this object's last rebuild stops being current, even if nothing else changes."""
        return self._own.expires_ms if self._own else 0

    def is_current(self, onto: str) -> bool:
        """Fetch the branch `onto`, and return whether a rebuild would change nothing."""
        built_on = self._find_target_if_current()
        return built_on is not None and built_on == self._fetch_target(onto)

    def is_current_on(self, onto: target.Target) -> bool:
        """Return whether a rebuild on `onto` would change nothing."""
        return self._find_target_if_current() == onto

    def _find_target_if_current(self) -> target.Target | None:
        """Return the target of the last rebuild, or None if anything else has changed since."""
        space, last = self._space, read_cache_file(self._path, _LastRefresh)
        if last is None or last.status_token != self._read_status_token():
            return None
        own, basis = self._own or last, last.basis
        is_current = (
            own.basis == basis
            and own.at_ms <= space.runtime.now_ms() < own.expires_ms
            and basis.inputs_hash == _hash_inputs(space)
            and basis.tips_by_ref == refs.read_queue_refs(space.repository, self._selector)
            and (basis.objects_token is None or basis.objects_token == _read_objects_token(space))
        )
        return basis.onto if is_current else None

    def update_status_time(self) -> None:
        """Record in the status that it is still current, unless it says so recently enough."""
        store_dir, now_ms = self._space.store_dir, self._space.runtime.now_ms()
        last = read_cache_file(self._path, _LastRefresh)
        if last is None or now_ms - last.at_ms < STATUS_AGE_MS_MAX:
            return
        status = status_cache.load_status(store_dir, self._selector)
        if status is not None and last.status_token == self._read_status_token():
            status_cache.save_status(store_dir, replace(status, at_ms=now_ms), self._selector)
            last = replace(last, at_ms=now_ms, status_token=self._read_status_token())
            write_cache_file(self._path, msgspec.json.encode(last))

    @property
    def _path(self) -> str:
        return get_target_file(self._space.store_dir, self._selector, _CACHE_FILE)

    def _read_status_token(self) -> int:
        return status_cache.read_change_token(self._space.store_dir, self._selector)

    def _fetch_target(self, name: str) -> target.Target:
        repository = self._space.repository
        onto = target.fetch_target_branch(
            repository, name, self._environ, list_timeout_s=LIST_TIMEOUT_S
        )
        if onto.renamed_from and self._warn:  # only the first fetch notices a rename
            self._warn(target.describe_rename(onto))
        return onto


def _hash_inputs(space: LocalSpace) -> str:
    """Return a hash of the accepted entries, trusted devices, settings and removed commits."""
    view = space.read_snapshot()
    inputs = (
        space.name,
        space.view.version,
        join_accepted_head_ids(view.db),
        view.trust_digest,
        load_settings(space.store_dir),
        list_offered_names(space),
        sorted(load_removed_commits(space.store_dir)),
    )
    return blake2b(msgspec.json.encode(inputs), digest_size=32).hexdigest()


def _read_objects_token(space: LocalSpace) -> int:
    """Return a number that changes when the repository gains a pack or a loose object."""
    path = os.path.join(space.repository.common_dir, "objects")
    with suppress(OSError), os.scandir(path) as entries:  # git may be deleting a directory
        return hash(frozenset(entry.stat().st_mtime_ns for entry in entries))
    return space.runtime.now_ms()


def _find_next_deadline_ms(space: LocalSpace, snapshot: Snapshot, now_ms: int) -> int:
    """Return when a claim, a delay or a round of `snapshot` next ends without a new entry."""
    deadlines = [now_ms + REUSE_MS_MAX]
    for claims in group_active_claims_by_task(space.view.db, now_ms).values():
        deadlines += [claim.ends_ms for claim in claims]
    for task in snapshot.tasks.values():
        deadlines.append(task.ready_ms)
        if task.round:
            deadlines.append(task.round.deadline_ms)
    return min(deadline for deadline in deadlines if deadline > now_ms)
