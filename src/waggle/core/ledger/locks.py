"""Locks shared by all devices, with a fencing token that increases with each holder.

A lock is a lease, because a holder may never come back (Gray and Cheriton, "Leases", SOSP 1989). A
device that sleeps past its lease does not know that it lost the lock, so the protected system must
reject lower fencing tokens (Kleppmann, "How to do distributed locking", 2016). The token is never
lower than the current time, so it increases even after a ledger is restored from a backup.
"""

from __future__ import annotations

import os
from contextlib import suppress
from hashlib import blake2b

import msgspec
from msgspec import Struct

from waggle.base.errors import NotRunError, WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.parsing import decode_json
from waggle.core.ledger.base import Ledger, WriteConflictError, to_not_run_error, validate_name
from waggle.core.ledger.effects import CLOCK_SKEW_MS
from waggle.core.ledger.once import acquire_file_lock, revoke_file_lock
from waggle.core.log.format.device_labels import label_writer
from waggle.core.log.space import LocalSpace

PREFIX = "lock/"
NOTE_BYTES_MAX = 40
"""Enough for two turn ids."""
LEASE_S = 1800
RENEW_RETRY_FRACTION = 0.1
"""The fraction of a lease after which an unanswered renewal is retried."""
LEASE_S_MAX = 7 * 24 * 3600


class LockHeldError(NotRunError):
    """Someone else holds a lock."""

    holder = ""
    """That holder, as it is shown to people."""


