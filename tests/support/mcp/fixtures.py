"""Fixtures for MCP tests: a project, an in-process server and a server subprocess."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.mcp.local_server import LocalServer
from tests.support.mcp.pipe_client import PipeClient
from tests.support.race.workspace import InProcessWorkspace, Workspace


@pytest.fixture
def uninitialized_project(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Iterator[Workspace]:
    """Yield a small project with a bug and no store."""
    created = InProcessWorkspace(tmp_path, monkeypatch, capfd)
    yield created
    created.close()


@pytest.fixture
def project(uninitialized_project: Workspace) -> Workspace:
    """Return the same project with a store."""
    uninitialized_project.json("init")
    return uninitialized_project


@pytest.fixture
def local_server(project: Workspace) -> Iterator[LocalServer]:
    """Yield an in-process dispatcher, without the protocol layer."""
    server = LocalServer(project)
    yield server
    server.close()


@pytest.fixture
def pipe_client(project: Workspace) -> Iterator[PipeClient]:
    """Yield a raw pipe client of a server process."""
    client = PipeClient(project)
    yield client
    client.close()
