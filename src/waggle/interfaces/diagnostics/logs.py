"""Checks of the logs: uncommitted entries, refs, objects and clocks."""

from __future__ import annotations

import os
import sqlite3
from collections import Counter
from contextlib import closing, suppress

from waggle.base.git.locate import LOG_REF_PREFIX
from waggle.base.git.subprocess_git import MissingObjectError
from waggle.base.utils.clock import is_in_future, timestamp_to_millis
from waggle.base.utils.text import format_age, format_count
from waggle.core.log.format.device_labels import format_device, is_showing_names
from waggle.core.log.format.segment import ENTRIES_FILE
from waggle.core.log.storage.archive import ArchiveReader
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.log.storage.rewritten import read_local_copy
from waggle.core.log.storage.segments import InvalidSegmentError, SegmentReader
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.device_names import load_shown_names
from waggle.interfaces.diagnostics.findings import (
    DeviceState,
    Diagnoses,
    make_error,
    make_note,
    make_ok,
    make_warning,
)

EXCLUDE_WAGGLE_REFSPEC = "^refs/waggle*"
"""A negative refspec that makes git skip waggle's refs."""
MAX_SEGMENTS_CHECKED = 1000
"""How many of each log's newest segments are checked. `waggle verify` checks all."""


def check_log_size(device: DeviceState) -> Diagnoses:
    """Nothing has been recorded yet."""
    for space in device.spaces:
        entries = format_count(device.journal.get_head(space)[0], "entry")
        others = {tip[0] for tip in device.list_verified_log_tips(space)} - {device.journal.replica}
        logs = format_count(len(others), "other device")
        yield make_ok(
            "log-size",
            f"this device has recorded {entries} in space {space}, and has the logs of {logs}",
        )


def check_unsealed(device: DeviceState) -> Diagnoses:
    """Everything that waggle has recorded is committed to git."""
    journal = device.journal
    for space in device.spaces:
        for first, last, _, oid in journal.list_segments(space):
            if oid is None:
                message = (
                    f"space {space}: waggle was interrupted while it was committing entries "
                    f"{first}-{last} of its log to git"
                )
                yield make_note(
                    "planned", message, "Nothing was lost. To finish the commit, run `waggle sync`."
                )
        count, since = journal.get_uncommitted_count_and_oldest(space)
        if count:
            age = format_age(max(0, device.now_ms - timestamp_to_millis(since)))
            message = (
                f"waggle's log (space {space}) has {format_count(count, 'entry')} from the last "
                f"{age} not yet committed to git"
            )
            yield make_note(
                "unsealed",
                message,
                "This is normal: they are safe on disk, and `waggle sync` commits them.",
            )


def check_ref(device: DeviceState) -> Diagnoses:
    """The git refs under refs/waggle/ are intact."""
    for space in device.spaces:
        refs = device.objects.refs.list_refs(f"{LOG_REF_PREFIX}/{space}/")
        tips = device.list_verified_log_tips(space)
        archives = ArchiveReader(device.objects)
        archived = archives.read_local_logs(space)
        tip_counts = Counter(replica for replica, _, _ in tips)
        forked = {replica for replica, count in tip_counts.items() if count > 1}
        for replica in sorted(forked):
            message = (
                f"space {space}: the log of {_label_device(device, space, replica)} has forked. "
                "There are two different versions of it, as happens when a clone is copied and "
                "both copies are used"
            )
            hint = (
                "To see which of its entries waggle accepts, run `waggle members`. To see where "
                "the versions differ, run `waggle verify`."
            )
            yield make_warning("forked", message, hint)
        for replica, oid, _ in tips:
            if replica in forked or archived.get(replica) == oid:
                continue
            if not _has_only_filtered_copy(device, space, replica):  # see `check_objects`
                name = format_log_ref(space, replica)
                yield from _diagnose_ref(device, name, oid, refs.get(name))


def _label_device(device: DeviceState, space: str, replica: str) -> str:
    """Format `replica` with its name. The checks open no space, which could repair the store."""
    name = None
    if is_showing_names() and (path := device.find_view(space)):
        # `check_view` reports a view that cannot be read.
        with suppress(sqlite3.Error), closing(device.open_view(path)) as db:
            name = load_shown_names(ViewSnapshot(db, device.journal.replica)).get(replica)
    return format_device(replica, 12, name=name)


def _describe_owner(device: DeviceState, space: str, replica: str) -> str:
    if replica == device.journal.replica:
        return "this device"
    return _label_device(device, space, replica)


def _has_only_filtered_copy(device: DeviceState, space: str, replica: str) -> bool:
    """Return whether git has lost a log's signed commits, but has a copy with all its entries."""
    tip = device.journal.get_tips(space, replica)[0]
    if device.objects.is_object_readable(tip[0]):
        return False
    return bool(read_local_copy(SegmentReader(device.objects), (space, replica), tip))


