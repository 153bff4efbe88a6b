"""Shared fixtures that the tests in this directory use."""

from tests.support.gossip.fixtures import discovery_dir

__all__ = ["discovery_dir"]
