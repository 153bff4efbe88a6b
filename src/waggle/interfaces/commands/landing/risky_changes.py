"""The landed changes that have a high risk or warnings, and the text that names them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from waggle.base.actions import UserAction
from waggle.base.utils.model import Model
from waggle.base.utils.text import quote_title, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import find_task
from waggle.core.votes.briefings import read_highest_risks
from waggle.core.votes.candidates import list_tasks_of
from waggle.core.votes.doubts import Doubt
from waggle.core.votes.verdicts import read_verdicts
from waggle.core.votes.warning_list import (
    format_shared_warnings,
    group_shared_warnings,
    list_warnings,
    read_flags,
)


class RiskyChange(Model, frozen=True, kw_only=True):
    """A candidate whose risk a reviewer graded as high."""

    result: str
    """The id of the candidate."""
    task: str
    """The id of the task."""
    title: str
    """The title of the task."""


class WarnedChange(Model, frozen=True, kw_only=True):
    """A candidate that has landed with warnings, or with doubts that a person has passed."""

    result: str
    """The id of the candidate."""
    task: str
    """The id of the task."""
    title: str
    """The title of the task."""
    warnings: tuple[str, ...]
    """The warnings that it was published with."""
    kept_both: tuple[str, ...]
    """The files in which its merge kept both its lines and those of another change."""


def list_risky_changes(space: LocalSpace, candidates: Sequence[str]) -> tuple[RiskyChange, ...]:
    """Return those of `candidates` whose risk a reviewer graded as high."""
    view = space.read_snapshot()
    risks = read_highest_risks(view, candidates)
    changes = []
    for candidate in candidates:
        if risks.get(candidate) == "high":
            (task,) = list_tasks_of(view.db, [candidate])
            title = find_task(view.db, task).body.title
            changes.append(RiskyChange(result=candidate, task=task, title=title))
    return tuple(changes)


def format_risky_changes(changes: Sequence[RiskyChange]) -> Iterator[str | UserAction]:
    """Yield a sentence for each of the landed `changes`, and the command that shows it."""
    for change in changes:
        yield f"{quote_title(change.title)} has landed, and the reviewer graded it as high risk."
        yield UserAction(
            label="See the change",
            command="show",
            operands=(shorten_id(change.result),),
            outcome="check that change",
            is_reading=True,
        )


def list_warned_changes(
    space: LocalSpace,
    kept_both: Mapping[str, tuple[str, ...]],
    doubts: Mapping[str, Sequence[Doubt]],
) -> tuple[WarnedChange, ...]:
    """Return the candidates that have warnings, among those of a branch's `kept_both`."""
    view = space.read_snapshot()
    verdicts = read_verdicts(view, kept_both)
    changes = []
    for candidate, paths in kept_both.items():
        flags = read_flags(view, candidate)
        if warnings := list_warnings(verdicts.get(candidate), flags, doubts.get(candidate, ())):
            (task,) = list_tasks_of(view.db, [candidate])
            title = find_task(view.db, task).body.title
            change = WarnedChange(
                result=candidate, task=task, title=title, warnings=tuple(warnings), kept_both=paths
            )
            changes.append(change)
    return tuple(changes)


def format_warned_changes(changes: Sequence[WarnedChange]) -> Iterator[str]:
    """Yield the warnings about each of `changes`, below its title, then those they share."""
    named = [
        (f"{quote_title(change.title)} ({shorten_id(change.result)})", change.warnings)
        for change in changes
    ]
    shared = group_shared_warnings(named)
    for name, warnings in named:
        if own := [warning for warning in warnings if warning not in shared]:
            yield f"Warnings about {name}:"
            yield from (f"  {warning}" for warning in own)
    yield from format_shared_warnings(shared)
