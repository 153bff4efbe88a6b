"""Whether a worker may start agents now, on which tasks, and with which clients."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Collection

from msgspec import Struct

from waggle.agents import budget, command_lines
from waggle.agents.agent_prices import is_free
from waggle.agents.records.charges import read_budget_day
from waggle.agents.records.runs import list_race_tasks
from waggle.base.actions import Reason, TextInput, UserAction, format_reason
from waggle.base.utils.text import format_count, format_local_time, join_sentences, sanitize_line
from waggle.core.log.space import LocalSpace
from waggle.core.state.assignees import find_start_obstacle
from waggle.core.state.ignored_decisions import list_trust_actions
from waggle.core.state.pauses import get_last_resume_ms
from waggle.core.state.start_gate import find_start_block
from waggle.isolation.clients.pricing import SpendingLimits
from waggle.workqueue.integration.model import QueuedTask, QueueState
from waggle.workqueue.scheduling.endpoint_turns import EndpointTurns
from waggle.workqueue.scheduling.rounds import AttemptRound
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.usage_limits import AgentBackoff, get_agent_backoffs
from waggle.workqueue.workers.worker_setup import WorkerOptions

DISK_BYTES_MIN = 10**9
"""No agent starts if less disk space than this is free."""
LOW_DISK_REASON = Reason(
    "The worker starts no agents, because the repository's disk has less than 1 GB free.",
    code="disk",
)
SHARED_FAILURES_MAX = 2
"""No more agents start once this many of a worker's tasks have failed only as the target does."""


