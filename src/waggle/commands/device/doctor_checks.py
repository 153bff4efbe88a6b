"""The checks that `waggle doctor` runs.

A check's name is the code of its findings, and its docstring is printed when it finds no problem.
"""

from __future__ import annotations

import os
import re
import shutil
import sqlite3
import sys
from collections.abc import Iterator, Mapping
from contextlib import closing, suppress
from functools import cached_property
from glob import escape, glob
from tempfile import gettempdir
from typing import Literal
from urllib.parse import quote

from waggle.commands.context import get_worktrees_dir
from waggle.commands.device.init import UNSAFE_FILESYSTEMS, get_filesystem_type
from waggle.errors import WaggleError
from waggle.git.libgit2 import Objects
from waggle.git.locate import Repository
from waggle.git.private_refs import list_private_refs
from waggle.git.subprocess_git import Git, MissingObjectError
from waggle.log.segment import ENTRIES_FILE
from waggle.logstore.commit import LOG_REFS, format_log_ref
from waggle.logstore.segments import InvalidSegmentError, SegmentReader
from waggle.space import Runtime
from waggle.store import config, identity, quarantine
from waggle.store.journal import JOURNAL_FILE, Journal
from waggle.utils.clock import is_in_future, timestamp_to_millis
from waggle.utils.ids import compute_next_hash
from waggle.utils.model import Model
from waggle.utils.sqlite import is_unwritable_error
from waggle.utils.text import format_truncated_list
from waggle.view.fast_read import VIEW_DIR
from waggle.view.view import get_fold_progress

Severity = Literal["ok", "note", "warning", "error"]


class Diagnosis(Model, frozen=True, kw_only=True):
    """One finding: a stable code, a severity, a description and a safe next step.

    Invariant: `next_step` is empty if and only if the severity is `ok`.
    """

    code: str
    severity: Severity
    what: str
    next_step: str = ""


Diagnoses = Iterator[Diagnosis]


class DeviceState:
    """The repository and store that the checks inspect, opened lazily."""

    def __init__(
        self, repository: Repository, environ: Mapping[str, str], runtime: Runtime
    ) -> None:
        self.repository = repository
        self.common_dir = repository.common_dir
        self.store_dir = repository.store_dir
        self.environ = environ
        self.now_ms = runtime.now_ms()
        self.git = Git(repository.common_dir, environ=environ)
        self._journal: Journal | None = None

    @property
    def journal(self) -> Journal:
        if self._journal is None:
            try:
                self._journal = Journal(self.store_dir)
            except WaggleError as caught:
                if not is_unwritable_error(caught):
                    raise
                self._journal = Journal(self.store_dir, copy=True)
        return self._journal

    @cached_property
    def objects(self) -> Objects:
        return Objects(self.common_dir)

    @cached_property
    def spaces(self) -> list[str]:
        """The names of the spaces that have entries."""
        return self.journal.list_spaces()

    def list_tips(self, space: str) -> list[tuple[str, str, int]]:
        """Return (replica, newest segment, last seq) for every verified log."""
        logs = self.journal.get_all_tips(space)
        return [(replica, oid, seq) for replica in logs for oid, seq, _ in logs[replica]]

    def get_file_age_ms(self, path: str) -> int:
        """Return the time since the file at `path` was last modified."""
        return self.now_ms - int(os.stat(path).st_mtime * 1000)

    def close(self) -> None:
        if self._journal is not None:
            self._journal.close()


def make_ok(code: str, message: str) -> Diagnosis:
    """Return a finding that reports no problem."""
    return Diagnosis(code=code, severity="ok", what=message)


def make_note(code: str, message: str, next_step: str) -> Diagnosis:
    """Return an informational finding."""
    return Diagnosis(code=code, severity="note", what=message, next_step=next_step)


def make_warning(code: str, message: str, next_step: str) -> Diagnosis:
    """Return a finding for a problem that will cause harm if it is ignored."""
    return Diagnosis(code=code, severity="warning", what=message, next_step=next_step)


def make_error(code: str, message: str, next_step: str) -> Diagnosis:
    """Return a finding for something that is broken."""
    return Diagnosis(code=code, severity="error", what=message, next_step=next_step)


