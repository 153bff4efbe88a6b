"""Shared fixtures that the tests in this directory use."""

from tests.support.network.fixtures import networks

__all__ = ["networks"]
