"""The file that a run writes. Nothing that waggle has not written there is ever lost."""

from __future__ import annotations

import os
import re
import shutil
import tempfile
from collections.abc import Callable

from waggle.base.errors import WaggleError
from waggle.base.utils.files import fsync_directory, open_atomic_write, read_file


def require_writable_output(path: str, source_path: str | None) -> None:
    """Raise `usage` or `environment` unless `replace_output` can replace the file at `path`."""
    name = os.path.basename(path)
    exists = os.path.exists(path)
    if exists and source_path and os.path.samefile(path, source_path):
        raise WaggleError(
            "usage",
            f"the output would overwrite the input file {name}; no model was asked",
            "Give the output another name.",
        )
    if exists and not (os.path.isfile(path) and os.access(path, os.R_OK | os.W_OK)):
        raise _build_write_error(path, "it is not a file that you can read and write")
    try:
        tempfile.TemporaryFile(dir=os.path.dirname(os.path.realpath(path))).close()
    except OSError as error:
        raise _build_write_error(path, str(error.strerror)) from error


def _build_write_error(path: str, reason: str) -> WaggleError:
    return WaggleError(
        "environment",
        f"cannot write the output file {path}: {reason}; no model was asked",
        "Name a file in a directory that exists and that you can write to.",
    )


def read_output(path: str) -> bytes:
    """Return what is at `path` now, which may be nothing. Raise `environment`."""
    try:
        return read_file(path)
    except FileNotFoundError:
        return b""
    except OSError as error:
        message = (
            f"waggle did not overwrite the output file {path}, because it could not read the file "
            f"to check for your edits: {error.strerror}"
        )
        raise WaggleError("environment", message, "Give the output another name.") from error


def is_open_in_spreadsheet(path: str) -> bool:
    """Return whether Excel or LibreOffice has put its lock file beside `path`."""
    directory, name = os.path.split(path)
    locks = (f"~${name}", f".~lock.{name}#")
    return any(os.path.exists(os.path.join(directory, lock)) for lock in locks)


def list_copies(path: str) -> dict[int, str]:
    """Return the names of the copies that are kept beside `path`, by their rising numbers."""
    directory, name = os.path.split(path)
    stem, suffix = os.path.splitext(name)
    pattern = re.compile(rf"{re.escape(stem)}\.kept-([0-9]+){re.escape(suffix)}")
    matches = filter(None, map(pattern.fullmatch, os.listdir(directory)))
    return dict(sorted((int(match[1]), match[0]) for match in matches))


def keep_copy(path: str, data: bytes) -> str:
    """Keep the `data` of the file `path` beside it, unless a copy has it. Return that name."""
    directory, name = os.path.split(path)
    stem, suffix = os.path.splitext(name)
    copies = list_copies(path)
    for copy in copies.values():
        copy_path = os.path.join(directory, copy)
        if os.path.isfile(copy_path) and read_output(copy_path) == data:
            return copy
    copy_name = f"{stem}.kept-{max(copies, default=0) + 1}{suffix}"
    with open_atomic_write(os.path.join(directory, copy_name)) as file:
        shutil.copymode(path, file.name)
        file.write(data)
        file.flush()
        # Its labels were made when it was saved, and must not seem later than other decisions.
        saved = os.stat(path)
        os.utime(file.name, ns=(saved.st_atime_ns, saved.st_mtime_ns))
    fsync_directory(directory)
    return copy_name


def replace_output(path: str, data: bytes, needs_copy: Callable[[bytes], bool]) -> str:
    """Atomically replace `path` with `data`, and return the name of the copy that this has needed.

    `needs_copy` says whether the content that is replaced must be kept. Raise `environment`.
    """
    with open_atomic_write(path) as file:
        file.write(data)
        # A person can save the file at any time during a run, so this comes last.
        present = read_output(path)
        if present in (b"", data) or not needs_copy(present):
            return ""
        return keep_copy(path, present)
