"""Checks of the store: its settings, journal, key and view."""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Iterator
from contextlib import closing, suppress

from waggle.base.git.locate import describe_missing_store
from waggle.base.git.private_refs import list_private_refs
from waggle.base.git.subprocess_git import MissingObjectError
from waggle.base.utils import local_files
from waggle.base.utils.ids import compute_next_hash
from waggle.base.utils.text import format_count
from waggle.core.log.journal import config, identity, quarantine
from waggle.core.log.storage.segments import InvalidSegmentError, SegmentReader
from waggle.core.log.view.files import list_views_by_space
from waggle.core.log.view.view import get_folded_seq_and_faulty_count
from waggle.interfaces.diagnostics.findings import (
    DeviceState,
    Diagnoses,
    make_error,
    make_note,
    make_warning,
)
from waggle.workqueue.integration.work_settings import load_settings


def check_format(device: DeviceState) -> Diagnoses:
    """Git and libgit2 can both open the repository."""
    kind = device.git.run_text("rev-parse", "--show-object-format")
    if kind != "sha1":
        message = (
            f"waggle cannot use this repository, because it has {kind} objects, and waggle's git "
            "library (libgit2) supports only SHA-1"
        )
        yield make_error("format", message, "Use a repository with SHA-1 objects, git's default.")
    else:
        _ = device.objects


def check_store(device: DeviceState) -> Diagnoses:
    """Waggle is initialized in this repository."""
    if not local_files.JOURNAL.exists(device.store_dir):
        message = f"waggle has not been set up in {device.common_dir}"
        yield make_warning("store", message, describe_missing_store(device.common_dir))
    elif not os.access(device.store_dir, os.W_OK):
        message = f"{device.store_dir} is not writable, so only read-only commands work"
        yield make_warning("store", message, "Make it writable for this user, or work in a clone.")


def check_config(device: DeviceState) -> Diagnoses:
    """This device's settings in .git/waggle/config.toml are valid."""
    load_settings(device.store_dir)  # raises an error if the queue's are damaged
    unknown = config.load_config(device.store_dir).ignored
    if unknown:
        hint = "The file is .git/waggle/config.toml. Its other settings still apply."
        yield make_warning(
            "config", f"config.toml: {config.format_unknown_settings(unknown)}", hint
        )


def check_journal(device: DeviceState) -> Diagnoses:
    """The local log database is intact."""
    damage = device.journal.find_integrity_problem()
    if damage is not None:
        yield make_error(
            "journal",
            f"{device.journal.path} is damaged: {damage}",
            "Back up .git/waggle, and then report the problem. Do not delete the file, because "
            "it may have entries that are not in git yet.",
        )
    for space in device.spaces:
        for seq in _find_corrupt_entries(device, space):
            message = (
                f"space {space}: entry {seq} in waggle's local database is damaged. It has changed "
                "since it was written"
            )
            hint = (
                "Run `waggle sync`. It restores the entry from git if it can, and otherwise skips "
                "the entry and tells you."
            )
            yield make_error("journal", message, hint)
    for path in identity.list_damaged_files(device.store_dir):
        message = (
            "an entry that this device recorded was corrupted on disk, so waggle skipped it. "
            f"What remains of it is in {path}"
        )
        hint = "Check the disk, repeat the command that wrote the entry, then move that file away."
        yield make_warning("journal", message, hint)


def _find_corrupt_entries(device: DeviceState, space: str) -> Iterator[int]:
    """Yield the seq of each local entry that does not match its stored running hash."""
    journal = device.journal
    rows = journal.read_entries(space, 0)
    previous_hash = journal.get_previous_id(space, rows[0][0]) if rows else None
    parent = next((segment[2] for segment in journal.list_segments(space)), None)
    if previous_hash is None and parent is not None:
        with suppress(InvalidSegmentError, MissingObjectError):  # `check_objects` reports these.
            previous_hash = next(SegmentReader(device.objects).walk_backward(parent))[1].hash
    for seq, entry_hash, line in rows:
        if previous_hash is not None and compute_next_hash(previous_hash, line) != entry_hash:
            yield seq
        previous_hash = entry_hash


def check_key(device: DeviceState) -> Diagnoses:
    """This device's signing key is readable only by you."""
    path = local_files.KEY.get_path(device.store_dir)
    owner = identity.load_identity(device.store_dir)
    new_device_hint = (
        "You do not need to do anything. The next time waggle records something, this clone "
        "continues as a new device, with a new key."
    )
    if owner is None:
        yield make_warning("key", f"the key file {path} is missing", new_device_hint)
        return
    mode = os.stat(path).st_mode & 0o777
    if mode & 0o077:
        message = f"other users can read the key file {path} (mode {mode:03o})"
        yield make_warning(
            "key",
            message,
            f"Run `chmod 600 {path}`. Whoever has read the key can act as this device, so if "
            "anyone may have, tell the person who decides which devices are trusted.",
        )
    if owner.replica != device.journal.replica:
        message = "this clone's signing key belongs to another device than its local database does"
        yield make_warning("key", message, new_device_hint)
    elif not owner.matches_journal(device.journal.path):
        message = (
            "this clone's .git/waggle is a copy of another one, so it cannot go on as the same "
            "device"
        )
        yield make_note("copied", message, new_device_hint)
    elif device.journal.is_rolled_back():
        message = (
            "this clone's .git/waggle is older than its log in git, as happens when it is "
            "restored from a backup"
        )
        yield make_note("copied", message, new_device_hint)


def check_held(device: DeviceState) -> Diagnoses:
    """Nothing is quarantined as a possible secret."""
    for name in sorted(list_private_refs(device.objects.refs, "held")):
        _, space, oid = name.split(",")
        draft = next(
            item.draft
            for item in quarantine.list_quarantined(device.objects, space)
            if item.id == oid
        )
        locations = ", ".join(
            f"{finding.place}:{finding.line} ({finding.rule})" for finding in draft.findings[:3]
        )
        yield make_warning(
            "held",
            f"space {space}: entry {oid[:12]} is not recorded or synced, because it may contain a "
            f"secret: {locations}",
            "If it is a secret, repeat the command without it. If it is not, a person can let "
            f"the entry through with `waggle release {oid[:12]}`.",
        )


def check_view(device: DeviceState) -> Diagnoses:
    """The cached index of tasks and candidates is readable."""
    for space in list_views_by_space(device.store_dir):
        path = device.find_view(space)
        if path is None:
            continue
        head = device.journal.get_head(space)[0]
        try:
            with closing(device.open_view(path)) as db:
                seq, skipped = get_folded_seq_and_faulty_count(db, device.journal.replica)
        except sqlite3.Error as caught:
            message = f"waggle's cached index of space {space} cannot be read: {caught}"
            yield make_note("view", message, "No action is needed: the next command rebuilds it.")
            continue
        if seq < head:
            message = (
                f"waggle's cached index of space {space} includes only {seq} of this device's "
                f"{head} entries"
            )
            yield make_note("view", message, "No action is needed: the next command adds the rest.")
        if skipped:
            message = (
                f"space {space}: waggle ignores {format_count(skipped, 'entry')} in its logs that "
                "this version cannot read"
            )
            hint = "No action is needed. To list them with the reason, run `waggle verify`."
            yield make_note("aside", message, hint)
