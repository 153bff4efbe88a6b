"""What the open tasks of earlier periods mean for the next one."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from waggle.workqueue.routines.history import OpenPeriod
from waggle.workqueue.routines.lapses import LapseReader
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.task_outcomes import OutcomeReader, list_blockers


class Leftovers(Struct, frozen=True):
    """The open tasks of earlier periods, apart from those that wait beside the routine."""

    unfinished: tuple[str, ...] = ()
    """They keep the next period from starting."""
    stopped: tuple[str, ...] = ()
    """The next period drops them, because their results would come late."""


def divide_open_tasks(
    earlier: Sequence[OpenPeriod], lapses: LapseReader, outcomes: OutcomeReader, snapshot: Snapshot
) -> Leftovers:
    """Return which open tasks of the `earlier` periods are unfinished, and which have stopped."""
    unfinished, stopped = [], []
    for item in earlier:
        set_aside = _list_effects_set_aside(item, lapses)
        for task in item.period.list_open_tasks():
            effect = lapses.effects.get(task.id)
            if effect and effect.has_happened:  # its worker was stopped before it closed the task
                continue
            state = outcomes.read_outcome(task.id).state
            needed = (task.id, *list_blockers(snapshot.tasks, task.id))
            if state == "stopped":
                stopped.append(task.id)
            elif state == "unfinished" and set_aside.isdisjoint(needed):
                unfinished.append(task.id)
    return Leftovers(tuple(unfinished), tuple(stopped))


def _list_effects_set_aside(item: OpenPeriod, lapses: LapseReader) -> set[str]:
    """Return the effects of `item` that stay for a person, and hold up only their dependents."""
    is_late = lapses.read_facts(item).is_late
    is_overtaken = bool(lapses.find_overtaken_ms(item))
    return {
        task.id
        for task in item.period.list_open_tasks()
        if (effect := lapses.effects.get(task.id))
        and (is_overtaken or effect.has_failed or (is_late and not effect.is_running))
    }
