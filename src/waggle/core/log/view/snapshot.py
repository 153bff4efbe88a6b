"""One state of the view as one device reads it. This is the only place that says whom it trusts.

The view has the entries of every accepted log, and that may include a stranger's. A query whose
result depends on trust therefore takes a snapshot and not a connection, and leaves out what the
snapshot does not trust. Its callers pass no set of devices, so they cannot pass a wrong one.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import cached_property
from hashlib import blake2b

from waggle.base.utils.sqlite import begin_reading, read_data_version
from waggle.core.log.view import pools
from waggle.core.log.view.accepted_vector import get_accepted_seqs
from waggle.core.log.view.registry import EMPTY_REGISTRY, ExtensionPoint, Registry
from waggle.core.log.view.trusted_ranges import TrustedRanges, read_trusted_ranges
from waggle.core.log.view.view import encode_json_array, list_used_folds


class ViewSnapshot:
    """The view's tables, with the trust of the device `replica`. See `LocalSpace.read_snapshot`."""

    def __init__(
        self, db: sqlite3.Connection, replica: str, registry: Registry = EMPTY_REGISTRY
    ) -> None:
        self.db = db
        """The connection, for the queries that do not depend on trust."""
        self.replica = replica
        self._registry = registry

    @cached_property
    def _ranges(self) -> TrustedRanges:
        return read_trusted_ranges(self.db, self.replica)

    @cached_property
    def trusted(self) -> frozenset[str]:
        """The devices all of whose accepted entries are evidence; see trusted_ranges.py."""
        return self._ranges.whole

    @cached_property
    def deciders(self) -> frozenset[str]:
        """The trusted devices that are not invited workers, which could act under any name."""
        return self.trusted - pools.filter_enrolled(self.db, self.trusted)

    @cached_property
    def trusted_json(self) -> str:
        """The trusted devices as the parameter of `json_each(?)`."""
        return encode_json_array(self.trusted)

    @cached_property
    def trust_digest(self) -> str:
        """A hash that tells a cache when trust has changed, which no entry of a task shows."""
        devices = [
            sorted(self.trusted),
            sorted(self.deciders),
            sorted(self._ranges.foreign_at.items()),
        ]
        return blake2b(repr(devices).encode(), digest_size=16).hexdigest()

    @property
    def has_peers(self) -> bool:
        """Whether this device trusts any other that may still be at work."""
        return len(self._ranges.active) > 1

    def is_active(self, replica: str) -> bool:
        """Return whether `replica` is trusted for what it does now, also outside its log."""
        return replica in self._ranges.active

    def trusts(self, author: str, at: int | None = None) -> bool:
        """Return whether the entry of `author`, a replica or `replica/agent`, is evidence.

        Without its timestamp `at`, return whether all accepted entries of that device are.
        """
        replica = author.partition("/")[0]
        return replica in self.trusted or self._was_written_here(replica, at)

    def may_decide(self, author: str, at: int | None = None) -> bool:
        """Do as `trusts` for an entry that chooses an answer or causes an effect."""
        replica = author.partition("/")[0]
        if replica in self.deciders:
            return True
        return self._was_written_here(replica, at) and not pools.is_enrolled(self.db, replica)

    def _was_written_here(self, replica: str, at: int | None) -> bool:
        return at is not None and at < self._ranges.foreign_at.get(replica, 0)

    def list_untrusted(self) -> list[str]:
        """Return the devices that have accepted entries but are not trusted."""
        return [replica for replica in get_accepted_seqs(self.db) if replica not in self.trusted]

    def trust_only(self, replicas: Iterable[str]) -> ViewSnapshot:
        """Return the same state for reading what `replicas` have written, whoever they are."""
        snapshot = ViewSnapshot(self.db, self.replica, self._registry)
        trusted = frozenset(replicas)
        snapshot._ranges = TrustedRanges(trusted, trusted, {})
        return snapshot

    @cached_property
    def own(self) -> ViewSnapshot:
        """The same state for reading only what this device has written."""
        return self.trust_only([self.replica])

    def has_entries(self, fold: str) -> bool:
        """Return whether the fold with this name has had any entry, without importing it."""
        return fold in self._used_folds

    def load_extensions[F](self, point: ExtensionPoint[F]) -> list[F]:
        """Return the functions registered for `point` that have any entries to go by."""
        return self._registry.load_extensions(point, self._used_folds)

    @cached_property
    def _used_folds(self) -> frozenset[str]:
        return list_used_folds(self.db)


class SnapshotHolder:
    """Makes the snapshots of one open space, and keeps the view in one state while it is held."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._hold_depth = 0
        self._pinned: dict[sqlite3.Connection, int] = {}
        """The connections that a read transaction keeps in one state, with its data version."""
        self._journal_changes: int | None = None
        """How many rows the space had written to its journal when the held view was refreshed."""
        self._snapshot: ViewSnapshot | None = None
        self._snapshot_key: object = None

    def get_snapshot(self, db: sqlite3.Connection, replica: str) -> ViewSnapshot:
        """Return the snapshot of `db` for `replica`."""
        # A fleet has thousands of trusted devices, so they are read once for each state.
        if db in self._pinned and db.in_transaction:  # some errors end it
            data_version = self._pinned[db]
        else:
            data_version = read_data_version(db)
        key = (db, replica, data_version, db.total_changes)
        if self._snapshot is None or key != self._snapshot_key:
            self._snapshot = ViewSnapshot(db, replica, self._registry)
            self._snapshot_key = key
        return self._snapshot

    @contextmanager
    def hold(self) -> Iterator[None]:
        """Keep the state that the next refresh finds, until the outermost block ends."""
        self._hold_depth += 1
        try:
            yield
        finally:
            self._hold_depth -= 1
            if not self._hold_depth:
                self.release()

    @contextmanager
    def suspend(self) -> Iterator[None]:
        """Hold nothing during a block that waits. What is held afterwards is a newer state."""
        depth = self._hold_depth
        self._hold_depth = 0
        self.release()
        try:
            yield
        finally:
            self._hold_depth = depth

    def is_current(self, journal_changes: int) -> bool:
        """Return whether a state is held, and the space has written nothing since it began."""
        return self._journal_changes == journal_changes

    def mark_current(self, journal_changes: int) -> None:
        """Note that the view was refreshed after the space had written `journal_changes` rows."""
        if self._hold_depth:
            self._journal_changes = journal_changes

    def pin(self, db: sqlite3.Connection) -> sqlite3.Connection:
        """Return `db`, which stays in its present state if one is to be held."""
        if self._hold_depth and not db.in_transaction:
            self._pinned[db] = begin_reading(db)
        return db

    def release(self) -> None:
        """Let the view advance, so that the next read refreshes it."""
        self._journal_changes = None
        while self._pinned:
            db, _ = self._pinned.popitem()
            if db.in_transaction:  # some errors end it
                db.execute("COMMIT")
