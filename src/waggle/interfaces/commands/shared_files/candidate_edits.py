"""Applies and reverts the edits that a candidate's author made to shared files."""

from __future__ import annotations

from waggle.agents.runs import agent_edits
from waggle.base.errors import WaggleError
from waggle.core.state.file_saves import has_candidate_file_edits
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.shared_files.scan import sync_shared_files


def apply_shared_edits(context: Context, candidate: str, *, revert: bool = False) -> list[str]:
    """Apply or revert a candidate's shared edits and return the paths. Errors only warn."""
    if not has_candidate_file_edits(context.space.refresh_view(), candidate):
        return []
    sync_shared_files(context, wait_until_stable=True)  # Save pending local edits first.
    try:
        changed_paths = agent_edits.apply_or_revert_edits(
            context.space, candidate, context.agent, revert=revert
        )
    except WaggleError as error:
        context.emit("warning", f"shared files were not updated: {error}")
        return []
    if changed_paths:
        sync_shared_files(context, wait_until_stable=True)
    return changed_paths
