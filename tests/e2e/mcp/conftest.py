"""Shared fixtures that the tests in this directory use."""

from tests.support.mcp.fixtures import project, uninitialized_project

__all__ = ["project", "uninitialized_project"]
