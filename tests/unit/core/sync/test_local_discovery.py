"""The discovery directory: which endpoints are listed, who may own it, and stale files."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from waggle.base.errors import WaggleError
from waggle.core.sync.local_discovery import PATH_BYTES_MAX, reserve_endpoint

pytestmark = pytest.mark.skipif(os.name != "posix", reason="Unix sockets require POSIX")


def listen_on_socket(path: str) -> socket.socket:
    server = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    server.bind(path)
    server.listen()
    return server


def test_second_daemon_finds_the_first(discovery_dir: str) -> None:
    with reserve_endpoint(discovery_dir, "one") as first:
        path = first.endpoint.removeprefix("unixsock-stream/")
        server = listen_on_socket(path)
    with server, reserve_endpoint(discovery_dir, "one") as second:
        assert first.peers == ()
        assert second.peers == (first.endpoint,)
        assert second.endpoint != first.endpoint


@pytest.mark.parametrize("cause", ["killed", "refused"])
def test_dead_socket_is_removed(discovery_dir: str, cause: str) -> None:
    path = os.path.join(discovery_dir, "gone-0.sock")
    if cause == "killed":
        code = f"import socket, signal, os; s = socket.socket(socket.AF_UNIX); s.bind({path!r}); s.listen(); os.kill(os.getpid(), {int(signal.SIGKILL)})"  # noqa: E501
        subprocess.run([sys.executable, "-c", code], check=False)
    else:
        listen_on_socket(path).close()
    Path(f"{path}.lock").touch()
    with reserve_endpoint(discovery_dir, "one") as endpoints:
        assert endpoints.peers == ()
    assert not [name for name in os.listdir(discovery_dir) if name.startswith("gone")]


def test_busy_socket_counts_as_alive(discovery_dir: str) -> None:
    path = os.path.join(discovery_dir, "busy-0.sock")
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(path)
        server.listen(0)
        clients = []
        for _ in range(3):  # more than the connection backlog holds
            client = socket.socket(socket.AF_UNIX)
            client.settimeout(0)
            clients.append(client)
            client.connect_ex(path)
        with reserve_endpoint(discovery_dir, "one") as endpoints:
            assert endpoints.peers == (f"unixsock-stream/{path}",)
        for client in clients:
            client.close()


def test_overlong_socket_path_falls_back_to_a_loopback_port(discovery_dir: str) -> None:
    directory = os.path.join(discovery_dir, "x" * PATH_BYTES_MAX)
    with reserve_endpoint(directory, "one") as endpoints:
        port = int(endpoints.endpoint.removeprefix("tcp/127.0.0.1:"))
        server = socket.create_server(("127.0.0.1", port))
        endpoints.announce()
    with server, reserve_endpoint(directory, "two") as second:
        assert second.peers == (endpoints.endpoint,)
    with reserve_endpoint(directory, "three") as third:
        assert third.peers == ()
    assert os.listdir(directory) == ["meeting.lock"]
    endpoints.remove_port_file()  # already removed


@pytest.mark.parametrize("character", ["?", "#", ";", "="])
def test_path_with_zenoh_syntax_falls_back_to_a_port(discovery_dir: str, character: str) -> None:
    with reserve_endpoint(os.path.join(discovery_dir, f"a{character}b"), "one") as endpoints:
        assert endpoints.endpoint.startswith("tcp/127.0.0.1:")


@pytest.mark.parametrize("content", [b"", b"70000", b"0", b"-1", b"x", b"\xff", b"1 and more"])
def test_invalid_port_file_is_removed(discovery_dir: str, content: bytes) -> None:
    path = Path(discovery_dir, "odd-0.port")
    path.write_bytes(content)
    with reserve_endpoint(discovery_dir, "one") as endpoints:
        assert endpoints.peers == ()
    assert not path.exists()


def test_directory_accessible_to_others_is_rejected(discovery_dir: str) -> None:
    os.chmod(discovery_dir, 0o711)  # noqa: S103 - the mode under test
    with (
        pytest.raises(WaggleError, match="other users can access"),
        reserve_endpoint(discovery_dir, "one"),
    ):
        pass


def test_symlink_to_a_directory_is_rejected(discovery_dir: str) -> None:
    link = os.path.join(discovery_dir, "link")
    os.mkdir(os.path.join(discovery_dir, "real"), 0o700)
    os.symlink("real", link)
    with pytest.raises(WaggleError, match="not a directory"), reserve_endpoint(link, "one"):
        pass


def test_directory_that_cannot_be_created_is_rejected(discovery_dir: str) -> None:
    Path(discovery_dir, "file").touch()
    with (
        pytest.raises(WaggleError, match="cannot use"),
        reserve_endpoint(os.path.join(discovery_dir, "file", "x"), "one"),
    ):
        pass


def test_unrelated_files_are_left_alone(discovery_dir: str) -> None:
    Path(discovery_dir, "notes.txt").touch()
    with reserve_endpoint(discovery_dir, "one") as endpoints:
        assert endpoints.peers == ()
    assert Path(discovery_dir, "notes.txt").exists()
