"""Keep the integration branch tested: find the candidate that breaks it, and land what passes."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping
from functools import partial

from msgspec import Struct

from waggle.base.actions import format_reason
from waggle.base.errors import WaggleError
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.repeats import limit_repeats
from waggle.base.utils.text import (
    format_count,
    format_test_names,
    quote_untrusted,
    shorten_id,
)
from waggle.core.events import EventName
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.votes.doubts import Doubt, count_ci_steps
from waggle.core.votes.skipped_tests import append_skipped_count
from waggle.core.votes.stored_reasons import describe_failing_tests
from waggle.core.votes.verdicts import REASON_CHARS_MAX
from waggle.workqueue.integration.bisection import (
    Culprit,
    TreeToTest,
    confirm_step,
    find_next_bisect_step,
    list_suspects,
)
from waggle.workqueue.integration.branch_tests import QueueTests
from waggle.workqueue.integration.intermittent_holds import ChangeHeldError
from waggle.workqueue.integration.loader import read_tree_test_results
from waggle.workqueue.integration.model import GATE_VERSION
from waggle.workqueue.integration.refs import find_latest_non_queue_commit
from waggle.workqueue.integration.remote_branches import STALL_S
from waggle.workqueue.landing.host_notices import HostNotice
from waggle.workqueue.landing.landing import HookRejectedError, describe_skipped_hooks, land_commits
from waggle.workqueue.landing.landing_holds import (
    explain_project_hold,
    require_fetched_log,
    require_no_hold,
)
from waggle.workqueue.landing.landing_plan import explain_moving_target
from waggle.workqueue.landing.target_mover import TargetMover
from waggle.workqueue.records.branch import (
    FAILING_MAX,
    ResultBreaks,
    TreeCheck,
    TreeTestResult,
    list_replicas_with_older_rules,
    read_latest_blame_by_candidate,
)
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers import progress_text
from waggle.workqueue.workers.background import run_in_background
from waggle.workqueue.workers.hook_checks import HookChecks, record_hook_rejection
from waggle.workqueue.workers.target_pace import TargetPace
from waggle.workqueue.workers.transfers import SyncBarrier, Transfers
from waggle.workqueue.workers.tree_claims import TreeClaims
from waggle.workqueue.workers.worker_setup import WorkerContext, WorkerOptions

RETRY_DELAY_S = 30.0
"""The delay before a retry when the tests could not run."""
LANDING_DELAY_S_MAX = 960.0
"""Each try at landing is logged, so that delay doubles after each failure, up to this."""
LANDING_PUSHES = 3
"""The log before and after the target, and the target."""
BATCH_MAX = 6
"""At most this many candidates wait to be tested together."""
UNBATCHED_RUNS = 4
"""Nothing waits once the end time leaves room for fewer test runs than a bisection may need."""
UNBATCHED_MS_MIN = 120_000
HOST_NOTICES_MAX = 5
"""A host that prints another text for each push must not fill the summary."""
HOST_WARNING_BYTES_MAX = 1000


class Urgency(Struct, frozen=True, kw_only=True):
    """Whether a branch's test may wait for more candidates, so that one run covers several."""

    next_may_wait: bool = False
    review_may_wait: bool = False


def assess_urgency(
    snapshot: Snapshot,
    options: WorkerOptions,
    now_ms: int,
    *,
    expects_candidates: bool,
    is_judging: bool,
) -> Urgency:
    """Let tests of the branch wait for the worker's next candidates, unless that holds others up.

    `expects_candidates` is whether it has work that needs no more of the branch to be tested. A
    landing or a pull request waits only for a candidate that `is_judging`, not for an agent.
    """
    reserve_ms = max(UNBATCHED_RUNS * snapshot.queue.test_duration_ms, UNBATCHED_MS_MIN)
    is_ending = options.until_ms is not None and options.until_ms - now_ms < reserve_ms
    if is_ending or not expects_candidates:
        return Urgency()
    queue = snapshot.queue
    tasks = (queue.candidates[item].task for item in snapshot.review_branch.candidates)
    may_wait = is_judging or not any(queue.tasks[task].is_from_forge for task in tasks)
    return Urgency(
        next_may_wait=may_wait and (is_judging or not options.land), review_may_wait=may_wait
    )