def format_age(ms: int) -> str:
    """Format a duration in milliseconds as days, hours, minutes or seconds."""
    seconds = ms // 1000
    for unit_seconds, unit in ((86_400, "days"), (3600, "hours"), (60, "minutes")):
        if seconds >= 2 * unit_seconds:
            return f"{seconds // unit_seconds} {unit}"
    return f"{seconds} seconds"


# --- machine -------------------------------------------------------------------------------------
# Checks of the machine: git, disk space and the file system.

DISK_BYTES_LOW = 512 * 1024 * 1024
DISK_BYTES_FULL = 64 * 1024 * 1024
GIT_VERSION_SSH_SIGNING = (2, 34)
"""The first git version that verifies SSH signatures."""
GIT_VERSION_FSYNC = (2, 36)
"""The first git version that can fsync loose objects and refs (`core.fsync`)."""


def check_git(device: DeviceState) -> Diagnoses:
    """Git is installed and recent enough."""
    text = device.git.run_text("--version")
    match = re.search(r"(\d+)\.(\d+)", text)
    version = (int(match[1]), int(match[2])) if match else (0, 0)
    if version < GIT_VERSION_SSH_SIGNING:
        message = f"{text} cannot verify SSH signatures or flush objects and refs to disk"
        yield make_error(
            "git", message, "Install git 2.36 or newer. waggle's own verification does not need it."
        )
    elif version < GIT_VERSION_FSYNC:
        message = (
            f"{text} does not flush loose objects and refs to disk, so a power failure may lose "
            "entries"
        )
        yield make_warning(
            "git",
            message,
            "Install git 2.36 or newer. The journal still protects the newest entries.",
        )


def check_ssh_keygen(device: DeviceState) -> Diagnoses:
    """Ssh-keygen is installed, so `git verify-commit` works."""
    if shutil.which("ssh-keygen", path=device.environ.get("PATH")) is None:
        message = "ssh-keygen is not installed, so `git verify-commit` cannot check logs"
        yield make_note(
            "ssh-keygen",
            message,
            "Install OpenSSH if you want that. `waggle verify` does not need it.",
        )


def check_filters(device: DeviceState) -> Diagnoses:
    """The project's git filters, such as git-lfs, are installed."""
    root = device.repository.work_tree
    if root is None:
        return
    git = Git(device.repository.git_dir, root, device.environ)
    arguments = ("config", "-z", "--get-regexp", r"^filter\..*\.(clean|smudge|process)$")
    rows = git.run(*arguments, ok_statuses=(0, 1)).decode(errors="surrogateescape").split("\0")
    programs = {"lfs": "git-lfs"}  # It may not be configured yet.
    for name, _, command in (row.partition("\n") for row in rows if row):
        programs[name.split(".", 1)[1].rpartition(".")[0]] = (command.split() or [""])[0]
    for name, program in programs.items():
        if program and shutil.which(program, path=device.environ.get("PATH")) is None:
            paths = git.run("ls-files", "-z", "--", f":(top,attr:filter={name})").split(b"\0")[:-1]
            if paths:
                examples = format_truncated_list([os.fsdecode(path) for path in paths], 3)
                message = (
                    f"{program} is not installed, but git needs it to read and write {examples}"
                )
                yield make_error(
                    "filters", message, f"Install {program}. Races cannot start without it."
                )


def check_medium(device: DeviceState) -> Diagnoses:
    """The file system is safe for SQLite's write-ahead log."""
    filesystem = get_filesystem_type(device.common_dir)
    if filesystem in UNSAFE_FILESYSTEMS:
        message = (
            f"{device.common_dir} is on {filesystem}, where SQLite's write-ahead log is unsafe"
        )
        yield make_error(
            "medium", message, "Use a clone on a local disk, and sync the logs through git."
        )


def check_shared_files(device: DeviceState) -> Diagnoses:
    """Shared files can be swapped atomically, so no write is lost."""
    from waggle.shared_files.disk import STAGING_DIR, supports_atomic_exchange
    from waggle.shared_files.known_versions import DB_FILE

    if not os.path.exists(os.path.join(device.store_dir, DB_FILE)):
        return
    if not supports_atomic_exchange(os.path.join(device.store_dir, STAGING_DIR)):
        message = (
            "this file system cannot swap files atomically, so an edit made while waggle writes "
            "a shared file may be lost"
        )
        yield make_note(
            "shared-files", message, "Keep the clone on a local disk. See `waggle files`."
        )


