"""The agents that one call of `decide` passes over, because they cannot answer now."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence

from waggle.agents.command_lines import resolve_agent_spec
from waggle.agents.steps.step_agents import StepAgent
from waggle.base.errors import WaggleError
from waggle.base.utils.text import join_sentences
from waggle.core.winners.step_result import OpenQuestionError

_OTHERS_ANSWER = (
    "waggle continues the step with the other agents in place of the one that failed, so fewer "
    "agents check each other."
)


class AgentOutages:
    """Remembers which of `agents` have failed in one call."""

    def __init__(self, agents: Sequence[StepAgent], warn: Callable[[str], object]) -> None:
        self._agents = agents
        self._warn = warn
        self.errors: dict[str, WaggleError] = {}
        """Why each of the programs and endpoints that have failed gave no sample."""

    def select_agents(self) -> list[StepAgent]:
        """Return the agents to ask next. Raise the error of the first if all have failed."""
        failed = list(self.errors)  # a callable agent need not be hashable
        remaining = [agent for agent in self._agents if agent not in failed]
        if not remaining:
            raise self._combine_errors()
        paused = find_pauses(remaining)
        ready = [agent for agent in remaining if agent not in list(paused)]
        if not ready:  # they may have recovered, and nobody else can answer
            ready = remaining
            paused = {}
        for error in (*self.errors.values(), *paused.values()):
            # Fewer agents now check each other.
            self._warn(join_sentences(error.message, _OTHERS_ANSWER))
        return ready

    def _combine_errors(self) -> WaggleError:
        errors = [self.errors[str(agent)] for agent in dict.fromkeys(self._agents)]
        first = errors[0]
        if len(errors) == 1 or isinstance(first, OpenQuestionError):
            return first
        message = "; ".join(error.message for error in errors)
        return WaggleError(first.code, message, first.next_step)


def find_pauses(agents: Sequence[StepAgent]) -> dict[str, WaggleError]:
    """Return those endpoints among `agents` that have lately failed in other calls."""
    paused = {}
    for spec in agents:
        if isinstance(spec, str) and (endpoint := resolve_agent_spec(spec).endpoint):
            # httpx is slow to load, and functions do not need it.
            from waggle.agents.runs.endpoint_calls import find_pause
            from waggle.agents.steps.step_models import build_agent_error

            if failure := find_pause(endpoint, os.environ):
                paused[spec] = build_agent_error(spec, failure)
    return paused
