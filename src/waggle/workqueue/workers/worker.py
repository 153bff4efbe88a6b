"""The worker, which takes tasks, runs agents on them, keeps the branch tested and lands it.

There is no coordinator. Each worker reads the log, makes its own decisions (scheduler.py) and
records what it does. Concurrent actions are resolved in the same way on every device, so any worker
can die at any moment and the others continue.
"""

from __future__ import annotations

import asyncio
import threading
from functools import partial
from itertools import islice

from waggle.agents.events import EventName
from waggle.errors import WaggleError
from waggle.space import Draft
from waggle.state import claims
from waggle.state.targets import TargetAssign
from waggle.testrunner.suite_runner import clean_up_killed_runs
from waggle.utils.keep_awake import postpone_sleep
from waggle.utils.text import format_local_time, shorten_id
from waggle.utils.waiting import wait_at_most
from waggle.view.trust import get_trusted_replicas
from waggle.workqueue.integration.model import Attempt, AttemptPlan, QueuedTask
from waggle.workqueue.scheduling import checkpoint_sync
from waggle.workqueue.scheduling.attempt_planner import AttemptPlanner
from waggle.workqueue.scheduling.decision_log import log_attempt_start, log_waiting_tasks
from waggle.workqueue.scheduling.scheduler import (
    JOIN_DELAY_MS,
    ScheduledTask,
    are_tasks_entangled,
    find_running_attempt,
    list_joinable_tasks,
    list_startable_tasks,
    map_exclusions_to_claimed_tasks,
)
from waggle.workqueue.scheduling.snapshot import Snapshot, take_snapshot
from waggle.workqueue.scheduling.start_point import find_start_point
from waggle.workqueue.scheduling.task_states import mark_tasks_done_or_reopened
from waggle.workqueue.workers.branch_gate import BranchTester, Urgency, assess_urgency
from waggle.workqueue.workers.claim_order import RIVAL_POLL_S, ClaimOrder
from waggle.workqueue.workers.companion import CompanionRunner
from waggle.workqueue.workers.effect_rounds import EffectRounds
from waggle.workqueue.workers.running_attempts import RunningAttempts, explain_obsolete_attempt
from waggle.workqueue.workers.start_conditions import StartConditions
from waggle.workqueue.workers.task_runner import LEASE_S, remove_task_dirs
from waggle.workqueue.workers.worker_checkpoints import CheckpointPusher
from waggle.workqueue.workers.worker_setup import WorkerConfig, WorkerContext, WorkerSummary

CLOSING_RUNS = 2
"""Agents stop this many test runs before the end time: the one in progress, and that of the tip."""
CLOSING_MARGIN_MS = 5000
"""The time that those runs need beyond their commands, for checkouts and syncing."""


