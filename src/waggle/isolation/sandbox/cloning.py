"""Copying files and directories, as copy-on-write clones where the file system has them.

APFS clones a whole directory in one call. Btrfs, XFS and ZFS clone one file at a time. Hard links
are never used, because writing to one would change the original.
"""

from __future__ import annotations

import contextlib
import ctypes
import functools
import os
import shutil
import stat
import sys
from collections.abc import Callable, Iterator

from waggle.base.errors import WaggleError
from waggle.isolation.sandbox.file_trees import UNAVAILABLE, StatsByPath, list_tree

_CLONE_NOFOLLOW = 1
_FICLONE = 0x40049409


def copy_path(source: str, target: str, listing: StatsByPath | None = None) -> None:
    """Copy a file or directory with its modes, timestamps and symlinks. Raise `environment`.

    `listing` is that of `source`, if the caller has it. `target` may be an empty directory.
    """
    with translate_copy_errors(source, target):
        os.makedirs(os.path.dirname(target), exist_ok=True)
        if not _try_clone_tree(source, target):
            copy_entries(source, target, list_tree(source) if listing is None else listing)


@contextlib.contextmanager
def translate_copy_errors(source: str, target: str) -> Iterator[None]:
    """Convert an OSError raised while copying `source` into an `environment` error."""
    try:
        yield
    except OSError as error:
        raise WaggleError(
            "environment",
            f"cannot copy {source} to {target}: {error.strerror}",
            "The run was not started. Free some disk space, or set WAGGLE_WORKTREES to a writable "
            "directory with more room, then try again.",
        ) from error


def copy_entries(source: str, target: str, listing: StatsByPath) -> None:
    """Copy the entries in `listing`, of which only directories may exist below `target`."""
    directories = []
    for entry, status in listing.items():
        if stat.S_ISREG(status.st_mode):
            _copy_file(source + entry, target + entry)
        elif stat.S_ISDIR(status.st_mode):
            with contextlib.suppress(FileExistsError):  # its contents are still to be copied
                os.mkdir(target + entry, 0o700)
            directories.append((target + entry, status))
        elif stat.S_ISLNK(status.st_mode):
            _copy_symlink(source + entry, target + entry)
        # Sockets, pipes and devices have no content, and belong to the programs that made them.
    for path, status in reversed(directories):  # only now, because one may be read-only
        _copy_metadata(path, status)


def _copy_file(source: str, target: str) -> None:
    """Copy `source` to the new file `target`, unless it is gone or cannot be read."""
    try:
        source_fd = os.open(source, os.O_RDONLY | os.O_NONBLOCK)  # it may have become a pipe
    except UNAVAILABLE:  # see file_trees.py
        return
    create_private = functools.partial(os.open, mode=0o600)
    with open(source_fd, "rb", 0) as reader, open(target, "xb", opener=create_private) as writer:
        status = os.fstat(source_fd)
        if not _try_clone_file(source_fd, writer.fileno()):
            shutil.copyfileobj(reader, writer)
            writer.flush()
        _copy_metadata(writer.fileno(), status)


def _try_clone_file(reader: int, writer: int) -> bool:
    if sys.platform != "linux":
        return False
    import fcntl  # Windows has none, and must still be able to import this module

    try:
        fcntl.ioctl(writer, _FICLONE, reader)
    except OSError:  # copying the content either succeeds or names the error
        return False
    return True


def _copy_metadata(target: str | int, status: os.stat_result) -> None:
    """Give `target` the mode and timestamps in `status`."""
    os.chmod(target, stat.S_IMODE(status.st_mode) & ~(stat.S_ISUID | stat.S_ISGID))
    os.utime(target, ns=(status.st_atime_ns, status.st_mtime_ns))


def _copy_symlink(source: str, target: str) -> None:
    try:
        destination = os.readlink(source)
    except FileNotFoundError:
        return
    os.symlink(destination, target)


def _load_clonefile() -> Callable[[bytes, bytes, int], int] | None:
    """Return clonefile(2), which only macOS has."""
    return getattr(ctypes.CDLL(None), "clonefile", None) if sys.platform == "darwin" else None


def _try_clone_tree(source: str, target: str) -> bool:
    """Clone all of `source` in one atomic call, and return whether that worked.

    It does not across volumes, on other file systems, or if any file is unreadable. Copying file
    by file then either succeeds or names the error.
    """
    clonefile = _load_clonefile()
    if clonefile is None:
        return False
    if os.path.isdir(target) and not os.path.islink(target) and not os.listdir(target):
        os.rmdir(target)  # git checks out a submodule as an empty directory
    return clonefile(os.fsencode(source), os.fsencode(target), _CLONE_NOFOLLOW) == 0
