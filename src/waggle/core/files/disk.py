"""Shared files on disk, read without changing access times and swapped instead of overwritten."""

from __future__ import annotations

import contextlib
import errno
import os
import re
import stat
from collections.abc import Collection, Mapping, Sequence

from waggle.base.utils import local_files
from waggle.base.utils.files import fsync_descriptor, remove_if_present, write_file
from waggle.base.utils.spelling import StoredNames, list_prefixes, respell_paths
from waggle.base.utils.text import GENERATED_MARKER
from waggle.core.files import syscalls
from waggle.core.files.merged_text import TEXT_BYTES_MAX
from waggle.core.files.textmerge.merge import Text
from waggle.core.files.textmerge.stamp import remove_stamps
from waggle.core.state.file_saves import PATH_CHARS_MAX, PATH_PATTERN

O_NOATIME = getattr(os, "O_NOATIME", 0)
_NEW_MODE = 0o666
_SWAP_ATTEMPTS = 9
_READ_ATTEMPTS = 100


class UnshareableFileError(Exception):
    """A file cannot be shared. The message gives the reason."""


class SharedFiles:
    """The shared files of a working tree."""

    def __init__(
        self, root: str, store_dir: str, locations: Mapping[str, str] | None = None
    ) -> None:
        self.root = root
        self.locations = locations or {}
        """The real directory of each shared path that is outside the working tree."""
        self.staging_dir = local_files.STAGED_FILES.get_path(store_dir)
        """Where new versions are staged, and replaced ones are kept for a while."""

    def _locate(self, path: str) -> tuple[str, str]:
        """Return the directory below which `path` is stored, and its path from there."""
        if shared_path := find_shared_root(path, self.locations):
            return self.locations[shared_path], path[len(shared_path) + 1 :]
        return self.root, path

    def get_full_path(self, path: str) -> str:
        """Return where a shared file or directory is on this disk."""
        return os.path.normpath(os.path.join(*self._locate(path)))

    def resolve_path(self, path: str) -> str:
        """Return a file's full path. Raise `UnshareableFileError` if it crosses a symlink."""
        root, relative = self._locate(path)
        full_path = os.path.join(root, relative)
        if os.path.realpath(full_path) != os.path.join(os.path.realpath(root), relative):
            raise UnshareableFileError("its path contains a symlink")
        return full_path

    def find_spelling(self, path: str) -> str:
        """Return `path` as the disk spells it, which differs if the disk ignores case."""
        root, relative = self._locate(path)
        if not relative:
            return path
        return path.removesuffix(relative) + StoredNames(root).find_spelling(relative)

    def is_shadowed(self, path: str) -> bool:
        """Return whether opening `path` would reach a file with another spelling."""
        return os.path.lexists(self.get_full_path(path)) and self.find_spelling(path) != path

    def _resolve_for_writing(self, path: str) -> str:
        """Return a file's full path. Raise `UnshareableFileError` if another file has its name."""
        full_path = self.resolve_path(path)
        for prefix in list_prefixes(path):
            if not self.is_shadowed(prefix):
                continue
            if prefix == path or not _is_emptied_dir(self.get_full_path(prefix)):
                raise UnshareableFileError(format_spelling_clash(self.find_spelling(prefix)))
            root, relative = self._locate(prefix)
            respell_paths(root, [relative])  # another device renamed this emptied directory
        return full_path

    def list_files(self, shared_paths: Sequence[str]) -> set[str]:
        """Return the shareable files that exist, skipping hidden files and symlinks."""
        paths = set()
        for shared_path in shared_paths:
            full_path = self.get_full_path(shared_path)
            if os.path.isfile(full_path):
                paths.add(shared_path)
            for directory, subdirs, names in os.walk(full_path):
                subdirs[:] = [name for name in subdirs if not name.startswith(".")]
                relative_dir = shared_path + directory.removeprefix(full_path).replace(os.sep, "/")
                paths |= {f"{relative_dir}/{name}" for name in names}
        return {path for path in paths if is_shareable(path)}

    def list_watch_dirs(self, shared_paths: Sequence[str]) -> set[str]:
        """Return the directories in which a shared file can be created, changed or deleted."""
        directories = set()
        for shared_path in shared_paths:
            full_path = self.get_full_path(shared_path)
            directories.add(os.path.dirname(full_path))
            directories |= {
                directory
                for directory, _, _ in os.walk(full_path)
                if "/." not in directory[len(full_path) :]
            }
        return {directory for directory in directories if os.path.isdir(directory)}

    def read(self, path: str) -> Text:
        """Return a file's text, or None if it is absent. Raises `UnshareableFileError`."""
        return read_text_file(self.resolve_path(path))

    def stage_text(
        self, path: str, text: str, staged_name: str, *, keep_time: bool = False
    ) -> None:
        """Stage `text` under `staged_name`. Raises `OSError` or `UnshareableFileError`.

        `keep_time` gives it the file's modification time. Claude Code and editors refuse to save
        over a file whose time has changed, which protects nobody if only its stamp is new.
        """
        full_path = self._resolve_for_writing(path)
        staged_path = os.path.join(self.staging_dir, staged_name)
        os.makedirs(self.staging_dir, exist_ok=True)
        os.makedirs(os.path.dirname(full_path), exist_ok=True)
        self._write_staged_file(full_path, staged_path, text)
        if keep_time:
            with contextlib.suppress(FileNotFoundError):  # it was just removed
                modified_ns = os.stat(full_path).st_mtime_ns
                os.utime(staged_path, ns=(modified_ns, modified_ns))

    def swap_in_staged(self, path: str, staged_name: str) -> None:
        """Atomically swap a file with its staged version. Raises `OSError`.

        Nothing is overwritten: whatever was being written at that moment ends up under
        `staged_name`.
        """
        full_path = self._resolve_for_writing(path)
        staged_path = os.path.join(self.staging_dir, staged_name)
        for _ in range(_SWAP_ATTEMPTS):  # the file may be created or removed between the calls
            with contextlib.suppress(FileNotFoundError):  # there is no file to swap with
                if syscalls.exchange_files(staged_path, full_path):
                    return
            with contextlib.suppress(FileExistsError):  # the file was just created
                if syscalls.rename_no_replace(staged_path, full_path):
                    return
            if not self._can_exchange(staged_path, full_path):
                self._replace_by_rename(full_path, staged_path)
                return
        raise OSError(errno.EAGAIN, "the file keeps being created and removed", full_path)

    def remove_stamps_from_file(self, path: str) -> None:
        """Remove the stamps from a file that is no longer synchronized.

        Raises `OSError` or `UnshareableFileError`.
        """
        staged_name = f"unstamped-{os.getpid()}"
        staged_path = os.path.join(self.staging_dir, staged_name)
        on_disk = self.read(path)
        text = remove_stamps(on_disk)
        while text is not None and text != on_disk:
            self.stage_text(path, text, staged_name, keep_time=True)
            self.swap_in_staged(path, staged_name)
            swapped_out = read_text_file(staged_path)
            remove_if_present(staged_path)
            if swapped_out == on_disk:
                return
            # Someone wrote at the last moment, so their text has to go back in.
            on_disk = text
            text = remove_stamps(swapped_out)

    def move_aside(self, path: str, staged_name: str) -> None:
        """Remove a file by moving it to `staged_name`. Raises `OSError`."""
        import shutil

        if self.is_shadowed(path):
            return
        os.makedirs(self.staging_dir, exist_ok=True)
        with contextlib.suppress(FileNotFoundError):  # it was already removed
            shutil.move(self.resolve_path(path), os.path.join(self.staging_dir, staged_name))

    def _write_staged_file(self, full_path: str, staged_path: str, text: str) -> None:
        mode = _NEW_MODE
        with contextlib.suppress(FileNotFoundError):  # a new file gets the default mode
            mode = stat.S_IMODE(os.stat(full_path).st_mode) & _NEW_MODE
        fd = os.open(staged_path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, _NEW_MODE)
        with open(fd, "wb") as file:
            file.write(text.encode())
            file.flush()
            fsync_descriptor(file.fileno())
        if os.path.exists(full_path):
            os.chmod(staged_path, mode)

    def _can_exchange(self, staged_path: str, full_path: str) -> bool:
        """Return whether the two paths could be swapped if neither were moved concurrently."""
        staging_device = os.stat(staged_path).st_dev
        target_device = os.stat(os.path.dirname(full_path)).st_dev
        return staging_device == target_device and supports_atomic_exchange(self.staging_dir)

    def _replace_by_rename(self, full_path: str, staged_path: str) -> None:
        """Replace a file by renaming, where swapping is unsupported, and keep the old copy."""
        import shutil

        temp_path = f"{os.path.dirname(full_path)}/.{os.path.basename(staged_path)}"
        shutil.copy2(staged_path, temp_path)
        os.remove(staged_path)
        if os.path.exists(full_path):
            shutil.copy2(full_path, staged_path)
        os.replace(temp_path, full_path)


