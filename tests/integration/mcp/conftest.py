"""Shared fixtures that the tests in this directory use."""

from tests.support.mcp.fixtures import bare, field, local_server, wire

__all__ = ["bare", "field", "local_server", "wire"]
