"""Session guarantees: wait until this device has what a session wrote or read on another.

A session passes along a token for what it has written or read (format/session_token.py).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from waggle.base.errors import WaggleError
from waggle.base.utils.polling import iter_poll_intervals
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.format.session_token import ID_PREFIX_CHARS, decode_token, encode_token
from waggle.core.log.space import LocalSpace


def get_view_token(space: LocalSpace) -> str:
    """Return a session token for everything that the view currently contains."""
    space.refresh_view()
    accepted = space.view.get_accepted_heads()
    return encode_token({replica: (head.seq, head.id) for replica, head in accepted.items()})


def get_own_log_session_token(space: LocalSpace) -> str:
    """Return a session token for this replica's own log, which is what a write reports."""
    seq, entry_id, _ = space.journal.get_head(space.name)
    if not seq:
        return encode_token({})
    return encode_token({space.journal.replica: (seq, entry_id)})


def wait_for_token(
    space: LocalSpace,
    session_token: str,
    seconds: float,
    now_s: Callable[[], float],
    sleep: Callable[[float], None],
) -> None:
    """Wait up to `seconds` until the view contains `session_token`, checking at least once.

    Raise `behind` on timeout, or immediately if a local log has a different history.
    """
    required = decode_token(session_token)
    deadline = now_s() + seconds
    intervals = iter_poll_intervals()
    while missing := find_missing_entries(space, required):
        remaining_s = deadline - now_s()
        if remaining_s <= 0:
            raise _make_behind_error(missing, seconds)
        sleep(min(next(intervals), remaining_s))


def find_missing_entries(
    space: LocalSpace, required: Mapping[str, tuple[int, str]]
) -> dict[str, tuple[int, str]]:
    """Return the part of a vector that the view lacks. Raise `behind` if a history differs."""
    space.refresh_view()
    accepted = space.view.get_accepted_heads()
    missing = {}
    for replica, (seq, id_prefix) in required.items():
        head = accepted.get(replica)
        if head is None or head.seq < seq:
            if not space.view.is_reappended(id_prefix):
                missing[replica] = (seq, id_prefix)
            continue
        entry_id: str | None = head.id
        if head.seq != seq:
            entry_id = space.get_accepted_entries().get_id_at(replica, seq)
        if entry_id is None or entry_id[:ID_PREFIX_CHARS] != id_prefix:
            raise WaggleError(
                "behind",
                f"this device cannot catch up with the token, because its entry {seq} in the log "
                f"of device {format_device(replica, 12)} differs from the one that the token names",
                "That log has two conflicting histories. For details, run `waggle members` and "
                "`waggle verify`.",
            )
    return missing


def _make_behind_error(missing: Mapping[str, tuple[int, str]], seconds: float) -> WaggleError:
    description = ", ".join(
        f"the first {seq} entries in the log of device {format_device(replica, 12)}"
        for replica, (seq, _) in sorted(missing.items())
    )
    return WaggleError(
        "behind",
        f"this device has not received everything that the token names, after waiting {seconds:g} "
        f"s. It needs {description}",
        "Run `waggle sync` on the other device and then here, or `waggle up` on both. Then try "
        "again.",
    )
