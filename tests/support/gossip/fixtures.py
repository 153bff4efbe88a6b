"""Fixtures for live sync: peer processes, and a directory with a short path for their sockets."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Iterator

import pytest
from tests.support.gossip.nodes import PeerGroup


@pytest.fixture
def discovery_dir() -> Iterator[str]:
    """Yield a directory with a short path, because pytest's are too long for a socket."""
    directory = tempfile.mkdtemp(prefix="waggle-")
    yield directory
    shutil.rmtree(directory)


@pytest.fixture
def nodes(discovery_dir: str) -> Iterator[PeerGroup]:
    """Yield a group of peer processes, and kill those that remain at the end."""
    nodes = PeerGroup(discovery_dir)
    yield nodes
    nodes.close()
