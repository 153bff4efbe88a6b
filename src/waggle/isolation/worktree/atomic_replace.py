"""Replacing a set of the user's files, either all or none, with a backup of the originals.

Every file is written elsewhere first, so a full disk or a failing filter is detected before
anything changes. Each file is then renamed into place, and if one rename fails, the others are
rolled back. The backups are the original files, with their timestamps and permissions.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
import shutil
from collections.abc import Collection, Iterator, Mapping

from waggle.base.errors import WaggleError
from waggle.base.utils.files import remove_if_present
from waggle.base.utils.spelling import respell_paths

NO_FILE = ""
"""The fingerprint of a path that does not exist or is a directory."""


def fingerprint_file(path: str) -> str:
    """Return a string that identifies a file's content, type and executable bit."""
    if os.path.islink(path):
        return f"link {os.fsencode(os.readlink(path)).hex()}"
    if not os.path.lexists(path) or os.path.isdir(path):
        return NO_FILE
    with open(path, "rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    return f"{'program' if os.stat(path).st_mode & 0o100 else 'file'} {digest}"


def replace_files(
    repo_root: str,
    replacements: Mapping[str, str | None],
    backup_dir: str,
    kept_dirs: Collection[str] = (),
    respellings: Mapping[str, str] = {},
) -> None:
    """Move `replacements[path]` to each path below `repo_root`, or delete the path if it is None.

    The original of the nth path is kept as `backup_dir`/n. As in git, directories that become empty
    are removed, except for `kept_dirs`. `respellings` maps paths to new spellings that the disk
    treats as the same name.

    Raises `environment` if a file cannot be replaced, after restoring all files. Raises
    `in_doubt`, naming `backup_dir`, if they could not be restored.
    """
    os.makedirs(backup_dir, exist_ok=True)
    completed: list[tuple[str, str | None, str]] = []
    try:
        for n, path in enumerate(replacements):
            _back_up_file(os.path.join(repo_root, path), os.path.join(backup_dir, str(n)))
        for path, source, backup in _iter_deletions_first(replacements, backup_dir):
            completed.append((path, source, backup))
            _replace_or_delete(repo_root, path, source, kept_dirs)
        respell_paths(repo_root, respellings.values())
    except BaseException as error:
        _roll_back(repo_root, completed, backup_dir, kept_dirs)
        with contextlib.suppress(OSError):  # the files are intact under either spelling
            respell_paths(repo_root, respellings)
        if isinstance(error, OSError):
            raise WaggleError(
                "environment",
                f"cannot write {error.filename2 or error.filename}: {error.strerror}",
                "Nothing was changed. Free some disk space or make the directory writable, then "
                "repeat the command.",
            ) from error
        raise


def _iter_deletions_first(
    replacements: Mapping[str, str | None], backup_dir: str
) -> Iterator[tuple[str, str | None, str]]:
    """Yield deletions before additions, since a file may replace a directory or vice versa."""
    rows = [
        (path, source, os.path.join(backup_dir, str(n)))
        for n, (path, source) in enumerate(replacements.items())
    ]
    yield from sorted(rows, key=lambda row: row[1] is not None)


def _back_up_file(path: str, backup: str) -> None:
    """Hard-link `path` to `backup`, or copy it if that is not possible."""
    if not os.path.lexists(path) or (os.path.isdir(path) and not os.path.islink(path)):
        return  # the files in a directory are listed separately
    try:
        os.link(path, backup, follow_symlinks=False)
    except OSError:  # another file system, or hard links are not allowed
        shutil.copy2(path, backup, follow_symlinks=False)


def _replace_or_delete(
    repo_root: str, path: str, source: str | None, kept_dirs: Collection[str]
) -> None:
    target = os.path.join(repo_root, path)
    if source is not None:
        os.makedirs(os.path.dirname(target), exist_ok=True)
        _move_atomically(source, target)
        return
    remove_if_present(target)
    _remove_empty_parents(repo_root, path, kept_dirs)


def _remove_empty_parents(repo_root: str, path: str, kept_dirs: Collection[str]) -> None:
    """Remove the parent directories of `path` that are now empty."""
    directory = os.path.dirname(path)
    with contextlib.suppress(OSError):  # the directory is not empty
        while directory and directory not in kept_dirs:
            os.rmdir(os.path.join(repo_root, directory))
            directory = os.path.dirname(directory)


def _move_atomically(source: str, target: str) -> None:
    try:
        os.replace(source, target)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        temp_path = f"{target}.waggle-new"
        try:
            shutil.copy2(source, temp_path, follow_symlinks=False)
            os.replace(temp_path, target)
        finally:
            remove_if_present(temp_path)


def _roll_back(
    repo_root: str,
    completed: list[tuple[str, str | None, str]],
    backup_dir: str,
    kept_dirs: Collection[str],
) -> None:
    """Undo the `completed` steps in reverse order, moving each new file back to its source."""
    try:
        for path, source, backup in reversed(completed):
            target = os.path.join(repo_root, path)
            if source is not None and not os.path.lexists(source):
                _move_atomically(target, source)
            if os.path.lexists(backup):
                os.makedirs(os.path.dirname(target), exist_ok=True)
                _move_atomically(backup, target)
            else:
                _remove_empty_parents(repo_root, path, kept_dirs)
    except OSError as error:
        raise WaggleError(
            "in_doubt",
            f"could not restore {error.filename}: {error.strerror}",
            f"The original files are in {backup_dir}. Copy them back from there.",
        ) from error
