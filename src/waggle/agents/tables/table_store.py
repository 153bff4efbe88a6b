"""Creates and deletes the repository of a table. base/git/table_dirs.py says where that is."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.git.subprocess_git import Git
from waggle.base.git.table_dirs import get_table_dir
from waggle.base.utils import local_files
from waggle.base.utils.files import (
    fsync_directory,
    read_file,
    translate_write_errors,
    try_lock,
    write_file,
)
from waggle.core.log.journal import config
from waggle.core.log.runtime import Runtime
from waggle.core.log.store_creation import initialize_store


def ensure_private_repository(git_dir: str) -> Repository:
    """Return the bare repository at `git_dir`. A new one is only for its owner to read."""
    if os.path.isdir(git_dir):
        return Repository(git_dir, None)
    parent = os.path.dirname(git_dir)
    with translate_write_errors(parent):
        os.makedirs(parent, exist_ok=True)
        # A kill must not leave half a repository under the final name.
        draft = tempfile.mkdtemp(prefix=".new-", dir=parent)
    try:
        Git(draft).run("init", "--quiet", "--bare", "--template=", "--object-format=sha1")
        with translate_write_errors(git_dir):
            _rename_unless_created(draft, git_dir)
        fsync_directory(parent)
    finally:
        shutil.rmtree(draft, ignore_errors=True)
    return Repository(git_dir, None)


def _rename_unless_created(draft: str, git_dir: str) -> None:
    try:
        os.rename(draft, git_dir)
    except OSError:
        # Another process may have created the repository meanwhile, which is as good.
        if not os.path.isdir(git_dir):
            raise


def ensure_table_store(home: Repository, name: str, runtime: Runtime) -> Repository:
    """Return the repository of the table `name` in the store of `home`, with its operators."""
    table = ensure_private_repository(get_table_dir(home.store_dir, name))
    operators = config.load_config(home.store_dir).operators
    is_set_up = local_files.CONFIG.exists(table.store_dir)
    if not (is_set_up and local_files.JOURNAL.exists(table.store_dir)):
        initialize_store(table, runtime, operators)
    elif config.load_config(table.store_dir).operators != operators:
        config.update_config(table.store_dir, operators=operators)
    return table


def share_project_objects(table: Repository, home: Repository) -> None:
    """Let `table` read the commits of `home`, which programs get as their checkout."""
    objects = os.path.join(table.common_dir, "objects")
    path = os.path.join(objects, "info", "alternates")
    # The path is relative, so that the project can be moved.
    relative = os.path.relpath(os.path.join(home.common_dir, "objects"), objects)
    # A table from before `git init` can have been run in several projects.
    lines = read_file(path).splitlines() if os.path.exists(path) else []
    if os.fsencode(relative) not in lines:
        with translate_write_errors(path):
            write_file(path, b"\n".join([*lines, os.fsencode(relative), b""]))


@contextmanager
def keep_table(git_dir: str) -> Iterator[None]:
    """Keep the table at `git_dir` from being deleted during the block."""
    import fcntl  # Windows has none, and must still be able to load `clean`

    fd = os.open(git_dir, os.O_RDONLY)
    try:
        fcntl.flock(fd, fcntl.LOCK_SH)
        yield
    finally:
        os.close(fd)


def delete_table(git_dir: str) -> None:
    """Delete the table at `git_dir` with all its rows. Raise `busy` if it is being run."""
    fd = os.open(git_dir, os.O_RDONLY)
    try:
        if not try_lock(fd):
            raise WaggleError(
                "busy",
                f"{os.path.basename(git_dir)} was not deleted, because another waggle command is "
                "working on that table",
                "Stop that command or wait until it ends, and then repeat this one.",
            )
        with translate_write_errors(git_dir):
            shutil.rmtree(git_dir)
    finally:
        os.close(fd)
