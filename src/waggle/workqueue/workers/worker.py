"""The worker, which takes tasks, runs agents on them, keeps the branch tested and lands it.

There is no coordinator. Each worker reads the log, makes its own decisions (scheduling/) and
records what it does. Concurrent actions are resolved in the same way on every device, so any worker
can die at any moment and the others continue.

The loop reads only what is on this device. Transfers run beside it (transfers.py), and wake it.
"""

from __future__ import annotations

import asyncio

from waggle.agents.agent_prices import is_free
from waggle.agents.command_lines import resolve_agent_spec
from waggle.base.errors import WaggleError
from waggle.base.utils.keep_awake import postpone_sleep
from waggle.base.utils.text import format_local_time
from waggle.base.utils.waiting import finish_despite_cancellation, wait_at_most
from waggle.core.events import EventName
from waggle.core.state import claims
from waggle.testrunner.runs.runner import clean_up_killed_runs
from waggle.workqueue.goals.needs import GoalNeeds
from waggle.workqueue.integration.target import Target
from waggle.workqueue.integration.unpublished_edits import require_published_settings
from waggle.workqueue.scheduling.attempt_planner import AttemptPlanner
from waggle.workqueue.scheduling.decision_log import log_waiting_tasks
from waggle.workqueue.scheduling.review_turns import ReviewTurn
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.start_order import are_tasks_entangled
from waggle.workqueue.scheduling.start_point import is_any_task_blocked
from waggle.workqueue.scheduling.task_states import StateRecorder
from waggle.workqueue.workers import progress_text
from waggle.workqueue.workers.branch_gate import BranchTester, Urgency, assess_urgency
from waggle.workqueue.workers.companion import CompanionRunner
from waggle.workqueue.workers.effect_rounds import EffectRounds
from waggle.workqueue.workers.merge_reviewer import DueReview, MergeReviewer
from waggle.workqueue.workers.plans import PlanPublisher
from waggle.workqueue.workers.running_attempts import RunningAttempts, explain_obsolete_attempt
from waggle.workqueue.workers.snapshot_source import SnapshotSource
from waggle.workqueue.workers.start_conditions import StartConditions
from waggle.workqueue.workers.task_dirs import DiskCleaner
from waggle.workqueue.workers.task_sources import TaskSources
from waggle.workqueue.workers.task_starter import TaskStarter
from waggle.workqueue.workers.transfers import SyncBarrier, Transfers
from waggle.workqueue.workers.wait_reports import WaitReporter
from waggle.workqueue.workers.worker_checkpoints import CheckpointPusher
from waggle.workqueue.workers.worker_factory import read_reload_inputs
from waggle.workqueue.workers.worker_setup import (
    WorkerConfig,
    WorkerContext,
    WorkerOptions,
    WorkerSummary,
)

CLOSING_RUNS = 2
"""Agents stop this many test runs before the end time: the one in progress, and that of the tip."""
CLOSING_MARGIN_MS = 5000
"""The time that those runs need beyond their commands, for checkouts and syncing."""
POLICY_RETRY_MS = 600_000
"""A policy that needs something which this device lacks is loaded again after this long."""


