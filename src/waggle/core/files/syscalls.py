"""System calls that Python lacks: atomic file exchange and exclusive renaming."""

from __future__ import annotations

import ctypes
import errno
import os
import sys
from functools import cache

_AT_FDCWD = -100
"""Resolve paths relative to the working directory."""
_LINUX_RENAME_FLAGS = {"exchange": 2, "new": 1}
_MACOS_RENAME_FLAGS = {"exchange": 2, "new": 4}


@cache
def _load_libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def exchange_files(source: str, target: str) -> bool:
    """Swap two files atomically, or return False if that is unsupported. Raises `OSError`."""
    return _rename_with_flags("exchange", source, target)


def rename_no_replace(source: str, target: str) -> bool:
    """Rename a file or raise `FileExistsError`. Return False if that cannot be done atomically."""
    return _rename_with_flags("new", source, target)


def _rename_with_flags(mode: str, source: str, target: str) -> bool:
    source_bytes = os.fsencode(source)
    target_bytes = os.fsencode(target)
    try:
        if sys.platform == "linux":
            failed = _load_libc().renameat2(
                _AT_FDCWD, source_bytes, _AT_FDCWD, target_bytes, _LINUX_RENAME_FLAGS[mode]
            )
        elif sys.platform == "darwin":
            failed = _load_libc().renamex_np(source_bytes, target_bytes, _MACOS_RENAME_FLAGS[mode])
        else:
            return False
    except AttributeError:  # an old C library
        return False
    if not failed:
        return True
    error_number = ctypes.get_errno()
    if error_number in {errno.EINVAL, errno.ENOSYS, errno.ENOTSUP, errno.EXDEV}:
        return False
    raise OSError(error_number, os.strerror(error_number), source, None, target)
