"""The attempts that are running on a worker: their slots, their claims and their errors."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator, Callable, Collection, Iterator, Sequence
from functools import partial

from msgspec import Struct, field

from waggle.agents.reviews.answer_jury import QuestionStalledError
from waggle.base.errors import WaggleError
from waggle.base.unexpected import needs_restart
from waggle.base.utils.text import format_local_time, join_sentences
from waggle.core.log.space import Draft
from waggle.workqueue.integration.model import AttemptPlan, BranchPrefix
from waggle.workqueue.scheduling.scheduler import get_dependency_candidates
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers.background import run_in_background, to_waggle_error
from waggle.workqueue.workers.ordered_slots import OrderedSlots
from waggle.workqueue.workers.question_retries import QuestionRetries
from waggle.workqueue.workers.reservations import Reserver
from waggle.workqueue.workers.shared_only_tasks import finish_if_shared_only
from waggle.workqueue.workers.task_runner import AttemptContext, AttemptProgress, NotJudgedError
from waggle.workqueue.workers.unjudged_tasks import UnjudgedTasks
from waggle.workqueue.workers.worker_setup import WorkerContext, WorkerOptions

ERRORS_MAX = 3
"""The worker stops when this many attempts at a task in a row cannot be run."""
ERROR_PAUSE_S = 30.0
ATTEMPTS_PER_JOB_MAX = 3
"""No agent starts while this many attempts per job are running, being judged or waiting for it."""
_BASE_RANK = -1
"""A base is tested before any change, because agents keep starting on it until it has failed."""


class RunningAttempt(Struct):
    """An attempt that is running on this worker."""

    job: asyncio.Task[None]
    plan: AttemptPlan
    progress: AttemptProgress
    attempts: AttemptContext
    """The context that it was started with. The target's policy may have changed since."""
    base_checked: asyncio.Event

    @property
    def stopped(self) -> bool:
        return self.progress.stopped_ms is not None


class _TestTurn(Struct):
    """When the changes under one claim are tested: after their base, and after older attempts."""

    attempts: AttemptContext
    base: str
    untested: BranchPrefix | None
    slots: OrderedSlots
    rank: int
    base_checked: asyncio.Event = field(default_factory=asyncio.Event)

    async def check_base(self) -> bool:
        """Wait for the results that a verdict starts from. Return False if the base is broken."""
        tests = self.attempts.delivery.tests
        check = None
        try:
            await tests.wait_for_baseline(self.base)
            if self.untested:
                async with self.slots.hold(_BASE_RANK):
                    with contextlib.suppress(WaggleError):  # the verdict repeats and reports it
                        check = await tests.check_start_commit(self.untested)
            if check:
                self.attempts.space.append(Draft(body=check), self.attempts.by)
        finally:
            self.base_checked.set()
        return check is None or not check.exit

    @contextlib.asynccontextmanager
    async def hold_slot(self, on_wait: Callable[[], None]) -> AsyncIterator[None]:
        if not self.base_checked.is_set():
            on_wait()
        await self.base_checked.wait()
        async with self.slots.hold(self.rank, on_wait):
            yield


