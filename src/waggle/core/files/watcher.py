"""Synchronize shared files while the sync daemon runs, and read each one as soon as it changes."""

from __future__ import annotations

import sqlite3
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils import local_files
from waggle.base.utils.process import start_once_file_exists
from waggle.base.utils.sqlite import hold_lock
from waggle.core.files.disk import SharedFiles
from waggle.core.files.known_versions import VersionStore
from waggle.core.files.notifier import create_notifier
from waggle.core.files.reader import SharedFileReader
from waggle.core.files.synchronizer import FileSynchronizer
from waggle.core.log.space import LocalSpace

LOCK_NAME = "files"
"""Held by the process that synchronizes the files. Other processes leave the work to it."""
TICK_S = 0.2
IDLE_POLL_S = 1.0
"""How often to check whether any files are shared."""


def require_main_worktree(repository: Repository) -> None:
    """Raise `invalid` in a linked worktree, because the shared files are in the main one."""
    if repository.is_secondary_worktree:
        raise WaggleError(
            "invalid",
            "files can only be shared from the main working tree",
            "Run the command there. It is the first one that `git worktree list` prints.",
        )


@contextmanager
def open_synchronizer(
    space: LocalSpace, *, long_running: bool, wait_ms: int = 0
) -> Iterator[FileSynchronizer]:
    """Yield the synchronizer for a working tree, or raise `busy` if another process has it.

    A `long_running` synchronizer also tracks whether the files are read.
    """
    root = space.repository.work_tree
    store_dir = space.store_dir
    if root is None:
        raise WaggleError(
            "environment", "this repository has no working tree", "Use a clone that is not bare."
        )
    require_main_worktree(space.repository)  # elsewhere, every shared file would look deleted
    with hold_lock(store_dir, LOCK_NAME, wait_ms), closing(VersionStore(store_dir)) as store:
        last_texts = {path: state.text for path, state in store.load_file_states().items()}
        files = SharedFiles(root, store_dir, store.load_locations())
        reader = SharedFileReader(
            files, last_texts, lambda: space.runtime.now_ms() / 1000, long_running=long_running
        )
        with closing(reader):
            yield FileSynchronizer(space, store, reader)


def start_watcher(
    store_dir: str, open_space: Callable[[], LocalSpace], report: Callable[[str], None]
) -> Callable[[], None]:
    """Start a thread that synchronizes files once any are shared, and return its stop function."""

    def run_watcher(stopped: threading.Event) -> None:
        last_error = ""
        while not stopped.is_set():
            try:
                with (
                    closing(open_space()) as space,
                    open_synchronizer(space, long_running=True, wait_ms=5000) as synchronizer,
                ):
                    _sync_until_stopped(synchronizer, stopped, report)
            except (WaggleError, OSError, sqlite3.Error) as error:
                # It may be temporary, such as a full disk.
                if str(error) != last_error:
                    last_error = str(error)
                    report(
                        "Shared files are not syncing for now, and waggle will keep trying. The "
                        f"error was: {last_error}"
                    )
                stopped.wait(IDLE_POLL_S)

    database = local_files.FILE_VERSIONS.get_path(store_dir)
    return start_once_file_exists(database, IDLE_POLL_S, run_watcher)


def _sync_until_stopped(
    synchronizer: FileSynchronizer, stopped: threading.Event, report: Callable[[str], None]
) -> None:
    """Save and write back in this thread, while another thread reads changes immediately."""
    shared_paths = synchronizer.refresh_shared_paths()
    finished = threading.Event()
    errors: list[OSError] = []

    def read_changes() -> None:
        try:
            with closing(create_notifier(TICK_S)) as notifier:
                while not finished.is_set():
                    notifier.watch(synchronizer.files.list_watch_dirs(shared_paths))
                    synchronizer.reader.scan_for_changes(shared_paths)
                    notifier.wait()
        except OSError as error:
            errors.append(error)

    thread = threading.Thread(target=read_changes, name="waggle-read", daemon=True)
    thread.start()
    try:
        while not stopped.wait(TICK_S) and not errors:
            with synchronizer.reader.lock:
                shared_paths[:] = synchronizer.refresh_shared_paths()
            synchronizer.sync_files(synchronizer.space.runtime.now_ms() / 1000)
            for message in synchronizer.take_restore_messages():
                report(message)
        if errors:
            raise errors[0]
    finally:
        finished.set()
        thread.join()
