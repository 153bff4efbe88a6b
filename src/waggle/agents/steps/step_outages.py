"""The agents that one call of `decide` passes over, because they cannot answer now."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from waggle.agents.command_lines import is_endpoint
from waggle.agents.steps.step_agents import StepAgent
from waggle.base.errors import WaggleError
from waggle.core.winners.step_result import OpenQuestionError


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
            self._warn(f"{error.message}. The other agents take its turns")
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
    specs = [agent for agent in agents if isinstance(agent, str) and is_endpoint(agent)]
    if not specs:
        return {}
    from waggle.agents.steps import step_models  # httpx is slow to load

    paused = {}
    for spec in dict.fromkeys(specs):
        if failure := step_models.find_agent_pause(spec):
            paused[spec] = step_models.build_agent_error(spec, failure)
    return paused