class RunningAttempts:
    """Runs each claimed attempt as a job, and keeps every error that ends one."""

    def __init__(
        self, context: WorkerContext, options: WorkerOptions, wakeup: asyncio.Event
    ) -> None:
        """Store the dependencies. `wakeup` is set whenever a slot becomes free."""
        self.unjudged = UnjudgedTasks(has_end_time=options.until_ms is not None)
        self.questions = QuestionRetries(has_end_time=options.until_ms is not None)
        self.keeps_reservations = False
        """Set when the worker exits. Its handover releases them, and has a deadline for that."""
        self._context = context
        self._wakeup = wakeup
        self._by_claim: dict[str, RunningAttempt] = {}
        self._test_slots = OrderedSlots(options.jobs * options.race)
        self._ranks = itertools.count()
        self.reserver = Reserver(context, wakeup)
        self.ended_count = 0
        self._errors: dict[str, list[WaggleError]] = {}
        """Why the latest attempts at each task could not be run."""
        self._crashes: list[BaseException] = []
        """The errors that stop the worker, such as one that escaped from a job."""
        self._has_failed_to_save = False

    def __iter__(self) -> Iterator[RunningAttempt]:
        return iter(self._by_claim.values())

    def __len__(self) -> int:
        return len(self._by_claim)

    def follow_options(self, options: WorkerOptions) -> None:
        """Apply new `options`, whose number of jobs may have changed with the policy's agents."""
        self._test_slots.resize(options.jobs * options.race)

    def list_given_up(self) -> set[str]:
        """Return the tasks that this worker must not take now, because of its errors on them."""
        return self.unjudged.list_held(self._context.now_ms()) | self.questions.abandoned.keys()

    def forget_finished_tasks(self, snapshot: Snapshot) -> None:
        """Forget the errors on tasks that have ended since, so that they do not add up."""
        tasks = snapshot.tasks.values()
        unfinished = {item.task for item in tasks if item.state not in {"done", "dropped"}}
        self.unjudged.forget_all_but(unfinished)

    def list_tasks(self) -> set[str]:
        """Return the tasks of all attempts."""
        return {attempt.plan.task for attempt in self}

    def list_plans(self, task: str) -> dict[str, AttemptPlan]:
        """Return the plans of the attempts at `task`, by their claims."""
        return {
            claim: item.plan for claim, item in self._by_claim.items() if item.plan.task == task
        }

    def _list_authors(self, task: str) -> set[str]:
        return {name for item in self if item.plan.task == task for name in item.progress.authors}

    def list_working(self) -> list[RunningAttempt]:
        """Return the attempts that occupy an agent. The others are being judged or wait for it."""
        return [attempt for attempt in self if attempt.progress.working]

    def has_free_slot(self, jobs: int, *, waits_for_verdicts: bool) -> bool:
        """Return whether another agent may start, with at most `jobs` of them at a time."""
        attempts_max = jobs if waits_for_verdicts else jobs * ATTEMPTS_PER_JOB_MAX
        return len(self.list_working()) < jobs and len(self) < attempts_max

    def has_unsaved_work(self) -> bool:
        """Return whether an attempt is still running, or has ended without its final checkpoint."""
        return bool(self._by_claim) or self._has_failed_to_save

    def start(
        self,
        attempts: AttemptContext,
        plans: Sequence[AttemptPlan],
        claim: str,
        untested_base: BranchPrefix | None = None,
    ) -> None:
        """Run `plans`, which are one attempt, a race or a comparison, and then release `claim`.

        An `untested_base` is tested while the agents work.
        """
        turn = _TestTurn(
            attempts, plans[0].base, untested_base, self._test_slots, next(self._ranks)
        )
        progress = AttemptProgress(
            working=sum(bool(plan.agent) for plan in plans),
            hold_test_slot=turn.hold_slot,
            wakeup=self._wakeup,
            list_busy_authors=partial(self._list_authors, plans[0].task),
        )
        job = asyncio.create_task(self._run(attempts, plans, claim, progress, turn))
        job.add_done_callback(lambda _job: self._remove(claim))
        self._by_claim[claim] = RunningAttempt(job, plans[0], progress, attempts, turn.base_checked)

    def stop(self, attempt: RunningAttempt, reason: str) -> None:
        """Cancel `attempt`, and report the `reason`, which is whole sentences."""
        self._context.notify(
            "stopped",
            join_sentences("The worker stopped this attempt, and its progress is saved.", reason),
            attempt.plan.task,
        )
        self._cancel(attempt)

    def _cancel(self, attempt: RunningAttempt) -> None:
        if not attempt.stopped:  # a second cancellation would interrupt its cleanup
            attempt.progress.stopped_ms = self._context.now_ms()
            attempt.job.cancel()

    async def cancel_all(self) -> None:
        """Cancel all attempts and wait until they have saved their progress."""
        for attempt in self:
            self._cancel(attempt)
        if self:
            await asyncio.wait([attempt.job for attempt in self])

    def raise_fatal_error(self, *, is_exiting: bool = False) -> None:
        """Raise an error that the worker cannot continue with, or must not exit without."""
        repeated = [errors[-1] for errors in self._errors.values() if len(errors) >= ERRORS_MAX]
        if repeated:  # such attempts leave nothing in the log that would explain the exit
            self._context.record_failure(join_sentences(repeated[0].message, repeated[0].next_step))
        fatal = [*self._crashes, *repeated]
        fatal += self.unjudged.list_fatal_errors(self._context.now_ms(), is_exiting=is_exiting)
        if is_exiting:
            fatal += self.questions.abandoned.values()
            # The end time or the last task may come before a bug has repeated often enough.
            latest = [errors[-1] for errors in self._errors.values()]
            fatal += [error for error in latest if error.code == "internal"]
        if fatal:
            raise fatal[0]

    async def _run(
        self,
        attempts: AttemptContext,
        plans: Sequence[AttemptPlan],
        claim: str,
        progress: AttemptProgress,
        turn: _TestTurn,
    ) -> None:
        task = plans[0].task
        try:
            with (
                run_in_background(attempts.keep_claim_alive(claim)),
                run_in_background(self._stop_if_base_fails(claim, turn)),
            ):
                if len(plans) > 1:
                    await attempts.run_race(plans, progress)
                elif plans[0].agent:
                    await attempts.run_attempt(plans[0], progress)
                else:
                    await attempts.choose_result(plans[0])
                await finish_if_shared_only(attempts, plans[0], claim)
            self._errors.pop(task, None)
            self.unjudged.record_success(task)
            self.questions.record_success(task)
        except QuestionStalledError as error:
            self._retry_question_later(task, error)
        except Exception as cause:  # noqa: BLE001 - reported, and raised if it repeats
            is_stopped = progress.stopped_ms is not None
            await self._record_error(task, to_waggle_error(cause), is_stopped=is_stopped)
        finally:
            attempts.release_claim(claim)
            if not plans[0].joins_agent and not self.keeps_reservations:
                await self.reserver.release(task)

    async def _stop_if_base_fails(self, claim: str, turn: _TestTurn) -> None:
        """Spare the task a failed attempt on accepted candidates that break each other."""
        attempt = self._by_claim[claim]
        if not await turn.check_base() and not attempt.stopped:
            self.stop(
                attempt,
                "It started from accepted changes that fail the tests together, which is not this "
                "task's fault.",
            )

    def _retry_question_later(self, task: str, error: QuestionStalledError) -> None:
        now_ms = self._context.now_ms()
        due_ms = self.questions.record_failure(task, error, now_ms)
        message = f"{error.message}. {error.next_step}"
        if due_ms is not None:
            message = join_sentences(message, self._describe_retry(due_ms))
            asyncio.get_running_loop().call_later((due_ms - now_ms) / 1000 + 0.1, self._wakeup.set)
        self._context.notify("warning", message, task)

    def _describe_retry(self, due_ms: int) -> str:
        return f"The worker will try again at {format_local_time(due_ms, self._context.now_ms())}."

    async def _record_error(self, task: str, error: WaggleError, *, is_stopped: bool) -> None:
        message = f"{error.message}. {error.next_step}"
        plain = WaggleError(error.code, error.message, error.next_step)
        if needs_restart(error):
            self._crashes.append(plain)  # only a restart helps, whichever task comes next
            return
        if isinstance(error, NotJudgedError):
            if due_ms := self.unjudged.record_failure(task, plain, self._context.now_ms()):
                message = join_sentences(message, self._describe_retry(due_ms))
            self._context.notify("warning", message, task)
            return
        self._context.notify("warning", message, task)
        errors = self._errors.setdefault(task, [])
        errors.append(error)
        # The network may recover. But the worker is waiting for an attempt that it has stopped.
        if len(errors) < ERRORS_MAX and not is_stopped:
            await asyncio.sleep(ERROR_PAUSE_S * len(errors) ** 2)

    def _remove(self, claim: str) -> None:
        attempt = self._by_claim.pop(claim)
        self.ended_count += 1
        self._has_failed_to_save |= attempt.progress.has_unsaved_work
        if not attempt.job.cancelled() and (error := attempt.job.exception()):
            self._crashes.append(error)
        self._wakeup.set()


