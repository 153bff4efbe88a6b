"""`waggle.race` and `waggle.start_race`, which need no open space."""

from __future__ import annotations

import os
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Unpack

from waggle.core.log.format.entry import Agent
from waggle.interfaces.api.contexts import create_context
from waggle.interfaces.api.error_text import rewrite_errors_in_python_syntax
from waggle.interfaces.api.function_agents import AgentLike, build_agent_commands
from waggle.interfaces.api.methods import build_request
from waggle.interfaces.api.race_handle import RunningRace
from waggle.interfaces.commands.cancellable import CancellableThread, bind_stop_future
from waggle.interfaces.commands.operation import load_command

if TYPE_CHECKING:
    from waggle.core.events import Event
    from waggle.interfaces.api.methods import RaceOptions
    from waggle.interfaces.commands.race.output import RaceResult


async def race(
    prompt: str | None = None,
    *,
    agents: AgentLike | Sequence[AgentLike] = (),
    path: str | os.PathLike[str] = ".",
    space: str | None = None,
    by: str | Agent | None = None,
    key: str | None = None,
    listen: Callable[[Event], None] = lambda _event: None,
    **options: Unpack[RaceOptions],
) -> RaceResult:
    """Race agents on a task in the repository at `path`, and return the result.

    An agent is a client name, a command line, or a function that takes the prompt; see
    docs/how-to/python.md. `options` are those of `waggle race`: test, n, jobs, timeout and so on.
    `listen` receives events from another thread; use `start_race` to read them with `async for`.
    The race stops if this coroutine is cancelled or `listen` raises. The agents' work is kept, and
    `await waggle.race(resume=True)` resumes it. Raises the same errors as the command.
    """

    def run_race(stopped: Future[None]) -> RaceResult:
        def forward_event(event: Event) -> None:
            try:
                listen(event)
            except Exception as error:  # noqa: BLE001 - re-raised when the race ends
                with suppress(InvalidStateError):  # the race is already stopping
                    stopped.set_exception(error)

        context = create_context(path, space, by, key, forward_event)
        bind_stop_future(context, stopped)
        operation = load_command("race")
        request = build_request(
            operation, [prompt], {"agent": build_agent_commands(agents), **options}
        )
        try:
            with rewrite_errors_in_python_syntax(operation):
                result: RaceResult = context.execute(operation, request)
                return result
        finally:
            context.close()
            if stopped.done():
                stopped.result()

    return await CancellableThread().run_job(run_race)


def start_race(
    prompt: str | None = None,
    *,
    agents: AgentLike | Sequence[AgentLike] = (),
    path: str | os.PathLike[str] = ".",
    space: str | None = None,
    by: str | Agent | None = None,
    key: str | None = None,
    **options: Unpack[RaceOptions],
) -> RunningRace:
    """Start a race on the running loop. Use `async for event in race`, then `await race`."""

    def create_race_coroutine(listen: Callable[[Event], None]) -> Coroutine[Any, Any, RaceResult]:
        return race(
            prompt, agents=agents, path=path, space=space, by=by, key=key, listen=listen, **options
        )

    return RunningRace(create_race_coroutine)
