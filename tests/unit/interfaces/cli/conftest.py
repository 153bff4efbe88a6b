"""Shared fixtures that the tests in this directory use."""

from tests.support.race.fixtures import workspace

__all__ = ["workspace"]
