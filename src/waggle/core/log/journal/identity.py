"""The replica's identity: an Ed25519 key that is bound to the journal file it was created for.

A copied or restored store must not write as the original, because two writers would fork the log.
The key file therefore records the inode and birth time of journal.db. These change when the file is
copied, but not after a reboot, a remount or a new container on the same volume. Only the check is
on the hot path; creating and using keys imports `cryptography`.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.files import (
    fsync_directory,
    list_dir_if_present,
    read_file,
    write_private_file,
)
from waggle.base.utils.ids import compute_next_hash, derive_replica_id, is_hex, is_replica_id
from waggle.core.log.format.entry import SAW_LOGS_MAX
from waggle.core.log.format.line import encode_body, validate_name
from waggle.core.log.journal.journal import Journal, PendingLine

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey


_STATX_BTIME = 0x800
_AT_FDCWD = -100
# The layout of `struct statx`; see statx(2).
_STATX_BYTES = 256
_STATX_MASK_FIELD = slice(0, 4)
_STATX_BIRTH_SECONDS_FIELD = slice(80, 88)
_STATX_BIRTH_NANOS_FIELD = slice(88, 92)


def get_birth_time_ns(path: str) -> int:
    """Return a file's creation time in nanoseconds since 1970, or 0 if it is unavailable."""
    status = os.stat(path)
    if sys.platform != "linux":
        return int(getattr(status, "st_birthtime", 0) * 1_000_000_000)
    import ctypes

    statx = getattr(ctypes.CDLL(None), "statx", None)
    buffer = ctypes.create_string_buffer(_STATX_BYTES)
    if statx is None or statx(_AT_FDCWD, os.fsencode(path), 0, _STATX_BTIME, buffer):
        return 0
    raw = buffer.raw
    if not int.from_bytes(raw[_STATX_MASK_FIELD], sys.byteorder) & _STATX_BTIME:
        return 0
    seconds = int.from_bytes(raw[_STATX_BIRTH_SECONDS_FIELD], sys.byteorder, signed=True)
    nanos = int.from_bytes(raw[_STATX_BIRTH_NANOS_FIELD], sys.byteorder)
    return seconds * 1_000_000_000 + nanos


class Identity:
    """A replica id, its secret 32-byte seed, and the journal file that it is bound to."""

    __slots__ = ("birth_time_ns", "inode", "replica", "seed")

    def __init__(self, *, replica: str, seed: bytes, inode: int, birth_time_ns: int) -> None:
        self.replica = replica
        self.seed = seed
        self.inode = inode
        self.birth_time_ns = birth_time_ns

    def matches_journal(self, journal_path: str) -> bool:
        """Return whether this key was created for this particular journal file."""
        if os.stat(journal_path).st_ino != self.inode:
            return False
        actual_birth_ns = get_birth_time_ns(journal_path)
        if actual_birth_ns == 0 or self.birth_time_ns == 0:
            return True  # without birth times, only the inode can be compared
        return actual_birth_ns == self.birth_time_ns

    def get_private_key(self) -> Ed25519PrivateKey:
        """Return the key that signs log segments."""
        return derive_private_key(self.seed)


def derive_private_key(seed: bytes) -> Ed25519PrivateKey:
    """Return the private key for a 32-byte seed."""
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

    return Ed25519PrivateKey.from_private_bytes(seed)


def create_identity(seed: bytes, journal_path: str) -> Identity:
    """Create an identity from a new random seed and bind it to the journal."""
    public_key = derive_private_key(seed).public_key().public_bytes_raw()
    return Identity(
        replica=derive_replica_id(public_key),
        seed=seed,
        inode=os.stat(journal_path).st_ino,
        birth_time_ns=get_birth_time_ns(journal_path),
    )


def save_identity(
    store_dir: str, identity: Identity, file: local_files.LocalFile = local_files.KEY
) -> None:
    """Write the key file, or a pending one in another `file`."""
    fields = {
        "replica": identity.replica,
        "seed": identity.seed.hex(),
        "inode": identity.inode,
        "born": identity.birth_time_ns,
    }
    write_private_file(file.get_path(store_dir), json.dumps(fields, indent=1) + "\n")


