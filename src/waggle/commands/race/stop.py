"""The `stop` command, which stops a race or one of its agents from another terminal or program."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterator
from typing import Annotated

from waggle.agents.races import race_status, stop_requests
from waggle.commands.context import Context
from waggle.commands.operation import arg, operation, opt
from waggle.errors import WaggleError
from waggle.state.runs import Run, RunStatus, list_runs
from waggle.state.tasks import Task
from waggle.utils.model import Model
from waggle.utils.text import format_truncated_list, sanitize_line, shorten_id

RESPONSE_TIMEOUT_S = 20.0
"""How long a race may take to respond. A suspended one (Ctrl-Z) never does."""
POLL_INTERVAL_S = 0.1


class StoppedRace(Model, frozen=True, kw_only=True):
    """The race or agent that was stopped."""

    task: str
    agent: str | None
    """The agent that was stopped; None if the whole race was."""
    status: RunStatus | None
    """Its run's final status: `stopped`, unless it had already finished."""
    candidate: str | None
    """Its candidate, which the race tests next."""


def _format_stopped(result: StoppedRace) -> Iterator[str]:
    task = shorten_id(result.task)
    if result.agent is None:
        yield f"stopped the race for task {task}; the agents' work was saved"
        yield f"resume it with `waggle race --resume --task {task}`"
        return
    name = sanitize_line(result.agent, 40)
    candidate_text = (
        f"its candidate is {shorten_id(result.candidate)}"
        if result.candidate
        else "it has no candidate"
    )
    outcome = (
        "was stopped" if result.status == "stopped" else f"had already finished ({result.status})"
    )
    yield f"{name} {outcome}; {candidate_text}. The other agents continue"


@operation(
    "stop",
    example="waggle stop --agent codex",
    show=_format_stopped,
    race_refusal="only the user who started a race can stop it",
)
def stop(
    context: Context,
    task: Annotated[
        str | None,
        arg("[TASK]", "the race's task (default: the race that is running on this device)"),
    ] = None,
    *,
    agent: Annotated[
        str | None,
        opt("stop only this agent, permanently; its work so far becomes its candidate", "NAME"),
    ] = None,
) -> StoppedRace:
    """Stop a running race.

    This has the same effect as pressing Ctrl-C in the terminal or program that runs it.
    """
    race_task = context.resolve_task(task) if task else _find_running_race(context)
    if not race_status.is_race_running(context.space, race_task.id):
        raise _build_no_race_error(
            f"no race for task {shorten_id(race_task.id)} is running on this device"
        )
    if agent is None:
        context.run_async(_stop_race_and_wait(context, race_task, stop_requests.ALL_RUNS))
        return StoppedRace(task=race_task.id, agent=None, status=None, candidate=None)
    run = _find_agent_run(context, race_task, agent)
    if run.is_pending:
        context.run_async(_stop_race_and_wait(context, race_task, run.slot))
        run = _find_agent_run(context, race_task, agent)
    if run.is_pending:
        raise WaggleError(
            "failed",
            f"the race exited before it could stop {run.name}, which can still be resumed",
            f"Nothing is running now. `waggle show {shorten_id(race_task.id)}` shows the race's "
            "state.",
        )
    return StoppedRace(
        task=race_task.id, agent=run.name, status=run.status, candidate=run.candidate
    )


def _build_no_race_error(message: str) -> WaggleError:
    return WaggleError(
        "not_found",
        f"{message}; nothing was stopped",
        "`waggle status` shows what is running. To stop the agents of `waggle work`, stop that "
        "command or run `waggle pause`.",
    )


def _find_running_race(context: Context) -> Task:
    """Return the task of the race running on this device; raise `not_found`, `ambiguous`."""
    running = race_status.list_running_races(context.space)
    if not running:
        raise _build_no_race_error("no race is running on this device")
    if len(running) > 1:
        names = format_truncated_list([shorten_id(task.id) for task in running], 5)
        raise WaggleError(
            "ambiguous",
            f"{len(running)} races are running, for tasks {names}; nothing was stopped",
            "Specify one with `waggle stop TASK`.",
        )
    return running[0]


def _find_agent_run(context: Context, task: Task, agent: str) -> Run:
    """Return the run of `agent`; raise `not_found`."""
    race_runs = list_runs(context.space.refresh_view(), task.id, context.space.replica)
    for run in race_runs:
        if run.name == agent:
            return run
    raise WaggleError(
        "not_found",
        f"this race has no agent {agent!r}; nothing was stopped",
        f"Its agents are: {format_truncated_list([run.name for run in race_runs], 10)}.",
    )


async def _stop_race_and_wait(context: Context, task: Task, slot: int) -> None:
    """Ask a race to stop and wait for it; raise `busy` if it does not respond."""
    space, loop = context.space, asyncio.get_running_loop()
    request_path = stop_requests.write_request_file(space, task.id, "stop", slot)
    deadline = loop.time() + RESPONSE_TIMEOUT_S
    while race_status.is_race_running(space, task.id):
        if slot != stop_requests.ALL_RUNS:
            race_runs = list_runs(space.refresh_view(), task.id, space.replica)
            if not any(run.slot == slot and run.is_pending for run in race_runs):
                break
        if loop.time() > deadline and os.path.exists(request_path):  # noqa: ASYNC240 - runs once
            raise WaggleError(
                "busy",
                "the race was asked to stop but is not responding",
                "Its process may be suspended, for example by Ctrl-Z. It will stop when it is "
                "resumed.",
            )
        await asyncio.sleep(POLL_INTERVAL_S)
    # Clear the request in case the race exited without reading it.
    stop_requests.pop_pending_requests(space, task.id)
