"""Shared fixtures that the tests in this directory use."""

from tests.support.mcp.fixtures import bare, field

__all__ = ["bare", "field"]
