"""Shared fixtures that the tests in this directory use."""

from tests.support.crash.fixtures import tally

__all__ = ["tally"]