class Worker:
    """A running worker. The event loop runs in one thread, and slow calls run in other threads."""

    def __init__(self, context: WorkerContext, config: WorkerConfig, onto: str) -> None:
        """Set up the worker. `onto` is the target commit that `config` was built from."""
        attempts = config.attempts
        self.context = context
        self.options = config.options
        self.attempts = attempts
        self.wakeup = asyncio.Event()
        self.running = RunningAttempts(context, config.options, self.wakeup)
        self.started = 0
        self.branch_tester = BranchTester(
            attempts.space, attempts.by, config.tests, context, self._notify, self.wakeup
        )
        self.planner = AttemptPlanner(
            attempts.space,
            config.tests.test_env,
            context.random_below,
            prefers_cheapest=config.options.cheapest_first,
        )
        self._checkpoints = CheckpointPusher(context)
        self._taken: set[str] = set()
        """The tasks that it has started and not lost to another worker."""
        self._compared: set[tuple[str, ...]] = set()
        """The groups of candidates whose comparison it has started."""
        self._spread = 1
        """The next task is chosen at random among this many, to avoid the workers it lost to."""
        self._policy_commit = onto
        """The target commit whose policy was last loaded."""
        self._policy_error = ""
        """Why that policy prevents agents from starting, or ""."""
        self._reported_untrusted = ""
        self._reported_retries: set[tuple[str, int]] = set()
        self._reported_block_reason = ""
        """The last reported reason that no agents start."""
        self._claims = ClaimOrder(attempts.space, self._writer_id, context.now_ms)
        self._companion = CompanionRunner(context, self.wakeup)
        self._effects = EffectRounds(context, attempts.space, self.wakeup)
        self._snapshot_space = context.open_space()
        self._snapshot_lock = threading.Lock()

    async def run(self) -> WorkerSummary:
        """Process tasks until the end time, or until nothing is left to do."""
        self.release_own_claims()  # those of a killed worker with this name
        await asyncio.to_thread(clean_up_killed_runs, self.attempts.options.directory)
        try:
            snapshot, pause_s = await self._refresh_and_reload_config()
            self._report_race_tasks(snapshot)
            while not self._should_exit(snapshot):
                self.running.raise_fatal_error()
                await self._remove_old_environments(snapshot)
                if self.options.land or not self._has_finished_its_tasks(snapshot):
                    push_environ = self.context.environ if self.options.land else None
                    self.branch_tester.test_or_land(
                        snapshot, push_environ, self._assess_branch_test_urgency(snapshot)
                    )
                self._stop_obsolete_attempts(snapshot)
                self._companion.start_round_if_due(snapshot, self.options)
                self._effects.follow_queue(snapshot)
                await self._start_agents(snapshot)
                self._report_delayed_retries(snapshot)
                await self._checkpoints.push_if_due(snapshot, self.attempts.space.replica)
                pause_s = self._companion.clamp_to_next_round(pause_s)
                # Others may have written by the end of the pause.
                await wait_at_most(self.wakeup.wait(), self._clamp_to_end_time(snapshot, pause_s))
                self.wakeup.clear()  # later events may be missing from the next snapshot
                self._companion.collect_finished_round()
                snapshot, pause_s = await self._refresh_and_reload_config()
            return await self._finish()
        except asyncio.CancelledError:
            self.running.keeps_reservations = True
            self._companion.abandon_round()
            raise
        finally:
            await self._cancel_running_jobs()
            await asyncio.to_thread(self._close_snapshot_space)
            await self._companion.wait_for_round()

    async def _finish(self) -> WorkerSummary:
        for attempt in self.running:
            if not attempt.stopped:
                self.running.stop(attempt, "the end time was reached")
        await self._cancel_running_jobs()
        self._checkpoints.warn(await asyncio.to_thread(self.push_all_checkpoints))
        snapshot, _ = await self._sync_and_refresh()
        if await self._companion.finish(snapshot, self.options):
            snapshot, _ = await self._sync_and_refresh()
        is_pushed = await asyncio.to_thread(self.context.sign_off) or not self.started
        await asyncio.to_thread(self._remove_finished_task_dirs, snapshot)
        await self._remove_old_environments(snapshot)
        self.running.raise_fatal_error(is_exiting=True)
        self._raise_if_forge_tasks_were_refused(snapshot)
        conditions = self._conditions
        has_refused = not self.started or conditions.explain_target_failure(snapshot)
        return WorkerSummary(
            snapshot=snapshot,
            started=self.started,
            landed=tuple(self.branch_tester.landed),
            not_landed=self.branch_tester.get_landing_refusal(snapshot),
            not_started=conditions.explain_refused_work(snapshot) if has_refused else None,
            is_pushed=is_pushed,
        )

    def push_all_checkpoints(self) -> str | None:
        """Push the checkpoints of unfinished attempts, and return why that failed, or None."""
        return self._checkpoints.push_latest()

    def release_reservations(self) -> None:
        """Release the reservations in the ledger that stopped attempts have left."""
        self.running.release_reservations()

    def release_companion_lease(self) -> None:
        """Release the lease that a round of the companion held when it was abandoned."""
        if self.context.companion is not None:
            self.context.companion.release_lease()

    def _raise_if_forge_tasks_were_refused(self, snapshot: Snapshot) -> None:
        refusal = self.attempts.forge_guard.refusal
        ready = (item.task for item in snapshot.tasks.values() if item.state == "ready")
        if refusal and any(snapshot.queue.tasks[task].is_from_forge for task in ready):
            raise refusal

    def release_own_claims(self) -> None:
        """Release every claim under this worker's name, so that its attempts can resume."""
        space = self.attempts.space
        stale = claims.list_writer_claims(
            space.refresh_view(), self._writer_id, self.context.now_ms()
        )
        for claim in stale:
            self.attempts.release_claim(claim.id)

    def _clamp_to_end_time(self, snapshot: Snapshot, pause_s: float) -> float:
        """Shorten a pause so that it ends when the agents, or else the worker, must stop."""
        is_closing = self._explain_closing(snapshot)
        end_ms = self.options.until_ms if is_closing else self._get_closing_time_ms(snapshot)
        remaining_s = pause_s if end_ms is None else (end_ms - self.context.now_ms()) / 1000
        return max(0.0, min(pause_s, remaining_s))

    def _get_closing_time_ms(self, snapshot: Snapshot) -> int | None:
        """Return when the agents must stop so that the branch is tested by the end time."""
        end_ms = self.options.until_ms
        if end_ms is None or not self.options.tests:
            return end_ms
        return end_ms - CLOSING_RUNS * snapshot.queue.test_duration_ms - CLOSING_MARGIN_MS

    def _explain_closing(self, snapshot: Snapshot) -> str:
        """Return why no agent runs this close to the end time, or "" if there is time left."""
        closing_ms = self._get_closing_time_ms(snapshot)
        is_closing = closing_ms is not None and self.context.now_ms() >= closing_ms
        return "the time until the end is reserved for testing the branch" if is_closing else ""

    def _remove_finished_task_dirs(self, snapshot: Snapshot) -> None:
        busy = self.running.list_tasks()
        finished = [
            task
            for task, scheduled in snapshot.tasks.items()
            if scheduled.state in {"done", "failed", "dropped"} and task not in busy
        ]
        remove_task_dirs(self.attempts.options.directory, finished)

    async def _remove_old_environments(self, snapshot: Snapshot) -> None:
        """Delete the environments of trees that nothing will use again, while no tests run."""
        attempts = self.attempts
        has_mixed_configs = any(attempt.attempts is not attempts for attempt in self.running)
        if (
            self.branch_tester.is_idle
            and not attempts.delivery.publishing
            and not has_mixed_configs
        ):
            tips = (snapshot.target.commit, snapshot.tip, snapshot.review_tips[-1])
            await self.branch_tester.tests.runner.environments.remove_unused(
                {*tips, *attempts.bases}
            )

    def _assess_branch_test_urgency(self, snapshot: Snapshot) -> Urgency:
        """Let branch tests wait for candidates that are about to arrive, to test them together."""
        now_ms = self.context.now_ms()
        ready = list_startable_tasks(snapshot.queue, self._list_eligible_tasks(snapshot), now_ms)
        is_blocking = any(find_start_point(snapshot, task) is None for task in ready)
        if is_blocking or self._waits_for_verdicts(snapshot):
            return Urgency()
        will_start = ready and not self._reported_block_reason
        return assess_urgency(
            snapshot,
            self.options,
            now_ms,
            expects_candidates=bool(self.running or will_start),
            is_judging=len(self.running.list_working()) < len(self.running),
        )

    async def _cancel_running_jobs(self) -> None:
        """Cancel all attempts and branch tests. The agents' progress is saved."""
        await self.running.cancel_all()
        await self.branch_tester.stop()
        await self._effects.stop()

    # --- refreshing ------------------------------------------------------------------------------

    async def _refresh_and_reload_config(self) -> tuple[Snapshot, float]:
        """Refresh the snapshot and reload `.waggle.toml` if the target moved."""
        snapshot, pause_s = await self._sync_and_refresh()
        while snapshot.target.commit != self._policy_commit:
            self._policy_commit, self._policy_error = snapshot.target.commit, ""
            try:
                config = await self.context.reload_config(self._policy_commit)
            except WaggleError as error:
                self._policy_error = f"{error.message}. {error.next_step}"
                break
            if config is not None:
                self.options, self.attempts = config.options, config.attempts
                self.branch_tester.tests = config.tests
                snapshot, pause_s = await self._sync_and_refresh()  # with the new test commands
        if any(task.is_from_forge and not task.dropped for task in snapshot.queue.tasks.values()):
            environments = self.branch_tester.tests.runner.environments
            if warning := await self.attempts.forge_guard.engage(environments):
                self._notify("warning", warning)
        await self.branch_tester.update_baseline(snapshot)
        untrusted = self._conditions.explain_untrusted_tasks(snapshot)
        if untrusted and untrusted != self._reported_untrusted:
            self._notify("warning", untrusted)
        self._reported_untrusted = untrusted
        return snapshot, pause_s

    async def _sync_and_refresh(self) -> tuple[Snapshot, float]:
        pause_s = await asyncio.to_thread(self.context.sync)
        snapshot = await asyncio.to_thread(self._take_snapshot)
        if mark_tasks_done_or_reopened(self.attempts.space, self.attempts.by, snapshot):
            self.wakeup.set()  # the next sync sends it to the others
        self.context.observe(snapshot, len(self.running))
        return snapshot, pause_s

    def _take_snapshot(self) -> Snapshot:
        space, merges, options = self._snapshot_space, self.attempts.merge_cache, self.options
        environ = self.context.environ
        with self._snapshot_lock:
            return take_snapshot(space, merges, options.onto, options.tests, environ)

    def _close_snapshot_space(self) -> None:
        with self._snapshot_lock:  # the thread of a canceled refresh may still be using it
            self._snapshot_space.close()

    def _has_finished_its_tasks(self, snapshot: Snapshot) -> bool:
        """Return whether a worker with `max_tasks` has no agent left to run."""
        conditions = self._conditions
        if self.options.max_tasks is None or self.running:
            return False
        if self.options.until_ms is not None and not conditions.has_taken_enough():
            return False
        is_pending = any(self._is_task_pending(snapshot, task) for task in snapshot.tasks)
        return not is_pending or bool(conditions.explain_start_blocked(snapshot))

    def _should_exit(self, snapshot: Snapshot) -> bool:
        has_finished, end_ms = self._has_finished_its_tasks(snapshot), self.options.until_ms
        if end_ms is not None and (self.context.now_ms() >= end_ms or not has_finished):
            return self.context.now_ms() >= end_ms
        is_idle = self.branch_tester.is_idle and self._companion.is_up_to_date(snapshot)
        is_idle = is_idle and self._effects.is_idle(snapshot)
        if self.running or self.wakeup.is_set() or not is_idle:
            return False  # after a wake-up, an agent may have ended since the snapshot
        if has_finished and not self.options.land:
            return True  # the next worker or `land` tests the branch
        may_start = not (
            has_finished
            or self._policy_error
            or self._conditions.is_budget_spent()
            or self._conditions.explain_target_failure(snapshot)
        )
        if may_start and any(self._is_task_pending(snapshot, task) for task in snapshot.tasks):
            return False
        return self._is_branch_settled(snapshot)

    def _is_branch_settled(self, snapshot: Snapshot) -> bool:
        """Return whether no test or landing of the branches is left to do."""
        may_land = self.branch_tester.has_landable_commits(snapshot)
        may_land_now = self.branch_tester.has_landable_commits(snapshot.for_unattended_landing())
        if self.options.land and may_land_now and not snapshot.branch.blocked_reason:
            return False
        if snapshot.branch.blocked_reason or not self.options.tests:
            return True
        is_refused = bool(snapshot.branch.commits) and not may_land
        return (
            snapshot.for_review_branch().has_passing_tip if snapshot.has_passing_tip else is_refused
        )

    def _is_task_pending(self, snapshot: Snapshot, task: str) -> bool:
        """Return whether this worker can still take a task, or must wait for its worker."""
        scheduled = snapshot.tasks[task]
        if scheduled.state == "running":
            return snapshot.queue.holders[task].is_worker and self.options.max_tasks is None
        has_work = scheduled.state == "ready" or self._needs_comparison(snapshot, task)
        return has_work and self._conditions.may_take_task(snapshot.queue.tasks[task])

    def _needs_comparison(self, snapshot: Snapshot, task: str) -> bool:
        candidates = snapshot.queue.uncompared.get(task)
        return candidates is not None and candidates not in self._compared

    def _start_comparisons(self, snapshot: Snapshot) -> None:
        """Compare the candidates of a race that was cut short, or of several workers."""
        for task, candidates in snapshot.queue.uncompared.items():
            holder = snapshot.queue.holders.get(task)
            is_taken = (holder and holder.is_worker) or task in self.running.list_tasks()
            is_due = not is_taken and self._is_task_pending(snapshot, task)
            if is_due and len(self.running) <= self.options.jobs:
                self._compared.add(candidates)
                plan = AttemptPlan(task=task, agent="", base=snapshot.target.commit)
                self.running.start(self.attempts, [plan], self.attempts.claim_task(task))

    # --- agents ----------------------------------------------------------------------------

    @property
    def _conditions(self) -> StartConditions:
        return StartConditions(
            self.attempts.space,
            self.options,
            self.context.now_ms,
            self._policy_error,
            self.attempts.forge_guard.is_engaged,
            self._taken,
            self.running.unjudged,
        )

    def _waits_for_verdicts(self, snapshot: Snapshot) -> bool:
        """Return whether each task should start from the last one's result, and not ahead of it."""
        must_fix_target = self.branch_tester.tests.has_unexcused_failures()
        return must_fix_target or are_tasks_entangled(snapshot.queue.attempts, self._taken)

    def _has_free_slot(self, snapshot: Snapshot) -> bool:
        waits = self._waits_for_verdicts(snapshot)
        return self.running.has_free_slot(self.options.jobs, waits_for_verdicts=waits)

    async def _start_agents(self, snapshot: Snapshot) -> None:
        """Start agents while there are free job slots and ready tasks."""
        blocked = self._conditions.explain_start_blocked(snapshot)
        reason = blocked or self._conditions.explain_usage_limit(snapshot.queue)
        if not blocked and any(self._is_task_pending(snapshot, task) for task in snapshot.tasks):
            reason = self._explain_closing(snapshot) or reason
            if not self._explain_closing(snapshot):
                self._start_comparisons(snapshot)
            postpone_sleep()  # work continues after a usage limit or another worker's task
        blocker = reason or ("" if self._has_free_slot(snapshot) else "all job slots are in use")
        log_waiting_tasks(snapshot, self.context.now_ms(), blocker, self._conditions.may_take_task)
        if reason != self._reported_block_reason:
            self._reported_block_reason = reason
            self._notify("warning" if reason else "going_on", reason or "agents can start again")
            self.wakeup.set()  # a test of the branch may be waiting for those agents
        if reason:
            return
        joined = [attempt for attempt in self.running.list_working() if attempt.plan.joins_agent]
        if not self._has_free_slot(snapshot) and not joined:
            return
        tried: set[str] = set()
        while self._conditions.list_available_agents(snapshot.queue) and (
            scheduled := self._find_next_task(snapshot, tried)
        ):
            if not self._has_free_slot(snapshot):
                if joined and not any(attempt.stopped for attempt in self.running):
                    self.running.stop(joined[-1], "another task needs the agent")
                return
            tried.add(scheduled.task)
            snapshot = await self._claim_and_start(snapshot.queue.tasks[scheduled.task], scheduled)
        await self._join_running_tasks(snapshot, self._list_eligible_tasks(snapshot))

    def _list_eligible_tasks(self, snapshot: Snapshot) -> dict[str, ScheduledTask]:
        """Return the ready and running tasks that this worker is allowed to take."""
        return {
            task: scheduled
            for task, scheduled in snapshot.tasks.items()
            if scheduled.state in {"ready", "running"}
            and self._conditions.may_take_task(snapshot.queue.tasks[task])
        }

    def _find_next_task(self, snapshot: Snapshot, tried: set[str]) -> ScheduledTask | None:
        """Return one of the first tasks in written order that has a tested commit to start from."""
        ready = list_startable_tasks(
            snapshot.queue, self._list_eligible_tasks(snapshot), self.context.now_ms()
        )
        skipped = tried | self.running.list_tasks()
        fresh = (task for task in ready if task.task not in skipped)
        first = list(islice(filter(partial(find_start_point, snapshot), fresh), self._spread))
        priorities = [snapshot.queue.tasks[task.task].priority for task in first]
        choices = first[: priorities.count(min(priorities, default=0))]
        return self.planner.choose_random_element(choices) if choices else None

    async def _join_running_tasks(
        self, snapshot: Snapshot, states: dict[str, ScheduledTask]
    ) -> None:
        """Start idle agents on tasks that other agents are already working on."""
        queue_state, soon_ms = snapshot.queue, self.context.now_ms() + JOIN_DELAY_MS
        if (
            not self.options.joins
            or self.options.race > 1
            or list_startable_tasks(queue_state, states, soon_ms)
        ):
            return
        while len(self.running) < self.options.jobs and self._conditions.list_available_agents(
            queue_state
        ):
            joinable_tasks = list_joinable_tasks(
                queue_state, states, self.context.now_ms(), self.options.until_ms
            )
            judged = {item.plan.task for item in self.running if not item.progress.working}
            joinable_tasks = [
                task
                for task in joinable_tasks
                if task.task not in judged and find_start_point(snapshot, task)
            ]
            if not joinable_tasks:
                return
            scheduled = self.planner.choose_random_element(joinable_tasks)
            await self._claim_and_start(
                queue_state.tasks[scheduled.task],
                scheduled,
                find_running_attempt(queue_state, scheduled.task),
            )
            del states[scheduled.task]

    async def _claim_and_start(
        self, task: QueuedTask, scheduled: ScheduledTask, joined_attempt: Attempt | None = None
    ) -> Snapshot:
        """Claim a task, check that no other claim was earlier, and start an agent on it.

        `joined_attempt` is the attempt that the agent joins, if any. Return the snapshot taken
        after the claim.
        """
        space = self.attempts.space
        claim = self.attempts.claim_task(
            task.id, () if joined_attempt else self._claims.list_replaceable_claims(task)
        )
        snapshot, has_turn = await self._await_turn(task.id, claim, joins=bool(joined_attempt))
        start = find_start_point(snapshot, scheduled)
        reason = snapshot.review_branch.excluded.get(scheduled.candidate_to_rebase or "", "")
        available = self._conditions.list_available_agents(
            snapshot.queue
        )  # one may have reached its limit meanwhile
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
            or (joined_attempt is None and not await self.running.reserve(task.id))
        ):
            self._spread = max(self._spread, self._claims.count_claims(task.id) - 1)
            self.attempts.release_claim(claim)
            self.wakeup.set()  # a rival may be waiting for the release
            return snapshot
        self._spread = 1
        self._taken.add(task.id)
        if not snapshot.queue.tasks[task.id].onto:
            body = TargetAssign(task=task.id, onto=snapshot.target.name)
            space.append(Draft(body=body), self.attempts.by)
        if not joined_attempt:
            earlier = (item for item in snapshot.queue.attempts if item.task == task.id)
            for attempt in checkpoint_sync.list_interrupted_attempts(earlier):
                fetch = checkpoint_sync.fetch_checkpoint
                await asyncio.to_thread(fetch, space, attempt, self.context.environ)
        busy = [item.plan.agent for item in self.running.list_working()]
        plan = self.planner.plan_attempt(
            snapshot, scheduled, start, available, busy, joined_attempt
        )
        plans = (
            self.planner.plan_race(task, plan, self.options.race, available)
            if self.options.race > 1 and not plan.revises
            else []
        )
        log_attempt_start(plans or [plan], start)
        self.running.start(self.attempts, plans or [plan], claim)
        self.started += max(1, len(plans))
        return snapshot

    async def _await_turn(self, task: str, claim: str, *, joins: bool) -> tuple[Snapshot, bool]:
        """Publish a claim, and return a later snapshot and whether this worker may go ahead."""
        since_ms, waited_ms = self.context.now_ms(), 0
        snapshot, _ = await self._sync_and_refresh()
        if joins:
            return snapshot, True
        while (turn := self._claims.decide_turn(task, waited_ms)) == "wait":
            await asyncio.sleep(RIVAL_POLL_S)
            waited_ms = self.context.now_ms() - since_ms
            snapshot, _ = await self._sync_and_refresh()
        space = self.attempts.space
        if turn == "go" and len(get_trusted_replicas(space.refresh_view(), space.replica)) > 1:
            self.attempts.renew_claim(claim, LEASE_S + 1)  # a later end confirms the claim
            self.wakeup.set()
        return snapshot, turn == "go"

    def _stop_obsolete_attempts(self, snapshot: Snapshot) -> None:
        """Stop the attempts whose candidates are no longer needed, or would come too late."""
        closing = self._explain_closing(snapshot)
        for attempt in self.running:
            plan, replica = attempt.plan, self.attempts.space.replica
            if not attempt.stopped and (
                reason := closing
                or explain_obsolete_attempt(snapshot, plan, attempt.progress.authors, replica)
            ):
                self._taken.discard(plan.task)
                self.running.stop(attempt, reason)

    # --- reporting -------------------------------------------------------------------------------

    @property
    def _writer_id(self) -> str:
        return f"{self.attempts.space.replica}/{self.attempts.by.name}"

    def _report_race_tasks(self, snapshot: Snapshot) -> None:
        """Point out the tasks that come from races, since the user did not queue them."""
        for task in self._conditions.list_ready_race_tasks(snapshot):
            hint = f"`waggle task remove {shorten_id(task)}` takes it out"
            self._notify("queued", f"a race left this task open, so it is queued; {hint}", task)

    def _report_delayed_retries(self, snapshot: Snapshot) -> None:
        """Say once what an idle worker is waiting for, since it would otherwise seem to hang."""
        if self.running or self._reported_block_reason:
            return
        for item in self._conditions.list_delayed_retries(snapshot):
            if (item.task, item.ready_ms) not in self._reported_retries:
                self._reported_retries.add((item.task, item.ready_ms))
                due = format_local_time(item.ready_ms)
                self._notify("waiting", f"the next attempt is due at {due}", item.task)

    def _notify(self, event: EventName, message: str, task: str = "") -> None:
        self.context.notify(event, message, task)


def _has_same_revision(snapshot: Snapshot, scheduled: ScheduledTask) -> bool:
    """Return whether a task still needs the revision, or the new attempt, that it needed before."""
    current = snapshot.tasks.get(scheduled.task, scheduled)
    return (current.is_revision, current.candidate) == (scheduled.is_revision, scheduled.candidate)
