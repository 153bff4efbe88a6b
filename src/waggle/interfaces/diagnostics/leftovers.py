"""Checks for stale locks, temporary files and worktrees."""

from __future__ import annotations

import os
from collections.abc import Iterator

from waggle.base.utils.text import format_age, format_count
from waggle.interfaces.diagnostics.findings import (
    DeviceState,
    Diagnoses,
    make_note,
    make_warning,
)

STALE_LOCK_AGE_MS = 60_000
"""A newer lock probably belongs to a running process."""


def _list_lock_files(device: DeviceState) -> Iterator[str]:
    directories = {device.common_dir, device.repository.git_dir}
    for directory in sorted(directories):
        yield from (item.path for item in os.scandir(directory) if item.name.endswith(".lock"))
    for directory in ("refs", "worktrees", "objects/info", "logs/refs"):
        for parent, _, names in os.walk(os.path.join(device.common_dir, directory)):
            yield from (os.path.join(parent, name) for name in names if name.endswith(".lock"))


def check_lock(device: DeviceState) -> Diagnoses:
    """There are no stale lock files."""
    for path in sorted(set(_list_lock_files(device))):
        age = device.get_file_age_ms(path)
        if age > STALE_LOCK_AGE_MS:
            yield make_warning(
                "lock",
                f"git's lock file {path} is {format_age(age)} old, so a git process was killed or "
                "is still running. The file can make git commands fail",
                "Make sure that no git process is running in this repository, then move the file "
                "away.",
            )


def check_temporary(device: DeviceState) -> Diagnoses:
    """There are no leftover temporary files."""
    count = size = 0
    for parent, _, names in os.walk(os.path.join(device.common_dir, "objects")):
        for name in names:
            path = os.path.join(parent, name)
            if (
                name.startswith(("tmp_", ".tmp-"))
                and device.get_file_age_ms(path) > STALE_LOCK_AGE_MS
            ):
                count += 1
                size += os.stat(path).st_size
    if count:
        message = (
            f"git's object directory has {format_count(count, 'temporary file')} ({size} bytes)"
        )
        yield make_note(
            "temporary", message, "No action is needed: git's maintenance removes them."
        )


def check_worktree(device: DeviceState) -> Diagnoses:
    """All registered worktrees exist."""
    listing = device.git.run_text("worktree", "list", "--porcelain")
    for record in listing.split("\n\n"):
        fields = dict(row.partition(" ")[::2] for row in record.splitlines())
        path = fields.get("worktree")
        if path and "bare" not in fields and not os.path.isdir(path):
            yield make_note(
                "worktree",
                f"the worktree {path} is registered, but its directory is missing",
                "If it is on an unmounted disk, leave it. Otherwise run `git worktree prune`, "
                "which keeps its branch and commits.",
            )