def _diagnose_ref(device: DeviceState, name: str, tip: str, ref: str | None) -> Diagnoses:
    if ref == tip:
        return
    is_own = name.endswith(device.journal.replica)
    restore_hint = (
        "To restore it, run `waggle sync`." if is_own else "To fetch it again, run `waggle sync`."
    )
    if ref is None:
        broken = os.path.exists(os.path.join(device.common_dir, *name.split("/")))
        message = (
            f"{name}, the git ref of a device's log, is damaged: it does not contain an object id"
            if broken
            else f"{name} is missing"
        )
        yield make_error("ref", message, restore_hint)
    elif device.objects.is_ancestor(ref, tip):
        yield make_warning(
            "ref",
            f"{name}, the git ref of a device's log, was rewound from {tip[:12]} to the older "
            f"commit {ref[:12]}",
            restore_hint,
        )
    elif device.objects.is_ancestor(tip, ref):
        message = (
            f"{name}, the git ref of a device's log, has new commits that waggle has not verified "
            "yet"
        )
        yield make_note("ref", message, "To verify them, run `waggle sync`.")
    elif is_own and not SegmentReader(device.objects).is_signed(ref):
        yield make_error(
            "ref",
            f"{name}, the git ref of this device's log, points to {ref[:12]}, which is not a "
            "commit of this log",
            restore_hint,
        )
    else:
        message = (
            f"{name}, the git ref of a device's log, points to {ref[:12]}, which does not descend "
            f"from the last verified commit, {tip[:12]}"
        )
        yield make_error(
            "ref", message, "Run `waggle verify` to find out whether the log is damaged or forked."
        )


def check_mirror(device: DeviceState) -> Diagnoses:
    """`git fetch --prune` does not delete waggle's refs."""
    rows = device.git.run_text("config", "--get-regexp", r"^remote\..*\.fetch$", ok_statuses=(0, 1))
    specs = [row.partition(" ") for row in rows.splitlines()]
    protected = {name for name, _, spec in specs if spec == EXCLUDE_WAGGLE_REFSPEC}
    for name, _, spec in specs:
        if spec.removeprefix("+").startswith("refs/*:") and name not in protected:
            message = (
                "this clone is a mirror, so `git fetch --prune` deletes the git refs in which "
                "waggle keeps its logs"
            )
            hint = (
                f"Run `git config --add {name} '{EXCLUDE_WAGGLE_REFSPEC}'` to make git skip them."
            )
            yield make_warning("mirror", message, hint)


def check_objects(device: DeviceState) -> Diagnoses:
    """The git objects that hold waggle's logs are all present."""
    logs = SegmentReader(device.objects)
    for space in device.spaces:
        for replica, tip, _ in device.list_verified_log_tips(space):
            if _has_only_filtered_copy(device, space, replica):
                owner = _describe_owner(device, space, replica)
                message = (
                    f"space {space}: the git history of the log of {owner} was rewritten, so it "
                    "has lost its signatures. Its entries are intact"
                )
                if replica == device.journal.replica:
                    yield make_error(
                        "objects", message, "To sign the log again, run `waggle sync`."
                    )
                else:
                    hint = (
                        "New clones ignore that log until it is signed again. To sign it, run "
                        "`waggle sync` on that device."
                    )
                    yield make_warning("objects", message, hint)
                continue
            try:
                for count, (oid, _) in enumerate(logs.walk_backward(tip), start=1):
                    device.objects.read_file(oid, ENTRIES_FILE)
                    if count == MAX_SEGMENTS_CHECKED:
                        break
            except MissingObjectError as missing:
                owner = _describe_owner(device, space, replica)
                yield make_error(
                    "objects",
                    f"space {space}: part of the log of {owner} cannot be read, because git is "
                    f"missing object {missing}",
                    "Run `waggle sync` to fetch it from a remote, or `waggle sync PATH` to fetch "
                    "it from another device's clone.",
                )
            except InvalidSegmentError as invalid:
                owner = _describe_owner(device, space, replica)
                yield make_error(
                    "objects",
                    f"space {space}: the log of {owner} is damaged: {invalid}",
                    "Run `waggle verify`, then fetch the log again from an intact copy.",
                )


def check_clock(device: DeviceState) -> Diagnoses:
    """The system clock agrees with the recorded timestamps."""
    other_logs = future_logs = 0
    for space in device.spaces:
        at = device.journal.get_head(space)[2]
        ahead = timestamp_to_millis(at) - device.now_ms
        if is_in_future(at, device.now_ms):
            message = (
                f"space {space}: the last entry that this device recorded is dated "
                f"{format_age(ahead)} in the future, so its clock is wrong or was wrong"
            )
            hint = (
                "Check the clock. If it is correct now, run `waggle join`, which makes this clone "
                "continue as a new device with correct times."
            )
            yield make_warning("clock", message, hint)
        elif ahead > 0:
            message = (
                f"space {space}: this device's clock is {format_age(ahead)} behind the time of the "
                "last entry that it recorded"
            )
            yield make_note("clock", message, "No action is needed: entries stay in order.")
        for replica, tip, _ in device.list_verified_log_tips(space):
            if replica != device.journal.replica:
                other_logs += 1
                future_logs += is_in_future(
                    SegmentReader(device.objects).get_last_timestamp(tip), device.now_ms
                )
    if future_logs:
        hint = (
            "The clocks of those devices are ahead. waggle accepts each of their entries once its "
            "time is reached, so you only need to correct those clocks."
        )
        if future_logs == other_logs:
            hint = "Check this device's clock first: all other devices are ahead of it."
        yield make_warning(
            "future",
            f"{future_logs} of {format_count(other_logs, 'other device')} recorded entries that "
            "are dated in the future, which waggle ignores for now",
            hint,
        )
