"""Works out what a worker will do by itself, so that nobody calls a person for that."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from waggle.base.actions import Reason, format_reason
from waggle.core.state.start_gate import find_start_block
from waggle.workqueue.integration.worker_notes import TASK_PREFIX_CHARS, WorkerPlans
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers.start_conditions import StartConditions
from waggle.workqueue.workers.task_sources import TaskSources
from waggle.workqueue.workers.task_starter import TaskStarter
from waggle.workqueue.workers.transfers import Transfers


class PlanPublisher:
    """Publishes a worker's plans, and then has a person notified of what is left."""

    def __init__(
        self,
        starter: TaskStarter,
        sources: TaskSources,
        transfers: Transfers,
        check_attention: Callable[[], None],
    ) -> None:
        self._starter = starter
        self._sources = sources
        self._transfers = transfers
        self._check_attention = check_attention
        self._plans = WorkerPlans()
        self._snapshot: Snapshot | None = None
        self._other_inputs: object = None

    def publish(
        self,
        snapshot: Snapshot,
        conditions: StartConditions,
        block_reason: str,
        *,
        reviews_merges: bool,
    ) -> None:
        """Do so unless nothing has changed. `block_reason` is why no agent last started."""
        problems = self._add_problems(WorkerPlans(), snapshot)
        other_inputs = block_reason, conditions.has_baseline, problems, reviews_merges
        if snapshot is self._snapshot and other_inputs == self._other_inputs:
            return
        self._snapshot, self._other_inputs = snapshot, other_inputs
        plans = _build_plans(snapshot, conditions, self._starter, self._plans)
        self._plans = replace(plans, reviews_merges=reviews_merges)
        self._transfers.publish_plans(self._add_problems(self._plans, snapshot))
        self._check_attention()

    def withdraw(self, snapshot: Snapshot) -> None:
        """Say that the worker is exiting, so that its last notifications leave nothing to it."""
        self._transfers.publish_plans(self._add_problems(WorkerPlans(is_exiting=True), snapshot))

    def _add_problems(self, plans: WorkerPlans, snapshot: Snapshot) -> WorkerPlans:
        return replace(
            plans,
            goal_problems=self._sources.describe_goal_problems(),
            routine_problems=self._sources.describe_routine_problems(snapshot),
        )


def _build_plans(
    snapshot: Snapshot, conditions: StartConditions, starter: TaskStarter, previous: WorkerPlans
) -> WorkerPlans:
    """Return a worker's plans for `snapshot`, given those for the `previous` one."""
    ready = [task for task, item in snapshot.tasks.items() if item.state == "ready"]
    ignored = [task for task in ready if not conditions.may_take_task(snapshot.queue.tasks[task])]
    blocked = conditions.find_obstacle(snapshot)
    obstacle = None
    # Unusable settings also stop landings, so they matter even if no task is ready.
    if (ready or conditions.policy_error) and not find_start_block(conditions.space):
        obstacle = blocked or conditions.find_untrusted_tasks(snapshot)
    held = _list_held_tasks(snapshot)
    advanced = starter.filter_advancing_tasks(snapshot, held)
    return WorkerPlans(
        lands=conditions.options.land,
        is_blocked=bool(blocked),
        obstacle=format_reason(obstacle) if obstacle else "",
        obstacle_reason=obstacle,
        obstacle_ms=_find_onset_ms(obstacle, previous, conditions.now_ms()),
        resume_ms=conditions.find_resume_ms(snapshot.queue),
        ignored=tuple(task[:TASK_PREFIX_CHARS] for task in ignored),
        will_advance=tuple(task for task in held if task in advanced),
        cannot_advance=tuple(task for task in held if task not in advanced),
    )


def _find_onset_ms(obstacle: Reason | None, previous: WorkerPlans, now_ms: int) -> int:
    if obstacle is None:
        return 0
    if previous.obstacle_reason and previous.obstacle_reason.code == obstacle.code:
        return previous.obstacle_ms
    return now_ms


def _list_held_tasks(snapshot: Snapshot) -> list[str]:
    """Return the tasks that have results, and need something more to decide on them."""
    questions = [
        task
        for task, decision in snapshot.queue.answers.items()
        if (decision.hold or decision.late_hold) and task in snapshot.tasks
    ]
    return [*questions, *snapshot.list_tasks_awaiting_reviewer()]