def _is_emptied_dir(path: str) -> bool:
    """Return whether `path` is a directory without files, except for those that Finder leaves."""
    return os.path.isdir(path) and all({*names} <= {".DS_Store"} for _, _, names in os.walk(path))


def format_spelling_clash(stored_path: str) -> str:
    """Return why a path cannot be used on a disk that treats it as `stored_path`."""
    return f"this disk treats its name as the same as {stored_path}, so rename one of the two files"


def supports_atomic_exchange(directory: str) -> bool:
    """Return whether two files in `directory` can be swapped atomically."""
    os.makedirs(directory, exist_ok=True)
    test_paths = [os.path.join(directory, f"try-{os.getpid()}-{n}") for n in range(2)]
    try:
        for test_path in test_paths:
            write_file(test_path, b"")
        return syscalls.exchange_files(*test_paths)
    finally:
        for test_path in test_paths:
            remove_if_present(test_path)


def read_text_file(full_path: str) -> Text:
    """Return a file's text, or None if it is absent, without changing its access time.

    Raises `UnshareableFileError`.
    """
    try:
        try:
            fd = os.open(full_path, os.O_RDONLY | O_NOATIME | os.O_NOFOLLOW | os.O_NONBLOCK)
        except PermissionError:  # only the file's owner may use O_NOATIME
            fd = os.open(full_path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    except FileNotFoundError, NotADirectoryError:  # the file does not exist
        return None
    except OSError as error:
        raise UnshareableFileError(error.strerror or "it cannot be read") from error
    try:
        data = _read_snapshot(fd)
    finally:
        os.close(fd)
    if GENERATED_MARKER.encode() in data:
        raise UnshareableFileError("waggle generated it, and its content is already in the log")
    try:
        return data.decode()
    except UnicodeDecodeError as error:
        raise UnshareableFileError("it is not UTF-8 text") from error


def _read_snapshot(fd: int) -> bytes:
    """Return a content that the open file really had. Raises `UnshareableFileError`.

    Each read is one call, because a second call could continue in the next writer's text. Even one
    call can overlap with a write, so two reads have to agree.
    """
    previous = None
    for _ in range(_READ_ATTEMPTS):
        status = os.fstat(fd)
        if not stat.S_ISREG(status.st_mode):
            raise UnshareableFileError("it is not a regular file")
        if status.st_size > TEXT_BYTES_MAX:
            raise UnshareableFileError(f"it is larger than {TEXT_BYTES_MAX // 1024} KiB")
        data = os.pread(fd, status.st_size + 1, 0)
        if data == previous and len(data) == status.st_size:
            return data
        previous = data
    raise UnshareableFileError("it changes while it is being read")


def is_shareable(path: str) -> bool:
    """Return whether a file with this path can be shared."""
    return len(path) <= PATH_CHARS_MAX and re.search(PATH_PATTERN, path) is not None


def find_shared_root(path: str, shared_paths: Collection[str]) -> str | None:
    """Return the shared file or directory that `path` belongs to, if any."""
    for shared_path in shared_paths:
        if path == shared_path or path.startswith(f"{shared_path}/"):
            return shared_path
    return None
