"""The few ids that generated entries share, so that they often refer to the same thing."""

from __future__ import annotations

UNKNOWN_ID = "ef" * 32
"""The id of an entry that never arrives."""
TREES = ("aa" * 20, "bb" * 20, "cc" * 20)
TESTS = ("11" * 16, "22" * 16)
