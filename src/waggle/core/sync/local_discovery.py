"""Discovery among one user's sync daemons on one machine, through sockets in a directory.

Each daemon listens on its own socket in a directory that only its user can access, and connects to
every socket that it finds there. Zenoh keeps retrying for as long as the daemon runs. Of any two
daemons the later one has found the earlier one, so all are connected without a coordinator: if one
is killed or suspended, the others continue, and the next one finds those that remain. Listing and
listening happen under one lock, or two daemons that start together would miss each other.

The socket of a killed daemon refuses connections, and the next daemon removes it. If Unix sockets
are unavailable or the path is too long, the file holds a loopback port number instead.
Any user of the machine can connect to that port.
"""

from __future__ import annotations

import os
import socket
import stat
from collections.abc import Iterator
from contextlib import contextmanager

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils.files import remove_if_present, write_file
from waggle.base.utils.ports import find_free_port
from waggle.base.utils.sqlite import hold_lock

PEERS_MAX = 256
"""The number of daemons that a daemon connects to at startup. Later ones connect to it."""
PATH_BYTES_MAX = 100
"""A socket path length that is safe on every system. macOS allows 103 bytes and Linux 107."""
LOCK_WAIT_MS = 5000
SAME_NAME_MAX = 8
PROBE_TIMEOUT_S = 0.5
"""The timeout for a local connection. Even a suspended daemon's socket accepts immediately."""
_SOCKET_SUFFIX = ".sock"
_PORT_SUFFIX = ".port"
_LOOPBACK = "127.0.0.1"


class LocalEndpoints(Struct, frozen=True, kw_only=True):
    """The endpoint that a daemon listens on and those it connects to, in Zenoh's format."""

    endpoint: str
    peers: tuple[str, ...]
    port_file: str | None
    """The file that announces the port once the daemon listens. A Unix socket needs none."""

    def announce(self) -> None:
        """Make this endpoint discoverable. The daemon must already be listening on it."""
        if self.port_file is not None:
            write_file(self.port_file, self.endpoint.rpartition(":")[2].encode())

    def remove_port_file(self) -> None:
        """Remove the port file. Zenoh removes a Unix socket itself."""
        if self.port_file is not None:
            _remove_endpoint_files(self.port_file)


@contextmanager
def reserve_endpoint(
    directory: str, name: str, *, unix: bool = os.name == "posix"
) -> Iterator[LocalEndpoints]:
    """Yield a free endpoint in `directory`, which is created if needed, and those of the peers.

    The caller must be listening before it leaves the context, which releases the lock. `name` is a
    short name that distinguishes daemons. Raises `environment` if the directory is unusable or not
    private to this user, and `busy` if another process holds its lock for `LOCK_WAIT_MS`.
    """
    directory = os.path.abspath(directory)
    _ensure_private_dir(directory)
    with hold_lock(directory, "meeting", LOCK_WAIT_MS):
        peers = _prune_and_list_live_endpoints(directory)
        path = _find_free_path(directory, name)
        if unix and _is_valid_socket_path(path + _SOCKET_SUFFIX):
            endpoints = LocalEndpoints(
                endpoint=_format_unix_endpoint(path + _SOCKET_SUFFIX), peers=peers, port_file=None
            )
        else:
            endpoint = f"tcp/{_LOOPBACK}:{find_free_port()}"
            endpoints = LocalEndpoints(
                endpoint=endpoint, peers=peers, port_file=path + _PORT_SUFFIX
            )
        yield endpoints


def _ensure_private_dir(directory: str) -> None:
    """Create the directory, and raise `environment` if other users could access it."""
    try:
        os.makedirs(directory, mode=0o700, exist_ok=True)
        status = os.lstat(directory)
    except OSError as error:
        raise _make_unusable_dir_error(directory, str(error.strerror)) from error
    if not stat.S_ISDIR(status.st_mode):
        raise _make_unusable_dir_error(directory, "it is not a directory")
    if os.name == "posix" and (status.st_uid != os.getuid() or status.st_mode & 0o077):
        raise _make_unusable_dir_error(directory, "other users can access it")


def _make_unusable_dir_error(directory: str, reason: str) -> WaggleError:
    return WaggleError(
        "environment",
        f"waggle cannot use the directory {directory} to find other clones on this machine for "
        f"live sync, because {reason}",
        "Configure a different directory that only you can access (mode 700).",
    )


def _prune_and_list_live_endpoints(directory: str) -> tuple[str, ...]:
    """Return the endpoints of the live daemons, and remove the files of dead ones."""
    endpoints: list[str] = []
    for name in sorted(os.listdir(directory)):
        path = os.path.join(directory, name)
        endpoint = _get_endpoint_if_listening(path)
        if endpoint is not None:
            endpoints.append(endpoint)
        elif name.endswith((_SOCKET_SUFFIX, _PORT_SUFFIX)):
            _remove_endpoint_files(path)
    return tuple(endpoints[:PEERS_MAX])


def _get_endpoint_if_listening(path: str) -> str | None:
    """Return the endpoint that a file stands for, or None if nothing is listening on it."""
    if path.endswith(_SOCKET_SUFFIX):
        if _is_valid_socket_path(path) and _is_listening(socket.AF_UNIX, path):
            return _format_unix_endpoint(path)
        return None
    if path.endswith(_PORT_SUFFIX):
        try:
            with open(path, encoding="ascii") as file:
                port = int(file.read(16))
        except OSError, ValueError:
            return None  # truncated by a crash, so treat it as dead
        if 0 < port < 65536 and _is_listening(socket.AF_INET, (_LOOPBACK, port)):
            return f"tcp/{_LOOPBACK}:{port}"
    return None


def _is_listening(family: socket.AddressFamily, address: str | tuple[str, int]) -> bool:
    with socket.socket(family, socket.SOCK_STREAM) as probe:
        probe.settimeout(PROBE_TIMEOUT_S)
        try:
            probe.connect(address)
        except ConnectionRefusedError, FileNotFoundError:
            return False  # nothing is listening any more
        except OSError:
            return True  # too busy to accept, but alive
    return True


def _find_free_path(directory: str, name: str) -> str:
    """Return a path, without a suffix, that no live daemon uses."""
    for number in range(SAME_NAME_MAX):
        path = os.path.join(directory, f"{name}-{number}")
        if not (os.path.lexists(path + _SOCKET_SUFFIX) or os.path.lexists(path + _PORT_SUFFIX)):
            return path
    raise _make_unusable_dir_error(
        directory, f"{SAME_NAME_MAX} daemons named {name} are already there"
    )


def _is_valid_socket_path(path: str) -> bool:
    """Return whether `path` is short enough for a socket and safe in a Zenoh endpoint."""
    return len(os.fsencode(path)) <= PATH_BYTES_MAX and not set("?#;=") & set(path)


def _format_unix_endpoint(path: str) -> str:
    return f"unixsock-stream/{path}"


def _remove_endpoint_files(path: str) -> None:
    remove_if_present(path)
    remove_if_present(f"{path}.lock")  # Zenoh keeps a lock file next to its socket
