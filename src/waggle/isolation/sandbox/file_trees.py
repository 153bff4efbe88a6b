"""Listing and searching directory trees, without `find` or `grep`, whose options vary by system.

What the user cannot read, such as a service's data, is skipped, because the user's tests cannot
depend on it. So is what a running build removes meanwhile. Every other failure is an error.
"""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Iterator, Sequence

from waggle.base.errors import WaggleError

StatsByPath = dict[str, os.stat_result]
"""The entries of a tree, parents first, by what follows the root's path: "", "/a" or "/a/b"."""
UNAVAILABLE = (FileNotFoundError, PermissionError)
"""The errors of a file that is gone or that the user cannot read."""
_CHUNK_BYTES = 1024 * 1024
_BINARY_PROBE_BYTES = 8000
"""As in git, a file is binary if it has a null byte among this many first bytes."""


@contextlib.contextmanager
def translate_read_errors(root: str) -> Iterator[None]:
    """Convert an OSError raised while reading below `root` into an `environment` error."""
    try:
        yield
    except OSError as error:
        raise WaggleError(
            "environment",
            f"cannot read {error.filename or root}: {error.strerror}",
            "Check that the file can be read, then try again.",
        ) from error


def list_tree(root: str) -> StatsByPath:
    """Return the status of `root` and of everything below it, without following symlinks."""
    listing: StatsByPath = {}
    with translate_read_errors(root):
        with contextlib.suppress(*UNAVAILABLE):  # see the module's docstring
            listing[""] = os.lstat(root)
        directories = [""] if listing and stat.S_ISDIR(listing[""].st_mode) else []
        for directory in directories:
            for name in list_available_names(root + directory):
                entry = f"{directory}/{name}"
                try:
                    status = listing[entry] = os.lstat(root + entry)
                except UNAVAILABLE:  # see the module's docstring
                    continue
                if stat.S_ISDIR(status.st_mode):
                    directories.append(entry)
    return listing


def list_available_names(path: str) -> list[str]:
    """Return the names in a directory, or none if it is gone or cannot be read."""
    try:
        return os.listdir(path)
    except UNAVAILABLE:
        return []


def get_version(status: os.stat_result) -> tuple[int, ...]:
    """Return a value that changes whenever a file does. No program can set a file's ctime."""
    return status.st_ino, status.st_mode, status.st_size, status.st_mtime_ns, status.st_ctime_ns


def contains_any(path: str, needles: Sequence[bytes], *, text_only: bool = False) -> bool:
    """Return whether the regular file at `path` contains any of `needles`."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)  # it may have become a pipe
    except UNAVAILABLE:  # see the module's docstring
        return False
    try:
        window = chunk = os.read(descriptor, _BINARY_PROBE_BYTES)
        if text_only and b"\0" in chunk:
            return False
        overlap = max(map(len, needles))
        while chunk:
            if any(needle in window for needle in needles):
                return True
            chunk = os.read(descriptor, _CHUNK_BYTES)
            window = window[-overlap:] + chunk
        return False
    finally:
        os.close(descriptor)
