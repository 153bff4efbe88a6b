"""The agents of a call of `decide`: whose turn it is, and how a function is called."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import itertools
from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import Executor
from functools import partial
from typing import Any, TypeAlias

from msgspec import Struct

from waggle.agents.call_function import encode_answer
from waggle.agents.command_lines import is_endpoint, resolve_agent_spec
from waggle.base.utils.ids import get_writer_name

StepAgent: TypeAlias = str | Callable[..., Any]
"""A value of `--agent`, or a function that takes the prompt and optionally `sample`."""
_NUMBER_SEPARATOR = "#"
_NAME_CHARS_MAX = 48


class SampleTurn(Struct, frozen=True):
    """One sample that an agent is to give."""

    agent: StepAgent
    number: int
    takes_number: bool = False
    name: str = ""
    """Sets the agent apart from others that `get_agent_name` calls the same."""

    @property
    def author(self) -> str:
        """The name under which a sample from this process is recorded."""
        name = self.name or get_agent_name(self.agent)
        return f"{name}{_NUMBER_SEPARATOR}{self.number}"


def get_agent_name(agent: StepAgent) -> str:
    """Return the name of `agent`, as the authors of its samples start with it."""
    if isinstance(agent, str):
        name = resolve_agent_spec(agent).name
    else:
        function = agent.func if isinstance(agent, partial) else agent
        name = getattr(function, "__name__", type(function).__name__).strip("_<>")
    return name[:_NAME_CHARS_MAX] or "function"


def read_sampler_name(writer: str) -> str:
    """Return the agent's name in a `SampleTurn.author`, or "" for any other `writer`."""
    return get_writer_name(writer).rpartition(_NUMBER_SEPARATOR)[0]


def remove_sample_number(name: str) -> str:
    """Return the agent's name in `name`, which may be a `SampleTurn.author`."""
    return name.rpartition(_NUMBER_SEPARATOR)[0] or name


def is_program(agent: StepAgent) -> bool:
    """Return whether `agent` needs a race. Functions and endpoints are called in this process."""
    return isinstance(agent, str) and not is_endpoint(agent)


def read_sample_number(writer: str) -> int | None:
    """Return the number in a `SampleTurn.author`, or None for any other `writer`."""
    _, separator, number = get_writer_name(writer).rpartition(_NUMBER_SEPARATOR)
    is_number = number.isascii() and number.isdigit()
    return int(number) if separator and is_number else None


def iter_open_turns(agents: Sequence[StepAgent], authors: Collection[str]) -> Iterator[SampleTurn]:
    """Yield the turns of `agents` that the recorded samples of `authors` have not taken.

    A sample that a kill has lost thus gets its number again, on any device.
    """
    numbers = [read_sample_number(author) for author in authors]
    by_programs = numbers.count(None)
    takes_number = [takes_sample_number(agent) for agent in agents]
    for number in itertools.count():
        place = number % len(agents)
        agent = agents[place]
        if by_programs and is_program(agent):
            by_programs -= 1
        elif number not in numbers:
            yield SampleTurn(agent, number, takes_number[place])


async def call_for_reply(turn: SampleTurn, prompt: str, threads: Executor) -> str:
    """Return what the function of `turn` replies to `prompt`, as text."""
    assert callable(turn.agent)  # noqa: S101 - programs run in a race
    function = turn.agent
    if turn.takes_number:
        function = partial(function, sample=turn.number)
    reply = await call_in_background(function, prompt, threads)
    return "" if reply is None else encode_answer(reply)


async def call_in_background(
    function: Callable[..., Any], argument: object, threads: Executor
) -> object:
    """Call `function`, which may be async, without blocking the event loop."""
    if inspect.iscoroutinefunction(function):
        return await function(argument)
    loop = asyncio.get_running_loop()
    result = await loop.run_in_executor(threads, contextvars.copy_context().run, function, argument)
    return await result if inspect.isawaitable(result) else result


def takes_sample_number(agent: StepAgent) -> bool:
    """Return whether `agent` is a function with a parameter named `sample`."""
    if isinstance(agent, str):
        return False
    try:
        return "sample" in inspect.signature(agent).parameters
    except ValueError:  # some built-in functions have no signature
        return False
