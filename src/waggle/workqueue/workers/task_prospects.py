"""Which tasks one worker can get further, and with which agents and judges.

A queue can have thousands of tasks. What is the same for all of them is therefore worked out once,
and the rules that need no query come first.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cached_property

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.agent_prices import is_free
from waggle.agents.reviews.answer_jury import Judges, may_decide
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import find_task
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.workqueue.scheduling.endpoint_turns import EndpointTurns
from waggle.workqueue.scheduling.review_turns import ReviewTurn
from waggle.workqueue.scheduling.rounds import AttemptRound
from waggle.workqueue.scheduling.scheduler import ScheduledTask
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.start_order import iter_startable_tasks
from waggle.workqueue.workers.awaited_files import is_prompt_overdue
from waggle.workqueue.workers.start_conditions import StartConditions
from waggle.workqueue.workers.task_runner import AttemptContext
from waggle.workqueue.workers.worker_setup import WorkerOptions


class _Jury(Struct, frozen=True):
    """Who would decide a question on this device."""

    decision: AnswerDecision
    available: Judges
    selected: dict[str, str]
    may_decide: bool


class JuryCache:
    """The juries of a worker's questions, so that those which wait for a person cost no query."""

    def __init__(self) -> None:
        self._juries: dict[str, _Jury] = {}

    def find_jury(self, space: LocalSpace, decision: AnswerDecision, available: Judges) -> _Jury:
        """Return which of the `available` judges `decision` needs, and if this device may ask."""
        jury = self._juries.get(decision.task)
        # A snapshot has a new object whenever the question or this device's trust has changed.
        if jury is None or jury.decision is not decision or jury.available != available:
            task = find_task(space.refresh_view(), decision.task)
            selected = available.select(decision, space.replica)
            jury = _Jury(decision, available, selected, may_decide(space, task))
            self._juries[decision.task] = jury
        return jury

    def forget_all_but(self, snapshot: Snapshot) -> None:
        """Forget the questions that `snapshot` no longer has."""
        for task in self._juries.keys() - snapshot.queue.answers.keys():
            del self._juries[task]


class TaskSelection(Struct, frozen=True):
    """The tasks of `snapshot` that concern a worker with `options`, so that it scans no others."""

    snapshot: Snapshot
    options: WorkerOptions
    tasks: Mapping[str, ScheduledTask]
    """Those that are running, or that the worker might ever take."""
    skip_reason: str
    """Why it leaves ready tasks that the user may expect it to take, or ""."""


def select_tasks(snapshot: Snapshot, conditions: StartConditions) -> TaskSelection:
    """Return a selection that holds as long as `snapshot` and the options in `conditions` do."""
    # These conditions can change without a new snapshot, so they must not exclude a task.
    widest = replace(conditions, taken=(), unjudged=(), has_baseline=True, allows_forge_tasks=True)
    tasks = {
        task: item
        for task, item in snapshot.tasks.items()
        if item.state == "running" or widest.is_task_for_worker(snapshot.queue.tasks[task])
    }
    skip_reason = conditions.explain_skipped_tasks(snapshot)
    return TaskSelection(snapshot, conditions.options, tasks, skip_reason)


