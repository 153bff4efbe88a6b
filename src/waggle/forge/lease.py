"""The lease that lets one device at a time write to the forge.

It is a lock in a git ledger of its own, which is created on first use. Unlike the ledger for
effects, it holds nothing that must survive, so it is repaired without asking.
"""

from __future__ import annotations

from waggle.base.errors import BusyError, WaggleError
from waggle.base.git.remote import Remote, get_remote_url
from waggle.core.ledger.git_backend import GitLedger
from waggle.core.ledger.locks import Lock, LockHeldError
from waggle.core.log.space import LocalSpace
from waggle.core.sync.rate_limit import compute_sync_interval_s
from waggle.forge.round import FORGE_AGENT

LEASE_S = 120
"""Other devices also allow for clock skew before they take over an expired lease."""
UNKNOWN_HOLDER = "a device with another version of waggle"
"""Stands for the holder of a lease whose record this version cannot read."""
_NAME = "forge"


class LeaseLostError(BusyError):
    """Another device has taken over, or soon may, so the round must write nothing more."""


class ForgeLease:
    """One process's handle on the lease. A restarted device takes over its own lease."""

    def __init__(self, space: LocalSpace, remote: Remote) -> None:
        url = get_remote_url(space.objects.git, remote)
        self._ledger = GitLedger(
            space,
            remote,
            _NAME,
            accepted_location=_NAME,
            poll_interval_s=compute_sync_interval_s(url, 1) / 2,
            name=_NAME,
        )
        self._lock = Lock(space, self._ledger, _NAME, FORGE_AGENT.name)
        self._now_ms = space.runtime.now_ms
        self._renew_at_ms = 0

    def acquire(self, wait_s: float) -> str:
        """Take the lease and return "", or return who still holds it after `wait_s` seconds."""
        try:
            self._ledger.initialize({})
        except WaggleError as error:
            if error.code != "damaged":
                raise
            self._ledger.restore(lambda _key, _local, remote: remote)
        try:
            self._lock.acquire(LEASE_S, wait_s)
        except LockHeldError as error:
            return error.holder
        except WaggleError as error:
            if error.code != "not_run" or error.__cause__ is not None:
                raise
            return UNKNOWN_HOLDER
        self._renew_at_ms = self._now_ms() + LEASE_S * 1000 // 2
        return ""

    def renew_if_due(self, pause_s: float = 0) -> None:
        """Extend the lease if half of it will have passed in `pause_s` seconds.

        Raise `LeaseLostError` if it was taken over, or is running out and cannot be extended.
        """
        if self._now_ms() + pause_s * 1000 < self._renew_at_ms:
            return
        try:
            self._renew_at_ms = self._now_ms() + int(self._lock.renew(LEASE_S + pause_s) * 1000)
        except WaggleError as error:
            if error.code == "interrupted":
                raise
            if error.code != "undecided":
                raise LeaseLostError(error.code, error.message, error.next_step) from error
            raise LeaseLostError(
                "busy",
                "this sync with the forge took so long that another device took it over, so this "
                "device stopped partway",
                "You do not need to do anything, because the other device does the rest. To "
                "check, run `waggle forge sync`.",
            ) from error

    def release(self) -> None:
        """Release the lease if it is held. If the remote does not respond, the lease expires."""
        self._lock.release()
