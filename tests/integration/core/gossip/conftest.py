"""Shared fixtures that the tests in this directory use."""

from tests.support.gossip.fixtures import discovery_dir, nodes

__all__ = ["discovery_dir", "nodes"]