def load_identity(store_dir: str) -> Identity | None:
    """Read the key file. Return None if it is missing, and raise `damaged` if it is invalid."""
    path = local_files.KEY.get_path(store_dir)
    try:
        fields = json.loads(read_file(path))
        seed = fields["seed"]
        if not (is_replica_id(fields["replica"]) and is_hex(seed, 64)):
            raise ValueError("not a key")
        return Identity(
            replica=fields["replica"],
            seed=bytes.fromhex(seed),
            inode=int(fields["inode"]),
            birth_time_ns=int(fields["born"]),
        )
    except FileNotFoundError:
        return None
    except PermissionError as error:
        raise WaggleError(
            "environment",
            f"cannot read the key file {path}: {error.strerror}",
            "Run waggle as the user who ran `waggle init`, or use your own clone.",
        ) from error
    except (ValueError, KeyError, TypeError) as error:
        raise WaggleError(
            "damaged",
            f"this device cannot sign what it records, because its key file {path} does not "
            "contain a valid key",
            "Move that file aside and run `waggle init`. This clone then continues as a new "
            "device.",
        ) from error


# --- switching a store to a new replica ----------------------------------------------------------
# Two writers would fork a log, so a copied store never writes with the original key. A log is also
# abandoned if its clock ran ahead or if the disk corrupted a line that no other device has, because
# no later entry could be verified. Uncommitted entries are appended again under the new replica
# with `was: <old id>`, and references are resolved through `was` (view/updater.py).


def load_current_identity(store_dir: str, journal: Journal) -> Identity | None:
    """Return the identity that may write to `journal`, or None if a new one is needed."""
    _finish_key_rotation(store_dir, journal)
    owner = load_identity(store_dir)
    if owner is None or owner.replica != journal.replica or not owner.matches_journal(journal.path):
        return None
    if journal.is_rolled_back():
        return None
    return owner


def _finish_key_rotation(store_dir: str, journal: Journal) -> None:
    """Install the pending key if the journal has already switched to its replica."""
    pending_path = local_files.NEXT_KEY.get_path(store_dir)
    # There may be no pending key, or another process has just installed it. Readers of the key do
    # not take the lock.
    with suppress(FileNotFoundError):
        if json.loads(read_file(pending_path))["replica"] == journal.replica:
            os.replace(pending_path, local_files.KEY.get_path(store_dir))
            fsync_directory(store_dir)


def rotate_identity(
    store_dir: str,
    journal: Journal,
    entropy: Callable[[int], bytes],
    wall_ms: int,
    reclaimed: Mapping[str, Sequence[PendingLine]] | None = None,
) -> Identity:
    """Create a new replica and make it the store's writer. The caller must hold the commit lock.

    `reclaimed` has, by space, the entries that exist only in this store's segments
    (storage/segments.py). This is crash-safe: the new key is stored under another name until the
    journal has switched.
    """
    new_identity = create_identity(entropy(32), journal.path)
    save_identity(store_dir, new_identity, local_files.NEXT_KEY)
    committed = reclaimed or {}
    with journal.transaction():
        pending_by_space = {}
        for space in journal.list_spaces():
            uncommitted = _salvage_uncommitted_entries(store_dir, journal, space)
            pending_by_space[space] = [*committed.get(space, ()), *uncommitted]
            # The copies of the later entries show which of those this store has written.
            kept = journal.get_own_committed_seq(space) - len(committed.get(space, ()))
            if kept or pending_by_space[space]:
                journal.record_former_end(space, kept)
        journal.switch_replica(new_identity.replica, pending_by_space, wall_ms)
    journal.reload_replica()
    _finish_key_rotation(store_dir, journal)
    return new_identity


