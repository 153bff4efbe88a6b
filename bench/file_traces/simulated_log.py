"""A space whose log is a list in memory. Its view, folds and git objects are real.

Committing and verifying a real log starts git several times for each save, which would take most
of the replay's time.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from hashlib import sha256

from waggle.base.git.locate import Repository
from waggle.base.secretscan.scanner import SecretFinding
from waggle.base.utils.clock import make_timestamp, next_timestamp
from waggle.core.log.format.entry import Agent, Entry
from waggle.core.log.journal.journal import Written
from waggle.core.log.space import Draft, LocalSpace, Runtime
from waggle.interfaces.registry import REGISTRY


class SimulatedLogSpace(LocalSpace):
    """A space that folds entries as soon as they are appended or pulled."""

    def __init__(self, repository: Repository, runtime: Runtime, number: int) -> None:
        """Open the space of the device `number`."""
        super().__init__(repository, "main", REGISTRY, runtime)
        self.entries: list[Entry] = []
        """The entries that this device wrote."""
        self._number = number
        self._latest_timestamp = 0
        self._pulled_counts: dict[SimulatedLogSpace, int] = {}

    def append_all(self, drafts: Sequence[Draft], by: Agent) -> list[Written]:
        """Append and fold `drafts`. Return no receipts, which the synchronizer does not use."""
        for draft in drafts:
            now = make_timestamp(self.runtime.now_ms())
            timestamp = next_timestamp(self._latest_timestamp, now)
            entry = Entry(
                # Ids order the entries of one millisecond, so they must be the same in every run.
                id=sha256(f"{self._number} {timestamp}".encode()).hexdigest(),
                replica=self.replica,
                seq=len(self.entries) + 1,
                at=timestamp,
                by=by,
                body=draft.body,
                key=draft.key,
            )
            self.entries.append(entry)
            self._fold([entry])
        return []

    def pull(self, other: SimulatedLogSpace) -> None:
        """Fold the entries that `other` has written since the last pull."""
        new_entries = other.entries[self._pulled_counts.get(other, 0) :]
        self._pulled_counts[other] = len(other.entries)
        if new_entries:
            self._fold(new_entries)

    def refresh_view(self) -> sqlite3.Connection:
        """Return the view, which is always up to date."""
        return self.view.db

    def scan_for_secrets(self, text: str, *, place: str) -> Sequence[SecretFinding]:  # noqa: ARG002
        """Skip the scan, which is slow. No trace contains a secret."""
        return ()

    def _fold(self, entries: Sequence[Entry]) -> None:
        self._latest_timestamp = max(self._latest_timestamp, entries[-1].at)
        with self.view.transaction():
            self.view.fold_entries(entries)