class StartConditions(Struct, frozen=True):
    """The limits on starting agents under one configuration of a worker."""

    space: LocalSpace
    options: WorkerOptions
    now_ms: Callable[[], int]
    policy_error: str
    """Why the target's policy prevents agents from starting, or ""."""
    allows_forge_tasks: bool
    """Whether the worker's sandbox is restricted as tasks from a forge require."""
    taken: Collection[str] = ()
    """The tasks that count towards the worker's `max_tasks`."""
    unjudged: Collection[str] = ()
    """The tasks that the worker leaves for now, because it could not judge their results."""
    has_baseline: bool = True
    """Whether the target has been tested, without which only answers can be worked on."""
    started_ms: int = 0
    """When the worker was started."""

    def find_obstacle(self, snapshot: Snapshot) -> Reason | None:
        """Return why the worker's agents may not start now, or None if they may."""
        return self._find_halt(snapshot) or self._find_spent_budget()

    def explain_halt(self, snapshot: Snapshot) -> str:
        """Return why not even work that costs nothing may start on a task, or "" if it may."""
        return _format_obstacle(self._find_halt(snapshot))

    def _find_halt(self, snapshot: Snapshot) -> Reason | None:
        space = self.space
        if self.policy_error:
            return Reason(self.policy_error, code="policy")
        if block := find_start_block(space):
            return Reason(block.cause, block.actions)
        if shutil.disk_usage(space.store_dir).free < DISK_BYTES_MIN:
            return LOW_DISK_REASON
        return self.find_target_failure(snapshot)

    def find_target_failure(self, snapshot: Snapshot) -> Reason | None:
        """Return why the target's own failure stops the worker, or None if it does not."""
        tasks = (snapshot.tasks[task] for task in self.taken if task in snapshot.tasks)
        count, name = sum(task.shares_target_failure for task in tasks), snapshot.target.name
        if count < SHARED_FAILURES_MAX:
            return None
        cause = (
            f"This worker starts no more agents, because {name} fails its tests even without any "
            f"change. {count} tasks have already failed only for that reason."
        )
        add_fix = UserAction(
            label="Add a task that fixes it",
            command="task add",
            options=(("priority", "1"),),
            text=TextInput(caption="The task's title", placeholder="TITLE"),
            outcome=f"have an agent fix {name} once you start the worker again",
        )
        fix = UserAction(label=f"Fix the failing tests on {name}")
        return Reason(cause, (fix, add_fix), code="target fails")

    def may_take_task(self, task: QueuedTask) -> bool:
        """Return whether `task` is for this worker, and its own budget lets an agent start."""
        if not self.is_task_for_worker(task):
            return False
        return not self.is_task_budget_spent(task) or self._has_free_agent(task)

    def is_task_for_worker(self, task: QueuedTask) -> bool:
        """Return whether `task` is trusted and is meant for this worker, whatever it has cost."""
        if self.has_taken_enough() and task.id not in self.taken:
            return False
        if (
            task.id in self.unjudged
            or not task.is_trusted
            or not (self.has_baseline or task.wants_answer)
            or not {*self.options.labels} <= {*task.labels}
            or not _filter_suitable_agents(task, self.options.agents)
        ):
            return False
        return self.allows_forge_tasks or not task.is_from_forge

    def is_awaiting_answers(self, snapshot: Snapshot) -> bool:
        """Return whether a worker without agents stays, to notify and to sync for a question."""
        awaited = self.options.awaited_questions
        if self.options.agents or awaited == "none":
            return False
        for item in snapshot.tasks.values():
            task = snapshot.queue.tasks[item.task]
            if task.wants_answer and task.is_trusted and item.state not in {"done", "dropped"}:
                decision = snapshot.waiting_questions.get(task.id)
                if awaited == "all" or (decision and decision.terms.needs_person):
                    return True
        return False

    def has_taken_enough(self) -> bool:
        """Return whether the worker has taken as many tasks as it may."""
        return self.options.max_tasks is not None and len(self.taken) >= self.options.max_tasks

    def explain_skipped_tasks(self, snapshot: Snapshot) -> str:
        """Return why this worker leaves ready tasks that the user may expect it to take, or ""."""
        untrusted = _format_obstacle(self.find_untrusted_tasks(snapshot))
        return untrusted or self._explain_skipped_changes(snapshot)

    def find_untrusted_tasks(self, snapshot: Snapshot) -> Reason | None:
        """Return which ready tasks are refused for their origin, and how to allow them."""
        ready = (item.task for item in snapshot.tasks.values() if item.state == "ready")
        untrusted = [
            task
            for task in map(snapshot.queue.tasks.__getitem__, ready)
            if not task.is_trusted and {*self.options.labels} <= {*task.labels}
        ]
        if not untrusted:
            return None

        devices = list(dict.fromkeys(task.untrusted_device[:12] for task in untrusted))
        cause = (
            f"This worker skips {format_count(len(untrusted), 'task')} from "
            f"{format_count(len(devices), 'untrusted device')}. It runs agents only on tasks from "
            "devices that this one trusts."
        )
        invite = UserAction(
            label=(
                f"If this machine should only work for {devices[0]}, run `waggle members invite` "
                "on that device. Then start this worker in a fresh clone, with WAGGLE_INVITE set "
                "to that command's output"
            )
        )
        return Reason(cause, (*list_trust_actions(devices[0]), invite), f"untrusted {devices[0]}")

    def _explain_skipped_changes(self, snapshot: Snapshot) -> str:
        if self.options.has_coding_agent or not self.options.agents:
            return ""
        ready = (item.task for item in snapshot.tasks.values() if item.state == "ready")
        changes = [
            task
            for task in map(snapshot.queue.tasks.__getitem__, ready)
            if (task.needs_checkout or not (task.wants_answer or task.assignee))
            and {*self.options.labels} <= {*task.labels}
        ]
        if not changes:
            return ""
        return (
            f"This worker skips {format_count(len(changes), 'task')}, because its agents are only "
            "calls to a model, which cannot read or change files. Add a coding agent, as in "
            "`waggle work --agent claude`."
        )

    def list_ready_race_tasks(self, snapshot: Snapshot) -> list[str]:
        """Return the tasks that races have left open and that this worker may take."""
        races = list_race_tasks(self.space.refresh_view()) & snapshot.tasks.keys()
        ready = (task for task in sorted(races) if snapshot.tasks[task].state == "ready")
        return [task for task in ready if self.may_take_task(snapshot.queue.tasks[task])]

    def explain_delays(self, snapshot: Snapshot) -> dict[str, str]:
        """Return why each ready task that this worker may take cannot start until later."""
        delays = {}
        turns = self.build_endpoint_turns(snapshot.queue)
        for item in snapshot.tasks.values():
            task = snapshot.queue.tasks[item.task]
            if item.state != "ready" or not self.may_take_task(task):
                continue
            agents = self.list_allowed_agents(task, item.round)
            turn_ms = min((turns.get_due_ms(task.id, agent) for agent in agents), default=0)
            due_ms = max(item.ready_ms, turn_ms)
            if limit := self.explain_usage_limit(snapshot.queue, agents):
                delays[task.id] = limit
            elif due_ms > self.now_ms() and not item.candidate_to_rebase:
                due = format_local_time(due_ms, self.now_ms())
                delays[task.id] = f"The worker will attempt this task again at {due}."
        return delays

    def explain_refused_work(self, snapshot: Snapshot) -> str | None:
        """Return why ready tasks cannot start, unless the user's labels or budget are the cause."""
        ready = (item.task for item in snapshot.tasks.values() if item.state == "ready")
        if not any(self.may_take_task(snapshot.queue.tasks[task]) for task in ready):
            return self.explain_skipped_tasks(snapshot) or None
        if self.is_budget_spent():
            return None
        return _format_obstacle(self.find_obstacle(snapshot)) or None

    # --- budgets ---------------------------------------------------------------------------------

    def find_budget_start_ms(self) -> int:
        """Return since when spending counts against the daily budget that is in force now."""
        return read_budget_day(self.space.read_snapshot(), self.now_ms()).since_ms

    def _has_remainder(self, limits: SpendingLimits, task: str | None, *, is_author: bool) -> bool:
        if not limits.has_limit:
            return True
        request = budget.ShareRequest(agent="", task=task, is_author=is_author)
        return budget.has_remainder(self.space.read_snapshot(), limits, request, self.now_ms())

    def is_budget_spent(self) -> bool:
        """Return whether the daily budget has nothing left for authors."""
        limits = SpendingLimits(day=self.options.budget.day)
        return not self._has_remainder(limits, None, is_author=True)

    def explain_spent_budget(self) -> str:
        """Return until when the daily budget is used up, or "" if it is not."""
        return _format_obstacle(self._find_spent_budget())

    def _find_spent_budget(self) -> Reason | None:
        if not self.is_budget_spent():
            return None
        consequence = "starts no agents"
        if any(map(is_free, self.options.agents)):
            consequence = "starts only agents that cost nothing"
        limits = self.options.budget
        request = budget.ShareRequest(agent="", task=None)
        states = budget.read_budgets(self.space.read_snapshot(), limits, request, self.now_ms())
        state = next(state for state in states if state.kind == "day")
        text = f"This worker {consequence}, because {budget.describe_used_budget(state, limits)}."
        if limits.day:  # a budget of zero does not come back
            day = read_budget_day(self.space.read_snapshot(), self.now_ms())
            # The text is stored and read on later days, so it always names the day.
            text += f" The budget starts again at {format_local_time(day.window.end_ms, now_ms=0)}."
        show = UserAction(
            label="Costs", command="cost", outcome="see what was spent", is_reading=True
        )
        remedy = budget.describe_budget(limits, "day").remedy
        restart = UserAction(label=f"To continue now, {remedy}")
        return Reason(text, (restart, show), code="budget")

    def is_task_budget_spent(self, task: QueuedTask) -> bool:
        """Return whether the budget for one task has nothing left for the authors of `task`."""
        limits = SpendingLimits(task=self.options.budget.task)
        return not self._has_remainder(limits, task.id, is_author=True)

    def may_pay_for(self, task: QueuedTask) -> bool:
        """Return whether both budgets allow an author that costs money."""
        return self._has_remainder(self.options.budget, task.id, is_author=True)

    def may_pay_judges(self, task: QueuedTask) -> bool:
        """Return whether both budgets allow a reviewer or a judge that costs money."""
        return self._has_remainder(self.options.budget, task.id, is_author=False)

    def is_over_budget(self, task: QueuedTask | None) -> bool:
        """Return whether a budget keeps all agents off `task`, or off a new one if it is None."""
        if task is None:  # it may be a change, which no endpoint can make
            coders = [item for item in self.options.agents if not command_lines.is_endpoint(item)]
            return self.is_budget_spent() and not any(map(is_free, coders))
        return not (self._has_free_agent(task) or self.may_pay_for(task))

    def _has_free_agent(self, task: QueuedTask) -> bool:
        return any(map(is_free, _filter_suitable_agents(task, self.options.agents)))

    # --- agents ----------------------------------------------------------------------------------

    def list_available_agents(self, queue_state: QueueState) -> list[str]:
        """Return the agents that are not at a usage limit on this device."""
        backoffs = self._find_backoffs(queue_state)
        return [agent for agent in self.options.agents if agent not in backoffs]

    def build_endpoint_turns(self, queue_state: QueueState) -> EndpointTurns:
        """Return when this worker's endpoints return to the tasks on which they have failed."""
        return EndpointTurns(queue_state, self.space.replica, self.started_ms)

    def list_allowed_agents(self, task: QueuedTask, current: AttemptRound | None) -> list[str]:
        """Return the agents that may attempt `task` in its `current` round, ignoring limits."""
        suitable = _filter_suitable_agents(task, self.options.agents)
        if current is None or not current.agents:
            return suitable
        return [
            agent
            for agent in suitable
            if (self.space.replica, command_lines.abbreviate_home(agent)) not in current.agents
        ]

    def explain_usage_limit(self, queue_state: QueueState, agents: Collection[str]) -> str:
        """Return until when and why all of `agents` back off, or "" if one is available."""
        first = self._find_first_return(queue_state, agents)
        if first is None:
            return ""
        # The backoff's reason says what was observed, which need not be a usage limit.
        until = format_local_time(first.until_ms, self.now_ms())
        return join_sentences(
            f"The worker will wait until {until} before it tries an agent again.",
            sanitize_line(first.reason, len(first.reason)),
            "To try it sooner, for example after changing accounts, run `waggle resume`.",
        )

    def find_resume_ms(self, queue_state: QueueState) -> int:
        """Return when the first of the worker's agents can start again, or 0 if one can now."""
        first = self._find_first_return(queue_state, self.options.agents)
        return first.until_ms if first else 0

    def _find_first_return(self, queue: QueueState, agents: Collection[str]) -> AgentBackoff | None:
        """Return the backoff that ends first, if all of `agents` have one."""
        backoffs = self._find_backoffs(queue)
        if not agents or any(agent not in backoffs for agent in agents):
            return None
        return min((backoffs[agent] for agent in agents), key=lambda backoff: backoff.until_ms)

    def _find_backoffs(self, queue: QueueState) -> dict[str, AgentBackoff]:
        """Return the backoff of each of the worker's agents that has one."""
        now_ms = self.now_ms()
        retry_ms = max(self.options.manual_start_ms, get_last_resume_ms(self.space.view.db, now_ms))
        logged = get_agent_backoffs(
            queue.attempts, queue.outages, self.space.replica, now_ms, self.started_ms, retry_ms
        )
        commands = {agent: command_lines.abbreviate_home(agent) for agent in self.options.agents}
        return {agent: logged[command] for agent, command in commands.items() if command in logged}


def _format_obstacle(reason: Reason | None) -> str:
    return format_reason(reason) if reason else ""


def _filter_suitable_agents(task: QueuedTask, agents: Collection[str]) -> list[str]:
    """Return those of `agents` that can do `task`, and that it is assigned to if it is assigned."""
    if task.needs_checkout or not task.wants_answer:
        agents = [agent for agent in agents if not command_lines.is_endpoint(agent)]
    if not task.assignee:
        return list(agents)
    return [
        agent
        for agent in agents
        if not find_start_obstacle(command_lines.resolve_agent_spec(agent).name, task.assignee)
    ]
