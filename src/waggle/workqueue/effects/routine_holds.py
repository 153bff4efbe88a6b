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
            "waggle cannot tell whether the routine “{name}”, which this effect belongs to, "
            "still exists. On the device that runs the effect, the committed .waggle.toml does "
            "not match what waggle has recorded. The hold ends by itself once the two agree."
        ),
    ),
    "late": (
        "late",
        (
            "This effect belongs to {run} of the routine “{name}”, and did not start within the "
            "time that the routine allows (`max_delay`). "
            "waggle will not run it unless you ask, because it may be out of date."
        ),
    ),
    "overtaken": (
        "overtaken",
        (
            "This effect belongs to {run} of the routine “{name}”, which has since "
            "started a newer run. waggle will not run the old effect unless you ask, because it "
            "may be out of date."
        ),
    ),
}


def find_routine_hold(lapses: LapseReader, task: Task) -> EffectDecision | None:
    """Return how the period of `task` keeps its effect from starting, if it has one that does."""
    item = lapses.find_period(task.id)
    if item is None:
        return None
    facts = lapses.read_facts(item)
    start = lapses.format_start(item)
    run = f"the {start} run" if start else "an earlier run"
    if drop := rule.decide_drop(facts):
        reason = (
            f"This effect, from {run} of the routine “{item.name}”, will not run, because "
            f"{REASON_BY_CAUSE[drop]}. waggle is about to drop its task. You do not need to do "
            "anything."
        )
        return EffectDecision("waiting", reason)
    if hold := rule.decide_hold(facts, lapses.read_effect_times(item, task)):
        obstacle, template = _HOLDS[hold]
        return hold_effect(obstacle, template.format(name=item.name, run=run))
    return None