def explain_obsolete_attempt(
    snapshot: Snapshot, plan: AttemptPlan, authors: Collection[str], replica: str
) -> str:
    """Return why the agents `authors` on the device `replica` should stop, or "" to go on."""
    scheduled = snapshot.tasks.get(plan.task)
    if scheduled is None:
        return "The task is meant for another branch."
    if scheduled.state == "dropped":
        return "The task was dropped or removed."
    if not plan.agent:
        return ""
    if plan.revises:
        revised = snapshot.queue.candidates.get(plan.revises)
        is_closed = revised is None or revised.rejected or revised.id in snapshot.branch.landed
        return "The task's pull request was merged or closed." if is_closed else ""
    candidate = snapshot.queue.candidates.get(scheduled.candidate or "")
    # A blamed candidate may be back only to be retested, so its rebase continues.
    is_finished = candidate is not None and (candidate.id != plan.rebases or candidate.approved)
    if plan.is_independent:  # only a person's decision ends it early
        is_finished = candidate is not None and candidate.approved
    if is_finished and candidate and candidate.author not in authors:
        is_local = candidate.author.startswith(f"{replica}/")
        where = "by another agent" if is_local else "on another device"
        return f"The task was finished {where}, so the attempt is no longer needed."
    return _explain_changed_dependencies(snapshot, plan)


def _explain_changed_dependencies(snapshot: Snapshot, plan: AttemptPlan) -> str:
    """Return what has changed about the results that `plan` builds on, or "" if nothing has."""
    task = snapshot.queue.tasks[plan.task]
    if get_dependency_candidates(snapshot.review_branch, task) == {*plan.based_on}:
        return ""
    if any(dependency in snapshot.queue.answers for dependency in task.depends):
        return "The result of a task that this one depends on has changed."
    return "A change that the attempt was based on is no longer in the merge queue."
