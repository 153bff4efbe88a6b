"""Shared fixtures that the tests in this directory use."""

from tests.support.race.fixtures import subprocess_workspace, workspace

__all__ = ["subprocess_workspace", "workspace"]
