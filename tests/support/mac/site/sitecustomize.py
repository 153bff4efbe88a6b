"""Makes waggle see macOS in every Python process that has this directory on PYTHONPATH.

When a module of waggle imports a system module, it gets a stand-in without the names that only
Linux has. The standard library and dependencies get the real ones, because the kernel is Linux.
"""

from __future__ import annotations

import builtins
import errno
import os
import sys
from collections.abc import Callable
from types import ModuleType

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from psutil import Process

SOCKET_PATH_BYTES_MAX = 103
LINUX_PREFIXES = {
    "fcntl": ("FICLONE", "F_ADD_SEALS", "F_GETPIPE", "F_NOTIFY", "F_SETLEASE", "F_SETPIPE"),
    "os": (
        "O_DIRECT$", "O_NOATIME", "O_PATH", "O_TMPFILE", "P_PIDFD", "ST_NOATIME", "copy_file_range",
        "eventfd", "fdatasync", "getrandom", "getres", "getxattr", "listxattr", "memfd_", "pidfd_",
        "pipe2", "posix_fa", "sched_getaffinity", "setns", "setxattr", "splice", "unshare",
        "waitid",
    ),
    "resource": ("prlimit",),
    "select": ("epoll", "EPOLL"),
    "signal": ("SIGPWR", "SIGRT", "pidfd_", "sigtimedwait", "sigwaitinfo"),
    "socket": ("AF_NETLINK", "SOCK_CLOEXEC", "SOCK_NONBLOCK", "SO_PASSCRED", "SO_PEERCRED"),
    "time": ("CLOCK_BOOTTIME",),
}  # fmt: skip
"""How the names that macOS lacks begin, by module. `$` marks the end of a name."""
LINUX_LIBC_PREFIXES = ("fallocate", "inotify_", "prctl", "renameat2", "statx", "syscall", "unshare")
RENAME_FLAGS = {0x2: 0x2, 0x4: 0x1}
"""The Linux equivalents of RENAME_SWAP and RENAME_EXCL."""


def replace_ctypes_names(ctypes: ModuleType) -> dict[str, object]:
    class Library(ctypes.CDLL):  # type: ignore[misc, name-defined]
        def __getattr__(self, name: str) -> object:
            if name.startswith(LINUX_LIBC_PREFIXES):
                raise AttributeError(f"macOS has no {name}")
            return super().__getattr__(name)

        def renamex_np(self, source: bytes, target: bytes, flags: int) -> object:
            return self["renameat2"](-100, source, -100, target, RENAME_FLAGS[flags])

    return {"CDLL": Library}


def replace_psutil_names(psutil: ModuleType) -> dict[str, object]:
    """Hide the environment of system programs, as macOS does. Interpreters count as the user's."""
    read_environ = psutil.Process.environ

    def environ(process: Process) -> object:
        path = process.exe()
        is_system = path.startswith(("/bin/", "/usr/bin/"))
        is_interpreter = os.path.basename(path).startswith(("python", "node"))
        return {} if is_system and not is_interpreter else read_environ(process)

    psutil.Process.environ = environ
    return {"LINUX": False, "MACOS": True}


REPLACEMENTS: dict[str, Callable[[ModuleType], dict[str, object]]] = {
    "ctypes": replace_ctypes_names,
    "platform": lambda _: {"system": lambda: "Darwin"},
    "psutil": replace_psutil_names,
    "sys": lambda _: {"platform": "darwin"},
}


def create_stand_in(module: ModuleType) -> ModuleType:
    missing = LINUX_PREFIXES.get(module.__name__, ())
    replaced = REPLACEMENTS[module.__name__](module) if module.__name__ in REPLACEMENTS else {}

    class StandIn(ModuleType):
        def __getattribute__(self, name: str) -> object:
            if f"{name}$".startswith(missing):
                raise AttributeError(f"macOS has no {module.__name__}.{name}")
            return replaced[name] if name in replaced else getattr(module, name)

        def __setattr__(self, name: str, value: object) -> None:
            setattr(module, name, value)

    return StandIn(module.__name__)


def is_waggle(namespace: dict[str, Any] | None) -> bool:
    return f"{(namespace or {}).get('__package__')}.".startswith("waggle.")


stand_ins: dict[str, ModuleType] = {}
import_real_module = builtins.__import__


def import_module(name: str, *args: Any, **kwargs: Any) -> ModuleType:
    module = import_real_module(name, *args, **kwargs)
    if not (args and is_waggle(args[0])):
        return module
    name = module.__name__
    if name not in stand_ins and (name in LINUX_PREFIXES or name in REPLACEMENTS):
        stand_ins[name] = create_stand_in(module)
    return stand_ins.get(name, module)


def refuse_linux_paths(event: str, args: tuple[Any, ...]) -> None:
    if event in {"socket.bind", "socket.connect"} and not isinstance(args[1], tuple):
        path = os.fsencode(args[1])
        if path.startswith(b"\0") or len(path) > SOCKET_PATH_BYTES_MAX:
            raise OSError(errno.ENAMETOOLONG, "macOS has no abstract or long socket paths")
    elif (
        event in {"open", "os.listdir", "os.scandir"}
        and f"{args[0]}/".startswith(("/proc/", "/sys/", "/dev/shm/"))  # noqa: S108 - refused
        and is_waggle(sys._getframe(1).f_globals)  # noqa: SLF001 - psutil needs /proc here
    ):
        raise FileNotFoundError(errno.ENOENT, "macOS has no such directory", args[0])


builtins.__import__ = import_module
sys.addaudithook(refuse_linux_paths)
