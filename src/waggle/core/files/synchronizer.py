"""One pass over all shared files: save local changes and write incoming ones back.

A file is in one of these states: unchanged, changed (read and immediately stored durably), saved
(published in a log entry), behind (others have changed it), or blocked for a recorded reason.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from functools import partial
from hashlib import sha256

from msgspec import structs

from waggle.base.errors import WaggleError
from waggle.core.files.disk import (
    SharedFiles,
    UnshareableFileError,
    find_shared_root,
    read_text_file,
)
from waggle.core.files.known_versions import FileState, ReplacedFile, VersionStore
from waggle.core.files.merged_text import (
    build_edit_draft,
    number_guessed_lines,
)
from waggle.core.files.notices import format_change_notice, format_restore_notice
from waggle.core.files.reader import SharedFileReader
from waggle.core.files.secret_lines import SecretFinder, strip_secret_lines
from waggle.core.files.textmerge.base_version import (
    Reading,
    TextChange,
    infer_changes_and_extend_history,
)
from waggle.core.files.textmerge.merge import Text
from waggle.core.files.textmerge.stamp import add_stamp, split_off_stamp
from waggle.core.files.textmerge.versions import FileVersion
from waggle.core.files.wanted_text import WantedText, load_wanted_text
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.file_modes import load_stamp_history
from waggle.core.state.file_saves import FileSave, list_saved_paths

SAVE_DELAY_S = 1.0
"""A change is saved once its file has been unchanged for this long."""
WRITE_BACK_DELAY_S = 2.0
"""Incoming changes are written to a file once it has been unchanged for this long."""
DELETION_DELAY_S = 10.0
"""Missing files count as deleted this long after the last one disappeared."""
MASS_DELETION_MIN = 3
"""If this many files, and half of all, disappear together, it is treated as an accident."""
REPLACED_FILE_RETENTION_S = 600.0
"""How long a process that had a file open may still write to it after it was swapped out."""
SECRETS_NOTICE = (
    "Some lines of this file look like secrets, so they stay on this device. The rest of the file "
    "is shared."
)
_AUTHOR = Agent(name="files")


class FileSynchronizer:
    """Synchronizes the shared files of a working tree. Only one process may do so at a time."""

    def __init__(self, space: LocalSpace, store: VersionStore, reader: SharedFileReader) -> None:
        self.space = space
        self.store = store
        self.reader = reader
        self.files: SharedFiles = reader.files
        self._file_states = store.load_file_states()
        self._pending = store.load_pending_disk_readings()
        self._histories: dict[str, list[FileVersion]] = {}
        self._write_count = 0
        self._restore_messages: list[str] = []
        self._unshareable = {
            path for path, state in self._file_states.items() if state.blocked_reason
        }
        self._merged_cache: tuple[object, dict[str, WantedText]] = (None, {})

    is_unsettled = False
    """Whether a file is still waiting for its delay before it is saved or written back."""

    def refresh_shared_paths(self) -> list[str]:
        """Return the shared paths, and look for their files where they are kept now."""
        shared_paths = self.store.list_shared_paths()
        # `share` sets a location before it adds the path, so a new path has its location.
        self.files.locations = self.store.load_locations()
        return shared_paths

    def take_restore_messages(self) -> list[str]:
        """Return a message for each share that was found to have vanished since the last call."""
        messages, self._restore_messages = self._restore_messages, []
        return messages

    def sync_files(self, now: float) -> None:
        """Store new readings, save settled changes, and write incoming changes to disk."""
        self._store_readings(self.reader.take_readings())
        self._scan_replaced_for_late_writes(now)
        shared_paths = self.refresh_shared_paths()
        self.is_unsettled = False
        self._mark_unreadable_files_blocked()
        for path in self._find_paths_ready_to_save(now, shared_paths):
            self._append_changes_to_log(path, now)
        for path, wanted in self._load_wanted_texts(shared_paths).items():
            self._write_back_if_idle(path, wanted, now)

    def _store_readings(
        self, readings: Sequence[tuple[str, Reading]], *, from_replaced_file: bool = False
    ) -> None:
        """Store readings durably. One from a swapped-out file is not the file's content."""
        if not readings:
            return
        with self.store.transaction():
            for path, reading in readings:
                self.store.add_pending_disk_reading(path, reading)
                if not from_replaced_file:
                    self._record_file_state(path, reading.text, reading.at)
        self._pending = self.store.load_pending_disk_readings()
        self._signal_crash_point("read")

    def _mark_unreadable_files_blocked(self) -> None:
        """Mark files as blocked for as long as they cannot be read as text."""
        unshareable = dict(self.reader.unshareable)
        for path in self._unshareable - unshareable.keys():
            self._set_blocked_reason(path, "")
        for path, reason in unshareable.items():
            self._set_blocked_reason(path, reason)
        self._unshareable = {*unshareable}

    def _signal_crash_point(self, phase: str) -> None:
        self.space.runtime.on_crash_point(f"file {phase}")

    def _record_file_state(
        self, path: str, text: Text, timestamp: float, blocked_reason: str = ""
    ) -> None:
        self.store.save_file_state(path, text, timestamp, blocked_reason)
        self._file_states[path] = FileState(text, timestamp, blocked_reason)

    # --- Saving ----------------------------------------------------------------------------------

    def _find_paths_ready_to_save(self, now: float, shared_paths: Sequence[str]) -> list[str]:
        """Return the files whose changes are ready to be saved."""
        paths_by_share: dict[str, list[str]] = {}
        for path, rows in list(self._pending.items()):
            shared_path = find_shared_root(path, shared_paths)
            if shared_path is None and rows[-1][1].text is None:
                self._discard_deletion(path)  # no longer shared, so its deletion stays local
            else:
                paths_by_share.setdefault(shared_path or path, []).append(path)
        ready = []
        for shared_path, paths in paths_by_share.items():
            ready += self._settle_share(shared_path, paths, now)
        return sorted(ready)

    def _settle_share(self, shared_path: str, changed: Sequence[str], now: float) -> list[str]:
        """Return which `changed` files of a share to save. Undo deletions that are accidents."""
        latest = {path: self._pending[path][-1][1] for path in changed}
        missing = [path for path in changed if latest[path].text is None]
        present = [path for path in changed if path not in missing]
        settled = [path for path in present if now - latest[path].at >= SAVE_DELAY_S]
        if len(settled) < len(present):
            self.is_unsettled = True
        if not missing:
            return settled
        missing_for_s = now - max(latest[path].at for path in missing)
        on_disk = {
            path: state.text
            for path, state in self._file_states.items()
            if state.text is not None and find_shared_root(path, (shared_path,))
        }
        if self._has_vanished(missing, on_disk):
            if missing_for_s < SAVE_DELAY_S:  # An editor may be replacing the file.
                self.is_unsettled = True
                return []  # Once saved, a new file would look as if it had survived.
            self._restore_files(shared_path, missing, now, is_whole=True)
            return settled
        if missing_for_s < DELETION_DELAY_S:
            return settled
        if len(missing) >= MASS_DELETION_MIN and len(missing) >= len(on_disk):
            self._restore_files(shared_path, missing, now, is_whole=False)
            return settled
        return settled + missing

    def _has_vanished(self, missing: Sequence[str], on_disk: Mapping[str, str]) -> bool:
        """Return whether nothing is left of what a share had, not even under another name."""
        for path, text in on_disk.items():
            # An agent that finds its notes gone begins a new file, which may have an old name.
            last_text = self.store.load_last_text(path)
            last_keys = FileVersion(0, last_text).line_keys
            if last_text == "" or last_keys & FileVersion(0, text).line_keys:
                return False
        lost_texts = [self.store.load_last_text(path) for path in missing]
        lost = {add_stamp(text) for text in lost_texts if text is not None}
        return bool(lost) and lost.isdisjoint(map(add_stamp, on_disk.values()))

    def _restore_files(
        self, shared_path: str, missing: Sequence[str], now: float, *, is_whole: bool
    ) -> None:
        """Forget that the `missing` files were deleted, so that they are written back."""
        message = format_restore_notice(shared_path, missing, is_whole=is_whole)
        with self.store.transaction():
            for path in missing:
                self._discard_deletion(path)
            self.store.add_notice(shared_path, now, message)
        self._restore_messages.append(message)
        self.is_unsettled = True

    def _discard_deletion(self, path: str) -> None:
        """Discard the readings in which a file is missing. Edits before them are still saved."""
        rows = self._pending[path]
        while rows and rows[-1][1].text is None:
            self.store.delete_disk_reading(rows.pop()[0])
        if not rows:
            del self._pending[path]

    def _append_changes_to_log(self, path: str, now: float) -> None:
        """Append a file's changes to the log. Repeating this after a crash adds nothing."""
        rows = self._pending[path]
        before = self._get_history(path)
        history = before[:]
        readings = [reading for _, reading in rows]
        stamps = load_stamp_history(self.space.refresh_view(), path)
        if stamps.may_hold_stamps:
            readings = [_split_off_stamp_of_reading(reading) for reading in readings]
        changes = list(
            infer_changes_and_extend_history(
                history, readings, is_stamped=stamps.is_stamped, is_default=stamps.is_default
            )
        )
        drafts = [
            self._build_save_draft(path, change) for change in changes if change.should_publish
        ]
        try:
            if any(drafts):
                self.space.append_all([draft for draft in drafts if draft], _AUTHOR)
        except WaggleError as error:
            self._set_blocked_reason(path, error.message)
            return
        self._signal_crash_point("appended")
        with self.store.transaction():
            self._histories[path] = self.store.update_history(path, before, history)
            self.store.delete_saved_disk_readings(path, rows[-1][0])
            latest_text = history[-1].text
            for change in changes:
                if stamps.is_stamped and change.kept:
                    self.store.add_kept_lines(path, now, (key[0] for key in change.kept))
                elif notice := format_change_notice(change, latest_text):
                    self.store.add_notice(path, now, notice)
            if latest_text != strip_secret_lines(latest_text, self._make_secret_finder(path)):
                self.store.add_notice(path, now, SECRETS_NOTICE)
        del self._pending[path]

    def _get_history(self, path: str) -> list[FileVersion]:
        """Return the versions that a file has had."""
        if path not in self._histories:
            self._histories[path] = self.store.load_history(path)
        return self._histories[path]

    def _build_save_draft(self, path: str, change: TextChange) -> Draft | None:
        find_secrets = self._make_secret_finder(path)
        base = strip_secret_lines(change.base, find_secrets)
        text = strip_secret_lines(change.text, find_secrets)
        if base == text:
            return None
        digest = sha256(repr((path, change.at, change.text)).encode()).hexdigest()
        make_save = partial(FileSave, guessed=number_guessed_lines(base, change.guessed))
        return build_edit_draft(self.space, make_save, path, (base, text), f"file-{digest[:32]}")

    def _make_secret_finder(self, path: str) -> SecretFinder:
        return partial(self.space.scan_for_secrets, place=path)

    def _set_blocked_reason(self, path: str, reason: str) -> None:
        state = self._file_states.get(path, FileState(None, 0, ""))
        if state.blocked_reason != reason:
            self._record_file_state(path, state.text, state.changed_at, reason)

    # --- Writing back ----------------------------------------------------------------------------

    def _load_wanted_texts(self, shared_paths: Sequence[str]) -> Mapping[str, WantedText]:
        """Return the text that each shared file should have, cached until the log changes."""
        db = self.space.refresh_view()
        # A text may arrive after the entry that names it, which changes the journal's git state.
        state = (
            self.space.view.get_data_version(),
            self.space.journal.get_change_token(),
            tuple(shared_paths),
        )
        if self._merged_cache[0] != state:
            paths = [path for path in list_saved_paths(db) if find_shared_root(path, shared_paths)]
            texts = {path: load_wanted_text(self.space, self.store, path) for path in paths}
            self._merged_cache = state, texts
        return self._merged_cache[1]

    def _write_back_if_idle(self, path: str, wanted: WantedText, now: float) -> None:
        """Write incoming changes to a file, unless someone is editing it."""
        state = self._file_states.get(path, FileState(None, 0, ""))
        local_text = state.text
        if local_text is None and wanted.merged is not None:
            local_text = self.store.load_last_text(path)  # The log lacks its secret lines.
        text = wanted.render_for_disk(local_text, self._make_secret_finder(path))
        if state.text == text or path in self._pending:
            return
        if now - state.changed_at < WRITE_BACK_DELAY_S:
            self.is_unsettled = True
            return
        if reason := self.reader.unshareable.get(path):
            self._set_blocked_reason(path, reason)
            return
        version = FileVersion(now, text, was_seen=False)
        is_only_stamp = False
        if wanted.stamps.may_hold_stamps:
            is_only_stamp = add_stamp(state.text) == add_stamp(text)
            body, stamp = split_off_stamp(text)
            version = structs.replace(version, text=body, stamp=stamp)
        try:
            self._swap_file(path, text, version, keep_time=is_only_stamp)
        except (OSError, UnshareableFileError) as error:
            self._set_blocked_reason(path, f"it cannot be written: {error}")

    def _swap_file(self, path: str, text: Text, version: FileVersion, *, keep_time: bool) -> None:
        """Swap a file with `text`, and record that as `version`.

        The swap is recorded first. After a crash, the record shows that waggle wrote the text and
        where the replaced file is.
        """
        now = version.at
        previous_text = self._file_states.get(path, FileState(None, 0, "")).text
        self._write_count += 1
        staged_name = f"{int(now * 1000)}-{os.getpid()}-{self._write_count}"
        replaced = ReplacedFile(staged_name, path, now, text)
        if text is not None:
            self.files.stage_text(path, text, replaced.name, keep_time=keep_time)
        self._signal_crash_point("prepared")
        with self.reader.lock:
            if self.reader.has_pending_reading(path):
                os.remove(os.path.join(self.files.staging_dir, replaced.name))
                return
            with self.store.transaction():
                self.store.save_replaced_file(replaced)
                history = self._get_history(path)
                new_history = [*history, version]
                history = self.store.update_history(path, history, new_history)
                self._histories[path] = history
            self._signal_crash_point("noted")
            if text is None:
                self.files.move_aside(path, replaced.name)
            else:
                self.files.swap_in_staged(path, replaced.name)
            self._signal_crash_point("exchanged")
            was_read = self.reader.record_write(path, text)
        with self.store.transaction():
            if was_read and len(history) > 1 and not history[-2].was_seen:
                new_history = [
                    *history[:-2],
                    structs.replace(history[-2], was_seen=True),
                    history[-1],
                ]
                self._histories[path] = self.store.update_history(path, history, new_history)
            self._record_file_state(path, text, now)
            self.store.save_replaced_file(ReplacedFile(staged_name, path, now, previous_text))
        self._signal_crash_point("written")
        self._scan_replaced_for_late_writes(now)

    def _scan_replaced_for_late_writes(self, now: float) -> None:
        """Read swapped-out files again, in case someone wrote to them at the last moment."""
        for replaced in self.store.list_replaced_files():
            full_path = os.path.join(self.files.staging_dir, replaced.name)
            try:
                text = read_text_file(full_path)
            except UnshareableFileError:
                text = replaced.text
            if text is not None and text != replaced.text:
                self._store_readings([(replaced.path, Reading(now, text))], from_replaced_file=True)
                self.store.save_replaced_file(ReplacedFile(replaced.name, replaced.path, now, text))
            elif text is None or now - replaced.since > REPLACED_FILE_RETENTION_S:
                self.store.forget_replaced_file(replaced.name)
                if text is not None:
                    os.remove(full_path)


def _split_off_stamp_of_reading(reading: Reading) -> Reading:
    text, stamp = split_off_stamp(reading.text)
    return structs.replace(reading, text=text, stamp=stamp)
