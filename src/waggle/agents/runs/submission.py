"""What an agent submits at the end of its run, and how it is passed on for publishing."""

from __future__ import annotations

import signal
from collections.abc import Awaitable, Callable

from msgspec import Struct

from waggle.core.events import EndStatus
from waggle.core.winners.publishing import AuthorKind, Claims

NOTE_CHARS_MAX = 2000
REFUSAL_CODES = frozenset({"held", "limit", "invalid"})
"""The errors with which the log refuses a candidate. They end its run."""


class DeliveryResult(Struct, frozen=True):
    """The outcome of publishing a commit. `candidate` is None if it was already published."""

    candidate: str | None
    note: str = ""


class Submission(Struct, frozen=True, kw_only=True):
    """The change that an agent left, ready to be published as a candidate."""

    commit: str
    claims: Claims
    flags: tuple[str, ...]
    """Warnings to show with the candidate."""
    origin: AuthorKind
    unfinished: str = ""
    """Why the agent did not finish: it crashed, timed out or was stopped. Empty if it finished."""
    question: str = ""
    """The question that the agent asked, if any."""
    denied_hosts: tuple[str, ...] = ()
    """The hosts that the network allow-list denied to the agent."""
    text_hash: str | None = None
    """The hash of the task's text as the agent last saw it; None if it never changed."""


Publish = Callable[[Submission], Awaitable[DeliveryResult]]
"""Publishes a submission as a candidate."""


def format_unfinished_reason(status: EndStatus | None, exit_status: int | None) -> str:
    """Return why a run that ended with `status` did not finish, or "" if it did."""
    if status == "timeout":
        return "the agent ran out of time"
    if status == "stopped":
        return "the agent was stopped before it finished"
    if status == "crashed":
        return f"the agent ended with {format_exit_status(exit_status or 1)}"
    return ""


def format_exit_status(code: int) -> str:
    """Describe how a program ended; sandboxes and shells report a signal as 128 plus its number."""
    signals = set(map(int, signal.valid_signals()))
    number = -code if code < 0 else code - 128
    return f"signal {number}" if number in signals else f"exit status {code}"
