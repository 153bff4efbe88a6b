"""Shared fixtures that the tests in this directory use."""

from tests.support.ledger.fixtures import devices

__all__ = ["devices"]
