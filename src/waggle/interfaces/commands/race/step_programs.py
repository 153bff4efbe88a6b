"""The parts of a step that need a sandbox and a checkout, which a race provides."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import closing
from typing import TYPE_CHECKING

from msgspec.structs import replace

from waggle.agents.agent_prices import require_countable
from waggle.agents.command_lines import abbreviate_home
from waggle.agents.races import run_planning
from waggle.agents.races.preflight import ProgramSearch, check_agent_programs
from waggle.agents.races.race_status import select_runs
from waggle.agents.steps.step_tasks import CALLER
from waggle.base.errors import WaggleError
from waggle.core.state.tasks import Task
from waggle.interfaces.commands.cancellable import CancellableThread, bind_stop_future
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.operation import load_command
from waggle.interfaces.commands.race.options import RaceRequest
from waggle.workqueue.settings.allowed_agents import require_allowed_agents

if TYPE_CHECKING:
    from waggle.interfaces.commands.race.output import RaceResult


async def race_step(
    create_context: Callable[[], Context],
    options: RaceRequest,
    task: Task,
    programs: Sequence[str],
    attempts: int,
) -> list[str]:
    """Let a race with `options` sample `programs`, check and judge. Return its problems."""
    race = load_command("race")  # it may have been deleted, and then no run must be planned

    def run_race(stopped: Future[None]) -> RaceResult:
        with closing(create_context()) as context:
            context.agent = CALLER
            bind_stop_future(context, stopped)
            if programs:
                _require_countable(context, options, programs)
                _plan_runs(context, task, programs)
            request = replace(options, resume=True, task=task.id, attempts=attempts)
            result: RaceResult = context.execute(race, request)
            return result

    return _list_problems(await CancellableThread().run_job(run_race))


def _require_countable(context: Context, options: RaceRequest, programs: Sequence[str]) -> None:
    from waggle.interfaces.commands.race.launch import resolve_race_config  # as the race is loaded

    require_countable(programs, resolve_race_config(context, options).budget, context.environ)


def _list_problems(result: RaceResult) -> list[str]:
    """Return what has kept the race that ended with `result` from a sample or a decision."""
    silent = [run for run in result.runs if run.status != "done" and run.note]
    return result.unfinished or [f"{run.agent}: {run.note}" for run in silent[-1:]]


def _plan_runs(context: Context, task: Task, programs: Sequence[str]) -> None:
    """Plan one sample of each of `programs`. A run that a race has left counts as one."""
    space, repository = context.space, context.repository
    base = task.body.base or "HEAD"
    specs = [
        run_planning.anchor_command_paths(spec, repository, base, context.cwd) for spec in programs
    ]
    require_allowed_agents(context.checkout, specs)
    search = ProgramSearch(
        environ=context.environ, cwd=context.cwd, repository=repository, base=base
    )
    if missing := check_agent_programs(specs, search):  # its runs would only use up attempts
        raise WaggleError(
            "environment",
            f"waggle cannot start the agent {missing[0]}, because no such executable program was "
            "found. No program in `agents` was asked",
            "Install it, or remove it from the `agents` that you pass to `decide`.",
        )
    left = [run for run in select_runs(space, task, ()) if run.is_resumable_by_race]
    # A paused run takes the place only of its own agent, or no other would ever be asked.
    logged = set(map(abbreviate_home, specs))
    resumed = sum(run.status != "paused" or run.command in logged for run in left)
    run_planning.plan_runs_and_claim_task(space, task.id, specs[resumed:], CALLER)