def _salvage_uncommitted_entries(store_dir: str, journal: Journal, space: str) -> list[PendingLine]:
    """Return the uncommitted entries, ready to be appended again, and set corrupt ones aside."""
    pending = []
    rows = journal.read_entries(space, journal.get_own_committed_seq(space))
    if not rows:
        return []
    previous_id = journal.get_previous_id(space, rows[0][0])
    for index, (seq, stored_id, line) in enumerate(rows):
        entry_id = stored_id
        if previous_id:
            entry_id = compute_next_hash(previous_id, line)
        following = rows[index + 1 : index + 2]
        if entry_id != stored_id and not _is_referenced_by_next_line(entry_id, following):
            _save_damaged_line(store_dir, f"{space}-{journal.replica}-{seq}", line)
            journal.delete_idempotency_key(space, stored_id)
            previous_id = stored_id
            continue
        previous_id = entry_id
        files = {path: data for _, path, data in journal.get_attached_files(space, seq, seq)}
        commits = journal.get_attached_commits(space, seq, seq)
        pending.append(
            PendingLine(
                encode_reappended_body(journal.replica, entry_id, line),
                content=files,
                commits=commits,
            )
        )
    return pending


def _is_referenced_by_next_line(entry_id: str, following: Sequence[tuple[int, str, bytes]]) -> bool:
    """Return whether the next line builds on `entry_id`, so that only the stored id is corrupt."""
    return any(compute_next_hash(entry_id, line) == stored_id for _, stored_id, line in following)


def _save_damaged_line(store_dir: str, name: str, line: bytes) -> None:
    directory = local_files.DAMAGED_LINES.get_path(store_dir)
    os.makedirs(directory, exist_ok=True)
    write_private_file(os.path.join(directory, name), line.decode(errors="backslashreplace") + "\n")


def list_damaged_files(store_dir: str) -> list[str]:
    """Return the files with remains of corrupt lines. They stay until the user removes them."""
    directory = local_files.DAMAGED_LINES.get_path(store_dir)
    return [os.path.join(directory, name) for name in sorted(list_dir_if_present(directory))]


def encode_reappended_body(replica: str, entry_id: str, line: bytes) -> bytes:
    """Return the body for appending an entry of `replica` again, with its original id as `was`."""
    fields = json.loads(line)
    was = fields.pop("was", entry_id)
    fields.pop("key", None)  # in `keyed`, the key still refers to the original entry
    at = fields.pop("at")
    if "saw" in fields:  # other decisions know this one by its place, and may outlast that log
        places = [*fields.get("was_at", ()), (replica, at)]
        fields["was_at"] = places[-SAW_LOGS_MAX:]
    return encode_body(fields.pop("kind"), fields.pop("by"), fields, was=was)


# --- the acting agent: from the command line, the environment or the user name -------------------

RACE_AGENT_NAME = "waggle-race"
"""The reserved name under which races record test results (testrunner/runs/runner.py)."""


def is_race_agent(environ: Mapping[str, str]) -> bool:
    """Return whether this process is running on behalf of an agent in a race."""
    return "WAGGLE_RUN" in environ


def get_default_agent_name(environ: Mapping[str, str]) -> str:
    """Return the name to act under when none is given."""
    return environ.get("WAGGLE_AGENT") or get_user_name(environ)


def get_user_name(environ: Mapping[str, str]) -> str:
    """Return the name under which the person acts."""
    for name in ("USER", "USERNAME", "LOGNAME"):
        if environ.get(name):
            return environ[name]
    try:
        import pwd

        return pwd.getpwuid(os.getuid()).pw_name
    except ImportError, KeyError:
        return "someone"  # a user id without a name, as in containers, or Windows


def resolve_agent_fields(
    environ: Mapping[str, str],
    name: str | None = None,
    model: str | None = None,
    vendor: str | None = None,
    session: str | None = None,
) -> dict[str, str]:
    """Return the acting agent's fields. Raise `invalid` if a name is malformed or reserved."""
    labeled_values = {
        "name": ("agent name", name or get_default_agent_name(environ)),
        "session": ("session", session or environ.get("WAGGLE_SESSION")),
        "model": ("model", model or environ.get("WAGGLE_MODEL")),
        "vendor": ("vendor", vendor or environ.get("WAGGLE_VENDOR")),
    }
    fields = {
        field: validate_name(label, value)
        for field, (label, value) in labeled_values.items()
        if value
    }
    if fields["name"] == RACE_AGENT_NAME:
        raise WaggleError(
            "invalid",
            f"the name {RACE_AGENT_NAME!r} is reserved for races",
            "Choose a different name.",
        )
    return fields
