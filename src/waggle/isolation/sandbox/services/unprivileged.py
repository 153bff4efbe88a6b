"""A script that runs a server which refuses to run as root.

    python unprivileged.py DATA_DIRECTORY COMMAND ...

In a new user namespace without mappings, root and its files both appear as `nobody`. Where there
are no user namespaces, the directory is given to `nobody`. The script does not import waggle,
because it runs in sandboxes.
"""

from __future__ import annotations

import ctypes
import os
import sys

_CLONE_NEWUSER = 0x10000000
_NOBODY = 65534


def leave_root(directory: str) -> str:
    """Stop being root, and return the path by which `directory` can be reached afterwards."""
    if sys.platform == "linux" and ctypes.CDLL(None).unshare(_CLONE_NEWUSER) == 0:
        return directory
    for parent, _, names in os.walk(directory):
        for path in (parent, *(os.path.join(parent, name) for name in names)):
            os.chown(path, _NOBODY, _NOBODY, follow_symlinks=False)
    descriptor = os.open(directory, os.O_RDONLY)  # its parents may be private to root
    os.set_inheritable(descriptor, True)  # noqa: FBT003 - it takes no keyword
    os.setgroups([])
    os.setgid(_NOBODY)
    os.setuid(_NOBODY)
    return f"/proc/self/fd/{descriptor}/."


def main(directory: str, *command: str) -> None:
    """Leave root and exec `command`, in which `directory` is one argument."""
    try:
        reachable = leave_root(directory)
        os.chdir("/")
        os.execv(command[0], [reachable if word == directory else word for word in command])  # noqa: S606
    except OSError as error:
        sys.exit(f"cannot start {command[0]} as a user other than root: {error.strerror}")


if __name__ == "__main__":
    main(*sys.argv[1:])
