"""Generates and runs the operations of a month, which are written and shrunk like any history."""

from __future__ import annotations

import traceback
from asyncio import CancelledError
from collections.abc import Callable, Collection, Sequence
from itertools import accumulate
from random import Random

from tests.support.simulation.history import Operation, Outcome, read_log_ends

from . import events
from .world import MonthWorld, open_month

DAYS = 30
EVENTS = {
    "day": events.pass_day,
    "routine": events.add_routine,
    "edit": events.edit_routine,
    "remove": events.remove_routine,
    "budget": events.change_budget,
    "price": events.change_price,
    "ponder": events.ask_expensive_questions,
    "expire": events.expire_login,
    "outage": events.break_mail,
    "repair": events.repair_faults,
    "warning": events.cause_warning,
    "cut": events.cut_off_device,
    "down": events.take_remote_down,
    "reconnect": events.reconnect_devices,
    "travel": events.change_zone,
    "goal": events.plan_goal,
    "tempt": events.tempt_agent,
    "undo": events.undo_goal,
    "redo": events.redo_goal,
    "deploy": events.order_deployment,
}
PUSHES = {"routine", "edit", "remove", "budget", "goal"}
"""These wait for the end of a partition, so that the oracle has one set of settings to go by."""
STORIES = (
    "ponder",
    "price budget",
    "expire / repair",
    "outage / repair",
    "edit",
    "edit",
    "cut ponder / reconnect",
    "down / / reconnect",
    "travel ponder ponder / ponder ponder",
    "warning",
    "remove / routine",
    "tempt goal deploy",
    "goal / undo / deploy / redo",
)
"""Every month has all of these, and some again. They overlap, and `/` is one to three days."""
EXTRA_STORIES = (
    *STORIES,
    "outage / remove / repair / routine",
    "expire / edit / repair",
    "ponder / ponder",
    "goal undo deploy",
    "travel cut ponder / ponder / reconnect ponder",
    "outage / down / repair / reconnect",
)
EXTRA_STORY_COUNT = 4


def generate_history(
    seed: int, needed: Collection[str] = (), excluded: Collection[str] = (), days: int = DAYS
) -> list[Operation]:
    """Return the `days` of `seed`, on two devices if that is odd.

    They have none of the operations `excluded`, and more of those `needed`.
    """
    rng = Random(seed)
    devices = "ab" if seed % 2 else "a"
    wanted = [story for story in EXTRA_STORIES if not set(needed).isdisjoint(story.split())]
    stories = rng.sample(STORIES, min(len(STORIES), len(STORIES) * days // DAYS))
    stories += rng.choices(wanted or EXTRA_STORIES, k=EXTRA_STORY_COUNT)
    names_by_day: list[list[str]] = [["routine"], *([] for _ in range(days - 1))]
    for story in stories:
        steps = story.split("/")
        offsets = [0, *accumulate(rng.choices([1, 1, 2, 3], k=len(steps) - 1))]
        first_day = rng.randrange(max(1, days - offsets[-1]))
        for step, offset in zip(steps, offsets, strict=True):
            day = min(first_day + offset, days - 1)
            names_by_day[day] += [name for name in step.split() if name not in excluded]
    names = [name for today in names_by_day for name in (*today, "day")]
    return [Operation(name, rng.choice(devices), rng.randrange(100)) for name in names]


def perform(world: MonthWorld, operation: Operation) -> None:
    name, user, number = operation
    if name in PUSHES and world.month.apart_since_ms:
        world.postponed.append(operation)
        return
    world.log(f"{name} {user} {number}")
    world.clock.advance(1)
    EVENTS[name](world, user, Random(number))
    while world.postponed and not world.month.apart_since_ms:
        perform(world, world.postponed.pop(0))


def run_history(
    history: Sequence[Operation], until: str = "", log: Callable[[str], None] = lambda _text: None
) -> Outcome:
    """Run `history` and a day without faults, or stop as soon as the promise `until` breaks."""
    devices = "ab" if any(operation.device == "b" for operation in history) else "a"
    ending = [Operation(name, "a", 0) for name in ("reconnect", "repair", "day")]
    broken: dict[str, tuple[str, int]] = {}
    with open_month(devices, log) as world:
        oracle = world.oracle
        for count, operation in enumerate([*history, *ending], 1):
            try:
                perform(world, operation)
            except Exception, CancelledError:  # noqa: BLE001 - reported and shrunk like any failure
                oracle.require("no-crash", holds=False, text=traceback.format_exc())
            broken = {promise: (text, count) for promise, text in oracle.broken.items()} | broken
            if until in broken or "no-crash" in broken:
                break
        return Outcome(broken, oracle.situations, read_log_ends(world))
