"""The warning about the user's own servers, with a real listening socket."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import psutil
import pytest
from tests.support.testrunner.sample_projects import write_project

from waggle.base.git.locate import find_repository
from waggle.isolation.sandbox.bubblewrap import BubblewrapSandbox
from waggle.isolation.sandbox.policy import SandboxPolicy
from waggle.isolation.sandbox.service_spec import Service, Services
from waggle.testrunner.ecosystems.servers import find_addresses
from waggle.workqueue.settings.local_servers import warn_about_local_servers
from waggle.workqueue.settings.policy import parse_policy

URL = "DATABASE_URL=postgres://shop:hunter2@localhost:{port}/store"


@pytest.fixture
def server() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(0)
        yield listener


def warn(root: Path, port: int, file: str = ".env", text: str = URL, **policy: Any) -> list[str]:
    ignored = ".env\nlocal*\n*.log\nnode_modules/\ninstance/\n"
    write_project(root, {".gitignore": ignored, "api/a.py": "", file: text.format(port=port)})
    subprocess.run(["git", "init", "-q", str(root)], check=True)
    subprocess.run(["git", "add", "."], cwd=root, check=True)
    warnings: list[str] = []
    repository = find_repository(str(root), {})
    sandbox = BubblewrapSandbox(repository, str(root), SandboxPolicy(**policy), {})
    warn_about_local_servers(sandbox, warnings.append)
    return warnings


@pytest.mark.parametrize(
    ("text", "ports"),
    [
        ("A=postgresql+psycopg://u:p@ss:1@127.0.0.1/db", {5432}),
        ("A='redis://:pw@[::1]:6380/1'\nB=mysql://localhost", {6380, 3306}),
        ("DB_HOST=localhost\nDB_PORT=5433\nREDIS_HOST=127.0.0.1", {5433, 6379}),
        ("DB_HOST=localhost\nDB_USER=shop", {5432}),
        ('{"HOST": "localhost", "PORT": "5433"}', {5433}),
        ("a:\n  host: db.example.org\n  port: 1111\nb:\n  host: localhost\n  port: 2222", {2222}),
        ("BROKERS=localhost:9092,127.0.0.1:9093", {9092, 9093}),
        ("DB_HOST=db\nDB_PORT=5432\nA=redis://localhost.example.org\n# B=redis://localhost", set()),
        ("DB_PORT=99999\nA=notlocalhost:1234", set()),
    ],
)
def test_local_ports_are_recognized(text: str, ports: set[int]) -> None:
    assert {address.port for address in find_addresses(text)} - {0} == ports


def test_warning_shows_a_table_without_connecting(server: socket.socket, tmp_path: Path) -> None:
    port = server.getsockname()[1]
    first, _, *table = warn(tmp_path, port)
    assert f".env names port {port}" in first
    assert parse_policy("\n".join(table).encode()).services == {
        "postgres": Service(
            kind="postgres",
            port=port,
            user="shop",
            databases=("store",),
            env={"DATABASE_URL": "postgres://shop:{password}@127.0.0.1:{port}/store"},
        )
    }
    with pytest.raises(BlockingIOError):
        server.accept()


@pytest.mark.parametrize(
    ("file", "is_warned"),
    [
        ("api/.env", True),
        ("api/local_settings.py", True),
        ("instance/config.py", True),
        ("tracked.toml", False),
        ("server.log", False),
        ("node_modules/a/.env", False),
    ],
)
def test_only_ignored_settings_count(
    file: str, server: socket.socket, tmp_path: Path, *, is_warned: bool
) -> None:
    lines = warn(tmp_path, server.getsockname()[1], file, "DB_PORT = {port}")
    assert [f" {file} names port" in line for line in lines[:1]] == ([True] if is_warned else [])


def test_a_closed_port_counts_only_without_services(server: socket.socket, tmp_path: Path) -> None:
    port = server.getsockname()[1]
    same, other = (
        Services(declared={"a": Service(kind="redis", port=item)}, commit="")
        for item in (port, None)
    )
    assert not warn(tmp_path, port, services=same)
    assert not warn(tmp_path, port, services=other)
    (closed,) = warn(tmp_path, port, allowed_hosts=())
    assert f"ports = [{port}]" in closed
    assert warn(tmp_path, port, allowed_hosts=(f"localhost:{port}",))
    assert f"remove {port} from --port" in warn(tmp_path, port, services=other, ports=(port,))[1]


@pytest.mark.parametrize("can_list", [True, False])
def test_only_listening_ports_count(
    server: socket.socket, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, can_list: bool
) -> None:
    if not can_list:
        monkeypatch.setattr(psutil, "net_connections", Mock(side_effect=psutil.AccessDenied))
    assert warn(tmp_path, server.getsockname()[1])
    with socket.socket() as idle:
        idle.bind(("127.0.0.1", 0))
        assert not warn(tmp_path, idle.getsockname()[1])
