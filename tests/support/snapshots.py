"""Snapshots for tests that choose the trusted devices themselves."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable

import pytest

from waggle.core.log.view.snapshot import SnapshotHolder, ViewSnapshot
from waggle.interfaces.registry import REGISTRY


def trusting(db: sqlite3.Connection, replicas: Iterable[str], reader: str = "") -> ViewSnapshot:
    """Return a snapshot of `db` for the device `reader` that trusts exactly `replicas`."""
    return ViewSnapshot(db, reader, REGISTRY).trust_only(replicas)


def force_trust(monkeypatch: pytest.MonkeyPatch, replicas: Iterable[str]) -> None:
    """Make every space in this process trust exactly `replicas`, whatever its log says."""
    trusted = frozenset(replicas)
    monkeypatch.setattr(
        SnapshotHolder, "get_snapshot", lambda _self, db, reader: trusting(db, trusted, reader)
    )
