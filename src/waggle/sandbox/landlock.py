"""A script that runs a command under Linux Landlock restrictions.

    python landlock.py [DIRECTORY ...] -- COMMAND ...

If any directories are given, the command can write only below them. It cannot reach outside
processes through signals or abstract sockets (which X11 and D-Bus use). Reading is not restricted.
This needs neither namespaces nor privileges, and applies to every descendant. See landlock(7). The
script does not import waggle, because it runs in sandboxes.
"""

from __future__ import annotations

import ctypes
import os
import struct
import sys

_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_CREATE_RULESET_VERSION = 1
_PATH_BENEATH = 1
_NO_NEW_PRIVILEGES = 38
_FILE_RIGHTS = 1 << 1 | 1 << 14
"""Write and truncate: the rights that apply to a single file."""
_DIR_RIGHTS = _FILE_RIGHTS | sum(1 << n for n in range(4, 14))
"""The file rights, plus creating, renaming and removing directory entries."""
_RIGHTS_BY_ABI = {1: (1 << 13) - 1, 2: (1 << 14) - 1}
"""The rights that ABI versions 1 and 2 support. Later versions support all of the above."""
_SCOPE = 1 << 0 | 1 << 1
"""Blocks signals to outside processes and connections to their abstract sockets."""
SCOPING_MIN_ABI = 6
"""The first ABI version that supports scoping."""
DEVICES = ("/dev/null", "/dev/zero", "/dev/full", "/dev/tty", "/dev/ptmx", "/dev/pts", "/dev/shm")  # noqa: S108


def _syscall(number: int, *args: object) -> int:
    return_value: int = ctypes.CDLL(None, use_errno=True).syscall(number, *args)
    if return_value < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return return_value


def get_abi_version() -> int:
    """Return the kernel's Landlock ABI version, or 0 if Landlock is unavailable."""
    if sys.platform != "linux":
        return 0
    try:
        return _syscall(_CREATE_RULESET, None, ctypes.c_size_t(0), _CREATE_RULESET_VERSION)
    except OSError:  # not compiled in, disabled, or blocked by a container
        return 0


def restrict_process(writable_dirs: list[str]) -> None:
    """Permanently restrict this process and its descendants. Raise OSError on failure."""
    abi_version = get_abi_version()
    handled = _DIR_RIGHTS & _RIGHTS_BY_ABI.get(abi_version, _DIR_RIGHTS) if writable_dirs else 0
    scoped = (0, _SCOPE) if abi_version >= SCOPING_MIN_ABI else ()
    fields = struct.pack(f"{1 + len(scoped)}Q", handled, *scoped)
    ruleset_fd = _syscall(_CREATE_RULESET, fields, ctypes.c_size_t(len(fields)), 0)
    for path in (*writable_dirs, *DEVICES) if writable_dirs else ():
        if os.path.exists(path):
            path_fd = os.open(path, os.O_PATH | os.O_CLOEXEC)
            rights = handled if os.path.isdir(path) else handled & _FILE_RIGHTS
            rule = struct.pack("=Qi", rights, path_fd)
            _syscall(_ADD_RULE, ruleset_fd, _PATH_BENEATH, rule, 0)
            os.close(path_fd)
    ctypes.CDLL(None).prctl(_NO_NEW_PRIVILEGES, 1, 0, 0, 0)
    _syscall(_RESTRICT_SELF, ruleset_fd, 0)
    os.close(ruleset_fd)


def main(args: list[str]) -> None:
    """Restrict this process and exec the command."""
    separator = args.index("--")
    restrict_process(args[:separator])
    command = args[separator + 1 :]
    try:
        os.execvp(command[0], command)  # noqa: S606
    except OSError as error:
        sys.exit(f"cannot start {command[0]}: {error.strerror}")


if __name__ == "__main__":
    main(sys.argv[1:])
