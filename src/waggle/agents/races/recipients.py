"""Which agents a message or a stop is meant for, and whether they have responded."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from waggle.agents.races import race_status
from waggle.agents.races.running import RunningAgent, list_running_agents
from waggle.agents.records.runs import Run, list_race_tasks, list_runs
from waggle.agents.records.steering import list_task_messages
from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_truncated_list, sanitize_line, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task, find_task

RESPONSE_TIMEOUT_S = 20.0
"""How long a race or worker may take to respond. A suspended one (Ctrl-Z) never does."""
POLL_INTERVAL_S = 0.1
NAMES_SHOWN = 10


def format_names(names: Sequence[str]) -> str:
    """Return agents' names, which other devices may have chosen, as a short list."""
    return format_truncated_list([sanitize_line(name, 40) for name in names], NAMES_SHOWN)


def list_addressed_runs(space: LocalSpace, task: Task, agent: str | None) -> list[Run]:
    """Return the runs of `task` on all devices, or those of `agent`; raise `not_found`."""
    runs = list_runs(space.refresh_view(), task.id)
    addressed = [run for run in runs if agent in {None, run.name}]
    if agent is not None and not addressed:
        names = format_names([run.name for run in runs])
        raise WaggleError(
            "not_found",
            f"task {shorten_id(task.id)} has no agent {agent!r}; nothing was changed",
            f"Its agents are: {names}." if runs else "None has started yet, so leave out --agent.",
        )
    return addressed


def list_working_slots(space: LocalSpace, task: str, agent: str | None) -> set[int]:
    """Return the runs on this device whose agents, or whose agent `agent`, are at work."""
    return {
        item.slot
        for item in list_running_agents(space, task)
        if item.is_local and item.phase == "agent" and agent in {None, item.agent}
    }


def list_receivers(space: LocalSpace, task: str, message: str) -> set[int]:
    """Return the runs on this device that were given `message`."""
    messages = list_task_messages(space.read_snapshot().own, task)
    return {slot for item in messages if item.id == message for _, slot in item.received_by}


async def wait_until(is_done: Callable[[], bool]) -> bool:
    """Poll `is_done`, and return False if a response takes too long."""
    deadline = asyncio.get_running_loop().time() + RESPONSE_TIMEOUT_S
    while not is_done():
        if asyncio.get_running_loop().time() > deadline:
            return False
        await asyncio.sleep(POLL_INTERVAL_S)
    return True


def find_task_to_stop(space: LocalSpace) -> Task:
    """Return the local race, or else the task that is running; raise `not_found`, `ambiguous`."""
    running = [task.id for task in race_status.list_running_races(space)]
    running = running or sorted({item.task for item in list_running_agents(space)})
    if not running:
        raise _build_not_running_error("no race or agent is running")
    if len(running) > 1:
        names = format_truncated_list([*map(shorten_id, running)], 5)
        raise WaggleError(
            "ambiguous",
            f"{len(running)} tasks are running: {names}; nothing was stopped",
            "Specify one with `waggle stop TASK`.",
        )
    return find_task(space.refresh_view(), running[0])


def list_agents_to_stop(space: LocalSpace, task: Task, agent: str | None) -> list[RunningAgent]:
    """Return the running agents of `task`, or only `agent`; raise `not_found` if there are none.

    An open task of the queue can be stopped without any, which keeps workers from starting it.
    """
    running = [item for item in list_running_agents(space, task.id) if agent in {None, item.agent}]
    if not running and (
        agent or task.state != "open" or task.id in list_race_tasks(space.refresh_view())
    ):
        problem = f"no race or agent is running for task {shorten_id(task.id)}"
        if not space.read_snapshot().has_peers:
            raise _build_not_running_error(problem)
        raise WaggleError(
            "not_found",
            f"{problem}, as far as this device knows; nothing was stopped",
            "Another device may have started on it since the last sync, so run `waggle sync` and "
            "try again. To keep a finished change from landing, use `waggle reject`.",
        )
    return running


def _build_not_running_error(problem: str) -> WaggleError:
    return WaggleError(
        "not_found",
        f"{problem}; nothing was stopped",
        "To see what is running, run `waggle status`.",
    )
