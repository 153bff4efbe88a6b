"""What a person has decided, and what follows from that alone. Nothing here asks waggle.

Each function takes the acts in the order in which they were done. `binding` are those that a
device must obey. `acts` are all of them, because one that it may have can undo a binding one.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

RULINGS = frozenset({"approve", "reject", "reject_all"})
SIGNED = RULINGS | {"pause", "resume", "permit", "refuse", "retire"}
"""The kinds of acts that only an operator's signature makes valid."""
WORK = "the work"
"""The subject of the acts that are about no task."""


@dataclass
class Mark:
    """The end of a device's log at some moment."""

    user: str
    places: list[tuple[str, int]]
    """The replica and the seq, followed by those of the copies that restored clones have made."""
    is_pushed: bool = False
    """Whether the remote has it, so that any fetch brings it."""


@dataclass(eq=False)
class Act:
    """A person's decision on a subject, which is a task's id or the description of a step."""

    kind: str
    subject: str
    mark: Mark
    value: str | None = None
    candidate: str = ""
    task: str = ""
    overruled: str | None = None
    """The other value that an approval has replaced, if its person was shown one."""
    seen: Sequence[Act] = ()
    """The earlier acts on its subject that its device had."""


def is_rejected(value: str, binding: Sequence[Act], acts: Sequence[Act]) -> bool:
    """Return whether a rejection of `value` stands. All acts are about one subject."""
    if any(act.kind == "edit" for act in acts):
        return False
    approvals = [act for act in acts if (act.kind, act.value) == ("approve", value)]
    for rejection in binding:
        if (rejection.kind, rejection.value) != ("reject", value):
            continue
        earlier = acts[: acts.index(rejection)]
        # A rejection spares an approved answer with the same conclusion, unless it names that one.
        if all(act in earlier and act.candidate == rejection.candidate for act in approvals):
            return True
    return False


def find_approved_value(binding: Sequence[Act], acts: Sequence[Act]) -> str | None:
    """Return the value that must be chosen, if there is one. All acts are about one subject."""
    approvals = [act for act in binding if act.kind == "approve"]
    # The documented limits: an approval ends with the wording and the task that it was given for.
    if not approvals or any(act.kind in {"edit", "drop"} for act in acts):
        return None
    approval = approvals[-1]
    for later in acts[acts.index(approval) + 1 :]:
        if later.kind != "reject" or later.candidate == approval.candidate:
            return None
    return approval.value


def find_unanswered_approval(value: str, binding: Sequence[Act], acts: Sequence[Act]) -> Act | None:
    """Return an approval of another value than `value` that nobody has knowingly overruled."""
    if any(act.kind != "approve" for act in acts):  # it may have been taken back in another way
        return None
    for approval in binding:
        if approval.value != value and not any(approval in act.seen for act in acts):
            return approval
    return None


def is_still_overruled(value: str, binding: Sequence[Act], acts: Sequence[Act]) -> bool:
    """Return whether the last approval has overruled `value`, even if it was then taken back."""
    approvals = [act for act in acts if act.kind == "approve"]
    if not approvals or any(act.kind == "edit" for act in acts):
        return False
    last = approvals[-1]
    return last in binding and last.overruled == value != last.value


def has_standing_no(no: str, yes: str, binding: Sequence[Act], acts: Sequence[Act]) -> bool:
    """Return whether a binding act of the kind `no` was not seen by any act of the kind `yes`."""
    yeses = [act for act in acts if act.kind == yes]
    noes = [act for act in binding if act.kind == no]
    return any(not any(act in later.seen for later in yeses) for act in noes)


def has_unanswered_rejection(value: str, binding: Sequence[Act], acts: Sequence[Act]) -> bool:
    """Return whether `value` was rejected, and approved only by people who did not know that."""
    if any(act.kind in {"edit", "drop"} for act in acts):
        return False
    approvals = [act for act in acts if act.kind == "approve"]
    for rejection in binding:
        if (rejection.kind, rejection.value) != ("reject", value):
            continue
        # A rejection of an approved answer's duplicate leaves that approval alone.
        is_duplicate = any(act.candidate != rejection.candidate for act in approvals)
        if not (is_duplicate or any(rejection in act.seen for act in approvals)):
            return True
    return False


def is_paused(binding: Sequence[Act], acts: Sequence[Act]) -> bool:
    """Return whether there is a binding pause that no resumption has seen."""
    return has_standing_no("pause", "resume", binding, acts)
