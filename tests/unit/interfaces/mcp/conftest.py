"""Shared fixtures that the tests in this directory use."""

from tests.support.mcp.fixtures import local_server, pipe_client, project, uninitialized_project

__all__ = ["local_server", "pipe_client", "project", "uninitialized_project"]
