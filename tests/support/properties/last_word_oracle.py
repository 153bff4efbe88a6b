"""The law for people's decisions, judged from what each device really had. It imports no product.

What a person has said no to does not go ahead until a person who had received that no says yes to
it. And a yes that had received everything does let it go ahead.

A condition is a word. An act denies and grants conditions, and an outcome needs some of them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass


@dataclass(frozen=True)
class Act:
    """Something that can happen on a device, and what a person means by it."""

    name: str
    write: Callable
    """Returns the bodies of its entries, or None if it is not possible on that device."""
    no: str = ""
    yes: str = ""
    by: str = "pat"
    change: str = ""
    """For a decision on one of several identical candidates, the condition that they share."""

    @property
    def is_decision(self) -> bool:
        return bool(self.no or self.yes)


@dataclass(frozen=True)
class Event:
    """An act in a history."""

    act: Act
    device: int
    saw: frozenset[int]
    """The indexes of the earlier events that its device had. Negative ones are devices' starts."""
    entries: tuple
    label: str


def find_fault(history: Sequence[Event], going: set[str], promised: Sequence[str]) -> str:
    """Return how the outcomes that are `going` ahead after `history` break the law, or ""."""
    denied = {
        condition
        for index in range(len(history))
        for condition in _list_denied(history, index)
        if not _is_lifted(history, index, condition)
    }
    for outcome in sorted(going):
        if denied.intersection(outcome.split()):
            return f"a no is lost: {outcome}"
    last = history[-1]
    if not last.saw.issuperset(range(len(history) - 1)):
        return ""
    for outcome in promised:
        needed = set(outcome.split())
        is_granted = needed.intersection(last.act.yes.split()) and not needed & denied
        if is_granted and outcome not in going:
            return f"a yes is ignored: {outcome}"
    return ""


def _list_denied(history: Sequence[Event], index: int) -> list[str]:
    """Return the conditions that the event at `index` denies."""
    event = history[index]
    conditions = event.act.no.split()
    for earlier in history[:index]:
        is_own_approval = earlier.device == event.device and earlier.act.yes
        is_for_twin = earlier.act.change == event.act.change != ""
        if is_own_approval and is_for_twin and earlier.act.yes != event.act.no:
            # Someone who has approved one candidate and rejects its twin only removes a duplicate.
            return [condition for condition in conditions if condition != event.act.change]
    return conditions


def _is_lifted(history: Sequence[Event], index: int, condition: str) -> bool:
    yeses = [event for event in history if condition in event.act.yes.split()]
    # "This one, and not that one" also ends if this one is rejected and someone approves that one.
    preferred = history[index].act.yes
    is_taken_back = any(
        preferred and index in later.saw and later.act.no == preferred and not later.act.yes
        for later in history
    )
    return any(is_taken_back or index in yes.saw for yes in yeses)
