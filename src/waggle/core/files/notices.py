"""What the user is told about a write that did not take effect as it was written."""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from waggle.base.utils.text import format_count
from waggle.core.files.textmerge.base_version import TextChange
from waggle.core.files.textmerge.merge import Text


def format_restore_notice(shared_path: str, missing: Sequence[str], *, is_whole: bool) -> str:
    """Return what the user is told when the `missing` files of `shared_path` are put back."""
    subject = f"Most of the shared files in {shared_path}"
    if is_whole:
        subject = f"Everything that is shared as {shared_path}"
    names = shlex.join([shared_path] if is_whole else missing)
    return (
        f"{subject} disappeared from this device, as happens with `git clean -x`. waggle deleted "
        f"nothing on other devices, and restores {format_count(len(missing), 'file')} as it last "
        f"saw them. To delete them on all devices, run `waggle share --delete {names}` at the top "
        f"of the repository. To stop sharing them here, run `waggle share --stop "
        f"{shlex.quote(shared_path)}` there."
    )


def format_change_notice(change: TextChange, current_text: Text) -> str:
    """Return the notice that the user should see about a change, or an empty string."""
    if change.kept:
        count = format_count(len(change.kept), "line")
        return (
            f"waggle kept {count} that a write to this file lacked, because the writer may not "
            "have seen them. If you meant to delete or replace them, delete them again."
        )
    if change.should_publish:
        return ""
    written_lines = _collect_nonempty_lines(change.text)
    current_lines = _collect_nonempty_lines(current_text)
    if restored := current_lines - written_lines:
        count = format_count(len(restored), "line")
        cause = "an outdated copy" if change.kind == "stale" else "a truncated copy"
        return (
            f"Someone wrote {cause} of this file, so waggle restored {count} that it lacked. If "
            "you meant to delete them, delete them again."
        )
    if change.kind == "stale" and (deleted := written_lines - current_lines):
        count = format_count(len(deleted), "deleted line")
        return (
            f"Someone wrote an outdated copy of this file, which still had {count}. waggle left "
            "those out again. If you meant to add them, read the file and add them again."
        )
    return ""


def _collect_nonempty_lines(text: Text) -> set[str]:
    return {line.strip() for line in (text or "").splitlines()} - {""}
