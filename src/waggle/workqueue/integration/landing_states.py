"""What the log's records and a target's history say about a candidate's landing. Pure.

The log decides whether a candidate may land. The history only adds landings that nobody has
recorded yet, and shows whether a recorded one is still there.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal

from msgspec import Struct

from waggle.workqueue.integration.history import History
from waggle.workqueue.records.branch import LandingRecord


class Landing(Struct, frozen=True):
    """A candidate has reached a target, or may have."""

    state: Literal["present", "absent", "in_doubt"]
    record: LandingRecord | None
    """The record that says so, or None if the history does and the log has yet to."""
    position: int = 0
    """Where the history has it, if it is present."""


def assess_landing(
    candidate: str, records: Sequence[LandingRecord], history: History
) -> Landing | None:
    """Return how `candidate` has landed, or None if it is free to land.

    `records` are those in force for the target of `history`, oldest first.
    """
    landings = [record for record in records if record.step == "landed"]
    named_at = history.landed_at.get(candidate)
    reverted_at = history.reverted_at.get(candidate, -1)
    present = [item for item in landings if history.positions.get(item.commit, -1) > reverted_at]
    record = present[-1] if present else None
    if named_at is not None:
        return Landing("present", record, named_at)
    if record is not None:
        return Landing("present", record, history.positions[record.commit])
    # Otherwise it never landed, or waggle has reverted its latest landing.
    if landings and landings[-1].commit not in history.positions:
        return Landing("absent", landings[-1])
    if records and records[-1].step == "started":
        return Landing("in_doubt", records[-1])
    return None
