"""How a worker picks its next task, claims it, and starts agents or a decision on it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from functools import partial
from itertools import islice
from typing import Protocol

from msgspec.structs import replace

from waggle.agents.agent_prices import is_free
from waggle.agents.command_lines import expand_home
from waggle.core.log.space import Draft
from waggle.core.state.tasks import find_task
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.workqueue.integration.model import LEASE_S, Attempt, AttemptPlan, QueuedTask
from waggle.workqueue.integration.remote_branches import STALL_S
from waggle.workqueue.records.targets import TargetAssign
from waggle.workqueue.scheduling import checkpoint_sync, joining
from waggle.workqueue.scheduling.attempt_planner import AttemptPlanner
from waggle.workqueue.scheduling.decision_log import log_attempt_start
from waggle.workqueue.scheduling.other_work import describe_other_tasks
from waggle.workqueue.scheduling.review_turns import ReviewTurn
from waggle.workqueue.scheduling.scheduler import ScheduledTask, map_exclusions_to_claimed_tasks
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.start_point import StartPoint, find_start_point
from waggle.workqueue.workers.awaited_files import are_files_on_their_way
from waggle.workqueue.workers.claim_order import RIVAL_POLL_S, ClaimOrder
from waggle.workqueue.workers.owed_reviews import find_turn_to_compare, find_turn_to_review
from waggle.workqueue.workers.running_attempts import RunningAttempts
from waggle.workqueue.workers.start_conditions import StartConditions
from waggle.workqueue.workers.task_prospects import (
    JuryCache,
    TaskProspects,
    TaskSelection,
    select_tasks,
)
from waggle.workqueue.workers.task_runner import AttemptContext
from waggle.workqueue.workers.transfers import Transfers
from waggle.workqueue.workers.worker_setup import (
    WorkerContext,
    WorkerOptions,
)

STALLED_LEDGER_WAIT_S = 1.0
"""How long a claim waits for the ledger while a remote is known to have stalled."""


class StarterHost(Protocol):
    """The worker, whose configuration changes with the target's policy."""

    context: WorkerContext
    options: WorkerOptions
    attempts: AttemptContext
    running: RunningAttempts
    transfers: Transfers
    wakeup: asyncio.Event

    @property
    def conditions(self) -> StartConditions:
        """The current limits on starting agents."""

    def has_free_slot(self, snapshot: Snapshot) -> bool:
        """Return whether another agent may start."""

    async def refresh_after_claim(self) -> tuple[Snapshot, bool]:
        """Return a new snapshot, and whether agents may still start on the same terms."""


