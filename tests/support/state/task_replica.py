"""A replica that writes task entries, for tests that choose the order of delivery."""

from __future__ import annotations

import tempfile

from waggle.core.log.format.entry import Agent, Entry
from waggle.core.log.view.view import View
from waggle.interfaces.registry import REGISTRY

AGENTS = (Agent(name="ann"), Agent(name="bob"))


class Replica:
    """One store: the entries it has received, and its view."""

    def __init__(self, number: int) -> None:
        self.name = f"{number:032x}"
        self.directory = tempfile.TemporaryDirectory()
        self.view = View(self.directory.name, "main", REGISTRY, frozenset())
        self.view.db.execute("PRAGMA synchronous=OFF")
        self.received: dict[str, Entry] = {}

    def receive(self, entries: list[Entry]) -> None:
        """Fold a batch."""
        with self.view.transaction():
            self.view.fold_entries(entries)
        self.received.update({entry.id: entry for entry in entries})

    def close(self) -> None:
        self.view.close()
        self.directory.cleanup()