class TaskProspects(Struct, frozen=True, kw_only=True, dict=True):
    """What a worker can do for the tasks of `snapshot` now. Make a new one after any wait."""

    snapshot: Snapshot
    tasks: Mapping[str, ScheduledTask]
    """Those of its tasks that are in the worker's `TaskSelection`."""
    conditions: StartConditions
    attempts: AttemptContext
    juries: JuryCache
    find_review_turn: Callable[[Snapshot, str], ReviewTurn | None]

    @cached_property
    def available_agents(self) -> list[str]:
        """The worker's agents that are not at a usage limit."""
        return self.conditions.list_available_agents(self.snapshot.queue)

    @cached_property
    def resting_agents(self) -> tuple[str, ...]:
        """The worker's other agents."""
        agents = self.conditions.options.agents
        return tuple(agent for agent in agents if agent not in self.available_agents)

    @cached_property
    def endpoint_turns(self) -> EndpointTurns:
        """When the worker's endpoints return to the tasks on which they have failed."""
        return self.conditions.build_endpoint_turns(self.snapshot.queue)

    @cached_property
    def _judges(self) -> Judges:
        return self.attempts.list_judges(self.resting_agents)

    def iter_startable_tasks(self, now_ms: int) -> Iterator[ScheduledTask]:
        """Yield the eligible tasks that may start at `now_ms`, in the order to start them."""
        return iter_startable_tasks(self.snapshot.queue, self.tasks, now_ms, self.is_eligible)

    def list_eligible_tasks(self) -> dict[str, ScheduledTask]:
        """Return the ready and running tasks that this worker is allowed to take."""
        return {task: item for task, item in self.tasks.items() if self.is_eligible(item)}

    def explain_delays(self) -> dict[str, str]:
        """Return why each ready task that this worker may take cannot start until later."""
        return self.conditions.explain_delays(replace(self.snapshot, tasks=self.tasks))

    def is_eligible(self, scheduled: ScheduledTask) -> bool:
        """Return whether `scheduled` is ready or running, and this worker is allowed to take it."""
        if scheduled.state not in {"ready", "running"}:
            return False
        if not self.conditions.may_take_task(self.snapshot.queue.tasks[scheduled.task]):
            return False
        return scheduled.round is None or self.is_pending(scheduled.task)

    def has_pending_task(self) -> bool:
        """Return whether this worker can still take some task, or must wait for its worker."""
        pending: Iterable[str] = filter(self.is_pending, self.tasks)
        if self.conditions.is_budget_spent():
            pending = filter(self._has_free_step, pending)
        return any(pending)

    def is_pending(self, task: str) -> bool:
        """Return whether this worker can still take `task`, or must wait for its worker."""
        snapshot, conditions = self.snapshot, self.conditions
        scheduled, queued = snapshot.tasks[task], snapshot.queue.tasks[task]
        if scheduled.state == "running":
            return snapshot.queue.holders[task].is_worker and conditions.options.max_tasks is None
        if not (self._has_work(scheduled) and conditions.is_task_for_worker(queued)):
            return False
        if scheduled.round and not self._can_advance_round(scheduled, scheduled.round):
            return False
        if conditions.is_task_budget_spent(queued) and not self._has_free_step(task):
            return False
        decision = snapshot.queue.answers.get(task)
        if decision is not None and not decision.lacks_prompt:
            return True
        return not is_prompt_overdue(self.attempts.space, queued, conditions.now_ms())

    def _has_work(self, scheduled: ScheduledTask) -> bool:
        if scheduled.state == "ready" or (scheduled.state == "waiting" and scheduled.round):
            return True
        return self.find_review_turn(self.snapshot, scheduled.task) is not None

    def _has_free_step(self, task: str) -> bool:
        """Return whether this worker can get `task` further without paying an author."""
        snapshot = self.snapshot
        current = snapshot.tasks[task].round
        can_decide = current is not None and self.can_decide(current)
        if can_decide or self.find_review_turn(snapshot, task):
            return self.can_afford_judging(task)
        if snapshot.tasks[task].state != "ready":
            return False
        agents = self.conditions.list_allowed_agents(snapshot.queue.tasks[task], current)
        return any(map(is_free, agents))

    def _is_judging_free(self, task: str) -> bool:
        """Return whether choosing or reviewing a result of `task` needs no agent that is paid."""
        if task in self.snapshot.queue.answers:
            return all(map(is_free, self.select_judges(task).values()))
        reviewers = self.attempts.delivery.reviewers.list_suitable([])
        return all(map(is_free, reviewers))

    def can_afford_judging(self, task: str) -> bool:
        """Return whether the budgets allow a result of `task` to be chosen or reviewed."""
        may_pay = self.conditions.may_pay_judges(self.snapshot.queue.tasks[task])
        return may_pay or self._is_judging_free(task)

    def _can_advance_round(self, scheduled: ScheduledTask, current: AttemptRound) -> bool:
        if scheduled.state != "waiting" and current.has_free_place:
            task = self.snapshot.queue.tasks[scheduled.task]
            if self.conditions.list_allowed_agents(task, current):
                return True
        return self.can_decide(current)

    def can_decide(self, current: AttemptRound) -> bool:
        """Return whether this worker can choose the result of a round, or lift its hold."""
        decision = self.snapshot.queue.answers.get(current.task)
        if decision is None or not current.is_complete or current.claims:
            return current.is_decision_due
        jury = self.juries.find_jury(self.attempts.space, decision, self._judges)
        return jury.may_decide and (not current.hold or bool(jury.selected))

    def select_judges(self, task: str) -> dict[str, str]:
        """Return the commands of the judges that this worker would now ask on `task`, by name."""
        decision = self.snapshot.queue.answers.get(task)
        if decision is None:
            return {}
        return self.juries.find_jury(self.attempts.space, decision, self._judges).selected
