"""What bubblewrap shows of the system, whatever the project and the user's tools are."""

from __future__ import annotations

import glob
import os
from pathlib import Path

from waggle.base.utils.files import read_file
from waggle.isolation.sandbox import host_tools
from waggle.isolation.sandbox.mounts import Mount, MountTable

_SYSTEM_LINKS = ("/var/run", "/var/lock")
"""Symlinks into /run, through which programs reach what the sandbox has there."""
_SYSTEM_RUNTIME_PATHS = (
    "/run/systemd/resolve", "/run/resolvconf", "/run/NetworkManager/resolv.conf",
    "/run/current-system", "/run/opengl-driver", "/etc/resolv.conf",
)  # fmt: skip
_ROOT_WRITABLE_PROC = ("sys", "sysrq-trigger", "irq", "bus", "acpi", "fs")
"""The parts of /proc that root can write to in any namespace, even without capabilities."""
_HIDDEN_SYSTEM_FILES = ("/etc/shadow", "/etc/gshadow", "/etc/profile")
"""Password hashes, and the profile that resets PATH in the login shells that clients start."""
_SOCKET_TABLE = "/proc/net/unix"
_SOCKET_PATH_FIELD = 7


def mount_system_dirs(table: MountTable) -> None:
    """Mount the system directories read-only, and nothing else from the disk."""
    # Most links, such as /bin, lead into a directory that is then mounted already.
    system_paths = sorted(host_tools.SYSTEM_PATHS, key=os.path.islink)
    for path in (*system_paths, *_SYSTEM_RUNTIME_PATHS):
        if os.path.exists(path):
            table.expose_path(path)
    for path in _SYSTEM_LINKS:
        table.add_symlink_chain(path)
    table.add_mount("/dev", Mount(option="--dev"))
    table.add_mount("/proc", Mount(option="--proc"))
    for name in _ROOT_WRITABLE_PROC:
        if os.path.exists(f"/proc/{name}"):
            table.add_mount(f"/proc/{name}", Mount(option="--ro-bind", source=f"/proc/{name}"))
    for path in (*_HIDDEN_SYSTEM_FILES, *glob.glob("/etc/ssh/ssh_host_*_key")):
        table.hide_path(path)


def hide_listed_sockets(table: MountTable) -> None:
    """Cover the sockets that the kernel lists, for a sandbox that cannot have all its views.

    The list lacks those of other network namespaces, and has no directory for a relative path.
    """
    try:
        rows = read_file(_SOCKET_TABLE).splitlines()
    except OSError:  # the gap is announced in any case
        return
    names = {name for row in rows for name in row.split(maxsplit=_SOCKET_PATH_FIELD)[-1:]}
    for path in map(os.fsdecode, names):
        is_socket = os.path.isabs(path) and os.path.exists(path) and Path(path).is_socket()
        if is_socket and table.is_in_view(os.path.realpath(path)):
            table.hide_path(path)
