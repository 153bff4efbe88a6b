"""A race on a question with a lead plans its runs in rounds, as many as the lead lacks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from waggle.agents import command_lines
from waggle.agents.races.race_status import select_runs
from waggle.agents.races.run_planning import plan_runs_and_claim_task
from waggle.agents.records.runs import Run, list_runs
from waggle.base.utils.clock import SAMPLES_MAX
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes import candidates


def take_turns(agents: Sequence[str], earlier: Iterable[str], count: int) -> list[str]:
    """Return which of `agents` give the next `count` samples, after those that gave `earlier`."""
    turns = Counter(earlier)
    chosen = []
    for _ in range(count):
        agent = min(agents, key=lambda spec: turns[spec])
        turns[agent] += 1
        chosen.append(agent)
    return chosen


def _was_request_refused(space: LocalSpace, run: Run) -> bool:
    if not command_lines.is_endpoint(run.command):
        return False
    runs = list_runs(space.refresh_view(), run.task, space.replica)
    return any(item.slot == run.slot and item.status == "crashed" for item in runs)


class Sampler:
    """The agents that take turns in one race."""

    def __init__(self, agents: Sequence[str], by: Agent) -> None:
        self._agents = list(agents)
        self._by = by
        self._planned = 0

    def drop_silent_agents(self, space: LocalSpace, runs: Iterable[Run]) -> None:
        """Give no more turns to the agents whose `runs` were paused or stopped, or have asked.

        Nor does an endpoint get one after its request was refused, since the next would be too.
        """
        db = space.refresh_view()
        for run in runs:
            has_sample = candidates.list_by_author(db, run.task, f"{space.replica}/{run.name}")
            if not has_sample or _was_request_refused(space, run):
                self._agents = [
                    spec
                    for spec in self._agents
                    if command_lines.abbreviate_home(spec) != run.command
                ]

    def plan_runs(self, space: LocalSpace, task: Task, count: int) -> list[Run]:
        """Plan and return `count` more runs on `task`, or none if no agent is left."""
        # Samples of an edited task use no attempt, so the rule alone does not bound a race.
        count = min(count, SAMPLES_MAX - self._planned)
        if not self._agents or count <= 0:
            return []
        earlier = select_runs(space, task, ())
        specs = {command_lines.abbreviate_home(spec): spec for spec in self._agents}
        commands = take_turns([*specs], (run.command for run in earlier), count)
        plan_runs_and_claim_task(space, task.id, [specs[item] for item in commands], self._by)
        self._planned += count
        known = {run.slot for run in earlier}
        return [run for run in select_runs(space, task, ()) if run.slot not in known]
