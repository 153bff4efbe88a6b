"""Who acts next on each unfinished task: a person, an agent, a worker, a time or nobody. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Literal, NamedTuple, get_args

from waggle.base.utils.ids import get_writer_name, get_writer_replica
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_local_time, sanitize_line
from waggle.core.log.format.device_labels import format_device, label_writer
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.workqueue.attention.facts import AttentionFacts
from waggle.workqueue.attention.items import AttentionItem
from waggle.workqueue.goals.goal_state import GoalStatus
from waggle.workqueue.integration.worker_notes import TASK_PREFIX_CHARS

ActorKind = Literal["agent", "worker", "time", "you", "nobody", "unknown"]
"""A task that waits for several others names the first of these that applies to one of them."""
_ACTOR_KINDS: tuple[ActorKind, ...] = get_args(ActorKind)


class NextActor(Model, frozen=True, kw_only=True):
    """Who acts next on some unfinished tasks, or on the tasks that they wait for."""

    who: str
    """`agent`, `worker`, `time`, `you`, `nobody` or `unknown`."""
    text: str
    """The same as a phrase, with the agent's name, the time, or why nobody acts."""
    tasks: tuple[str, ...]
    """The ids of those tasks."""
    why: str = ""
    """If nobody acts, a clause that says why not."""


class Actor(NamedTuple):
    """Who acts next on one task."""

    who: ActorKind
    text: str
    why: str = ""


def _name_nobody(why: str) -> Actor:
    return Actor("nobody", f"nobody, because {why}", why)


_YOU = Actor("you", "you")
_WORKER = Actor("worker", "a worker")
_NO_WORKER = _name_nobody("no worker is running here")
_NOT_TAKEN = _name_nobody("the running workers leave such tasks out")


def list_next_actors(
    facts: AttentionFacts, items: Sequence[AttentionItem]
) -> tuple[NextActor, ...]:
    """Return the unfinished tasks, grouped by who acts next."""
    rules = _ActorRules(facts, items)
    groups: dict[Actor, list[str]] = defaultdict(list)
    waiting = []
    for task in facts.unfinished:
        if actor := rules.find_own_actor(task):
            groups[actor].append(task)
        else:
            waiting.append(task)
    _add_waiting_tasks(groups, waiting, facts.unfinished)
    return tuple(
        NextActor(who=actor.who, text=actor.text, tasks=tuple(groups[actor]), why=actor.why)
        for actor in sorted(groups, key=_get_rank)
    )


def list_idle_tasks(
    facts: AttentionFacts, items: Sequence[AttentionItem], tasks: Iterable[str]
) -> list[str]:
    """Return those of the unfinished `tasks` that could start, and that nobody will start."""
    rules = _ActorRules(facts, items)
    actors = {task: rules.find_own_actor(task) for task in tasks}
    return [task for task, actor in actors.items() if actor and actor.who == "nobody"]


def _get_rank(actor: Actor) -> tuple[int, str]:
    return _ACTOR_KINDS.index(actor.who), actor.text


def _add_waiting_tasks(
    groups: dict[Actor, list[str]], waiting: Sequence[str], waits_for: Mapping[str, Sequence[str]]
) -> None:
    """Add each `waiting` task to the most active of the `groups` that it depends on."""
    dependents = defaultdict(list)
    for task in waiting:
        for needed in waits_for[task]:
            dependents[needed].append(task)
    remaining = dict.fromkeys(waiting)
    for actor in sorted(groups, key=_get_rank):
        tasks = groups[actor]
        for task in tasks:  # the list grows
            for dependent in dependents.get(task, ()):
                if dependent in remaining:
                    del remaining[dependent]
                    tasks.append(dependent)
    # The rest wait for each other, or for a task that can never finish.
    if remaining:
        groups.setdefault(_YOU, []).extend(remaining)


