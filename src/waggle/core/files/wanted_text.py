"""The text that a shared file should have on this disk, with its stamp and its secret lines."""

from __future__ import annotations

from functools import cached_property

from msgspec import Struct

from waggle.core.files.known_versions import VersionStore
from waggle.core.files.merged_text import compute_merged_text
from waggle.core.files.secret_lines import SecretFinder, restore_secret_lines
from waggle.core.files.textmerge.merge import Text
from waggle.core.files.textmerge.stamp import add_stamp, remove_stamps
from waggle.core.log.space import LocalSpace
from waggle.core.state.file_modes import StampHistory, load_stamp_history


class WantedText(Struct, frozen=True, dict=True):
    """What the log says about a file."""

    merged: Text
    """The text that results from all saves."""
    stamps: StampHistory

    @cached_property
    def _without_secrets(self) -> Text:
        return self._apply_mode(self.merged)

    def render_for_disk(self, on_disk: Text, find_secrets: SecretFinder) -> Text:
        """Return the text that should replace `on_disk`, whose secret lines it keeps."""
        if on_disk == self._without_secrets:
            return on_disk
        if self.stamps.may_hold_stamps:
            on_disk = remove_stamps(on_disk)
        return self._apply_mode(restore_secret_lines(self.merged, on_disk, find_secrets))

    def _apply_mode(self, text: Text) -> Text:
        if self.stamps.is_stamped:
            return add_stamp(text)
        return text


def load_wanted_text(space: LocalSpace, store: VersionStore, path: str) -> WantedText:
    """Return the merged text and the mode of the shared file `path`."""
    merged = compute_merged_text(space, store, path)
    return WantedText(merged, load_stamp_history(space.refresh_view(), path))