class Lease(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The ledger's record of a lock."""

    fence: int
    turn: str = ""
    """A random id for each acquisition. Empty if the lock is free."""
    holder: str = ""
    """The holder, as `replica/agent`."""
    until_ms: int = 0
    ended: str = ""
    """For a task lock, the entry in which its last holder marked the task as done."""

    def is_held(self, now_ms: int) -> bool:
        """Return whether the lock may still be held, allowing for clock skew."""
        return bool(self.turn) and now_ms < self.until_ms + CLOCK_SKEW_MS


UNREADABLE_LEASE = Lease(fence=0, turn="unreadable", holder="nobody/unknown", until_ms=2**62)
"""Stands for a record that is invalid or from a later version, and so may be anyone's."""


def decode_lease(value: bytes | None) -> Lease | None:
    """Decode a ledger value as a lease, or return None if it is absent."""
    if value is None:
        return None
    try:
        return decode_json(value, Lease)
    except msgspec.DecodeError:
        return UNREADABLE_LEASE


def is_own_lease(current: Lease | None, saved_turns: str) -> bool:
    """Return whether this store holds the lease. `saved_turns` comes from `format_saved_turns`.

    The holder's name is not enough, because a copied disk has the same name until a sync detects
    the copy.
    """
    return current is not None and bool(current.turn) and current.turn in saved_turns


def format_saved_turns(lease: Lease, current: Lease | None, saved_turns: str) -> str:
    """Return the turn ids to save before acquiring: the new one, and ours that may remain."""
    previous_turn = ""
    if current is not None and is_own_lease(current, saved_turns):
        previous_turn = current.turn
    return f"{lease.turn} {previous_turn}"


def create_next_lease(
    space: LocalSpace, current: Lease | None, holder: str, lease_s: float
) -> Lease:
    """Return the lease for a new acquisition, with a higher fencing token."""
    now_ms = space.runtime.now_ms()
    lowest_fence = current.fence + 1 if current else 0
    return Lease(
        fence=max(now_ms, lowest_fence),
        turn=space.runtime.entropy(8).hex(),
        holder=holder,
        until_ms=now_ms + int(lease_s * 1000),
    )


class Lock:
    """One holder's handle on a lock."""

    def __init__(self, space: LocalSpace, ledger: Ledger, name: str, holder: str) -> None:
        self.name = validate_name(name)
        self.lock_fd: int | None = None
        """A process that inherits it keeps the lock on this device if this one is killed."""
        self.was_kept = True
        """After `release`, whether it is certain that nobody else has had the lock meanwhile."""
        self._space = space
        self._ledger = ledger
        self._holder = f"{space.replica}/{holder}"
        self._lease: Lease | None = None

    def acquire(self, lease_s: float, wait_s: float = 0.0) -> int:
        """Acquire the lock and return its fencing token, or raise `not_run` after `wait_s`.

        If the same holder already has the lock, it can acquire it again only after its earlier
        processes have exited.
        """
        deadline_ms = self._space.runtime.now_ms() + int(wait_s * 1000)
        value = self._ledger.guess_value(PREFIX + self.name)
        is_fresh = False
        while True:
            current = decode_lease(value)
            now_ms = self._space.runtime.now_ms()
            if self._try_lock_locally(current, now_ms):
                lease = create_next_lease(self._space, current, self._holder, lease_s)
                self._write_saved_turns(
                    format_saved_turns(lease, current, self._read_saved_turns())
                )
                try:
                    self._ledger.put(PREFIX + self.name, msgspec.json.encode(lease), value)
                except WriteConflictError as conflict:
                    self._unlock_locally()
                    value = conflict.current
                    is_fresh = True
                    continue
                except WaggleError as error:
                    self._unlock_locally()
                    raise to_not_run_error(error) from error
                self._lease = lease
                return lease.fence
            if current is UNREADABLE_LEASE and is_fresh:
                raise WaggleError(
                    "not_run",
                    f"the lock {self.name} counts as held, because this version of waggle cannot "
                    "read its record; nothing was run",
                    "Upgrade waggle. If that does not help, give the lock another name everywhere.",
                )
            remaining_s = (deadline_ms - now_ms) / 1000
            if remaining_s <= 0 and is_fresh:
                holder = "another process on this device"
                if current and current.turn:
                    holder = label_writer(current.holder)
                held = LockHeldError(
                    "not_run",
                    f"{holder} holds the lock {self.name}; nothing was run",
                    "Try again later, or add `--wait S` to wait up to S seconds for the lock.",
                )
                held.holder = holder
                raise held
            if is_fresh:
                self._space.runtime.sleep_s(min(self._ledger.poll_interval_s, remaining_s))
            value = self._ledger.fetch_value(PREFIX + self.name)
            is_fresh = True

    def _try_lock_locally(self, current: Lease | None, now_ms: int) -> bool:
        """Take this device's file lock if the lock is free everywhere, and return whether it is."""
        if self.lock_fd is None:
            name = blake2b(self.name.encode(), digest_size=12).hexdigest()
            path = local_files.HELD_LOCK.get_path(self._space.store_dir, self._space.name, name)
            os.makedirs(os.path.dirname(path), mode=0o700, exist_ok=True)
            self.lock_fd = acquire_file_lock(path)
        if self.lock_fd is None:
            return False
        if (
            current is None
            or is_own_lease(current, self._read_saved_turns())
            or not current.is_held(now_ms)
        ):
            return True
        self._unlock_locally()
        return False

    def _read_saved_turns(self) -> str:
        assert self.lock_fd is not None  # noqa: S101 - only the holder writes the file
        return os.pread(self.lock_fd, NOTE_BYTES_MAX, 0).decode()

    def _write_saved_turns(self, text: str) -> None:
        assert self.lock_fd is not None  # noqa: S101 - only the holder writes the file
        os.pwrite(self.lock_fd, text.ljust(NOTE_BYTES_MAX).encode(), 0)

    def renew(self, lease_s: float) -> float:
        """Extend the lease and return the number of seconds until the next renewal.

        If the ledger does not respond, the interval is short, and the ledger's error is raised once
        the lease has nearly expired. Raises `undecided` if another holder has the lock.
        """
        assert self._lease is not None  # noqa: S101 - the lock was acquired
        now_ms = self._space.runtime.now_ms()
        lease = msgspec.structs.replace(self._lease, until_ms=now_ms + int(lease_s * 1000))
        try:
            is_still_held = self._replace_lease_if_held(lease)
        except WaggleError:
            if self._lease.until_ms - now_ms <= lease_s * 1000 * RENEW_RETRY_FRACTION:
                raise
            return lease_s * RENEW_RETRY_FRACTION
        if not is_still_held:
            raise WaggleError(
                "undecided",
                f"the lock {self.name} was lost to another "
                f"holder{self._describe_clock_skew(now_ms)}",
                "Check whether both holders did their work at the same time, and then acquire the "
                "lock again. A system that checks the fencing token, which increases with each "
                "holder, rejects your further changes.",
            )
        self._lease = lease
        return lease_s / 2

    def _describe_clock_skew(self, now_ms: int) -> str:
        """Describe any clock difference that the new holder's fencing token reveals."""
        current = decode_lease(self._ledger.get(PREFIX + self.name))
        if current is None:
            return ""
        ahead_ms = current.fence - now_ms
        if ahead_ms <= CLOCK_SKEW_MS:
            return ""
        ahead = f"{ahead_ms // 60_000} minutes ahead of this device's"
        return f": the lease had expired according to a clock {ahead}"

    def leave_to_children(self) -> None:
        """Let the processes that inherited `lock_fd` keep the lock here, even after `release`."""
        self._unlock_locally()

    def release(self) -> None:
        """Release the lock, although processes that inherited it may live on."""
        if self._lease is not None:
            self.was_kept = self._space.runtime.now_ms() < self._lease.until_ms
            # If this fails, the lease expires by itself.
            with suppress(WaggleError), self._ledger.use_short_timeout():
                self.was_kept = self._replace_lease_if_held(Lease(fence=self._lease.fence))
            self._lease = None
        if self.lock_fd is not None:
            revoke_file_lock(self.lock_fd)
        self._unlock_locally()

    def _replace_lease_if_held(self, lease: Lease) -> bool:
        """Replace our lease if we still hold it, even after a renewal got no response."""
        assert self._lease is not None  # noqa: S101 - the lock was acquired
        current: Lease | None = self._lease
        while current is not None and current.turn == self._lease.turn:
            expected = msgspec.json.encode(current)
            try:
                self._ledger.put(PREFIX + self.name, msgspec.json.encode(lease), expected)
            except WriteConflictError as conflict:
                current = decode_lease(conflict.current)
            else:
                return True
        return False

    def _unlock_locally(self) -> None:
        if self.lock_fd is not None:
            os.close(self.lock_fd)
            self.lock_fd = None