def check_disk(device: DeviceState) -> Diagnoses:
    """The disks that waggle writes to have enough free space."""
    locations = {
        "the repository": device.common_dir,
        "agent and test worktrees": get_worktrees_dir(device.environ),
    }
    with suppress(
        FileNotFoundError
    ):  # gettempdir() tries a write, and fails if all disks are full.
        locations["temporary files"] = gettempdir()
    seen = set()
    for label, path in locations.items():
        while not os.path.exists(path):
            path = os.path.dirname(path)  # noqa: PLW2901 - use the nearest existing parent
        disk = os.stat(path).st_dev
        if disk not in seen:
            yield from diagnose_free_space(
                shutil.disk_usage(path).free, f"the disk for {label} ({path})"
            )
        seen.add(disk)


def diagnose_free_space(free: int, disk: str) -> Diagnoses:
    """Yield a finding if `free` bytes on `disk` are too few."""
    message = f"only {free // 2**20} MiB free on {disk}"
    if free < DISK_BYTES_FULL:
        yield make_error("disk", message, "Free some space now. Completed writes are safe.")
    elif free < DISK_BYTES_LOW:
        yield make_warning("disk", message, "Free some space soon.")


# --- store ---------------------------------------------------------------------------------------
# Checks of the store: its settings, journal, key and view.


def check_format(device: DeviceState) -> Diagnoses:
    """Git and libgit2 can both open the repository."""
    kind = device.git.run_text("rev-parse", "--show-object-format")
    if kind != "sha1":
        message = f"the repository uses {kind} objects, but libgit2 supports only SHA-1"
        yield make_error("format", message, "Use a repository with SHA-1 objects, git's default.")
    else:
        _ = device.objects


def check_store(device: DeviceState) -> Diagnoses:
    """The waggle store exists."""
    if not os.path.exists(os.path.join(device.store_dir, JOURNAL_FILE)):
        message = f"{device.common_dir} has no waggle store"
        yield make_warning("store", message, "Run `waggle init` once in this repository.")
    elif not os.access(device.store_dir, os.W_OK):
        message = f"{device.store_dir} is not writable, so only read-only commands work"
        yield make_warning("store", message, "Make it writable for this user, or work in a clone.")


def check_config(device: DeviceState) -> Diagnoses:
    """The settings are valid."""
    unknown = config.load_config(device.store_dir).unknown
    if unknown:
        hint = "Check the spelling. The settings may also belong to a newer version of waggle."
        yield make_warning(
            "config", f"{config.CONFIG_FILE}: {config.format_unknown_settings(unknown)}", hint
        )


def check_journal(device: DeviceState) -> Diagnoses:
    """The journal is readable."""
    damage = device.journal.check_integrity()
    if damage is not None:
        yield make_error(
            "journal",
            f"{device.journal.path} is damaged: {damage}",
            "Back up .git/waggle, then report the problem. The journal may hold entries that are "
            "not in git yet.",
        )
    for space in device.spaces:
        for seq in _find_corrupt_entries(device, space):
            message = f"{space}: journal entry {seq} has changed since it was written"
            hint = "`waggle sync` restores it from git, or skips it and reports that."
            yield make_error("journal", message, hint)
    for path in identity.list_damaged_files(device.store_dir):
        message = f"a local entry was corrupted on disk; what remains of it is in {path}"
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
    """The device key is private and belongs to this store."""
    path = os.path.join(device.store_dir, identity.KEY_FILE)
    owner = identity.load_identity(device.store_dir)
    new_device_hint = "No action is needed: the next write continues as a new device."
    if owner is None:
        yield make_warning("key", f"the key file {path} is missing", new_device_hint)
        return
    mode = os.stat(path).st_mode & 0o777
    if sys.platform != "win32" and mode & 0o077:
        message = f"other users can read the key file {path} (mode {mode:03o})"
        yield make_warning(
            "key",
            message,
            f"Run `chmod 600 {path}`. If anyone may have read it, notify the operator.",
        )
    if owner.replica != device.journal.replica:
        message = "the key and the journal belong to different devices"
        yield make_warning("key", message, new_device_hint)
    elif not owner.matches_journal(device.journal.path):
        message = "this store is a copy: its key was created for another journal file"
        yield make_note("copied", message, new_device_hint)
    elif device.journal.is_rolled_back():
        message = (
            "this store was rolled back: git has entries from this device that the journal lacks"
        )
        yield make_note("copied", message, new_device_hint)


