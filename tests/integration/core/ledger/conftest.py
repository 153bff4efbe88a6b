"""Shared fixtures that the tests in this directory use."""

from tests.support.ledger.fixtures import backend_devices, devices, everywhere, member

__all__ = ["backend_devices", "devices", "everywhere", "member"]
