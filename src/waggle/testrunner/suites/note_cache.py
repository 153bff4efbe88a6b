"""The lifetime of notes: the logs and stored results of a tree, which belong to no task.

Losing a note costs a test run. One that a running command may rely on is never removed: each suite
runner holds a shared lock, and marks a note whenever it uses it.
"""

from __future__ import annotations

import contextlib
import os
import weakref
from collections.abc import Iterable, Iterator
from pathlib import Path

import msgspec

from waggle.base.utils import local_files
from waggle.base.utils.files import prune_cache, try_lock
from waggle.core.log.space import LocalSpace
from waggle.isolation.worktree import commits
from waggle.testrunner.runs.runner import TestRun
from waggle.testrunner.suites.baselines import BASELINE_FILE

TIMINGS = ("test-runs", "test-runs.jsonl")
"""The note that lists every test run with its purpose and duration."""
TIMINGS_BYTES_MAX = 4 * 1024 * 1024
CACHED_NOTES_MAX = 1000
IN_USE_S = 24 * 60 * 60
"""A running command may rely on a note for this long after it has marked it."""
_MARKER_FILE = "tree-note"
"""Tells a note from the directory of a task, whose name looks the same."""
_NAME_GLOB = "[0-9a-f]" * 16


class NoteLease:
    """Protects the notes that one suite runner uses, for as long as it exists."""

    def __init__(self, space: LocalSpace) -> None:
        import fcntl  # Windows has none, and must still be able to import this module

        self._space = space
        self._files: dict[str, list[str]] = {}
        descriptor = _open_lock(space)
        weakref.finalize(self, os.close, descriptor)
        fcntl.flock(descriptor, fcntl.LOCK_SH)

    def create(self, notes: str) -> None:
        """Create the directory of `notes` if it is missing, and mark it as used."""
        os.makedirs(self._space.get_run_path(notes), exist_ok=True)
        Path(self._space.get_run_path(notes, _MARKER_FILE)).touch()
        self.renew(notes)

    def renew(self, notes: str) -> None:
        """Mark `notes` as used."""
        with contextlib.suppress(FileNotFoundError):  # the tree has not been tested
            os.utime(self._space.get_run_path(notes))

    def track_files(self, notes: str, logs: Iterable[str]) -> None:
        """Remember the files behind the result in memory: its `logs`, and its copy in `notes`."""
        paths = (*logs, self._space.get_run_path(notes, BASELINE_FILE))
        self._files[notes] = list(filter(os.path.exists, paths))

    def has_lost_files(self, notes: str) -> bool:
        """Return whether a file that was tracked for `notes` has been removed."""
        return not all(map(os.path.exists, self._files.get(notes, ())))


def _open_lock(space: LocalSpace) -> int:
    os.makedirs(space.get_run_path(""), exist_ok=True)
    return os.open(space.get_run_path(""), os.O_RDONLY)


@contextlib.contextmanager
def try_excluding_runners(space: LocalSpace) -> Iterator[bool]:
    """Yield whether no suite runner exists. If so, a new one waits until the block ends."""
    descriptor = _open_lock(space)
    try:
        yield try_lock(descriptor)
    finally:
        os.close(descriptor)


def list_notes(space: LocalSpace) -> list[Path]:
    """Return the notes of all trees, and the test case outcomes of all candidates."""
    notes = filter(_is_note, Path(space.get_run_path("")).glob(_NAME_GLOB))
    outcomes = Path(space.store_dir).glob(local_files.CASE_OUTCOMES.pattern.format(_NAME_GLOB))
    return [*notes, *outcomes]


def _is_note(directory: Path) -> bool:
    _, runs, files = next(os.walk(directory), ("", [], []))
    is_from_earlier_version = bool(runs) and files in ([], [BASELINE_FILE])
    return _MARKER_FILE in files or is_from_earlier_version


def record_timing(
    space: LocalSpace,
    race_task: str | None,
    commit: str,
    purpose: str,
    test_runs: Iterable[TestRun],
    *,
    is_partial: bool = False,
) -> None:
    """Add a run of `commit` to the list of timings, which is that of `race_task` in a race."""
    row = {
        "purpose": purpose,
        "tree": commits.get_tree_id(space.repository, commit),
        "partial": is_partial,
        "duration_ms": sum(test_run.ended.duration_ms for test_run in test_runs),
    }
    path = space.get_run_path(race_task or TIMINGS[0], TIMINGS[1])
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "ab") as file:
        file.write(msgspec.json.encode(row) + b"\n")


def prune_notes(space: LocalSpace) -> None:
    """Delete the least recently used notes beyond the limit, and an overlong list of timings."""
    cutoff_s = space.runtime.now_ms() / 1000 - IN_USE_S
    prune_cache(list_notes(space), CACHED_NOTES_MAX, used_before_s=cutoff_s)
    with contextlib.suppress(FileNotFoundError):  # nothing has been tested
        if os.path.getsize(space.get_run_path(*TIMINGS)) > TIMINGS_BYTES_MAX:
            os.remove(space.get_run_path(*TIMINGS))