def check_held(device: DeviceState) -> Diagnoses:
    """No entries are quarantined."""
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
            f"{space}: entry {oid[:12]} is quarantined because it may contain a secret: "
            f"{locations}",
            "Publish again without the secret. If it is not a secret, the operator can run "
            f"`waggle release {oid[:12]}`.",
        )


def check_view(device: DeviceState) -> Diagnoses:
    """The view is readable."""
    for path in sorted(glob(os.path.join(escape(device.store_dir), VIEW_DIR, "*.db"))):
        space = os.path.basename(path).removesuffix(".db")
        head = device.journal.get_head(space)[0]
        try:
            # Only a URI can open the database read-only, without creating or repairing it.
            with closing(sqlite3.connect(f"file:{quote(path)}?mode=ro", uri=True)) as db:
                seq, skipped = get_fold_progress(db, device.journal.replica)
        except sqlite3.Error as caught:
            message = f"the view of {space} cannot be read: {caught}"
            yield make_note("view", message, "No action is needed: the next read rebuilds it.")
            continue
        if seq < head:
            message = f"the view of {space} includes {seq} of this device's {head} entries"
            yield make_note("view", message, "No action is needed: the next read adds the rest.")
        if skipped:
            message = (
                f"{space}: {skipped} entries are ignored because this version cannot read them"
            )
            hint = "No action is needed. `waggle verify` lists them with the reason."
            yield make_note("aside", message, hint)


# --- logs ----------------------------------------------------------------------------------------
# Checks of the logs: uncommitted entries, refs, objects and clocks.

EXCLUDE_WAGGLE_REFSPEC = "^refs/waggle*"
"""A negative refspec that makes git skip waggle's refs."""
MAX_SEGMENTS_CHECKED = 1000
"""How many of each log's newest segments are checked. `waggle verify` checks all."""


def check_unsealed(device: DeviceState) -> Diagnoses:
    """All entries are committed to git."""
    journal = device.journal
    for space in device.spaces:
        for first, last, _, oid in journal.list_segments(space):
            if oid is None:
                message = f"{space}: the commit of entries {first}-{last} was interrupted"
                yield make_note(
                    "planned", message, "`waggle sync` finishes it with identical content."
                )
        count, since = journal.count_uncommitted(space)
        if count:
            age = format_age(max(0, device.now_ms - timestamp_to_millis(since)))
            message = f"{space}: {count} entries are only in the journal, the oldest for {age}"
            yield make_note(
                "unsealed",
                message,
                "They are stored safely on this device. `waggle sync` commits them to git.",
            )


def check_ref(device: DeviceState) -> Diagnoses:
    """The log refs point to the verified commits."""
    for space in device.spaces:
        refs = device.objects.refs.list_refs(f"{LOG_REFS}/{space}/")
        tips = device.list_tips(space)
        forked = {replica for replica, _, _ in tips if [tip[0] for tip in tips].count(replica) > 1}
        for replica in sorted(forked):
            message = f"{space}: the log of {replica[:12]} has forked"
            hint = (
                "`waggle members` shows which entries are accepted, and `waggle verify` shows "
                "the proof."
            )
            yield make_warning("forked", message, hint)
        for replica, oid, _ in tips:
            if replica not in forked:
                name = format_log_ref(space, replica)
                yield from _diagnose_ref(device, name, oid, refs.get(name))


