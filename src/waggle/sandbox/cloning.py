"""Copying files and directories, as copy-on-write clones where the file system has them.

APFS clones a whole directory in one call. Btrfs, XFS and ZFS clone one file at a time. Hard links
are never used, because writing to one would change the original.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import stat
import sys
from collections.abc import Callable, Iterator

from waggle.errors import WaggleError
from waggle.sandbox.file_trees import StatsByPath, list_tree

_CLONE_NOFOLLOW = 1
_FICLONE = 0x40049409
_CHUNK_BYTES = 1024 * 1024
_OUT_OF_SPACE = (errno.ENOSPC, errno.EDQUOT)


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
    copier, directories = FileCopier(), []
    for entry, status in listing.items():
        if stat.S_ISREG(status.st_mode):
            copier.copy_file(source + entry, target + entry)
        elif stat.S_ISDIR(status.st_mode):
            with contextlib.suppress(FileExistsError):  # its contents are still to be copied
                os.mkdir(target + entry, 0o700)
            directories.append((target + entry, status))
        elif stat.S_ISLNK(status.st_mode):
            _copy_symlink(source + entry, target + entry)
        # Sockets, pipes and devices have no content, and belong to the programs that made them.
    for path, status in reversed(directories):  # only now, because one may be read-only
        _copy_metadata(path, status)


class FileCopier:
    """Copies regular files, and stops asking for clones from a device that has refused one."""

    def __init__(self) -> None:
        self._devices_without_clones: set[int] = set()

    def copy_file(self, source: str, target: str) -> None:
        """Copy `source` to the new file `target`, unless it is gone or cannot be read."""
        try:
            reader = os.open(source, os.O_RDONLY | os.O_NONBLOCK)  # it may have become a pipe
        except (FileNotFoundError, PermissionError):  # see file_trees.py
            return
        try:
            status = os.fstat(reader)
            writer = os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
            try:
                if not self._try_clone(reader, writer, status.st_dev):
                    _copy_content(reader, writer)
                _copy_metadata(writer, status)
            finally:
                os.close(writer)
        finally:
            os.close(reader)

    def _try_clone(self, reader: int, writer: int, device: int) -> bool:
        if sys.platform != "linux" or device in self._devices_without_clones:
            return False
        import fcntl  # Windows has none, and must still be able to import this module

        try:
            fcntl.ioctl(writer, _FICLONE, reader)
        except OSError as error:
            if error.errno in _OUT_OF_SPACE:
                raise
            self._devices_without_clones.add(device)
            return False
        return True


def _copy_metadata(target: str | int, status: os.stat_result) -> None:
    """Give `target` the mode and timestamps in `status`."""
    os.chmod(target, stat.S_IMODE(status.st_mode) & ~(stat.S_ISUID | stat.S_ISGID))
    os.utime(target, ns=(status.st_atime_ns, status.st_mtime_ns))


def _copy_content(reader: int, writer: int) -> None:
    while chunk := os.read(reader, _CHUNK_BYTES):
        while chunk:
            chunk = chunk[os.write(writer, chunk) :]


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
