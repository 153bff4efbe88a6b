"""Keeps the effect of a routine's period from starting once that period is no longer wanted."""

from __future__ import annotations

from waggle.core.state.tasks import Task
from waggle.workqueue.effects.obstacles import Obstacle
from waggle.workqueue.effects.rule import EffectDecision, hold_effect
from waggle.workqueue.routines import rule
from waggle.workqueue.routines.drops import REASON_BY_CAUSE
from waggle.workqueue.routines.lapses import LapseReader

_HOLDS: dict[rule.HoldCause, tuple[Obstacle, str]] = {
    "disputed": (
        "routine_disputed",
        (
            "the routine {name} may have been removed, because this device's target and the log "
            "disagree on that"
        ),
    ),
    "late": ("late", "it is later than `max_delay` of the routine {name} allows"),
    "overtaken": ("overtaken", "the routine {name} has gone on to a later period without it"),
}


def find_routine_hold(lapses: LapseReader, task: Task) -> EffectDecision | None:
    """Return how the period of `task` keeps its effect from starting, if it has one that does."""
    item = lapses.find_period(task.id)
    if item is None:
        return None
    facts = lapses.read_facts(item)
    if drop := rule.decide_drop(facts):
        reason = f"it does not run, and is about to be dropped: {REASON_BY_CAUSE[drop]}"
        return EffectDecision("waiting", reason)
    if hold := rule.decide_hold(facts, lapses.read_effect_times(item, task)):
        obstacle, template = _HOLDS[hold]
        return hold_effect(obstacle, template.format(name=item.name))
    return None