class TaskStarter:
    """Starts the work of one worker."""

    def __init__(self, worker: StarterHost, planner: AttemptPlanner) -> None:
        self._worker = worker
        self._planner = planner
        self._running = worker.running
        self._transfers = worker.transfers
        self._now_ms = worker.context.now_ms
        space = worker.attempts.space
        self._claims = ClaimOrder(space, f"{space.replica}/{worker.attempts.by.name}", self._now_ms)
        self._juries = JuryCache()
        self._selection: TaskSelection | None = None
        self.started = 0
        self.is_interrupted = False
        """Whether a claim has shown that the worker must look at everything again first."""
        self.taken: set[str] = set()
        """The tasks that it has started and not lost to another worker."""
        self._compared: dict[tuple[str, ...], int] = {}
        """The groups whose comparison it has started, and how often that had failed before."""
        self._spread = 1
        """The next task is chosen at random among this many, to avoid the workers it lost to."""

    def find_selection(self, snapshot: Snapshot) -> TaskSelection:
        """Return which tasks of `snapshot` concern this worker. Idle rounds share the result."""
        last = self._selection
        if last and last.snapshot is snapshot and last.options is self._worker.options:
            return last
        self._selection = select_tasks(snapshot, self._worker.conditions)
        return self._selection

    def assess_tasks(self, snapshot: Snapshot) -> TaskProspects:
        """Return what this worker can do for the tasks of `snapshot` now."""
        return TaskProspects(
            snapshot=snapshot,
            tasks=self.find_selection(snapshot).tasks,
            conditions=self._worker.conditions,
            attempts=self._worker.attempts,
            juries=self._juries,
            find_review_turn=self.find_review_turn,
        )

    def has_pending_task(self, snapshot: Snapshot) -> bool:
        """Return whether this worker can still take some task, or must wait for its worker."""
        return self.assess_tasks(snapshot).has_pending_task()

    def filter_advancing_tasks(self, snapshot: Snapshot, tasks: Iterable[str]) -> set[str]:
        """Return those of `tasks` that this worker can be expected to advance without a person."""
        prospects = self.assess_tasks(snapshot)
        running = self._running.list_tasks()
        advancing = (task for task in tasks if task in running or prospects.is_pending(task))
        return {task for task in advancing if not self._running.questions.has_kept_failing(task)}

    def awaits_files(self, task: QueuedTask) -> bool:
        """Return whether `task` needs files or commits that are still on their way."""
        return are_files_on_their_way(self._worker.attempts.space, task, self._now_ms())

    def _may_claim_any_task(self) -> bool:
        return not self.is_interrupted and self._transfers.logs.compute_claim_delay_s() <= 0

    def _can_claim_now(self, task: QueuedTask) -> bool:
        return self._may_claim_any_task() and not self.awaits_files(task)

    async def _refresh_after_claim(self, task: str) -> tuple[Snapshot, bool]:
        """Return a new snapshot, and whether nothing that came with the claim forbids a start."""
        snapshot, may_start = await self._worker.refresh_after_claim()
        self.is_interrupted = not may_start
        queued = snapshot.queue.tasks.get(task)
        return snapshot, may_start and queued is not None and not self.awaits_files(queued)

    def find_review_turn(self, snapshot: Snapshot, task: str) -> ReviewTurn | None:
        """Return when this worker can give the comparison or review that `task` waits for."""
        return self._find_comparison_turn(snapshot, task) or self._find_single_turn(snapshot, task)

    def _find_comparison_turn(self, snapshot: Snapshot, task: str) -> ReviewTurn | None:
        queue, candidates = snapshot.queue, snapshot.queue.uncompared.get(task)
        if candidates is None or snapshot.tasks[task].round:
            return None
        # Only a reviewer's failure is a reason to repeat a comparison.
        if self._compared.get(candidates) == len(queue.list_failed_comparisons(task, candidates)):
            return None
        return find_turn_to_compare(self._worker.attempts.delivery, queue, task, candidates)

    def _find_single_turn(self, snapshot: Snapshot, task: str) -> ReviewTurn | None:
        due = snapshot.review_branch.due_reviews.get(task)
        if due is None:
            return None
        return find_turn_to_review(self._worker.attempts.delivery, snapshot.queue, due)

    def _is_due(self, turn: ReviewTurn | None) -> bool:
        return turn is not None and turn.due_ms <= self._now_ms()

    def _find_due_review(self, snapshot: Snapshot, task: str) -> str | None:
        """Return the candidate whose review `task` waits for, if this worker can give it now."""
        is_due = self._is_due(self._find_single_turn(snapshot, task))
        if is_due and self.assess_tasks(snapshot).can_afford_judging(task):
            return snapshot.review_branch.due_reviews[task]
        return None

    # --- decisions -------------------------------------------------------------------------------

    async def start_decisions(self, snapshot: Snapshot) -> Snapshot:
        """Start the comparisons, reviews and votes that are due, and return the latest snapshot."""
        self._start_comparisons(snapshot)
        for task in snapshot.review_branch.due_reviews:
            if self._find_due_review(snapshot, task) and self._can_judge_now(snapshot, task):
                snapshot = await self._claim_and_review(snapshot.queue.tasks[task])
        self._juries.forget_all_but(snapshot)
        prospects = self.assess_tasks(snapshot)
        rounds = [item for item in snapshot.tasks.values() if item.round and item.round.is_complete]
        for scheduled in rounds:
            if len(self._running) > self._worker.options.jobs:
                break
            if self._is_decision_due(prospects, scheduled):
                snapshot = await self._claim_and_decide(snapshot.queue.tasks[scheduled.task])
                prospects = self.assess_tasks(snapshot)
        return snapshot

    def _is_decision_due(self, prospects: TaskProspects, scheduled: ScheduledTask) -> bool:
        current = scheduled.round
        if current is None or scheduled.state not in {"ready", "waiting"}:
            return False
        task = prospects.snapshot.queue.tasks[scheduled.task]
        if not (prospects.conditions.is_task_for_worker(task) and prospects.can_decide(current)):
            return False
        retries, now_ms = self._running.questions, self._now_ms()
        is_paused = retries.is_any_judge_paused(prospects.select_judges(task.id), now_ms)
        is_early = is_paused or retries.is_waiting(task.id, now_ms)
        if is_early or not prospects.can_afford_judging(task.id):
            return False
        lacks_agent = current.has_free_place and not current.hold
        if lacks_agent and self._list_agents_for(prospects, scheduled):
            return False  # the round has waited long enough, but here is the agent that it lacks
        return task.id not in self._running.list_tasks() and self._can_claim_now(task)

    async def _claim_and_decide(self, task: QueuedTask) -> Snapshot:
        """Choose the result of a round under a claim, so that only one worker pays for votes."""
        attempts = self._worker.attempts
        claim = attempts.claim_task(task.id, self._claims.list_replaceable_claims(task))
        snapshot, has_turn = await self._await_turn(task.id, claim, joins=False)
        scheduled = snapshot.tasks.get(task.id)
        current = scheduled.round if scheduled else None
        prospects = self.assess_tasks(snapshot)
        if (
            scheduled
            and has_turn
            and current
            and current.is_complete
            and [*current.claims] == [claim]
            and prospects.can_afford_judging(task.id)
        ):
            start = find_start_point(snapshot, scheduled)
            plan = AttemptPlan(
                task=task.id,
                agent="",
                base=start.commit if start else snapshot.target.commit,
                resting_agents=prospects.resting_agents,
                may_pay_judges=self._worker.conditions.may_pay_judges(task),
            )
            self._running.start(attempts, [plan], claim)
        else:
            self._withdraw_claim(claim)
        return snapshot

    async def _claim_and_review(self, task: QueuedTask) -> Snapshot:
        """Start the review that `task` waits for under a claim, so that only one worker pays."""
        attempts = self._worker.attempts
        claim = attempts.claim_task(task.id, self._claims.list_replaceable_claims(task))
        snapshot, has_turn = await self._await_turn(task.id, claim, joins=False)
        if has_turn and (due := self._find_due_review(snapshot, task.id)):
            plan = AttemptPlan(task=task.id, agent="", base=snapshot.target.commit, reviews=due)
            self._running.start(attempts, [plan], claim)
        else:
            self._withdraw_claim(claim)
        return snapshot

    def _can_judge_now(self, snapshot: Snapshot, task: str) -> bool:
        """Return whether this worker may start to compare or review the candidates of `task`."""
        holder = snapshot.queue.holders.get(task)
        is_taken = (holder and holder.is_worker) or task in self._running.list_tasks()
        if is_taken or snapshot.tasks[task].round or len(self._running) > self._worker.options.jobs:
            return False
        prospects = self.assess_tasks(snapshot)
        if not (prospects.is_pending(task) and prospects.can_afford_judging(task)):
            return False
        return self._can_claim_now(snapshot.queue.tasks[task])

    def _withdraw_claim(self, claim: str) -> None:
        self._worker.attempts.release_claim(claim)
        self._transfers.logs.note_claim_verdict()
        self._worker.wakeup.set()

    def _start_comparisons(self, snapshot: Snapshot) -> None:
        """Compare the candidates of a race that was cut short, or of several workers."""
        for task, candidates in snapshot.queue.uncompared.items():
            turn = self._find_comparison_turn(snapshot, task)
            if self._is_due(turn) and self._can_judge_now(snapshot, task):
                failures = snapshot.queue.list_failed_comparisons(task, candidates)
                self._compared[candidates] = len(failures)
                plan = AttemptPlan(task=task, agent="", base=snapshot.target.commit)
                self._running.start(
                    self._worker.attempts, [plan], self._worker.attempts.claim_task(task)
                )

    # --- agents ----------------------------------------------------------------------------------

    async def start_agents(self, snapshot: Snapshot) -> None:
        """Start agents while there are free job slots and ready tasks."""
        joined = [attempt for attempt in self._running.list_working() if attempt.plan.joins_agent]
        if not self._worker.has_free_slot(snapshot) and not joined:
            return
        tried: set[str] = set()
        while scheduled := self._find_next_task(snapshot, tried):
            if not self._worker.has_free_slot(snapshot):
                if joined and not any(attempt.stopped for attempt in self._running):
                    self._running.stop(joined[-1], "Another task needs the agent.")
                return
            task = snapshot.queue.tasks[scheduled.task]
            if scheduled.round:
                snapshot, has_place = await self._claim_place_and_start(task)
                if has_place:
                    continue  # another of its agents may get one too
            else:
                snapshot = await self._claim_and_start(task, scheduled)
            tried.add(task.id)
        await self._join_running_tasks(snapshot)

    def _find_next_task(self, snapshot: Snapshot, tried: set[str]) -> ScheduledTask | None:
        """Return one of the first tasks in written order that has a commit to start from."""
        if not self._may_claim_any_task():
            return None
        prospects = self.assess_tasks(snapshot)
        ready = prospects.endpoint_turns.iter_startable_tasks(
            prospects.tasks,
            partial(self._list_agents_for, prospects),
            self._now_ms(),
            prospects.is_eligible,
        )
        fresh = (
            task for task in ready if task.task not in tried and self._can_start(prospects, task)
        )
        first = list(islice(filter(partial(find_start_point, snapshot), fresh), self._spread))
        priorities = [snapshot.queue.tasks[task.task].priority for task in first]
        if not first:
            return None
        return self._planner.choose_random_element(first[: priorities.count(priorities[0])])

    def _can_start(self, prospects: TaskProspects, scheduled: ScheduledTask) -> bool:
        if scheduled.round is None:
            is_running = scheduled.task in self._running.list_tasks()
            has_place = not (is_running or self._running.reserver.was_just_refused(scheduled.task))
        else:
            has_place = self._claims.has_place(scheduled.round)
        if not (has_place and self._list_agents_for(prospects, scheduled)):
            return False
        return self._can_claim_now(prospects.snapshot.queue.tasks[scheduled.task])

    def _list_agents_for(self, prospects: TaskProspects, scheduled: ScheduledTask) -> list[str]:
        """Return the agents that may start on `scheduled` now."""
        conditions = prospects.conditions
        usable = set(prospects.available_agents)
        if scheduled.round and not scheduled.round.tally:
            usable -= {plan.agent for plan in self._running.list_plans(scheduled.task).values()}
        task = prospects.snapshot.queue.tasks[scheduled.task]
        if not conditions.may_pay_for(task):
            usable = set(filter(is_free, usable))
        allowed = conditions.list_allowed_agents(task, scheduled.round)
        agents = [agent for agent in allowed if agent in usable]
        plans = (attempt.plan for attempt in self._running.list_working())
        busy_elsewhere = {plan.agent for plan in plans if plan.task != scheduled.task}
        turns = prospects.endpoint_turns
        return turns.select_agents(scheduled.task, agents, busy_elsewhere, self._now_ms())

    async def _claim_place_and_start(self, task: QueuedTask) -> tuple[Snapshot, bool]:
        """Start one attempt of a round. Return a later snapshot, and whether it got a place."""
        in_use = self._running.list_plans(task.id)
        stale = [item for item in self._claims.list_replaceable_claims(task) if item not in in_use]
        claim = self._worker.attempts.claim_task(task.id, stale)
        await self._transfers.exchange_claims()
        snapshot, may_start = await self._refresh_after_claim(task.id)
        scheduled = snapshot.tasks.get(task.id)
        current = scheduled.round if scheduled and may_start else None
        if scheduled and current and self._claims.has_place(current, claim):
            start = find_start_point(snapshot, scheduled)
            agents = self._list_agents_for(self.assess_tasks(snapshot), scheduled)
            busy = [item.plan.agent for item in self._running.list_working()]
            # An attempt that ended during the refresh may be missing from the snapshot.
            if current.tally:
                agents = agents if self._lacks_sample(task.id) else []
                busy = self._list_earlier_turns(snapshot, task.id)
            else:
                busy_here = {plan.agent for plan in in_use.values()}
                agents = [item for item in agents if item not in busy_here]
            if start and agents and scheduled.state in {"ready", "running"}:
                self._take_task(snapshot, task.id)
                plan = self._planner.plan_independent_attempt(
                    snapshot, scheduled, start, agents, busy
                )
                self._start_plans(snapshot, [plan], start, claim)
                return snapshot, True
        self._withdraw_claim(claim)
        return snapshot, False

    def _lacks_sample(self, task_id: str) -> bool:
        """Return whether the lead lacks more samples now than this worker is already taking."""
        space = self._worker.attempts.space
        decision = AnswerReader(space).read_decision(find_task(space.refresh_view(), task_id))
        return len(self._running.list_plans(task_id)) < decision.propose().count

    def _list_earlier_turns(self, snapshot: Snapshot, task: str) -> list[str]:
        """Return the agent of each sample of `task` on this device, so that they take turns."""
        local = (task, self._worker.attempts.space.replica)
        ended = [
            expand_home(attempt.command)
            for attempt in snapshot.queue.attempts
            if (attempt.task, attempt.replica) == local and attempt.outcome in {"done", "spent"}
        ]
        return [*ended, *(plan.agent for plan in self._running.list_plans(task).values())]

    def _take_task(self, snapshot: Snapshot, task_id: str) -> None:
        self.taken.add(task_id)
        task, attempts = snapshot.queue.tasks[task_id], self._worker.attempts
        if not (task.onto or task.wants_answer):  # an answer serves every branch
            body = TargetAssign(task=task.id, onto=snapshot.target.name)
            attempts.space.append(Draft(body=body), attempts.by)

    def _start_plans(
        self, snapshot: Snapshot, plans: Sequence[AttemptPlan], start: StartPoint, claim: str
    ) -> None:
        others = self._describe_other_tasks(snapshot, plans[0].task)
        plans = [replace(plan, other_tasks=others) for plan in plans]
        log_attempt_start(plans, start)
        self._running.start(self._worker.attempts, plans, claim, start.untested)
        self.started += len(plans)

    def _describe_other_tasks(self, snapshot: Snapshot, task: str) -> str:
        """Name the claimed tasks, and those that this worker is about to start with `task`."""
        tasks = snapshot.queue.tasks
        ready = self.assess_tasks(snapshot).iter_startable_tasks(self._now_ms())
        free_slots = max(0, self._worker.options.jobs - len(self._running.list_working()) - 1)
        upcoming = [item.task for item in islice(ready, free_slots)]
        ids = dict.fromkeys([*snapshot.queue.holders, *upcoming])
        return describe_other_tasks(
            tasks[task], (tasks[item] for item in ids if item in snapshot.tasks)
        )

    async def _join_running_tasks(self, snapshot: Snapshot) -> None:
        """Start idle agents on tasks that other agents are already working on."""
        if not self._worker.options.joins or self._worker.options.race > 1:
            return
        queue_state, prospects = snapshot.queue, self.assess_tasks(snapshot)
        if any(prospects.iter_startable_tasks(self._now_ms() + joining.JOIN_DELAY_MS)):
            return
        states = prospects.list_eligible_tasks()
        while len(
            self._running
        ) < self._worker.options.jobs and self._worker.conditions.list_available_agents(
            queue_state
        ):
            joinable_tasks = joining.list_joinable_tasks(
                queue_state, states, self._now_ms(), self._worker.options.until_ms
            )
            joinable_tasks = [
                task
                for task in joinable_tasks
                if find_start_point(snapshot, task)
                and self._list_agents_for(self.assess_tasks(snapshot), task)
                and self._can_claim_now(queue_state.tasks[task.task])
            ]
            if not joinable_tasks:
                return
            scheduled = self._planner.choose_random_element(joinable_tasks)
            await self._claim_and_start(
                queue_state.tasks[scheduled.task],
                scheduled,
                joining.find_running_attempt(queue_state, scheduled.task),
            )
            del states[scheduled.task]

    async def _claim_and_start(
        self, task: QueuedTask, scheduled: ScheduledTask, joined_attempt: Attempt | None = None
    ) -> Snapshot:
        """Claim a task, check that no other claim was earlier, and start an agent on it.

        `joined_attempt` is the attempt that the agent joins, if any. Return the snapshot taken
        after the claim.
        """
        space = self._worker.attempts.space
        claim = self._worker.attempts.claim_task(
            task.id, () if joined_attempt else self._claims.list_replaceable_claims(task)
        )
        snapshot, has_turn = await self._await_turn(task.id, claim, joins=bool(joined_attempt))
        start = find_start_point(snapshot, scheduled)
        reason = snapshot.review_branch.excluded.get(scheduled.candidate_to_rebase or "", "")
        # A limit may have been reached since.
        available = self._list_agents_for(self.assess_tasks(snapshot), scheduled)
        if (
            start is None
            or not has_turn
            or not available
            or not _has_same_revision(snapshot, scheduled)
            or not self._claims.has_won_claim(
                snapshot, task.id, claim, position=1 if joined_attempt else 0
            )
            or (
                scheduled.candidate_to_rebase
                and map_exclusions_to_claimed_tasks(snapshot.queue, snapshot.review_branch).get(
                    reason
                )
                != task.id
            )
            or (joined_attempt is None and not await self._reserve(task.id))
        ):
            self._spread = max(self._spread, self._claims.count_claims(task.id) - 1)
            self._withdraw_claim(claim)
            return snapshot
        self._spread = 1
        self._take_task(snapshot, task.id)
        if not (joined_attempt or self._transfers.is_stalled):
            earlier = [item for item in snapshot.queue.attempts if item.task == task.id]
            for attempt in checkpoint_sync.list_unfinished_attempts(earlier):
                fetch = checkpoint_sync.fetch_checkpoint
                await asyncio.to_thread(fetch, space, attempt, self._worker.context.environ)
        busy = [item.plan.agent for item in self._running.list_working()]
        plan = self._planner.plan_attempt(
            snapshot, scheduled, start, available, busy, joined_attempt
        )
        plans = [plan]
        if self._worker.options.race > 1 and not (plan.revises or plan.rebases):
            plans = self._planner.plan_race(task, plan, self._worker.options.race, available)
            plans = self._planner.divide_checkpoints(snapshot, plans)
        self._start_plans(snapshot, plans, start, claim)
        return snapshot

    async def _reserve(self, task: str) -> bool:
        """Return False if the ledger has given `task` to another device."""
        if not self._transfers.logs.should_ask_ledger():
            return True
        wait_s = STALL_S
        if self._transfers.is_stalled:  # the ledger is usually on that remote
            wait_s = STALLED_LEDGER_WAIT_S
        return await self._running.reserver.reserve(task, wait_s)

    async def _await_turn(self, task: str, claim: str, *, joins: bool) -> tuple[Snapshot, bool]:
        """Publish a claim, and return a later snapshot and whether this worker may go ahead."""
        since_ms, waited_ms = self._now_ms(), 0
        await self._transfers.exchange_claims()
        if joins:
            return await self._refresh_after_claim(task)
        while (turn := self._claims.decide_turn(task, waited_ms)) == "wait":
            waited_ms = self._now_ms() - since_ms
            await self._transfers.wait_for_rivals(RIVAL_POLL_S)
        space = self._worker.attempts.space
        if turn == "go" and space.read_snapshot().has_peers:
            self._worker.attempts.renew_claim(claim, LEASE_S + 1)  # a later end confirms the claim
            self._transfers.logs.note_claim_verdict()
        snapshot, may_start = await self._refresh_after_claim(task)
        return snapshot, may_start and turn == "go"


def _has_same_revision(snapshot: Snapshot, scheduled: ScheduledTask) -> bool:
    """Return whether a task still needs the revision, or the new attempt, that it needed before."""
    current = snapshot.tasks.get(scheduled.task, scheduled)
    if current.round:  # an answer has arrived
        return False
    return (current.is_revision, current.candidate) == (scheduled.is_revision, scheduled.candidate)
