"""Atomic and durable file writes, and small cache files."""

from __future__ import annotations

import errno
import os
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import BinaryIO

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.utils.parsing import decode_json


def read_file(path: str) -> bytes:
    """Return the content of `path`. Use `read_limited` for a file that may be huge."""
    with open(path, "rb") as file:
        return file.read()


def read_first_bytes(path: str, count: int) -> bytes:
    """Return the first `count` bytes of `path`, or all of a shorter file."""
    with open(path, "rb") as file:
        return file.read(count)


def write_file(path: str, data: bytes) -> None:
    """Write `data` to `path`, neither atomically nor durably."""
    with open(path, "wb") as file:
        file.write(data)


def remove_if_present(path: str) -> None:
    """Remove the file or symlink at `path`, if there is one."""
    with suppress(FileNotFoundError):  # there is nothing to remove
        os.remove(path)


@contextmanager
def translate_write_errors(path: str) -> Iterator[None]:
    """Convert an OSError raised while writing `path` into an `environment` error."""
    try:
        yield
    except OSError as error:
        raise WaggleError(
            "environment",
            f"cannot write {path}: {error.strerror}",
            "Check that the directory exists and is writable and that the disk is not full, then "
            "try again.",
        ) from error


@contextmanager
def open_atomic_write(path: str) -> Iterator[BinaryIO]:
    """Yield a temporary file that atomically replaces `path` once it is fully written.

    Permissions and symbolic links are preserved. On failure, raise `environment` and leave the
    original file unchanged.
    """
    directory, name = os.path.split(os.path.realpath(path))
    path = os.path.join(directory, name)
    # A unique name per process and thread: with concurrent writers, the last complete file wins.
    temp_path = os.path.join(directory, f".{name}.{os.getpid()}.{threading.get_ident()}.new")
    with translate_write_errors(path):
        try:
            with open(temp_path, "wb") as file:
                yield file
                file.flush()
                fsync_descriptor(file.fileno())
            if os.path.exists(path):
                os.chmod(temp_path, os.stat(path).st_mode & 0o7777)
            os.replace(temp_path, path)
        except BaseException:
            remove_if_present(temp_path)
            raise


def decode_text(data: bytes) -> str:
    """Decode a text file as UTF-8, or as UTF-16 if it starts with that byte order mark.

    Raise ValueError with the number of the first line that cannot be decoded.
    """
    if data.startswith((b"\xff\xfe", b"\xfe\xff")):  # PowerShell 5 redirects output as UTF-16
        return data.decode("utf-16", errors="replace")
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise ValueError(f"line {line} is not valid UTF-8: save the file as UTF-8") from error


def write_private_file(path: str, text: str) -> None:
    """Atomically and durably write a small file that only its owner can read.

    Raise `environment` if the disk is full or the directory is not writable.
    """
    temp_path = f"{path}.{os.getpid()}.{threading.get_ident()}.new"  # writers may be concurrent
    with translate_write_errors(path), ExitStack() as cleanup:
        cleanup.callback(remove_if_present, temp_path)
        fd = os.open(temp_path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        with open(fd, "w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            fsync_descriptor(file.fileno())
        os.replace(temp_path, path)
        fsync_directory(os.path.dirname(path))


def write_cache_file(path: str, data: bytes) -> None:
    """Atomically write a small, non-essential file without fsync, ignoring any OSError."""
    temp_path = f"{path}.{os.getpid()}.new"
    try:
        os.makedirs(os.path.dirname(path), exist_ok=True)
        write_file(temp_path, data)
        os.replace(temp_path, path)
    except OSError:
        return  # for example a full disk; readers cope with a missing file


def read_cache_file[T](path: str, value_type: type[T]) -> T | None:
    """Decode a JSON cache file, or return None if it is missing or malformed."""
    try:
        return decode_json(read_file(path), value_type)
    except OSError, msgspec.DecodeError, UnicodeDecodeError:
        return None  # truncated or from another version; the caller recreates it


def prune_cache(
    entries: Iterable[os.PathLike[str]], count_max: int, used_before_s: float = float("inf")
) -> None:
    """Delete the oldest of the files and directories in `entries` beyond `count_max`.

    Those that were modified since the Unix time `used_before_s` stay regardless.
    """
    import shutil  # imported lazily: most commands prune nothing

    with suppress(OSError):  # another process is pruning, or the next one will
        for entry in sorted(entries, key=os.path.getmtime)[:-count_max]:
            if os.path.getmtime(entry) >= used_before_s:
                continue
            if os.path.isdir(entry):
                shutil.rmtree(entry)
            else:
                os.remove(entry)


def read_saved_file[T](path: str, value_type: type[T], remedy: str) -> T | None:
    """Decode a JSON file for which defaults are no substitute, or return None if it is missing.

    Raise `damaged` if it cannot be decoded. `remedy` is what to do after removing it.
    """
    was_saved = os.path.exists(path)
    value = read_cache_file(path, value_type)
    if value is None and was_saved:
        raise WaggleError(
            "damaged",
            f"the settings in {path} are damaged or unreadable",
            f"Restore that file, or remove it and {remedy}.",
        )
    return value


_F_FULLFSYNC = 51
"""The number of this `fcntl` command on macOS."""
_UNSUPPORTED_ERRNOS = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOTTY, errno.ENOSYS)


def fsync_descriptor(fd: int) -> None:
    """Make an open file or directory durable.

    On macOS, fsync only hands the data to the drive, which may lose it in a power failure.
    F_FULLFSYNC also flushes the drive's cache, but network and FUSE file systems may refuse it.
    """
    if sys.platform == "darwin":
        import fcntl

        try:
            fcntl.fcntl(fd, _F_FULLFSYNC)
        except OSError as error:
            if error.errno not in _UNSUPPORTED_ERRNOS:
                raise
        else:
            return
    os.fsync(fd)


def fsync_directory(path: str) -> None:
    """Make the entries of a directory durable."""
    _sync_path(path, fsync_descriptor)


def fsync_paths(paths: Iterable[str]) -> None:
    """Make files and directories durable, skipping any that no longer exist.

    On macOS, each drive's cache is flushed once at the end, because that is the slow part.
    """
    path_by_device: dict[int, str] = {}
    for path in paths:
        with suppress(FileNotFoundError):  # git has packed or pruned it
            _sync_path(path, os.fsync)
            if sys.platform == "darwin":
                path_by_device[os.stat(path).st_dev] = path
    for path in path_by_device.values():
        _flush_drive_cache(path)


def _flush_drive_cache(path: str) -> None:
    """Flush the cache of the drive that holds `path`, even if `path` was removed meanwhile."""
    try:
        _sync_path(path, fsync_descriptor)
    except FileNotFoundError:
        _flush_drive_cache(os.path.dirname(os.path.abspath(path)))


def _sync_path(path: str, sync: Callable[[int], None]) -> None:
    fd = os.open(path, os.O_RDONLY)
    try:
        sync(fd)
    finally:
        os.close(fd)


def list_dir_if_present(path: str) -> list[str]:
    """Return the names in the directory `path`, or none if there is no such directory."""
    return os.listdir(path) if os.path.isdir(path) else []


def iter_parent_dirs(path: str) -> Iterator[str]:
    """Yield the parent directories of the relative `path`, nearest first."""
    while path := os.path.dirname(path):
        yield path


def try_lock(fd: int) -> bool:
    """Lock an open file or directory until it is closed. Return False if it is already locked."""
    import fcntl  # Windows has none, and must still be able to import this module

    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:  # another descriptor holds the lock
        return False
    return True