class BranchTester:
    """Tests the branch on this device, one tree at a time, and lands it."""

    def __init__(
        self,
        space: LocalSpace,
        by: Agent,
        tests: QueueTests,
        context: WorkerContext,
        transfers: Transfers,
        wakeup: asyncio.Event,
    ) -> None:
        """Store the dependencies. `wakeup` is set after a write."""
        self.space = space
        self.by = by
        self.tests = tests
        self.active_job: asyncio.Task[None] | None = None
        self._landing: asyncio.Task[None] | None = None
        """The latest landing. It is the active job too, unless it has taken too long."""
        self.landed: dict[str, tuple[str, ...]] = {}  # as in `Branch.kept_both`
        self.host_notices: list[HostNotice] = []
        """What the host has said about the latest landings, with each text only once."""
        self._last_refusal = "", ""
        """The last tip that could not land, and the reason."""
        self._is_refusal_a_hold = False
        """Whether that reason ends with its condition, as a pause does, without a delay."""
        self._last_test_error = "", ""
        """The tree and the error of the last test run, if that gave no result."""
        self._retry_landing_ms = 0
        self._landing_delay_s = RETRY_DELAY_S
        self._settled_ms = space.runtime.now_ms()
        """A landing without an outcome that started after this may still be under way."""
        self._warn = limit_repeats(partial(self._notify, "warning"), space.runtime.now_ms)
        self._context = context
        self._transfers = transfers
        self._sync_barrier = SyncBarrier(transfers)
        self._wakeup = wakeup
        self._pace = TargetPace(space.repository)
        self.hooks = HookChecks()
        self._due_baselines: dict[QueueTests, Snapshot] = {}
        """The target to test with each configuration. Running attempts may have an older one."""
        self.has_first_baseline = False
        self.awaits_merge_review = False
        """Whether a reviewer is about to see merges on the branch, so their doubt may soon end."""
        self._reported_doubts = set[Doubt]()

    def _notify(self, event: EventName, message: str, task: str = "") -> None:
        self._context.notify(event, message, task)

    @property
    def is_idle(self) -> bool:
        """Whether no branch test or landing is running on this device."""
        return all(job is None or job.done() for job in (self.active_job, self._landing))

    def has_landable_commits(self, snapshot: Snapshot) -> bool:
        """Return whether the branch has commits, and landing its tip has not already failed."""
        if not snapshot.branch.commits:
            return False
        if snapshot.tip != self._last_refusal[0]:
            return True
        return self._is_refusal_a_hold and not self._explain_hold(snapshot)

    def _explain_hold(self, snapshot: Snapshot) -> str:
        """Return why this worker may land nothing now, or "" if it may."""
        try:
            require_fetched_log(self._context.get_failed_fetch())
            require_no_hold(self.space, snapshot.target, is_unattended=True)
        except WaggleError as error:
            return f"{error.message}. {error.next_step}"
        return ""

    def get_landing_refusal(self, snapshot: Snapshot, *, lands: bool) -> str | None:
        """Return what holds all changes, or what a worker that `lands` could not land."""
        tip, reason = self._last_refusal
        landable = snapshot.for_unattended_landing()
        if landable.branch.commits and landable.tip == tip:
            return reason
        tree, error = self._last_test_error
        if tree in landable.trees and landable.branch.commits and not landable.is_cleared_to_land:
            return (
                "Nothing can land, because waggle could not run the tests on the merge queue: "
                f"{error}"
            )
        for task, doubt in snapshot.list_landing_doubts().items():
            if timestamp_to_millis(doubt.started_at) <= self._settled_ms:
                notice = snapshot.list_notices()[task]
                return f"Task {shorten_id(task)} has not landed. {format_reason(notice.reason)}"
        if snapshot.left_to_person and lands and not snapshot.branch.blocked_reason:
            return progress_text.describe_doubts(snapshot)
        return explain_project_hold(self.space.repository, snapshot) or None

    async def follow_target(self, snapshot: Snapshot) -> None:
        """Run the first baseline, and leave later ones to `test_or_land`."""
        self.tests.follow_target(snapshot.target.commit)
        if self.has_first_baseline:
            self._due_baselines[self.tests] = snapshot
        else:
            await self._update_baseline(self.tests, snapshot)
            self.has_first_baseline = True
            if cost := self.tests.describe_full_runs():
                self._notify("target", cost)
        self._release_holds(snapshot.for_review_branch())

    def _release_holds(self, review: Snapshot) -> None:
        """Release the changes that a passing tree of the branch `review` has checked."""
        candidates = (review.queue.candidates[item] for item in review.branch.candidates)
        if not any(item.verdict and item.verdict.unexcused_failures for item in candidates):
            return
        written = self.space.last_written
        for index in reversed(range(1, len(review.trees))):
            if review.trees[index] in review.queue.passing:
                self.tests.release_holds(review.get_prefix(index))
                break
        if self.space.last_written is not written:
            self._transfers.logs.send_soon()
            self._wakeup.set()

    def _find_due_baseline(self) -> tuple[QueueTests, Snapshot] | None:
        """Return the oldest configuration whose baseline is outdated, while no job is running."""
        self._due_baselines = {
            tests: snapshot
            for tests, snapshot in self._due_baselines.items()
            if tests.onto != snapshot.target.commit
        }
        return next(iter(self._due_baselines.items()), None)

    async def _update_baseline(self, tests: QueueTests, snapshot: Snapshot) -> None:
        """Run the baseline tests on a new target. Raise `environment` if they cannot run."""
        target = snapshot.target
        if not tests.has_result_for(target.commit):
            branch = f"{target.remote}/{target.name}" if target.remote else target.name
            self._notify(
                "target",
                f"running the baseline tests on {branch}, to see what passes without any change",
            )
        warned = tests.list_baseline_warnings()
        try:
            check = await tests.establish_baseline(target.commit)
        finally:
            self._wakeup.set()
        recorded = {
            (previous.tree, previous.ran, previous.failing)
            for previous in self._read_local_checks(snapshot)
        }
        is_new = (check.tree, check.ran, check.failing) not in recorded
        was_upgraded = self.space.replica in list_replicas_with_older_rules(self.space.view.db, 0)
        if was_upgraded or (tests.branch_commands and is_new):
            self.space.append(Draft(body=check), self.by)
        for warning in tests.list_baseline_warnings():
            if warning not in warned:
                self._notify("warning", warning)

    def find_testable_branch(self, snapshot: Snapshot) -> Snapshot | None:
        """Return the branch on the target that has the baseline; None until that is updated."""
        if not self.has_first_baseline or self.tests.onto == snapshot.target.commit:
            return snapshot
        earlier = self._pace.find_earlier_branch(snapshot)
        return earlier if earlier and earlier.target.commit == self.tests.onto else None

    def test_or_land(
        self, snapshot: Snapshot, environ: Mapping[str, str] | None, urgency: Urgency
    ) -> None:
        """Test the tree that the branch needs next, unless another device is testing it.

        `waggle/review` is tested after `waggle/next`. A passing `waggle/next` lands if `environ`,
        the environment to push from, is given. Raise any error of the previous test run.
        """
        self._collect_finished_landing()
        if self.active_job is not None:
            if not self.active_job.done():
                return
            self._collect_finished_job(self.active_job, snapshot)
            if self._wakeup.is_set():  # `snapshot` may predate the job's outcome
                return
        if testable := self.find_testable_branch(snapshot):
            self._pace.tested = testable
            self._advance_branch(testable, environ if testable is snapshot else None, urgency)
        if self.active_job is None and (due := self._find_due_baseline()):
            tests, self._pace.tested = due
            self.active_job = asyncio.create_task(self._update_baseline(tests, self._pace.tested))
        # A landing runs the hooks itself. Otherwise they come last, because nothing waits for them.
        has_time = self.active_job is None and environ is None and not urgency.next_may_wait
        if has_time and testable is snapshot and self.hooks.is_due(self.tests, snapshot):
            self.active_job = asyncio.create_task(self._check_hooks(snapshot))

    async def _check_hooks(self, snapshot: Snapshot) -> None:
        rejection = await self.hooks.run(self.tests, snapshot)
        if rejection and not self._fail_rejected_candidate(snapshot, rejection):
            self._warn(
                progress_text.describe_hook_rejection(rejection.candidate, rejection.rejection)
            )
        self._wakeup.set()

    def _fail_rejected_candidate(self, snapshot: Snapshot, error: HookRejectedError) -> bool:
        """Fail the candidate that a hook rejected, and say so. Return False if it is approved."""
        if not record_hook_rejection(self.space, snapshot.queue, error):
            return False
        message = progress_text.describe_hook_rejection(
            error.candidate, error.rejection[:REASON_CHARS_MAX]
        )
        self._notify("unfit", message, snapshot.queue.candidates[error.candidate].task)
        return True

    def _collect_finished_landing(self) -> None:
        """Raise the error of a landing that has ended, even if it was set aside."""
        if self._landing is not None and self._landing.done():
            landing, self._landing = self._landing, None
            landing.result()

    def _set_aside_slow_landing(self) -> None:
        """Let tests go on beside the landing, which verdicts may be waiting for."""
        self.active_job = None
        self._wakeup.set()
        # A worker that leaves polling to the daemon would not notice that the remote has stalled.
        self._transfers.logs.job.request_run()

    def _collect_finished_job(self, job: asyncio.Task[None], snapshot: Snapshot) -> None:
        self.active_job = None
        job.result()
        self._transfers.logs.send_soon()
        self._pace.record_finished_run(snapshot)
        if self._pace.is_too_fast and snapshot.branch.commits:
            name = snapshot.target.name
            self._warn(
                f"Nothing can land for now, because new commits keep arriving on {name} while the "
                f"tests run. {explain_moving_target(name)}"
            )

    def _advance_branch(
        self, snapshot: Snapshot, environ: Mapping[str, str] | None, urgency: Urgency
    ) -> None:
        if not snapshot.has_passing_tip:
            self._advance_bisection(snapshot, may_wait=urgency.next_may_wait)
            return
        if environ is not None and not self.awaits_merge_review:
            self._report_doubts(snapshot)
        if environ is None or not self._advance_landing(snapshot, environ):
            self._advance_bisection(snapshot.for_review_branch(), may_wait=urgency.review_may_wait)

    def _report_doubts(self, snapshot: Snapshot) -> None:
        """Say which changes this worker leaves to a person, whenever there is a new reason."""
        doubts = {doubt for held in snapshot.left_to_person.values() for doubt in held}
        if doubts - self._reported_doubts:
            for line in progress_text.describe_doubts(snapshot).splitlines():
                self._notify("warning", line)
        self._reported_doubts = doubts

    def _advance_landing(self, whole: Snapshot, environ: Mapping[str, str]) -> bool:
        """Start to land the branch or to test it for that, and return whether that has priority."""
        snapshot = whole.for_unattended_landing()
        if self._landing is not None or not self._is_landing_due(snapshot):
            return False
        # A batch lands whole after its review. Merges that have had theirs do not wait for the
        # next one, because new changes may arrive during every review.
        if self.awaits_merge_review and not any(snapshot.branch.kept_both.values()):
            return False
        if snapshot.trees[-1] in snapshot.queue.failing:
            are_in_doubt = whole.unattended is not None
            selector = snapshot.target.selector
            reason = progress_text.describe_missing_changes(selector, are_in_doubt=are_in_doubt)
            self._report_cannot_land(snapshot, reason)
            return False
        if not snapshot.is_cleared_to_land:
            self.active_job = asyncio.create_task(self._test_tree(snapshot, len(snapshot.tips) - 1))
            return True
        if hold := self._explain_hold(snapshot):
            self._report_cannot_land(snapshot, hold, is_hold=True)
            return False
        return self._land_after_sync(snapshot, environ)

    def _land_after_sync(self, snapshot: Snapshot, environ: Mapping[str, str]) -> bool:
        """Start the landing or the sync before it, and return whether that has priority."""
        if self._transfers.logs.compute_push_delay_s() > 0:
            return False
        # Someone may have rejected a change or paused the work while the tests ran.
        if not self._sync_barrier.try_to_pass(snapshot.tip):
            return not self._transfers.is_stalled  # other tests go ahead only if it takes long
        if snapshot.target.remote:
            self._transfers.logs.record_pushes(LANDING_PUSHES)
        self._landing = self.active_job = asyncio.create_task(self._land_branch(snapshot, environ))
        timer = asyncio.get_running_loop().call_later(STALL_S, self._set_aside_slow_landing)
        self._landing.add_done_callback(lambda _job: timer.cancel())
        self._landing.add_done_callback(lambda _job: self._wakeup.set())
        return True

    def _is_landing_due(self, snapshot: Snapshot) -> bool:
        if not snapshot.branch.commits or snapshot.branch.blocked_reason:
            return False
        return (
            self.has_landable_commits(snapshot)
            or self.space.runtime.now_ms() >= self._retry_landing_ms
        )

    def _advance_bisection(self, snapshot: Snapshot, *, may_wait: bool) -> None:
        """Take the next step towards a passing tip: test a tree, or blame a candidate."""
        trees, queue_state = snapshot.trees, snapshot.queue
        busy = self._claims.list_claimed_by_others()
        suspects = list_suspects(snapshot.branch, queue_state)
        step = find_next_bisect_step(trees, queue_state, busy, suspects)
        if step is None or queue_state.awaits_only_goal_tests(trees[step.index]):
            return  # goal_checks.py runs those
        recent = trees[-BATCH_MAX:]
        if (
            may_wait
            and all(not queue_state.passing.isdisjoint(trees[index:]) for index in suspects)
            and not queue_state.passing.isdisjoint(recent)
            and queue_state.failing.isdisjoint(recent)
        ):
            return
        step = self._choose_step_from_local_results(snapshot, step)
        if isinstance(step, Culprit):
            self._record_blame(snapshot, step.index)
        elif step is not None and trees[step.index] not in busy:
            self.active_job = asyncio.create_task(self._test_tree(snapshot, step.index))

    def _choose_step_from_local_results(
        self, snapshot: Snapshot, step: TreeToTest | Culprit
    ) -> TreeToTest | Culprit | None:
        """Return the step to take, first testing locally whatever a blame would rely on."""
        trees, shortfalls = snapshot.trees, snapshot.queue.shortfalls
        suspect = trees[step.index]
        # A later candidate can give a tree that has failed before, but with a review of its skips.
        candidates = snapshot.get_prefix(step.index).candidates
        newest = max((candidate.at for candidate in candidates), default=0)
        # The machine may have recovered since it killed a run.
        needs_check = isinstance(step, Culprit) and self.tests.needs_second_check(suspect)
        failed_locally = {
            check.tree: bool(check.exit) or check.tree in shortfalls
            for check in self._read_local_checks(snapshot)
            if not check.exit or check.tree != suspect or (check.at > newest and not needs_check)
        }
        return confirm_step(step, trees, failed_locally)

    def _read_local_checks(self, snapshot: Snapshot) -> list[TreeTestResult]:
        since_ms = snapshot.queue.failures_since_ms
        checks = read_tree_test_results(self.space, self.tests.digest, since_ms, snapshot.trees)
        return [check for check in checks if check.replica == self.space.replica]

    async def _test_tree(self, snapshot: Snapshot, index: int) -> None:
        tree, last = snapshot.trees[index], len(snapshot.tips) - 1
        description = progress_text.describe_tested_candidates(index, last)
        try:
            claims = self._claims
            if self._has_new_result(snapshot, tree) or not await claims.acquire(tree):
                return
            if self._has_new_result(snapshot, tree) or self._has_new_blame(snapshot, index):
                self._wakeup.set()
                return
            self._notify("testing", description)
            with run_in_background(claims.hold(tree)):
                check = await self.tests.run_on_branch(snapshot.get_prefix(index))
            self.space.append(Draft(body=check), self.by)
            self._last_test_error = "", ""
            self._wakeup.set()
            result = self._describe_tree_test_result(check, snapshot.queue.missing_ci_steps)
            self._notify("tested", f"{description}: {result}")
        except ChangeHeldError as held:
            self._wakeup.set()
            self._notify("tested", f"{description}: {held.reason}. {held.next_step}")
        except WaggleError as error:
            self._last_test_error = tree, f"{error.message}. {error.next_step}"
            consequence = f"waggle could not test {description}, and will try again"
            self._notify("warning", progress_text.describe_error(consequence, error))
            await asyncio.sleep(RETRY_DELAY_S)

    def _describe_tree_test_result(self, check: TreeCheck, missing_steps: Doubt | None) -> str:
        if check.exit:
            new_failures = [
                name for name in check.failing if name not in self.tests.baseline.failing
            ]
            return describe_failing_tests(new_failures or check.failing)
        if missing_steps:
            claim = f"no new failures, but only {count_ci_steps(missing_steps)}"
            return append_skipped_count(claim, check.skipped_tests)
        if check.fails:
            names = format_test_names(check.failing, 3) or format_count(check.fails, "test")
            claim = f"no new failures; already failing without these changes: {names}"
            return append_skipped_count(claim, check.skipped_tests)
        slow = {*self.tests.branch_commands} - {*self.tests.commands}
        if check.ran == 0 and self.tests.baseline.count_tests(slow):
            return "the test commands succeeded, but did not report running any test"
        if check.skipped_tests:
            return append_skipped_count("the tests that ran pass", check.skipped_tests)
        return "all tests pass" if self.tests.branch_commands else "there are no tests to run"

    @property
    def _claims(self) -> TreeClaims:
        return TreeClaims(self.space, self.by, self.tests.digest, self._transfers.logs)

    def _has_new_result(self, snapshot: Snapshot, tree: str) -> bool:
        """Return whether a tree that had no result in the snapshot has one now."""
        queue = snapshot.queue
        if tree in queue.passing or tree in queue.failing:
            return False
        checks = read_tree_test_results(
            self.space, self.tests.digest, queue.failures_since_ms, [tree]
        )
        return bool(checks)

    def _has_new_blame(self, snapshot: Snapshot, index: int) -> bool:
        """Return whether a candidate in this prefix has been blamed since the snapshot."""
        view = self.space.read_snapshot()
        blamed = read_latest_blame_by_candidate(view, GATE_VERSION)
        candidates = (
            commit.candidate for commit in snapshot.branch.commits[:index] if commit.candidate
        )
        return any(
            blamed.get(candidate) != snapshot.queue.candidates[candidate].blame
            for candidate in candidates
        )

    def _record_blame(self, snapshot: Snapshot, index: int) -> None:
        """Record the candidate at which the tests start to fail."""
        candidate = snapshot.branch.commits[index - 1].candidate
        if candidate is None:
            reason = progress_text.describe_failing_revert(snapshot.branch.rejected)
            self._report_cannot_land(snapshot, reason)
            return
        tree = snapshot.trees[index]
        shortfall = snapshot.queue.shortfalls.get(tree)
        recorded = next(
            (check.failing for check in self._read_local_checks(snapshot) if check.tree == tree), ()
        )
        new_failures = tuple(name for name in recorded if name not in self.tests.baseline.failing)
        failing = (shortfall,) if shortfall else new_failures or recorded
        onto = find_latest_non_queue_commit(self.space.repository, snapshot.target.commit)
        body = ResultBreaks(
            candidate=candidate,
            without=snapshot.trees[index - 1],
            tree=tree,
            failing=failing[:FAILING_MAX],
            gate=GATE_VERSION,
            onto=None if self._pace.is_too_fast else onto,
        )
        self.space.append(Draft(body=body), self.by)
        message = progress_text.describe_blame(candidate, failing, shortfall)
        self._notify("unfit", message, snapshot.queue.candidates[candidate].task)
        self._wakeup.set()

    def _report_cannot_land(
        self, snapshot: Snapshot, reason: str, *, is_hold: bool = False
    ) -> None:
        """Report why the current tip cannot land, unless that was already reported."""
        refusal = snapshot.tip, reason
        if refusal != self._last_refusal:
            self._notify("warning", reason)
            self._wakeup.set()  # a worker that has nothing else to do can exit now
        self._last_refusal = refusal
        self._is_refusal_a_hold = is_hold

    async def _land_branch(self, snapshot: Snapshot, environ: Mapping[str, str]) -> None:
        runner = self.tests.runner
        mover = TargetMover(
            target=snapshot.target,
            candidates=snapshot.branch.candidates,
            open_space=self._context.open_space,
            send_log=self._context.send,
            warn=self._warn,
            is_unattended=True,
        )
        try:
            moved = await land_commits(
                self.tests.test_env,
                mover,
                snapshot.tip,
                environ,
                runner.directory,
                environments=runner.environments,
            )
        except WaggleError as error:
            if isinstance(error, HookRejectedError) and self._fail_rejected_candidate(
                snapshot, error
            ):
                self._wakeup.set()
                return
            self._report_cannot_land(snapshot, f"{error.message}. {error.next_step}")
            self._context.check_attention()  # a remote's refusal is an item
            if error.code != "busy":
                self._settled_ms = self.space.runtime.now_ms()
            self._retry_landing_ms = self.space.runtime.now_ms() + int(self._landing_delay_s * 1000)
            self._landing_delay_s = min(2 * self._landing_delay_s, LANDING_DELAY_S_MAX)
            return
        self._landing_delay_s = RETRY_DELAY_S
        self.landed |= snapshot.branch.kept_both
        self._notify("landed", progress_text.describe_landing(snapshot))
        for notice in progress_text.list_revert_notices(snapshot):
            self._notify("notice", notice)
        if moved.skipped_hooks:
            self._notify("notice", describe_skipped_hooks(moved.skipped_hooks))
        if moved.host_notice:
            self._report_host_notice(moved.host_notice)
        self._wakeup.set()

    def _report_host_notice(self, notice: HostNotice) -> None:
        """Keep `notice` for the summary, and warn now, because the worker may run for days."""
        others = [item for item in self.host_notices if item.lines != notice.lines]
        if len(others) == len(self.host_notices):
            text = quote_untrusted(" / ".join(notice.lines), HOST_WARNING_BYTES_MAX)
            self._notify("warning", f"{notice.remote} accepted the push, and said: {text}")
        self.host_notices = [*others, notice][-HOST_NOTICES_MAX:]

    async def stop(self) -> None:
        for job in filter(None, (self.active_job, self._landing)):
            job.cancel()
            with contextlib.suppress(asyncio.CancelledError):  # the cancellation was requested
                await job