class _ActorRules:
    def __init__(self, facts: AttentionFacts, items: Sequence[AttentionItem]) -> None:
        self._facts = facts
        self._listed = {item.task for item in items if item.kind != "task conflict"}
        self._running = {run.task: f"{run.replica}/{run.agent}" for run in facts.running}
        self._effects = {effect.task: effect for effect in facts.effects}
        self._kinds = {item.kind for item in items}
        self._ignored = [frozenset(plans.ignored) for plans in facts.plans]
        self._queue_actor = self._find_queue_actor()

    def find_own_actor(self, task: str) -> Actor | None:  # noqa: PLR0911 - one return for each rule
        """Return who acts next on `task`, or None if that is whoever acts on its dependencies."""
        facts = self._facts
        if task in self._listed:
            return _YOU
        if task in self._running:
            return self._name_agent(self._running[task])
        if task in facts.unknown:
            return Actor("unknown", "unknown on this device")
        if task in self._effects:
            return None if facts.unfinished[task] else self._find_effect_actor(task)
        if task in facts.holders:
            return self._find_holder(facts.holders[task])
        if facts.unfinished[task]:
            return None
        # After a pause, the task waits for a worker with a budget, whoever its assignee is.
        if task in facts.assignees and not facts.block and task not in facts.budget_pauses:
            return self._find_assignee(facts.assignees[task])
        starter = self._find_starter(task)
        if starter.who == "nobody" and (note := facts.budget_pauses.get(task)):
            why = sanitize_line(note, len(note)).removesuffix(".")
            return _name_nobody(f"{starter.why}, and the last run was paused: {why}")
        return starter

    def _name_agent(self, writer: str) -> Actor:
        return Actor("agent", sanitize_line(label_writer(writer, self._facts.replica), 60))

    def _find_holder(self, writer: str) -> Actor:
        if not get_writer_name(writer).startswith(WORKER_NAME_PREFIX):
            return self._name_agent(writer)
        if get_writer_replica(writer) != self._facts.replica:
            return _name_worker(get_writer_replica(writer))
        return _WORKER if self._facts.has_worker else _NO_WORKER  # a killed one leaves its claims

    def _find_assignee(self, name: str) -> Actor:
        if name in self._facts.offered_effects:  # and no worker has reported on its task yet
            return self._find_effect_runner()
        return Actor("agent", sanitize_line(name, 40))

    def _find_effect_runner(self) -> Actor:
        """Return who runs the effects that this device offers."""
        return _WORKER if self._facts.has_worker or self._facts.has_up else _NO_WORKER

    def _find_effect_actor(self, task: str) -> Actor:
        effect, facts = self._effects[task], self._facts
        if effect.state == "running":
            return Actor("agent", f"the effect {sanitize_line(effect.offer, 40)}")
        if facts.block or "landing" in self._kinds:
            return _YOU
        if effect.device != facts.replica:
            return _name_worker(effect.device)
        return self._find_effect_runner()

    def _find_starter(self, task: str) -> Actor:
        """Return who starts `task`, which waits for nothing else."""
        actor, facts = self._queue_actor, self._facts
        if actor.who != "worker":
            return actor
        if self._ignored and all(task[:TASK_PREFIX_CHARS] in tasks for tasks in self._ignored):
            return _NOT_TAKEN
        start_ms = facts.start_times_ms.get(task, 0)
        return _name_time(start_ms, facts.now_ms) if start_ms > facts.now_ms else actor

    def _find_queue_actor(self) -> Actor:
        """Return who acts on the tasks that are ready."""
        facts = self._facts
        if facts.block:
            return _YOU
        if not facts.has_worker:
            holders = map(self._find_holder, facts.holders.values())
            return min((actor for actor in holders if actor.who == "worker"), default=_NO_WORKER)
        if not facts.plans:
            return _WORKER
        if all(plans.is_blocked for plans in facts.plans):
            return _YOU
        resume_ms = min(plans.resume_ms for plans in facts.plans if not plans.is_blocked)
        if resume_ms > facts.now_ms:
            return _YOU if "agent" in self._kinds else _name_time(resume_ms, facts.now_ms)
        return _WORKER


def _name_worker(device: str) -> Actor:
    return Actor("worker", f"a worker on device {format_device(device)}")


def _name_time(at_ms: int, now_ms: int) -> Actor:
    return Actor("time", f"a worker at {format_local_time(at_ms, now_ms)}")


def describe_goal_waits(goals: Sequence[GoalStatus], actors: Sequence[NextActor]) -> dict[str, str]:
    """Say who acts next on each unfinished goal on which nobody is working, by its task."""
    waits = {}
    for goal in goals:
        actor = next((actor for actor in actors if goal.task in actor.tasks), None)
        if goal.state == "working" and actor and actor.who not in {"agent", "worker"}:
            waits[goal.task] = _describe_goal_wait(actor)
    return waits


def _describe_goal_wait(actor: NextActor) -> str:
    if actor.who == "nobody":
        return f"Nobody is working on this goal, because {actor.why}."
    if actor.who == "unknown":
        return "This device cannot work out what this goal is waiting for."
    return f"This goal is waiting for {actor.text}."
