"""Fixtures that run the CLI, either as a subprocess or in-process for tests with many calls."""

from __future__ import annotations

from tests.race.conftest import subprocess_workspace, workspace

__all__ = ["workspace", "subprocess_workspace"]
