"""The text that a shared file should have on this disk, with its stamp and its secret lines."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property, partial

from msgspec import Struct

from waggle.core.files.disk import find_shared_root
from waggle.core.files.known_versions import FileState, VersionStore
from waggle.core.files.merged_text import compute_merged_text
from waggle.core.files.secret_lines import SecretFinder, restore_secret_lines
from waggle.core.files.textmerge.merge import Text
from waggle.core.files.textmerge.stamp import add_stamp, can_hold_stamp, remove_stamps
from waggle.core.log.space import LocalSpace
from waggle.core.state.file_modes import StampHistory, load_stamp_history
from waggle.core.state.file_saves import list_saved_paths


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
        if should_have_stamp(self.stamps, text):
            return add_stamp(text)
        return text


def should_have_stamp(stamps: StampHistory, text: Text) -> bool:
    """Return whether a file with `text` has a stamp on disk. A default must not break a file."""
    return stamps.is_stamped and (not stamps.is_default or can_hold_stamp(text))


def load_wanted_text(space: LocalSpace, store: VersionStore, path: str) -> WantedText:
    """Return the merged text and the mode of the shared file `path`."""
    merged = compute_merged_text(space, store, path)
    return WantedText(merged, load_stamp_history(space.refresh_view(), path))


def apply_unwritten_saves(
    space: LocalSpace, store: VersionStore, on_disk: Mapping[str, str]
) -> dict[str, str]:
    """Return the shared files `on_disk` as they will be once the log's saves are written back.

    A file with local changes that are not saved yet stays as it is.
    """
    shared_paths = store.list_shared_paths()
    states = store.load_file_states()
    pending = store.load_pending_disk_readings()
    texts: dict[str, Text] = dict(on_disk)
    for path in list_saved_paths(space.refresh_view()):
        state = states.get(path, FileState(None, 0, ""))
        is_saved = state.text == on_disk.get(path) and path not in pending
        if is_saved and not state.blocked_reason and find_shared_root(path, shared_paths):
            find_secrets = partial(space.scan_for_secrets, place=path)
            wanted = load_wanted_text(space, store, path)
            texts[path] = wanted.render_for_disk(state.text, find_secrets)
    return {path: text for path, text in texts.items() if text is not None}
