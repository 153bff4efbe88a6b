"""Fixtures for MCP tests: a project, an in-process server and a server subprocess."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.mcp.local_server import LocalServer
from tests.support.mcp.pipe_client import PipeClient
from tests.support.race.workspace import InProcessWorkspace, Workspace


@pytest.fixture
def bare(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Iterator[Workspace]:
    """Yield a small project with a bug and no store."""
    created = InProcessWorkspace(tmp_path, monkeypatch, capfd)
    yield created
    created.close()


@pytest.fixture
def field(bare: Workspace) -> Workspace:
    """Return the same project with a store."""
    bare.json("init")
    return bare


@pytest.fixture
def local_server(field: Workspace) -> Iterator[LocalServer]:
    """Yield an in-process dispatcher, without the protocol layer."""
    server = LocalServer(field)
    yield server
    server.close()


@pytest.fixture
def wire(field: Workspace) -> Iterator[PipeClient]:
    """Yield a raw pipe client of a server process."""
    client = PipeClient(field)
    yield client
    client.close()
