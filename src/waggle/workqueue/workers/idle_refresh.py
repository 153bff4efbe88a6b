"""Skip rebuilding the queue's branches when nothing that they are built from has changed."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.utils import local_files
from waggle.core.log.space import LocalSpace
from waggle.core.state.claims import group_active_claims_by_task
from waggle.workqueue.integration import refs, target
from waggle.workqueue.integration.remote_branches import LIST_TIMEOUT_S
from waggle.workqueue.integration.target_files import get_target_dir
from waggle.workqueue.scheduling import status_cache
from waggle.workqueue.scheduling.snapshot_basis import RETRY_MS, SnapshotBasis, is_basis_current

if TYPE_CHECKING:
    from waggle.workqueue.scheduling.snapshot import Snapshot

STATUS_AGE_MS_MAX = 60_000
"""How far the time in an unchanged status may lag behind the last check."""


class _LastRefresh(Struct, frozen=True, kw_only=True):
    """What a rebuild read, and the branches that it built."""

    basis: SnapshotBasis
    onto: target.Target
    tips_by_ref: dict[str, str]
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
        snapshot = take_snapshot()
        basis, self._selector = snapshot.basis, snapshot.target.selector
        if basis is None:  # a read-only snapshot has stored nothing that could be reused
            return snapshot
        tips = snapshot.tip, snapshot.review_tips[-1]
        self._own = _LastRefresh(
            basis=basis,
            onto=snapshot.target,
            tips_by_ref=dict(zip(refs.list_queue_refs(self._selector), tips, strict=True)),
            at_ms=basis.at_ms,
            expires_ms=_find_next_deadline_ms(self._space, basis),
            status_token=self._read_status_token(),
        )
        local_files.LAST_REFRESH.save(self._directory, self._own)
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
        space, last = self._space, local_files.LAST_REFRESH.load(self._directory, _LastRefresh)
        if last is None or last.status_token != self._read_status_token():
            return None
        own = self._own or last
        is_current = (
            (own.onto, own.tips_by_ref) == (last.onto, last.tips_by_ref)
            and space.runtime.now_ms() < own.expires_ms
            and is_basis_current(space, own.basis)
            # A worker reads more than the states, such as when each claim ends.
            and own.basis.heads == space.view.get_accepted_heads()
            and own.tips_by_ref == refs.read_queue_refs(space.repository, self._selector)
        )
        return own.onto if is_current else None

    def update_status_time(self) -> None:
        """Record in the status that it is still current, unless it says so recently enough."""
        store_dir, now_ms = self._space.store_dir, self._space.runtime.now_ms()
        last = local_files.LAST_REFRESH.load(self._directory, _LastRefresh)
        if last is None or now_ms - last.at_ms < STATUS_AGE_MS_MAX:
            return
        status = status_cache.load_status(store_dir, self._selector)
        if status is not None and last.status_token == self._read_status_token():
            status_cache.save_status(store_dir, replace(status, at_ms=now_ms), self._selector)
            last = replace(last, at_ms=now_ms, status_token=self._read_status_token())
            local_files.LAST_REFRESH.save(self._directory, last)

    @property
    def _directory(self) -> str:
        return get_target_dir(self._space.store_dir, self._selector)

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


def _find_next_deadline_ms(space: LocalSpace, basis: SnapshotBasis) -> int:
    """Return when a claim, a delay or a round next ends without a new entry."""
    deadlines = [basis.expires_ms, basis.at_ms + RETRY_MS]
    for claims in group_active_claims_by_task(space.view.db, basis.at_ms).values():
        deadlines += [claim.ends_ms for claim in claims]
    return min(deadlines)
