"""Run a setup command, and observe which tracked files it reads.

The install script of a dependency can generate code from a schema that no command names. Only the
run itself shows that; see `setup_plans.py` for what follows from it.
"""

from __future__ import annotations

import asyncio
import contextlib
import os

from waggle.base.git.locate import Repository
from waggle.isolation.sandbox import scrubbing
from waggle.isolation.sandbox.network.gateway import NetworkGateway
from waggle.isolation.sandbox.network.hosts import AllowList
from waggle.isolation.sandbox.process import ProcessEnd
from waggle.isolation.worktree.run_dirs import Worktree
from waggle.testrunner.changes.checkout import read_tree_entries
from waggle.testrunner.ecosystems.packages.compiled import INSTALL_VARIABLES
from waggle.testrunner.ecosystems.project_files import collect_parent_dirs
from waggle.testrunner.runs.read_observer import UNREAD_TIME_NS, records_reads
from waggle.testrunner.runs.runner import TestEnvironment, run_in_sandbox


async def run_setup_command(
    env: TestEnvironment,
    tree: Worktree,
    command: str,
    log: str,
    limit_s: float,
    gateway: NetworkGateway,
    hosts: AllowList,
) -> tuple[ProcessEnd, frozenset[str] | None]:
    """Run a setup command with network access, and remove credentials from what it leaves.

    Return how it ended, and the tracked files that it used, or None if that cannot be observed.
    Among them are the subdirectories that it listed, with a final slash.
    """
    secrets = await asyncio.to_thread(env.sandbox.settings.list_setup_secrets)
    marks = await asyncio.to_thread(_mark_as_unread, env.repository, tree)
    defaults = {name: env.environ.get(name, value) for name, value in INSTALL_VARIABLES.items()}
    try:
        process_end = await run_in_sandbox(
            env, tree, command, log, limit_s, gateway=gateway, hosts=hosts, extra_env=defaults
        )
    finally:
        scrubbing.scrub_secrets([log], secrets)
    if process_end.exit:  # nothing uses its files
        return process_end, None
    used = None
    if marks is not None:  # first, because the search for secrets reads every file
        used = await asyncio.to_thread(_list_used_files, tree, marks)
    directories = [tree.run_dir, *tree.list_temp_dirs()]
    await asyncio.to_thread(scrubbing.scrub_secrets, directories, secrets)
    # Every installer reads some file of the project, so an empty set shows a blind observer.
    return process_end, used or None


def _mark_as_unread(repository: Repository, tree: Worktree) -> dict[str, tuple[int, ...]] | None:
    """Reset the access time of each tracked file, and return what `_read_mark` gives for each."""
    if not records_reads(tree.run_dir):
        return None
    marks = {}
    files = read_tree_entries(repository, tree.base)
    directories = [f"{path}/" for path in collect_parent_dirs(files) if path]
    for path in (*files, *directories):
        full_path = os.path.join(tree.tree, path)
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):  # a sparse checkout
            times = (UNREAD_TIME_NS, os.lstat(full_path).st_mtime_ns)
            os.utime(full_path, ns=times, follow_symlinks=False)
        marks[path] = _read_mark(full_path)
    return marks


def _list_used_files(tree: Worktree, marks: dict[str, tuple[int, ...]]) -> frozenset[str]:
    return frozenset(
        path for path, mark in marks.items() if _read_mark(os.path.join(tree.tree, path)) != mark
    )


def _read_mark(path: str) -> tuple[int, ...]:
    """Return what changes when the file at `path` is read, or is linked or moved without a read."""
    try:
        status = os.lstat(path)
    except OSError:
        return ()
    if path.endswith("/"):  # creating a file in a directory does not search it
        return (status.st_atime_ns,)
    return status.st_atime_ns, status.st_ctime_ns, status.st_nlink
