"""Turns stamps on and off for all devices, and checks that the files on this disk follow."""

from __future__ import annotations

import sqlite3
import time
from collections.abc import Iterator, Sequence

from waggle.base.utils.text import sanitize_line
from waggle.core.files.disk import SharedFiles, UnshareableFileError, find_shared_root, is_shareable
from waggle.core.files.doubts import FileDoubts
from waggle.core.files.textmerge.stamp import split_off_stamp
from waggle.core.files.wanted_text import should_have_stamp
from waggle.core.log.journal.wakeup import is_up_running
from waggle.core.log.space import Draft
from waggle.core.state.file_modes import FileMode, StampHistory, load_stamp_history
from waggle.core.state.file_saves import list_saved_paths
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.shared_files.doubt_reader import format_path_argument

DAEMON_WAIT_S = 6.0
"""The longest that `share` waits for `waggle up` to add or remove stamps."""
_POLL_INTERVAL_S = 0.1
MAX_SUGGESTIONS_SHOWN = 3


def record_default_modes(context: Context, paths: Sequence[str], shared: Sequence[str]) -> None:
    """Turn stamps on for those of `paths` that neither this device nor the log knows as shares.

    `shared` is what this device shares already.
    """
    db = context.space.refresh_view()
    shared_elsewhere = [path for path in list_saved_paths(db) if not find_shared_root(path, shared)]
    drafts = []
    for path in paths:
        is_known = (
            find_shared_root(path, shared)
            or any(find_shared_root(saved, [path]) for saved in shared_elsewhere)
            or load_share_mode(db, path).changes
        )
        if not is_known and not path.endswith(".txt"):
            drafts.append(Draft(body=FileMode(path=path, stamp=True, is_default=True)))
    if drafts:
        context.space.append_all(drafts, context.agent)


def load_share_mode(db: sqlite3.Connection, shared_path: str) -> StampHistory:
    """Return the modes of a shared file, or those of a new Markdown file in a shared directory."""
    if is_shareable(shared_path):
        return load_stamp_history(db, shared_path)
    return load_stamp_history(db, f"{shared_path}/.md")  # No file can have this name.


def record_modes(context: Context, shared_paths: Sequence[str], *, stamp: bool) -> None:
    """Record for all devices whether `shared_paths` have stamps, unless the log says so already."""
    db = context.space.refresh_view()
    drafts = []
    for shared_path in shared_paths:
        inside = [path for path in list_saved_paths(db) if find_shared_root(path, [shared_path])]
        modes = [load_share_mode(db, path) for path in (shared_path, *inside)]
        # A choice is recorded even where it changes nothing yet, so that no default overrides it.
        if any(not mode.changes or mode.is_default or mode.is_stamped != stamp for mode in modes):
            drafts.append(Draft(body=FileMode(path=shared_path, stamp=stamp)))
    if drafts:
        context.space.append_all(drafts, context.agent)


def suggest_stamps(context: Context, doubts: FileDoubts) -> tuple[str, ...]:
    """Return the commands that stamp each file without a stamp that has lost lines on a guess."""
    db = context.space.refresh_view()
    paths = {removal.path for removal in doubts.removed if removal.reason == "guess"}
    return tuple(
        f"waggle share --stamp {format_path_argument(context, path)}"
        for path in sorted(paths)
        if not load_stamp_history(db, path).is_stamped
    )


def format_suggestions(commands: Sequence[str]) -> Iterator[str]:
    """Yield a note for each of the first `commands` from `suggest_stamps`."""
    for command in commands[:MAX_SUGGESTIONS_SHOWN]:
        yield (
            "note: waggle removed lines from a shared file because a write lacked them, but "
            "could only guess that the writer had seen them. If several agents rewrite that "
            f"file, run `{sanitize_line(command, len(command))}`. A write can then remove only "
            "lines that its writer has read."
        )


def wait_for_stamps(context: Context, disk: SharedFiles, shared_paths: Sequence[str]) -> list[str]:
    """Give `waggle up` time to add or remove stamps, and return the files that it has not."""
    lagging = sorted(disk.list_files(shared_paths))
    for _ in range(int(DAEMON_WAIT_S / _POLL_INTERVAL_S)):
        lagging = [path for path in lagging if _lags(context, disk, path)]
        if not lagging or not is_up_running(context.space.store_dir):
            break
        with context.space.snapshots.suspend():
            time.sleep(_POLL_INTERVAL_S)
    return lagging


def _lags(context: Context, disk: SharedFiles, path: str) -> bool:
    """Return whether a file lacks the stamp that it should have, or has one that it should not."""
    stamps = load_stamp_history(context.space.refresh_view(), path)
    if not stamps.may_hold_stamps:
        return False
    try:
        text, stamp = split_off_stamp(disk.read(path))
    except UnshareableFileError:
        return stamps.is_stamped and not stamps.is_default
    return bool(stamp) != should_have_stamp(stamps, text)


def remove_stamps_from_unshared_files(
    context: Context, disk: SharedFiles, stopped: Sequence[str], still_shared: Sequence[str]
) -> None:
    """Remove the stamps from the files under the `stopped` paths. Errors become warnings."""
    db = context.space.refresh_view()
    for path in sorted(disk.list_files(stopped)):
        if find_shared_root(path, still_shared) or not load_stamp_history(db, path).may_hold_stamps:
            continue
        try:
            disk.remove_stamps_from_file(path)
        except (OSError, UnshareableFileError) as error:
            context.emit(
                "warning",
                f"{sanitize_line(path)} is no longer shared, but waggle could not remove the line "
                f"that it had added to record the file's version: {error}. Delete the line that "
                "starts with `<!-- waggle` yourself.",
            )
