"""Tallies of the crash tests, which tests/conftest.py prints at the end of the run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

import pytest

PROPERTY = "tally: crash safety"
"""The name of the report property that carries the counts."""


@pytest.fixture
def tally(request: pytest.FixtureRequest) -> Iterator[Counter[str]]:
    """Yield counters that are added to the summary whether the test passes or fails."""
    counts: Counter[str] = Counter()
    yield counts
    request.node.user_properties.append((PROPERTY, dict(counts)))
