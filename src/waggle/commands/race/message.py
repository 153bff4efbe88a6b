"""What `remark TASK` and `stop` share: writing to a task's agents and waiting for the effect."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence

from waggle.agents.races.running import list_running_agents
from waggle.commands.context import Context, Durable
from waggle.commands.landing.background_sync import send_own_log
from waggle.errors import WaggleError
from waggle.state.runs import Run, list_runs
from waggle.state.steering import AgentMessage, AgentStop, list_task_messages
from waggle.state.tasks import Task
from waggle.utils.model import Model
from waggle.utils.text import format_truncated_list, sanitize_line, shorten_id
from waggle.view.trust import get_trusted_replicas

RESPONSE_TIMEOUT_S = 20.0
"""How long a race or worker may take to respond. A suspended one (Ctrl-Z) never does."""
POLL_INTERVAL_S = 0.1
SEND_TIMEOUT_S = 20.0
NAMES_SHOWN = 10


class SentMessage(Model, frozen=True, kw_only=True):
    """A message to the agents of a task, and what has become of it."""

    task: str
    message: str
    """The id of its log entry."""
    delivered_to: list[str]
    """The agents that continue with it."""
    waiting: str
    """What it still waits for, or "" if nothing."""
    missed: list[str]
    """The candidates of a race whose agents had finished, and which were made without it."""
    durable: Durable = Durable()


def format_sent_message(result: SentMessage) -> Iterator[str]:
    """Yield whether a message was delivered, and what it waits for."""
    if result.delivered_to:
        yield f"delivered to {format_names(result.delivered_to)} on task {shorten_id(result.task)}"
    if result.waiting:
        yield f"the message is saved, and is waiting for {result.waiting}"
    for candidate in map(shorten_id, result.missed):
        yield f"{candidate} was finished without it, and is revised once the other agents finish"


def format_names(names: Sequence[str]) -> str:
    """Return agents' names, which other devices may have chosen, as a short list."""
    return format_truncated_list([sanitize_line(name, 40) for name in names], NAMES_SHOWN)


def list_addressed_runs(context: Context, task: Task, agent: str | None) -> list[Run]:
    """Return the runs of `task` on all devices, or those of `agent`; raise `not_found`."""
    runs = list_runs(context.space.refresh_view(), task.id)
    addressed = [run for run in runs if agent in {None, run.name}]
    if agent is not None and not addressed:
        names = format_names([run.name for run in runs])
        raise WaggleError(
            "not_found",
            f"task {shorten_id(task.id)} has no agent {agent!r}; nothing was changed",
            f"Its agents are: {names}." if runs else "None has started yet, so leave out --agent.",
        )
    return addressed


def append_and_send(context: Context, body: AgentMessage | AgentStop) -> tuple[str, str]:
    """Write `body` and push it. Return its id, and what another device's agent waits for."""
    space = context.space
    written, _ = context.append(body)
    space.commit_journal()
    is_alone = len(get_trusted_replicas(space.refresh_view(), space.replica)) == 1
    is_sent = is_alone or send_own_log(context, {}, SEND_TIMEOUT_S)
    running = list_running_agents(space, body.task)
    if all(item.is_local for item in running if body.to in {None, item.agent}):
        return written.id, ""
    return written.id, "the other device's next sync" if is_sent else "`waggle sync` to push it"


def list_working_slots(context: Context, task: str, agent: str | None) -> set[int]:
    """Return the runs on this device whose agents, or whose agent `agent`, are at work."""
    return {
        item.slot
        for item in list_running_agents(context.space, task)
        if item.is_local and item.phase == "agent" and agent in {None, item.agent}
    }


async def wait_until(is_done: Callable[[], bool]) -> bool:
    """Poll `is_done`, and return False if a response takes too long."""
    deadline = asyncio.get_running_loop().time() + RESPONSE_TIMEOUT_S
    while not is_done():
        if asyncio.get_running_loop().time() > deadline:
            return False
        await asyncio.sleep(POLL_INTERVAL_S)
    return True


def list_receivers(context: Context, task: str, message: str) -> set[int]:
    """Return the runs on this device that were given `message`."""
    local = context.space.replica
    messages = list_task_messages(context.space.refresh_view(), task, [local])
    return {slot for item in messages if item.id == message for _, slot in item.received_by}
