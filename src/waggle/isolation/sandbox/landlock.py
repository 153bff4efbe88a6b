"""A script that runs a command under Linux Landlock restrictions.

    python landlock.py [--hide=PATH | --read=PATH | --connect=PATH | DIRECTORY] ... -- COMMAND ...

If any directories are given, the command can write only below them. If any paths are hidden, it can
read every file except those below them, and connect only to its own sockets and to those at or
below a `--connect` path. Where paths are nested, the innermost one decides. File names stay
visible, because many tools list the directories above their own.

The command cannot inspect outside processes, or reach them through signals or abstract sockets
(which X11 and D-Bus use). This needs neither namespaces nor privileges, and applies to every
descendant. See landlock(7). The script runs in sandboxes, before every agent, so it imports neither
waggle nor slow modules such as `contextlib`.
"""

from __future__ import annotations

import ctypes
import os
import stat
import struct
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_CREATE_RULESET_VERSION = 1
_PATH_BENEATH = 1
_SET_DUMPABLE, _NO_NEW_PRIVILEGES = 4, 38
_CAPABILITY_VERSION = 0x20080522
_KEPT_CAPABILITIES = sum(1 << n for n in (0, 1, 3, 4, 5, 6, 7, 10))
"""What root needs to own files, switch users and bind low ports. The others let it get around
Landlock, for example to read another process's environment."""
_READ_FILE = 1 << 2
_CONNECT_SOCKET = 1 << 16
SOCKETS_MIN_ABI = 9
"""The first ABI version that can restrict connections to sockets that have a path."""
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
_UNREACHABLE_PATH_ERRORS = (FileNotFoundError, NotADirectoryError, PermissionError)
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


def hide_own_process() -> None:
    """Keep the user's unprivileged processes from reading this one's environment and memory."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_SET_DUMPABLE, 0, 0, 0, 0)


def drop_privileges() -> None:
    """Permanently give up root's dangerous capabilities. Raise OSError on failure."""
    libc = ctypes.CDLL(None, use_errno=True)
    header = (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION, 0)
    words = (ctypes.c_uint32 * 6)()  # the low halves of three sets, then their high halves
    status = libc.prctl(_NO_NEW_PRIVILEGES, 1, 0, 0, 0) or libc.capget(header, words)
    kept = (ctypes.c_uint32 * 6)(*(word & _KEPT_CAPABILITIES for word in words[:3]))
    if status or (any(words) and libc.capset(header, kept)):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def restrict_process(
    writable: Sequence[str],
    hidden: Sequence[str] = (),
    readable: Sequence[str] = (),
    sockets: Sequence[str] = (),
) -> None:
    """Permanently restrict this process and its descendants. Raise OSError on failure."""
    abi_version = get_abi_version()
    write_rights = _DIR_RIGHTS & _RIGHTS_BY_ABI.get(abi_version, _DIR_RIGHTS) if writable else 0
    read_rights = _READ_FILE | (_CONNECT_SOCKET if abi_version >= SOCKETS_MIN_ABI else 0)
    read_rights = read_rights if hidden else 0
    handled = write_rights | read_rights
    scoped = (0, _SCOPE) if abi_version >= SCOPING_MIN_ABI else ()
    if not (handled or scoped):
        return
    fields = struct.pack(f"{1 + len(scoped)}Q", handled, *scoped)
    ruleset_fd = _syscall(_CREATE_RULESET, fields, ctypes.c_size_t(len(fields)), 0)
    hidden = [os.path.realpath(path) for path in hidden]
    for roots, rights in (
        ([os.sep, *readable], handled & _READ_FILE),
        (sockets, handled & _CONNECT_SOCKET),
        ([*writable, *DEVICES], handled & ~_CONNECT_SOCKET),
    ):
        for root in roots if rights else ():
            for path in _iter_paths_around(os.path.realpath(root), hidden):
                try:
                    path_fd = os.open(path, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC)
                    _add_rule(ruleset_fd, path_fd, rights)
                    os.close(path_fd)
                except _UNREACHABLE_PATH_ERRORS:  # it needs no rule
                    continue
    # Programs reopen their input and their log through /dev/stdin and /dev/stderr.
    for fd, rights in enumerate((_READ_FILE, _FILE_RIGHTS, _FILE_RIGHTS)):
        try:
            _add_rule(ruleset_fd, fd, rights & handled)
        except OSError:  # Landlock does not apply to pipes and the like
            continue
    _syscall(_RESTRICT_SELF, ruleset_fd, 0)
    os.close(ruleset_fd)


def _iter_paths_around(path: str, hidden: Sequence[str]) -> Iterator[str]:
    """Yield the fewest paths that cover `path` without the `hidden` ones below it.

    Landlock can only allow, so a path is hidden by allowing everything beside it.
    """
    prefix = os.path.join(path, "")
    below = [item for item in hidden if item.startswith(prefix) and item != path]
    if not below:
        yield path
        return
    try:
        names = os.listdir(path)
    except OSError:  # what cannot be listed stays hidden
        return
    for name in names:
        if prefix + name not in below:
            yield from _iter_paths_around(prefix + name, below)


def _add_rule(ruleset_fd: int, path_fd: int, rights: int) -> None:
    if not stat.S_ISDIR(os.fstat(path_fd).st_mode):
        rights &= _FILE_RIGHTS | _READ_FILE | _CONNECT_SOCKET
    if rights:
        _syscall(_ADD_RULE, ruleset_fd, _PATH_BENEATH, struct.pack("=Qi", rights, path_fd), 0)


def main(args: list[str]) -> None:
    """Restrict this process and exec the command."""
    separator = args.index("--")
    rules, command = args[:separator], args[separator + 1 :]
    hidden, readable, sockets = (
        [rule.removeprefix(option) for rule in rules if rule.startswith(option)]
        for option in ("--hide=", "--read=", "--connect=")
    )
    drop_privileges()
    writable = [rule for rule in rules if not rule.startswith("--")]
    restrict_process(writable, hidden, readable, sockets)
    try:
        os.execvp(command[0], command)  # noqa: S606
    except OSError as error:
        sys.exit(f"cannot start {command[0]}: {error.strerror}")


if __name__ == "__main__":
    main(sys.argv[1:])
