"""The ledger interface: a key-value map whose writes have the same order on all devices."""

from __future__ import annotations

import shlex
from abc import abstractmethod
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, nullcontext
from typing import Protocol

from waggle.base.errors import WaggleError
from waggle.base.utils.ids import DEFAULT_SPACE
from waggle.core.state.effects import KEY_CHARS_MAX

LOCAL_ADDRESS = "this repository"
"""The stored address of a ledger in this clone. A person names it as git does, with a dot."""
DEVICE_ADDRESS_PREFIX = "the repository of device "
"""How a closed ledger names a successor that only one device can reach."""
PURPOSE = "The ledger is the shared record of locks and of the effects that have run."
WHAT_IS_STORED = (
    "Anyone who can read that repository can read the ledger, which keeps each effect's key, what "
    "its command printed or its function returned, and its error messages."
)

ConflictResolver = Callable[[str, bytes, bytes], bytes]
"""Returns the value to keep for a key on which two copies of a ledger differ."""


class WriteConflictError(Exception):
    """Another write came first. `current` is the key's current value."""

    def __init__(self, current: bytes | None) -> None:
        super().__init__("another write came first")
        self.current = current


def require_string_name(name: object) -> None:
    """Raise `usage` if a Python caller has named an effect, saga or lock with another type."""
    if not isinstance(name, str):
        raise make_refusal(
            "usage",
            f"the key or name must be a string, and not of the type {type(name).__name__}",
            "nothing was run",
            'Pass a string, such as "pay-17".',
        )


def validate_name(name: str) -> str:
    """Return the name of an effect or a lock, or raise `invalid` if it is not allowed."""
    require_string_name(name)
    if not (0 < len(name) <= KEY_CHARS_MAX and name.isprintable()):
        raise make_refusal(
            "invalid",
            f"{name[:40]!r} is not a valid name for an effect or a lock",
            "nothing was run",
            f"Use a name of 1 to {KEY_CHARS_MAX} printable characters, without invisible ones "
            "such as a zero-width joiner.",
        )
    return name


def make_refusal(code: str, problem: str, consequence: str, next_step: str) -> WaggleError:
    """Return an error whose `consequence` a caller can replace, as `to_not_run_error` does."""
    error = WaggleError(code, f"{problem}; {consequence}", next_step)
    error.problem = problem
    return error


def format_ledger_command(space: str, subcommand: str, *operands: str) -> str:
    """Return the command `waggle ledger SUBCOMMAND` for the ledger of `space`."""
    options = () if space == DEFAULT_SPACE else ("--space", space)
    return shlex.join(("waggle", "ledger", subcommand, *operands, *options))


def describe_lone_ledger(space: str, subcommand: str = "init") -> str:
    """Return the advice for a device that needs to share its ledger with no other."""
    command = format_ledger_command(space, subcommand, ".")
    return f"If no other clone will ever run effects, keep the ledger in this one with `{command}`."


def make_moved_error(old: str, new: str) -> WaggleError:
    """Return the error for a ledger that was closed and moved to a new address."""
    next_step = f"Switch to the new address with `waggle ledger move {shlex.quote(new)}`."
    if new.startswith(DEVICE_ADDRESS_PREFIX):
        next_step = (
            "Only that device can run effects now. To share the ledger again, run `waggle ledger "
            "move URL` there with the URL of a new repository, and then `waggle ledger init URL` "
            "on the other devices. If that device was interrupted while it moved the ledger, run "
            "`waggle ledger move .` there again."
        )
    return make_refusal(
        "environment", f"the ledger moved from {old} to {new}", "nothing was written", next_step
    )


def make_other_location_error(address: str, location: str, expected: str) -> WaggleError:
    """Return the error for a remote that no longer points to the `expected` location."""
    return WaggleError(
        "environment",
        f"waggle did not use the ledger at {address}, because that now points to a different "
        f"location, {location}, which may be only a mirror. This device expects the ledger at "
        f"{expected}",
        "If it is the same location under another name, or all devices have moved there, run "
        f"`waggle ledger init {shlex.quote(address)}`, first on the device that used the ledger "
        "last. That command refuses if records would be left behind, and says how to move them. "
        "Otherwise point it at the expected location again.",
    )


def make_closed_address_reuse_error(address: str) -> WaggleError:
    """Return the error for reusing a closed ledger's address, which could revive old values."""
    return make_refusal(
        "environment",
        f"the ledger cannot be kept at {address} again, because it was moved away from there and "
        "that copy is permanently closed",
        "nothing was changed",
        "Choose a remote, repository or etcd cluster that has never hosted it.",
    )