def _diagnose_ref(device: DeviceState, name: str, tip: str, ref: str | None) -> Diagnoses:
    if ref == tip:
        return
    is_own = name.endswith(device.journal.replica)
    restore_hint = "`waggle sync` restores it." if is_own else "`waggle sync` fetches it again."
    if ref is None:
        broken = os.path.exists(os.path.join(device.common_dir, *name.split("/")))
        message = f"{name} does not contain an object id" if broken else f"{name} is missing"
        yield make_error("ref", message, restore_hint)
    elif device.objects.is_ancestor(ref, tip):
        yield make_warning(
            "ref", f"{name} was rewound to {ref[:12]}, an ancestor of {tip[:12]}", restore_hint
        )
    elif device.objects.is_ancestor(tip, ref):
        message = f"{name} is ahead of the last verified commit"
        yield make_note("ref", message, "`waggle sync` verifies the new commits.")
    elif is_own and not SegmentReader(device.objects).is_signed(ref):
        yield make_error(
            "ref", f"{name} points to {ref[:12]}, which is not a commit of this log", restore_hint
        )
    else:
        message = f"{name} points to {ref[:12]}, which does not descend from {tip[:12]}"
        yield make_error(
            "ref", message, "Run `waggle verify` to find out whether the log is damaged or forked."
        )


def check_mirror(device: DeviceState) -> Diagnoses:
    """Git's own fetches do not touch the logs."""
    rows = device.git.run_text("config", "--get-regexp", r"^remote\..*\.fetch$", ok_statuses=(0, 1))
    specs = [row.partition(" ") for row in rows.splitlines()]
    protected = {name for name, _, spec in specs if spec == EXCLUDE_WAGGLE_REFSPEC}
    for name, _, spec in specs:
        if spec.removeprefix("+").startswith("refs/*:") and name not in protected:
            message = "this clone is a mirror, so `git fetch --prune` deletes its log refs"
            hint = (
                f"Run `git config --add {name} '{EXCLUDE_WAGGLE_REFSPEC}'` to make git skip them."
            )
            yield make_warning("mirror", message, hint)


def check_objects(device: DeviceState) -> Diagnoses:
    """The git objects of all logs are present."""
    logs = SegmentReader(device.objects)
    for space in device.spaces:
        for replica, tip, _ in device.list_tips(space):
            owner = "ours" if replica == device.journal.replica else replica[:12]
            try:
                for count, (oid, _) in enumerate(logs.walk_backward(tip), start=1):
                    device.objects.read_file(oid, ENTRIES_FILE)
                    if count == MAX_SEGMENTS_CHECKED:
                        break
            except MissingObjectError as missing:
                yield make_error(
                    "objects",
                    f"{space}: log ({owner}) is missing object {missing}",
                    "Run `waggle sync` to fetch it from a remote, or `waggle sync PATH` to fetch "
                    "it from another device's clone.",
                )
            except InvalidSegmentError as invalid:
                yield make_error(
                    "objects",
                    f"{space}: log ({owner}): {invalid}",
                    "Run `waggle verify`, then fetch the log again from an intact copy.",
                )


def check_clock(device: DeviceState) -> Diagnoses:
    """The clock is consistent with the logs."""
    other_logs = future_logs = 0
    for space in device.spaces:
        at = device.journal.get_head(space)[2]
        ahead = timestamp_to_millis(at) - device.now_ms
        if is_in_future(at, device.now_ms):
            message = f"{space}: this device's last entry is {format_age(ahead)} ahead of its clock"
            hint = (
                "Check the clock. If it is correct now, run `waggle join` to continue as a new "
                "device."
            )
            yield make_warning("clock", message, hint)
        elif ahead > 0:
            message = f"{space}: the clock is {format_age(ahead)} behind this device's last entry"
            yield make_note("clock", message, "No action is needed: entries stay in order.")
        for replica, tip, _ in device.list_tips(space):
            if replica != device.journal.replica:
                other_logs += 1
                future_logs += is_in_future(
                    SegmentReader(device.objects).get_last_timestamp(tip), device.now_ms
                )
    if future_logs:
        hint = (
            "Those devices' clocks are ahead. Their entries are accepted once that time is reached."
        )
        if future_logs == other_logs:
            hint = "Check this device's clock first: all other devices are ahead of it."
        yield make_warning(
            "future",
            f"{future_logs} of {other_logs} other logs have timestamps in the future",
            hint,
        )


# --- leftovers -----------------------------------------------------------------------------------
# Checks for stale locks, temporary files and worktrees.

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
                f"{path} is {format_age(age)} old: a git process was killed, or is still running",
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
        message = f"git's object directory has {count} temporary files ({size} bytes)"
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
