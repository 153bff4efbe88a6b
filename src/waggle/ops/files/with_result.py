"""Applies and reverts the edits that a candidate's author made to shared files."""

from __future__ import annotations

from waggle.base.errors import WaggleError
from waggle.ops.call import Context
from waggle.ops.files.looking import sync_shared_files
from waggle.sharing import offered
from waggle.state.shared_texts import has_offers


def apply_shared_edits(context: Context, candidate: str, *, revert: bool = False) -> list[str]:
    """Apply or revert a candidate's shared edits and return the paths. Errors only warn."""
    if not has_offers(context.space.refresh_view(), candidate):
        return []
    sync_shared_files(context, wait_until_stable=True)  # Save pending local edits first.
    try:
        changed_paths = offered.apply_edits(context.space, candidate, context.agent, revert=revert)
    except WaggleError as error:
        context.emit("warning", f"shared files were not updated: {error}")
        return []
    if changed_paths:
        sync_shared_files(context, wait_until_stable=True)
    return changed_paths