def make_missing_error(address: str, recovery_hint: str) -> WaggleError:
    """Return the error for an address with no ledger. `recovery_hint` says how to restore one."""
    return make_refusal(
        "not_initialised",
        f"there is no ledger at {address}",
        "nothing was done",
        f"{PURPOSE} If there was one, {recovery_hint}. Otherwise run `waggle ledger init`, once "
        "for all devices.",
    )


def make_unnamed_error(space: str, address: str, url: str) -> WaggleError:
    """Return the error for a clone that has stored no address, and has no ledger at `address`."""
    place = f"{address} ({url})" if url else address
    return make_refusal(
        "not_initialised",
        f"there is no ledger at {place}, and nobody has named another place for it",
        "nothing was done",
        f"{PURPOSE} {describe_lone_ledger(space)} To create it at {address} for all devices, run "
        f"`{format_ledger_command(space, 'init')}`, or give that command the URL of a private "
        f"repository or of the ledger that your other devices use. {WHAT_IS_STORED} If the ledger "
        "was deleted, do not create a new one, but restore it on a device that used it.",
    )


def make_no_response_error(address: str, reason: str, code: str) -> WaggleError:
    """Return the error for an unresponsive ledger. `code` says whether it may have written."""
    return WaggleError(
        code,
        f"the ledger at {address} did not respond: {reason}",
        "Repeat the command when the ledger is reachable. That is safe, because the command first "
        "checks what has already happened.",
    )


def to_not_run_error(error: WaggleError) -> WaggleError:
    """Return the `not_run` error for something that did not run because of a ledger error."""
    return make_refusal("not_run", error.problem, "nothing was run", error.next_step)


class Ledger(Protocol):
    """A compare-and-swap store in which every write names the value that it expects to replace.

    A value that recurs is distinguished by a random token inside it, never by the backend's
    revision counter, because that counter starts over after a restore from a backup.
    """

    address: str
    """The ledger's location, in the form that users type."""
    poll_interval_s: float
    """How long to wait between two polls."""

    @abstractmethod
    def get(self, key: str) -> bytes | None:
        """Return the locally cached value of `key`, or query the ledger if there is no cache.

        The value may be stale. It is safe to pass to `put`, which detects that, but it must not be
        the reason for refusing a request.
        """

    def use_short_timeout(self) -> AbstractContextManager[None]:
        """Return a context in which requests time out sooner, if the normal timeout is long.

        Use it once the important work is done: a lock that is not released expires, and outcomes
        are also recorded in the log.
        """
        return nullcontext()

    def guess_value(self, key: str) -> bytes | None:
        """Return a likely value of `key` to pass to `put`, without contacting the ledger."""
        return self.get(key)

    def get_cached_values(self, prefix: str) -> Mapping[str, bytes]:  # noqa: ARG002 - used by backends with a cache
        """Return the locally cached values whose keys start with `prefix`, if there is a cache."""
        return {}

    @abstractmethod
    def fetch_values(self, prefix: str) -> Mapping[str, bytes]:
        """Query the ledger for all values whose keys start with `prefix`.

        Raises `unreachable`.
        """

    def fetch_value(self, key: str) -> bytes | None:
        """Query the ledger for the current value of `key`."""
        return self.fetch_values(key).get(key)

    @abstractmethod
    def put(self, key: str, value: bytes, expected: bytes | None) -> None:
        """Set `key` if its value is `expected` (None if absent), or raise `WriteConflictError`.

        Raises `unreachable`, or `in_doubt` if there was no response. In that case the
        write may still take effect, and repeating the call finds out. A key that already has
        `value` therefore counts as written, so include a random token if two writers must not both
        succeed.
        """

    @abstractmethod
    def check_move_target(self) -> None:
        """Raise if a ledger cannot be moved here. Call this before closing the old ledger."""

    @abstractmethod
    def close_and_redirect(self, address: str) -> Mapping[str, bytes]:
        """Reject all further writes, record `address` as the successor, and return all values."""

    @abstractmethod
    def initialize(self, values: Mapping[str, bytes]) -> None:
        """Create the ledger with `values`, or add those that are missing. This is idempotent."""

    @abstractmethod
    def restore(self, resolve_conflict: ConflictResolver) -> int:
        """Merge this device's copy into the ledger and return how many values differed."""
