"""Fixtures for the sync tests. tests/conftest.py summarizes their counters after the run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.conftest import World
from tests.support.sync.hosts import create_bare_repo


@pytest.fixture
def tally(request: pytest.FixtureRequest) -> Iterator[Counter[str]]:
    """Yield counters that go into the summary whether the test passes or fails."""
    counts: Counter[str] = Counter()
    yield counts
    request.node.user_properties.append(("tally: fleets of replicas at random", dict(counts)))


@pytest.fixture
def hub(world: World) -> Path:
    (world.directory / "host").mkdir()
    return create_bare_repo(world.directory / "host" / "hub.git")


@pytest.fixture
def local_repo(world: World) -> Path:
    world.create_repository("here")
    return world.directory / "here"
