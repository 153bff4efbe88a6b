"""Refuses the writes of a device whose own log is no longer accepted.

No device would ever read them, not even this one. A program that waits for its own entry would
write it again and again.
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Sequence

from waggle.base.errors import WaggleError
from waggle.base.utils.text import sanitize_line
from waggle.core.log.journal.journal import Journal, PendingLine
from waggle.core.log.view import trust

REASON_BYTES_MAX = 200


def find_write_refusal(
    db: sqlite3.Connection, journal: Journal, space: str, count: int = 1
) -> WaggleError | None:
    """Return the error for appending `count` entries that would not be accepted, if they won't."""
    replica = journal.replica
    decisions = trust.load_decisions(db, replica)
    limits = trust.compute_trust_limits(trust.TRUST_ON_FIRST_USE, decisions, replica, replica)
    last_seq, _, _ = journal.get_head(space)
    if last_seq + count <= limits.limit:
        return None
    decision = decisions.effective.get(replica)
    if decision is None:
        return WaggleError(
            "not_allowed",
            "this worker can no longer record any work, because its invitation to the project "
            "was revoked",
            "Ask the person who invited you (the operator) for a new invitation, and use it in a "
            "new clone.",
        )
    reason = sanitize_line(decision.reason, REASON_BYTES_MAX) or "none"
    return WaggleError(
        "not_allowed",
        "this device can no longer record any work, because it is distrusted: the person in "
        "charge (the operator) has told all devices to ignore what it writes. The stated reason: "
        f"{reason}",
        f"The operator can undo that with `waggle members trust {replica} --reason TEXT` on a "
        "trusted device. Then run `waggle sync` there and here.",
    )


def refuse_unaccepted_lines(
    db: sqlite3.Connection, journal: Journal, space: str, pending: Sequence[PendingLine]
) -> None:
    """Raise `not_allowed` if `pending` would not be accepted. Trust decisions apply regardless."""
    kinds = {json.loads(line.encoded)["kind"] for line in pending}
    if kinds <= trust.DECISION_KIND_NAMES:
        return
    if error := find_write_refusal(db, journal, space, len(pending)):
        raise error
