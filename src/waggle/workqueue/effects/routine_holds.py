"""Keeps the effect of a routine's period from starting once that period is no longer wanted."""

from __future__ import annotations

from waggle.base.utils.text import shorten_id
from waggle.core.state.tasks import Task
from waggle.workqueue.effects.rule import EffectDecision
from waggle.workqueue.routines import rule
from waggle.workqueue.routines.drops import REASON_BY_CAUSE
from waggle.workqueue.routines.lapses import LapseReader

_DROP = "`waggle task edit {task} --state dropped` gives it up"
_REASON_BY_HOLD: dict[rule.HoldCause, str] = {
    "disputed": (
        "the routine {name} may have been removed, because this device's target and the log "
        f"disagree on that. {_DROP}"
    ),
    "late": (
        "it is later than `max_delay` of the routine {name} allows. "
        f"`waggle remark {{task}} TEXT` runs it anyway, and {_DROP}"
    ),
    "overtaken": (
        "the routine {name} has gone on to a later period without it. "
        f"`waggle remark {{task}} TEXT` allows one attempt, and {_DROP}"
    ),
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
        reason = _REASON_BY_HOLD[hold].format(name=item.name, task=shorten_id(task.id))
        return EffectDecision("on hold", reason)
    return None
