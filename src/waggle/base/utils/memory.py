"""Give freed memory back to the operating system."""

from __future__ import annotations

import ctypes
import sys


def release_free_memory() -> None:
    """Release what the C allocator has kept of freed memory, such as a database's page cache.

    glibc keeps it for the thread that allocated it, so the process grows when other threads
    allocate. Other C libraries have no such function.
    """
    if sys.platform == "linux" and (trim := getattr(ctypes.CDLL(None), "malloc_trim", None)):
        trim(ctypes.c_size_t(0))
