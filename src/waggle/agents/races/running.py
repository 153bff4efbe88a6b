"""The agents that are running now, in races and queues, on this device and on others."""

from __future__ import annotations

import os
from functools import cache

from waggle.agents.races.event_log import LoggedEvent, read_events
from waggle.agents.races.race_status import is_race_running
from waggle.agents.records import runs
from waggle.agents.records.runs import OpenRun
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_cost, format_duration
from waggle.core.events import WorkPhase
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.space import LocalSpace
from waggle.core.state import claims
from waggle.core.state.tasks import find_task

PHASE_MS_MAX = 24 * 3600 * 1000
"""A run whose phase began longer ago is not looked at, so that history costs no time."""
RACE_SILENCE_MS_MAX = 15 * 60 * 1000
"""Another device's race that has been silent for longer is not listed. It may have been killed."""
PHASE_LABELS = {
    "setup": "in setup",
    "agent": "working",
    "waiting": "waiting for tests",
    "tests": "testing",
    "review": "with the reviewer",
}


class RunningAgent(Model, frozen=True, kw_only=True):
    """An attempt that is in progress."""

    task: str
    """The id of the task."""
    title: str
    """The title of the task."""
    slot: int
    """The number of the run among its device's runs of the task."""
    agent: str
    """The name of the agent."""
    replica: str
    """The device that runs it."""
    is_local: bool
    """Whether it runs on this device."""
    phase: WorkPhase
    """What the attempt is doing now."""
    started_ms: int
    """When the agent started, or else its setup, in milliseconds since the epoch."""
    elapsed_ms: int
    """How long it has been running, in milliseconds."""
    unobserved_ms: int = 0
    """How long ago another device reported this. The attempt may have ended since."""
    last_action: str = ""
    """What the agent printed or did last. It is untrusted, and known only on its device."""
    tokens: int | None = None
    """The tokens that were used, or None if they were not reported."""
    cost_microusd: int | None = None
    """The cost so far, if the client reports one."""


def list_running_agents(space: LocalSpace, task: str | None = None) -> list[RunningAgent]:
    """Return the attempts in progress on `task` or on all tasks, oldest first.

    Another device's attempt is listed as of the last sync, until it ends, its claim expires or
    its race falls silent.
    """
    db, now_ms = space.refresh_view(), space.runtime.now_ms()
    read_once = cache(lambda task_id: list(read_events(space, task_id)))
    running = []
    for run in runs.list_open_runs(db, now_ms - PHASE_MS_MAX, task):
        is_local = run.replica == space.replica
        logged = read_once(run.task) if is_local else ()
        events = [event for event in logged if event.slot == run.slot]
        unobserved_ms = 0 if is_local else max(0, now_ms - timestamp_to_millis(run.seen_at))
        is_silent = run.is_race and unobserved_ms > RACE_SILENCE_MS_MAX
        if is_silent or not _is_alive(space, run, events):
            continue
        action = next((event for event in reversed(events) if event.event == "doing"), None)
        started_ms = timestamp_to_millis(run.started_at)
        running.append(
            RunningAgent(
                task=run.task,
                title=find_task(db, run.task).body.title,
                slot=run.slot,
                agent=run.name,
                replica=run.replica,
                is_local=is_local,
                phase=run.phase,
                started_ms=started_ms,
                elapsed_ms=max(0, now_ms - started_ms),
                unobserved_ms=unobserved_ms,
                last_action=(action and run.phase == "agent" and action.message) or "",
                tokens=(action and action.tokens) or run.tokens,
                cost_microusd=(action and action.cost_microusd) or run.cost_microusd,
            )
        )
    return running


def _is_alive(space: LocalSpace, run: OpenRun, events: list[LoggedEvent]) -> bool:
    """Return whether `run` still has its race or worker. A killed one records no end."""
    if run.replica == space.replica:
        is_running = is_race_running(space, run.task)
        if is_running or run.is_race:
            return is_running
    if events and events[-1].pid:
        try:
            os.kill(events[-1].pid, 0)
        except OSError:  # it is gone, or its id now belongs to another user's process
            return False
    active = claims.group_active_claims_by_task(space.refresh_view(), space.runtime.now_ms())
    return any(
        claim.by.startswith(f"{run.replica}/") and claim.at <= run.phase_at
        for claim in active.get(run.task, ())
    )


def format_usage(tokens: int | None, cost_microusd: int | None, unpriced: int = 0) -> str:
    """Return the cost without so many `unpriced` runs, or else the tokens, or else ""."""
    if cost_microusd:
        return format_cost(cost_microusd, unpriced)
    return f"{tokens:,} tokens" if tokens else ""


def format_running_details(item: RunningAgent) -> str:
    """Return the agent, its device unless that is this one, its phase, time and cost."""
    phase, elapsed = PHASE_LABELS[item.phase], format_duration(item.elapsed_ms / 1000)
    age = format_duration(item.unobserved_ms / 1000)
    details = (
        item.agent if item.is_local else f"{item.agent} on device {format_device(item.replica)}",
        phase if item.is_local else f"last seen {phase} {age} ago",
        elapsed if item.is_local else f"started {elapsed} ago",
        format_usage(item.tokens, item.cost_microusd),
    )
    return ", ".join(filter(None, details))