class Worker:
    """A running worker. The event loop runs in one thread, and slow calls run in other threads."""

    def __init__(self, context: WorkerContext, config: WorkerConfig, onto: Target) -> None:
        """Set up the worker. `onto` is the target that `config` was built from."""
        attempts = config.attempts
        self.context = context
        self.options = config.options
        self.attempts = attempts
        self.wakeup = asyncio.Event()
        self.running = RunningAttempts(context, config.options, self.wakeup)
        self.transfers = Transfers(context, attempts.space, onto, attempts.by.name, self.wakeup)
        self.branch_tester = BranchTester(
            attempts.space, attempts.by, config.tests, context, self.transfers, self.wakeup
        )
        self._merge_reviewer = MergeReviewer(self.transfers.logs, self.wakeup)
        planner = AttemptPlanner(
            attempts.space,
            config.tests.test_env,
            context.random_below,
            prefers_cheapest=config.options.cheapest_first,
        )
        self._starter = TaskStarter(self, planner)
        self._cleaner = DiskCleaner(context, attempts.space, attempts.options.directory)
        self._checkpoints = CheckpointPusher(context, self.transfers.logs.record_pushes)
        self._started_ms = context.now_ms()
        self._policy_commit = onto.commit if config.options.has_policy else ""
        """The target commit whose policy was last loaded, if any."""
        self._policy_error = ""
        """Why that policy prevents agents from starting, or ""."""
        self._policy_retry_ms: int | None = None
        self._reload_inputs = GoalNeeds(), list[int]()
        self._waits = WaitReporter(context)
        self._companion = CompanionRunner(context, self.wakeup)
        self._effects = EffectRounds(context, attempts.space, self.wakeup)
        self._sources = TaskSources(self)
        self._snapshots = SnapshotSource(context)
        self._states = StateRecorder()
        self._plans = PlanPublisher(
            self._starter, self._sources, self.transfers, context.check_attention
        )
        self._exit_barrier = SyncBarrier(self.transfers)
        self._announced_ends = 0
        """How many attempts had ended when a sync was last brought forward for them."""

    async def run(self) -> WorkerSummary:
        """Process tasks until the end time, or until nothing is left to do."""
        self.release_own_claims()  # those of a killed worker with this name
        await asyncio.to_thread(clean_up_killed_runs, self.attempts.options.directory)
        try:
            await self.transfers.start()
            snapshot = await self._refresh_and_prepare()
            self._report_race_tasks(snapshot)
            while not self._may_exit(snapshot):
                snapshot = await self._run_round(snapshot)
            return await self._finish()
        except asyncio.CancelledError:
            self._companion.abandon_round()
            raise
        finally:
            # A signal to the whole process tree also kills git. If its error has brought the
            # worker here, the stop arrives while the agents' work is being saved.
            await finish_despite_cancellation(self._clean_up())
            await self._companion.wait_for_round()

    async def _run_round(self, snapshot: Snapshot) -> Snapshot:
        """Act on `snapshot`, wait for news, and return the next snapshot."""
        await self._act_on(snapshot)
        self.attempts.space.runtime.on_worker_round()
        pause_s = self._compute_pause_s(snapshot)
        await wait_at_most(self.wakeup.wait(), pause_s)
        self.wakeup.clear()  # later events may be missing from the next snapshot
        self._companion.collect_finished_round()
        return await self._refresh_and_prepare()

    async def _act_on(self, snapshot: Snapshot) -> None:
        """Start and stop what `snapshot` calls for."""
        self.running.forget_finished_tasks(snapshot)
        self.running.raise_fatal_error()
        due_review = self._find_due_merge_review(snapshot)
        reviews_merges = due_review is not None or not self._merge_reviewer.is_idle
        self._plans.publish(
            snapshot, self.conditions, self._waits.block_reason, reviews_merges=reviews_merges
        )
        await self._remove_old_environments(snapshot)
        self._merge_reviewer.start(due_review)
        self.branch_tester.awaits_merge_review = reviews_merges
        needs_tests = self.options.land or not self._has_finished_its_tasks(snapshot)
        if needs_tests and self.options.has_policy:
            push_environ = self.context.environ if self.options.land else None
            urgency = self._assess_branch_test_urgency(snapshot)
            self.branch_tester.test_or_land(snapshot, push_environ, urgency)
        self._stop_obsolete_attempts(snapshot)
        self._companion.start_round_if_due(snapshot, self.options)
        self._effects.follow_queue(snapshot)
        await self._start_agents(snapshot)
        self.transfers.logs.send_claim_verdicts()
        if self._announced_ends != self.running.ended_count:
            self._announced_ends = self.running.ended_count
            self.transfers.logs.send_soon()
        self._report_delays(snapshot)
        await self._cleaner.remove_task_dirs(snapshot, self.running.list_tasks())
        self._checkpoints.start_push_if_due(snapshot, self.attempts.space.replica)

    def _find_due_merge_review(self, snapshot: Snapshot) -> DueReview | None:
        """Return the review of merged lines that this worker has to give or to wait for."""
        due = self._merge_reviewer.find_due_review(
            self.attempts.delivery,
            snapshot,
            allows_forge_tasks=self.attempts.forge_guard.is_engaged,
        )
        # A reviewer is an agent too, so it does not start during a pause.
        if due is None or not self.options.has_policy or self.conditions.explain_halt(snapshot):
            return None
        return due

    def _compute_pause_s(self, snapshot: Snapshot) -> float:
        """Return how long the loop may sleep if nothing wakes it."""
        # Some writers cannot wake it, such as git itself when it moves a local target.
        pause_s = self.transfers.logs.outcome.delay_s
        # The clock has whole milliseconds, and the deadline must have passed afterwards.
        pause_s = min(pause_s, (self._snapshots.expires_ms + 1 - self.context.now_ms()) / 1000)
        if push_delay_s := self.transfers.logs.compute_push_delay_s():
            pause_s = min(pause_s, push_delay_s)
        pause_s = self._companion.clamp_to_next_round(pause_s)
        pause_s = self._sources.clamp_to_next_period(snapshot, pause_s)
        pause_s = self._clamp_to_next_review(snapshot, pause_s)
        return self._clamp_to_end_time(snapshot, pause_s)

    async def _clean_up(self) -> None:
        self.transfers.close()
        self._checkpoints.cancel()
        self.running.keeps_reservations = True
        await self._cancel_running_jobs()
        await asyncio.to_thread(self._snapshots.close)
        await self.branch_tester.tests.runner.environments.shared_checkout.remove()

    async def _finish(self) -> WorkerSummary:
        if self._has_reached_end_time():  # otherwise it has just synced
            await self.transfers.sync_briefly()
        # A running sync could push the release of a claim before the attempt's checkpoint.
        await self.transfers.finish()
        for attempt in self.running:
            if not attempt.stopped:
                self.running.stop(attempt, "The worker's end time (`--until`) has come.")
        await self._cancel_running_jobs()
        await self._checkpoints.finish()
        self._checkpoints.warn(await asyncio.to_thread(self.push_all_checkpoints))
        snapshot = await self.refresh()
        if await self._companion.finish(snapshot, self.options):
            snapshot = await self.refresh()
        self._plans.withdraw(snapshot)
        await asyncio.to_thread(self.context.finish_notifications)
        is_pushed = await asyncio.to_thread(self.context.sign_off) or not self._starter.started
        await self._cleaner.remove_task_dirs(snapshot, self.running.list_tasks())
        await self._cleaner.wait_for_maintenance()
        await self._remove_old_environments(snapshot)
        self.running.raise_fatal_error(is_exiting=True)
        self._raise_if_forge_tasks_were_refused(snapshot)
        conditions = self.conditions
        has_refused = not self._starter.started or conditions.find_target_failure(snapshot)
        return WorkerSummary(
            snapshot=snapshot,
            started=self._starter.started,
            landed=tuple(self.branch_tester.landed),
            kept_both=self.branch_tester.landed,
            not_landed=self.branch_tester.get_landing_refusal(snapshot, lands=self.options.land),
            not_started=conditions.explain_refused_work(snapshot) if has_refused else None,
            not_reviewed=self._explain_missing_reviews(snapshot),
            is_pushed=is_pushed,
            not_achieved=tuple(self._sources.list_failures(snapshot)),
        )

    def has_unsaved_work(self) -> bool:
        """Return whether an agent's directory may hold work that no checkpoint has."""
        return self.running.has_unsaved_work()

    def push_all_checkpoints(self) -> str | None:
        """Push the checkpoints of unfinished attempts, and return why that failed, or None."""
        return self._checkpoints.push_latest()

    def release_reservations(self) -> None:
        """Release the reservations in the ledger that stopped attempts have left."""
        self.running.reserver.release_all()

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

    def _clamp_to_next_review(self, snapshot: Snapshot, pause_s: float) -> float:
        """Shorten a pause so that it ends when a reviewer may be asked again."""
        now_ms = self.context.now_ms()
        turns = self._list_later_reviews(snapshot).values()
        return min([pause_s, *((turn.due_ms - now_ms) / 1000 for turn in turns)])

    def _list_later_reviews(self, snapshot: Snapshot) -> dict[str, ReviewTurn]:
        """Return the reviews that this worker will ask for after a wait, by task."""
        later = {}
        for task in snapshot.list_tasks_awaiting_reviewer():
            turn = self._starter.find_review_turn(snapshot, task)
            is_later = turn is not None and turn.due_ms > self.context.now_ms()
            if turn and is_later and self.conditions.may_take_task(snapshot.queue.tasks[task]):
                later[task] = turn
        return later

    def _explain_missing_reviews(self, snapshot: Snapshot) -> str | None:
        """Return which reviews stay owed because this worker's reviewers were unavailable."""
        later, replica = self._list_later_reviews(snapshot), self.attempts.space.replica
        missing = []
        for task in snapshot.list_tasks_awaiting_reviewer():
            failures = snapshot.queue.failed_reviews.get(task, ())
            has_failed_here = any(failure.replica == replica for failure in failures)
            is_mine = self.conditions.may_take_task(snapshot.queue.tasks[task])
            if task in later or (has_failed_here and is_mine):
                missing.append(task)
        if not missing:
            return None
        return progress_text.describe_missing_reviews(len(missing))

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
        return progress_text.END_TIME_IS_NEAR if is_closing else ""

    async def _remove_old_environments(self, snapshot: Snapshot) -> None:
        """Delete the environments of trees that nothing will use again, while no tests run."""
        attempts = self.attempts
        has_mixed_configs = any(attempt.attempts is not attempts for attempt in self.running)
        if (
            self.options.has_policy
            and self.branch_tester.is_idle
            and self._merge_reviewer.is_idle
            and not self._sources.is_testing
            and not attempts.delivery.publishing
            and all(attempt.base_checked.is_set() for attempt in self.running)
            and not has_mixed_configs
        ):
            tips = (snapshot.target.commit, snapshot.tip, snapshot.review_tips[-1])
            await self.branch_tester.tests.runner.environments.remove_unused(
                {*tips, *attempts.bases}
            )

    def _assess_branch_test_urgency(self, snapshot: Snapshot) -> Urgency:
        """Let branch tests wait for candidates that are about to arrive, to test them together."""
        now_ms = self.context.now_ms()
        prospects = self._starter.assess_tasks(snapshot)
        is_blocking = is_any_task_blocked(snapshot, prospects.iter_startable_tasks(now_ms))
        if is_blocking or self._waits_for_verdicts(snapshot):
            return Urgency()
        will_start = not self._waits.block_reason and any(prospects.iter_startable_tasks(now_ms))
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
        await self._merge_reviewer.stop()
        await self._sources.stop()
        await self._effects.stop()

    # --- refreshing ------------------------------------------------------------------------------

    async def refresh_after_claim(self) -> tuple[Snapshot, bool]:
        """Return a new snapshot, and whether agents may still start on the same terms.

        The claim's sync can bring a pause, or a target whose policy forbids the agent.
        """
        attempts, policy_commit = self.attempts, self._policy_commit
        snapshot = await self._refresh_and_reload_config()
        if self._policy_commit != policy_commit:
            self.wakeup.set()  # the new target needs its baseline
        is_blocked = bool(self.conditions.explain_halt(snapshot))
        return snapshot, self.attempts is attempts and not is_blocked

    async def _refresh_and_reload_config(self) -> Snapshot:
        """Refresh the snapshot and reload `.waggle.toml` if it or a goal may have changed."""
        snapshot = await self.refresh()
        while self._is_policy_outdated(snapshot):
            self._policy_commit, self._policy_error = snapshot.target.commit, ""
            self._policy_retry_ms = None
            self._reload_inputs = read_reload_inputs(self.attempts.space, snapshot.target)
            try:
                repository = self.context.repository
                require_published_settings(repository, snapshot.target, "they are not published")
                config = await self.context.reload_config(self._policy_commit)
            except WaggleError as error:
                self._policy_error = progress_text.describe_error(
                    "This worker starts no agents, because it cannot use the current settings",
                    error,
                )
                if error.code == "environment":  # installing a program does not move the target
                    self._policy_retry_ms = self.context.now_ms() + POLICY_RETRY_MS
                break
            if config is not None:
                await self.branch_tester.tests.runner.environments.shared_checkout.remove()
                self.options, self.attempts = config.options, config.attempts
                self.branch_tester.tests = config.tests
                self.running.follow_options(config.options)
                snapshot = await self.refresh()  # with the new test commands
        return snapshot

    def _is_policy_outdated(self, snapshot: Snapshot) -> bool:
        retry_ms = self._policy_retry_ms
        is_retry_due = retry_ms is not None and self.context.now_ms() >= retry_ms
        if is_retry_due or snapshot.target.commit != self._policy_commit:
            return True
        return read_reload_inputs(self.attempts.space, snapshot.target) != self._reload_inputs

    async def _refresh_and_prepare(self) -> Snapshot:
        """Return a new snapshot, after making ready what its tasks need before they can start."""
        snapshot = await self._refresh_and_reload_config()
        if any(task.is_from_forge and not task.dropped for task in snapshot.queue.tasks.values()):
            environments = self.branch_tester.tests.runner.environments
            if warning := await self.attempts.forge_guard.engage(environments):
                self._notify("warning", warning)
        if self.branch_tester.has_first_baseline or _needs_baseline(snapshot, self.conditions):
            await self.branch_tester.follow_target(snapshot)
            _require_startable_tests(self.branch_tester.tests.start_error, self.options)
        self._waits.report_skipped_tasks(self._starter.find_selection(snapshot).skip_reason)
        if not self._has_reached_end_time():
            self._sources.follow_queue(snapshot)  # what it adds wakes the loop again
        return snapshot

    async def refresh(self) -> Snapshot:
        """Return a snapshot of what has arrived. Wait briefly for a target that lags behind it."""
        space, logs = self.attempts.space, self.transfers.logs
        snapshot = await self._take_snapshot()
        while await self.transfers.target.catch_up_with(space, snapshot):
            snapshot = await self._take_snapshot()
        if self._states.record_states(space, self.attempts.by, snapshot):
            logs.send_soon()
            self.wakeup.set()  # the snapshot lacks these entries
        if self.context.keep_accepted_edits:  # before the dependents' agents get their copies
            await self.context.keep_accepted_edits(space)
        self.attempts.delivery.reviewers.attempts = snapshot.queue.attempts
        self.context.observe(snapshot, len(self.running))
        return snapshot

    async def _take_snapshot(self) -> Snapshot:
        transfers, merges = self.transfers, self.attempts.merge_cache
        transfers.begin_snapshot()
        fetched = transfers.target.fetched
        snapshot = await asyncio.to_thread(self._snapshots.take, self.options, merges, fetched)
        transfers.news.record_refresh(asyncio.get_running_loop().time() - transfers.snapshot_s)
        return snapshot

    def _has_finished_its_tasks(self, snapshot: Snapshot) -> bool:
        """Return whether a worker with `max_tasks` has no agent left to run."""
        conditions = self.conditions
        if self.options.max_tasks is None or self.running:
            return False
        if self.options.until_ms is not None and not conditions.has_taken_enough():
            return False
        is_pending = self._starter.has_pending_task(snapshot)
        return not is_pending or bool(conditions.explain_halt(snapshot))

    def _has_reached_end_time(self) -> bool:
        end_ms = self.options.until_ms
        return end_ms is not None and self.context.now_ms() >= end_ms

    def _may_exit(self, snapshot: Snapshot) -> bool:
        """Return whether the worker should exit, and a remote has just brought no more work."""
        if not self._should_exit(snapshot):
            return False
        logs = self.transfers.logs
        # A first sync may take long because it has much to fetch, which is the work to be done.
        is_futile = logs.job.is_held or (self.transfers.is_stalled and logs.has_finished_sync)
        if is_futile or self._has_reached_end_time():
            return True
        return self._exit_barrier.try_to_pass((self.running.ended_count, snapshot.tip))

    def _should_exit(self, snapshot: Snapshot) -> bool:
        has_finished, end_ms = self._has_finished_its_tasks(snapshot), self.options.until_ms
        if end_ms is not None and (self.context.now_ms() >= end_ms or not has_finished):
            return self.context.now_ms() >= end_ms
        is_idle = self.branch_tester.is_idle and self._companion.is_up_to_date(snapshot)
        is_idle = is_idle and self._effects.is_idle(snapshot) and self._sources.is_idle
        is_idle = is_idle and not self.conditions.is_awaiting_answers(snapshot)
        is_idle = is_idle and self._merge_reviewer.is_idle
        is_idle = is_idle and self._find_due_merge_review(snapshot) is None
        if self.running or self.wakeup.is_set() or not is_idle:
            return False  # after a wake-up, an agent may have ended since the snapshot
        if has_finished and not self.options.land:
            return True  # the next worker or `land` tests the branch
        may_start = not (
            has_finished or self._policy_error or self.conditions.find_target_failure(snapshot)
        )
        if may_start and self._starter.has_pending_task(snapshot):
            return False
        testable = self.branch_tester.find_testable_branch(snapshot)
        tester = self.branch_tester
        if (
            testable is snapshot
            and not self.options.land
            and tester.hooks.is_due(tester.tests, snapshot)
        ):
            return False
        return testable is not None and (
            self._is_branch_settled(testable) or self._sources.is_branch_held(testable)
        )

    def _is_branch_settled(self, snapshot: Snapshot) -> bool:
        """Return whether no test or landing of the branches is left to do."""
        may_land = self.branch_tester.has_landable_commits(snapshot)
        may_land_now = self.branch_tester.has_landable_commits(snapshot.for_unattended_landing())
        if self.options.land and may_land_now and not snapshot.branch.blocked_reason:
            return False
        has_tests = self.options.tests or snapshot.queue.due_goals or snapshot.queue.shortfalls
        if snapshot.branch.blocked_reason or not has_tests:
            return True
        is_refused = bool(snapshot.branch.commits) and not may_land
        return (
            snapshot.for_review_branch().has_passing_tip if snapshot.has_passing_tip else is_refused
        )

    # --- agents ----------------------------------------------------------------------------

    @property
    def conditions(self) -> StartConditions:
        return StartConditions(
            self.attempts.space,
            self.options,
            self.context.now_ms,
            self._policy_error,
            self.attempts.forge_guard.is_engaged,
            self._starter.taken,
            self.running.list_given_up(),
            has_baseline=self.branch_tester.has_first_baseline,
            started_ms=self._started_ms,
        )

    def _waits_for_verdicts(self, snapshot: Snapshot) -> bool:
        """Return whether each task should start from the last one's result, and not ahead of it."""
        must_fix_target = self.branch_tester.tests.has_blocking_failures()
        recent = snapshot.tasks.keys() & self._starter.taken
        return must_fix_target or are_tasks_entangled(snapshot.queue.attempts, recent)

    def has_free_slot(self, snapshot: Snapshot) -> bool:
        waits = self._waits_for_verdicts(snapshot)
        return self.running.has_free_slot(self.options.jobs, waits_for_verdicts=waits)

    async def _start_agents(self, snapshot: Snapshot) -> None:
        """Start what is due, or report why nothing can start."""
        self._starter.is_interrupted = False
        halt = self.conditions.explain_halt(snapshot)
        obstacle = halt or self.conditions.explain_usage_limit(snapshot.queue, self.options.agents)
        if not halt and self._starter.has_pending_task(snapshot):
            obstacle = self._explain_closing(snapshot) or obstacle
            if not self._explain_closing(snapshot):
                snapshot = await self._starter.start_decisions(snapshot)
            postpone_sleep()  # work continues after a usage limit or another worker's task
        spent = "" if halt else self.conditions.explain_spent_budget()
        reason, now_ms = spent or obstacle, self.context.now_ms()
        blocker = reason or ("" if self.has_free_slot(snapshot) else "all job slots are in use")
        log_waiting_tasks(snapshot, now_ms, blocker, self.conditions.may_take_task)
        if self._waits.report_block(reason, self.conditions.find_budget_start_ms() if spent else 0):
            self.wakeup.set()  # a test of the branch may be waiting for those agents
        if obstacle or (spent and not any(map(is_free, self.options.agents))):
            return
        await self._starter.start_agents(snapshot)

    def _stop_obsolete_attempts(self, snapshot: Snapshot) -> None:
        """Stop the attempts whose candidates are no longer needed, or would come too late."""
        closing = self._explain_closing(snapshot)
        for attempt in self.running:
            plan, replica = attempt.plan, self.attempts.space.replica
            if not attempt.stopped and (
                reason := closing
                or explain_obsolete_attempt(snapshot, plan, attempt.progress.authors, replica)
            ):
                self._starter.taken.discard(plan.task)
                self.running.stop(attempt, reason)

    # --- reporting -------------------------------------------------------------------------------

    @property
    def _writer_id(self) -> str:
        return f"{self.attempts.space.replica}/{self.attempts.by.name}"

    def _report_race_tasks(self, snapshot: Snapshot) -> None:
        """Point out the tasks that come from races, since the user did not queue them."""
        for task in self.conditions.list_ready_race_tasks(snapshot):
            self._notify("queued", progress_text.describe_race_task(task), task)

    def _report_delays(self, snapshot: Snapshot) -> None:
        """Say once what an idle worker is waiting for, since it would otherwise seem to hang."""
        if self.running or self._waits.block_reason:
            return
        delays = self._starter.assess_tasks(snapshot).explain_delays()
        for task, turn in self._list_later_reviews(snapshot).items():
            name = resolve_agent_spec(turn.agent).name
            due = format_local_time(turn.due_ms, self.context.now_ms())
            delays[task] = f"The worker will ask {name} to review this task's change at {due}."
        for task, item in self._starter.assess_tasks(snapshot).list_eligible_tasks().items():
            if item.state == "ready" and self._starter.awaits_files(snapshot.queue.tasks[task]):
                delays[task] = progress_text.AWAITED_FILES
        self._waits.report_delays(delays)

    def _notify(self, event: EventName, message: str, task: str = "") -> None:
        self.context.notify(event, message, task)


def _require_startable_tests(start_error: str, options: WorkerOptions) -> None:
    """Raise `environment` rather than pay agents for changes that cannot be accepted."""
    if start_error and options.has_coding_agent and not options.allows_failing_target:
        raise progress_text.build_unstartable_tests_error(start_error)


def _needs_baseline(snapshot: Snapshot, conditions: StartConditions) -> bool:
    """Return whether the worker may have changes to test, and not only answers or effects."""
    if not conditions.options.has_policy:
        return False
    if snapshot.review_branch.commits:
        return True
    if not snapshot.queue.answers:  # broken tests are reported before the first task arrives
        return conditions.options.has_coding_agent
    unfinished = [
        snapshot.queue.tasks[task]
        for task, scheduled in snapshot.tasks.items()
        if scheduled.state not in {"done", "dropped"}
    ]
    changes = (task for task in unfinished if not task.wants_answer)
    return any(conditions.list_allowed_agents(task, None) for task in changes)
