"""The current status of every target's queue, from the cache where that is not behind."""

from __future__ import annotations

from weakref import WeakKeyDictionary

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.git.subprocess_git import Git
from waggle.core.log.space import LocalSpace
from waggle.workqueue.integration.target_files import list_further_targets
from waggle.workqueue.scheduling import status_cache
from waggle.workqueue.scheduling.snapshot_basis import SnapshotBasis, is_basis_current, read_basis
from waggle.workqueue.scheduling.status_cache import CachedStatus

FAILURE_REUSE_MS = 2000
"""How long a failed rebuild is not repeated, so that one command tries it once."""


class _Outcome(Struct, frozen=True, kw_only=True):
    """One target's status, or why there is none."""

    status: CachedStatus | None = None
    failure: str = ""
    basis: SnapshotBasis
    change_token: int
    """Identifies the last snapshot at that time. A later one has fetched, and may know more."""


_outcomes = WeakKeyDictionary[LocalSpace, dict[str, _Outcome]]()
"""What each open space has read last. It also spares a read-only store a rebuild for each call."""


def read_current_statuses(space: LocalSpace) -> tuple[dict[str, CachedStatus], dict[str, str]]:
    """Return the status of each target that is in use, and why that of any other is unknown.

    Both are by selector, and the primary target comes first.
    """
    # The cache is shared, so it must not hold the narrower view of a sandboxed agent.
    with space.lift_view_filter(), space.hold_snapshot():
        primary = _read_outcome(space, "")
        names = {
            name
            for name in list_further_targets(space.store_dir)
            if status_cache.read_change_token(space.store_dir, name)
        }
        if primary.status is not None:
            names = names.union(primary.status.other_targets) - {primary.status.onto}
        outcomes = {"": primary} | {name: _read_outcome(space, name) for name in sorted(names)}
    return (
        {name: outcome.status for name, outcome in outcomes.items() if outcome.status},
        {name: outcome.failure for name, outcome in outcomes.items() if outcome.failure},
    )


def _read_outcome(space: LocalSpace, selector: str) -> _Outcome:
    known = _outcomes.setdefault(space, {})
    change_token = status_cache.read_change_token(space.store_dir, selector)
    last = known.get(selector)
    if last and last.change_token == change_token and _is_current(space, last.basis, last.status):
        # The entries up to here are unrelated, so the next call need not read them again.
        basis = replace(last.basis, heads=space.view.get_accepted_heads())
        known[selector] = replace(last, basis=basis)
    else:
        known[selector] = _load_or_derive(space, selector, change_token)
    return known[selector]


def _load_or_derive(space: LocalSpace, selector: str, change_token: int) -> _Outcome:
    # Each snapshot deletes what readers have derived, so that is the newer one if it exists.
    stored = status_cache.load_reader_status(space.store_dir, selector)
    stored = stored or status_cache.load_status(space.store_dir, selector)
    is_usable = stored is not None and not stored.awaits_fetch
    if is_usable and stored and stored.basis and _is_current(space, stored.basis, stored):
        basis = replace(stored.basis, heads=space.view.get_accepted_heads())
        return _Outcome(status=stored, basis=basis, change_token=change_token)
    from waggle.workqueue.scheduling.offline_status import derive_status  # slow to load

    basis = read_basis(space)
    try:
        status = derive_status(space, selector, basis, stored)
    except WaggleError as error:
        if error.code == "interrupted":
            raise
        return _Outcome(
            failure=f"{error.message}. {error.next_step}".removesuffix("."),
            basis=replace(basis, expires_ms=space.runtime.now_ms() + FAILURE_REUSE_MS),
            change_token=change_token,
        )
    if change_token == status_cache.read_change_token(space.store_dir, selector):
        status_cache.save_reader_status(space.store_dir, status, selector)
    return _Outcome(status=status, basis=status.basis or basis, change_token=change_token)


def _is_current(space: LocalSpace, basis: SnapshotBasis, status: CachedStatus | None) -> bool:
    if status is not None and Git(space.repository.common_dir).read_ref(status.ref) != status.base:
        return False
    return is_basis_current(space, basis)
