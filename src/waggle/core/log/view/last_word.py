"""The one rule for a person's no: it stands until a yes that had received it. Pure.

Two devices that have not synced can decide in either order, so their clocks say nothing about what
a person knew. Each decision therefore records how far its device had the other logs. Only a yes
from a version that did not record this is still judged by its time.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from waggle.base.utils.clock import timestamp_to_millis


class RecordedDecision(Struct, frozen=True, kw_only=True):
    """An entry by which a person says yes or no, and what its device had received by then."""

    id: str
    no_verb: str = ""
    yes_verb: str = ""
    """What it has done to its subject as a no and as a yes; see its kind."""
    writer: str
    """`replica/agent`."""
    at: int
    """The timestamp of the decision. For a signed one, this is the time that was signed."""
    places: tuple[tuple[str, int], ...]
    """The log and the timestamp of each entry that holds it, since it can be appended again."""
    saw: Mapping[str, int] | None
    """The last timestamp that its device had of each other log; None from an older version."""
    seen: tuple[int, ...] | None = None
    """What older versions record in a ruling instead: the times of the decisions that they had."""
    statement: str = ""
    """A hash of what an operator has signed, or "" if the decision is not signed."""
    reason: str = ""

    @property
    def made_ms(self) -> int:
        """When it was made, in milliseconds since the epoch."""
        return timestamp_to_millis(self.at)

    def had_entry(self, replica: str, at: int) -> bool:
        """Return whether its device had the entry with the timestamp `at` in the log `replica`."""
        if any(replica == own and at < own_at for own, own_at in self.places):
            return True
        return self.saw is not None and at <= self.saw.get(replica, -1)


def has_received(later: RecordedDecision, earlier: RecordedDecision) -> bool:
    """Return whether the device of the decision `later` had received the decision `earlier`."""
    if later.saw is None:
        if later.seen is None:
            return earlier.at < later.at
        return earlier.made_ms in later.seen
    # `saw` is not signed, so anyone could append an old approval again and claim that it is new.
    if later.statement and earlier.statement and later.at < earlier.at:
        return False
    return any(later.had_entry(replica, at) for replica, at in earlier.places)


class Decisions(Struct, frozen=True):
    """All that people have said against one thing and for it, each oldest first."""

    noes: Sequence[RecordedDecision] = ()
    yeses: Sequence[RecordedDecision] = ()

    def list_standing(self) -> list[RecordedDecision]:
        """Return the noes that no yes has received. The thing goes ahead only if there are none."""
        # The latest yes has usually received all of them.
        latest_first = self.yeses[::-1]
        return [no for no in self.noes if not any(has_received(yes, no) for yes in latest_first)]

    def list_lifted_by(self, yes_id: str) -> list[RecordedDecision]:
        """Return the noes that would stand without the yes whose id is `yes_id`."""
        others = [yes for yes in self.yeses if yes.id != yes_id]
        standing = self.list_standing()
        return [no for no in Decisions(self.noes, others).list_standing() if no not in standing]

    def find_blocked_yes(self) -> tuple[RecordedDecision, RecordedDecision] | None:
        """Return a yes and a standing no, if their authors did not know of each other's."""
        standing = self.list_standing()
        for yes in reversed(self.yeses):
            # A person who says no again after seeing the yes has settled the matter.
            if standing and not any(has_received(no, yes) for no in standing):
                return yes, standing[-1]
        return None
