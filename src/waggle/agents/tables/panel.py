"""The agents of a table, and whose turn it is. Pure.

The order of the agents changes with the known rows, so a turn belongs to a name and not to a place.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Collection, Iterator, Mapping, Sequence

from waggle.agents.command_lines import resolve_agent_spec, split_agent_spec
from waggle.agents.steps.step_agents import StepAgent, get_agent_name, remove_sample_number
from waggle.core.state.question_terms import compute_default_attempts

_UNUSABLE_IN_NAME = re.compile(r"[^A-Za-z0-9_.-]")


def name_agents(agents: Sequence[StepAgent]) -> dict[str, StepAgent]:
    """Return `agents` by the names under which their samples are recorded, which all differ."""
    named: dict[str, StepAgent] = {}
    for agent in agents:
        name = get_agent_name(agent)
        is_shortened = isinstance(agent, str) and resolve_agent_spec(agent).name != name
        if name in named or is_shortened:
            stem = _UNUSABLE_IN_NAME.sub("-", name)[:40]
            numbered = (f"{stem}-{number}" for number in itertools.count(2))
            name = next(option for option in numbered if option not in named)
            named[name] = _rename_agent(agent, name)
        else:
            named[name] = agent
    return named


def _rename_agent(agent: StepAgent, name: str) -> StepAgent:
    if callable(agent):
        return agent
    old_name = split_agent_spec(agent)[0]
    return f"{name}={agent.strip().removeprefix(f'{old_name}=')}"


def find_agent_name(author: str, names: Collection[str]) -> str:
    """Return the agent that wrote under the name `author`, preferably one of `names`."""
    name = remove_sample_number(author)
    stem, _, run_number = name.rpartition(".")  # a race numbers the later runs of a program
    if name not in names and stem in names and run_number.isdigit():
        return stem
    return name


def count_attempts(requested: int | None, lead: int, given: int, asked: int) -> int:
    """Return the most samples for a row, if `asked` of the `given` agents take turns."""
    if requested:
        return requested
    if given == 1:
        return compute_default_attempts(lead)
    return asked


def iter_turns(order: Sequence[str], used: Mapping[str, int], attempts: int) -> Iterator[str]:
    """Yield who may give the next samples of a row, after each has given the `used` ones.

    Nobody takes another's turn, since a model that agrees with itself checks little.
    """
    rounds = -(-attempts // len(order))
    for earlier_turns in range(rounds):
        for name in order:
            if used.get(name, 0) <= earlier_turns:
                yield name
