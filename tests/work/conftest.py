"""The command-line fixture, shared with the race tests."""

from __future__ import annotations

from tests.race.conftest import workspace

__all__ = ["workspace"]
