"""The kernel's count of the CPU time of a whole process tree."""

from __future__ import annotations

import ctypes
import platform
import struct

_PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}


def open_cpu_counter() -> int:
    """Return a descriptor that counts the CPU time of this thread and all that it starts.

    getrusage would miss the processes that end with a sandbox's PID namespace.
    """
    software, task_clock, inherit = 1, 1, 2
    attributes = struct.pack("IIQ24xQ16x", software, 64, task_clock, inherit)
    libc = ctypes.CDLL(None, use_errno=True)
    fd: int = libc.syscall(_PERF_EVENT_OPEN[platform.machine()], attributes, 0, -1, -1, 0)
    if fd < 0:
        raise OSError(ctypes.get_errno(), "perf_event_open failed")
    return fd
