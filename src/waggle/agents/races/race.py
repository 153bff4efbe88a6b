"""Races: run several agents on one task, and save and test every candidate.

A race does whatever the log shows to be missing: runs that have not ended and candidates that lack
checks. Resuming after a crash is therefore the same as running it again, and finished work is not
repeated.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable, Collection

from waggle.agents import command_lines
from waggle.agents.races import feedback, stop_requests
from waggle.agents.races.race_status import (
    IN_PROGRESS_MARKER,
    list_untested_candidates,
    select_runs,
    was_race_interrupted,
)
from waggle.agents.races.sampling import Sampler
from waggle.agents.records.runs import Run
from waggle.agents.records.steering import list_stops
from waggle.agents.reviews import judging
from waggle.agents.reviews.answer_jury import (
    AnswerJury,
    Judges,
    QuestionStalledError,
    announce_named_judge,
)
from waggle.agents.reviews.comparison import compare_candidates, warn_if_not_compared
from waggle.agents.reviews.hidden_tests import HiddenTests, load_hidden_tests, save_hidden_tests
from waggle.agents.reviews.shared_only_results import ApprovalRule, finish_shared_only_task
from waggle.agents.runs import uncaptured_files
from waggle.agents.runs.attempt import AttemptRunner
from waggle.agents.runs.client_sandbox import create_login_manager
from waggle.agents.runs.endpoint_attempt import EndpointAttempt, get_attempt_class
from waggle.agents.runs.run_context import BrokerPool, RunContext, RunOptions
from waggle.agents.runs.steering import is_run_stopped
from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.model import Model
from waggle.base.utils.process import read_last_lines
from waggle.base.utils.text import format_test_names, shorten_id
from waggle.core.events import Event, EventName
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task, find_task
from waggle.core.votes import candidates
from waggle.core.votes.answer_rule import QuestionAction
from waggle.core.votes.verdicts import Verdict
from waggle.isolation.sandbox import process
from waggle.isolation.worktree import change_monitor, legacy_layout, run_dirs
from waggle.testrunner.comparison import differential
from waggle.testrunner.comparison.cross_tests import DistinguishingTest
from waggle.testrunner.runs import runner
from waggle.testrunner.runs.runner import TestEnvironment, clean_up_killed_runs
from waggle.testrunner.runs.settings import TestSettings
from waggle.testrunner.setup.environments import EnvironmentCache, SetupError
from waggle.testrunner.suites import baselines
from waggle.testrunner.suites.baseline_check import check_baseline
from waggle.testrunner.suites.suite_run import SuiteRun, find_race_excuses
from waggle.testrunner.suites.suite_runner import SuiteRunner
from waggle.testrunner.suites.suspect_runs import list_intermittent_tests
from waggle.testrunner.suites.untested import describe_untested_parts

Listener = Callable[[Event], None]
_RACE_AGENT = Agent(name="waggle")


class Failure(Model, frozen=True, kw_only=True):
    """A test command that a candidate failed."""

    agent: str
    """The author of the candidate."""
    command: str
    """The test command."""
    output: str
    """The last lines of the output."""
    log: str
    """The path of the full output."""
    failing: tuple[str, ...] = ()
    """The failing tests, if the runner names them."""
    lacks: str | None = None
    """What is missing on this machine and how to provide it.

    The baseline may not have revealed this, if the command exited before it needed that dependency.
    """


class Race:
    """A race that runs on this machine."""

    def __init__(
        self,
        space: LocalSpace,
        task: Task,
        options: RunOptions,
        test_env: TestEnvironment,
        settings: TestSettings,
        brokers: BrokerPool,
        on_event: Listener,
        hidden_tests: HiddenTests | None = None,
    ) -> None:
        self.space = space
        self.task = task
        self.options = options
        self.test_env = test_env
        self.settings = settings
        self.brokers = brokers
        self.on_event = on_event
        self.hidden_tests = hidden_tests
        self.only_slots: Collection[int] = ()
        """The slots of the runs to execute. If empty, all runs are executed."""
        self.judge: str | None = None
        """The agent that votes on answers, in place of the race's own clients."""
        self.requires_approval: ApprovalRule = lambda _paths, _risk: True
        """Whether the project holds a result that only edits shared files. If unknown, it does."""
        self.sampler = Sampler((), _RACE_AGENT)
        """The agents that give further samples if the question's lead lacks them."""
        self.attempts: int | None = None
        """The most samples for that lead, in place of the task's own number."""
        self.has_programs = True
        """Whether anything but endpoints runs. Those need no setup and no services."""
        self.was_stopped = False
        """Whether the user stopped the whole task while this process ran."""
        self.log_dir = space.get_run_path(task.id)
        self.unfinished: list[WaggleError] = []
        """The errors that kept runs from finishing. They do not affect the other runs."""
        self.failures: list[Failure] = []
        self.distinguishing_tests: list[DistinguishingTest] = []
        """The candidates' tests that other candidates failed while this process ran."""
        self.kept_dirs: dict[str, str] = {}
        """The run directories that are kept, with the reason for each."""
        self._active_slots = set[int]()
        """The slots of the active attempts. A job in `_jobs` covers a run and its tests."""
        self._jobs: dict[int, asyncio.Task[None]] = {}
        self._stopped_slots = set[int]()
        """The slots of runs that were stopped permanently before their agents started."""
        self._logins = create_login_manager(test_env)
        self._job_semaphore = asyncio.Semaphore(options.jobs)
        self._test_semaphore = asyncio.Semaphore(os.cpu_count() or 1)
        """Limits concurrent test runs, which would exceed their time limits on a busy CPU."""
        self._baseline_provisioned = asyncio.Event()
        """Set once the baseline has its checkout, or needs none."""
        self._environments = EnvironmentCache(
            test_env,
            settings.setup,
            os.path.join(options.directory, judging.ENVIRONMENTS_DIR),
            self.log_dir,
        )
        self._environments.on_setup_start = lambda command: self._emit("set_up", command=command)
        self._environments.target = task.body.base
        if task.body.base and task.is_from(space.replica):
            self._environments.trust_commit(task.body.base)
        self._suite = SuiteRunner(space, self._environments, settings, options.directory)
        self._suite.race_task = task.id

    async def run(self) -> list[str]:
        """Run whatever is missing, and return what changed in the user's repository meanwhile.

        Raises `busy`, without changing anything, if the race is already running. Raises `failed` if
        setup fails and `environment` if the tests cannot run here; in both cases no agent has
        started.
        """
        was_killed = was_race_interrupted(self.space, self.task.id)
        async with stop_requests.hold_race(self.space, self.task.id, self._start_and_stop_runs):
            before = await self._snapshot_repository()
            async with self._logins.keep_synced():
                await self._run_all()
            after = await self._snapshot_repository()
            if not (self.only_slots and was_killed):  # otherwise other runs may still be incomplete
                os.remove(self.space.get_run_path(self.task.id, IN_PROGRESS_MARKER))
            self.space.commit_journal()
            return change_monitor.describe_changes(before, after) if before and after else []

    async def _run_all(self) -> None:
        self._earlier_stops = self._read_task_stops()  # resuming the race overrides those
        await asyncio.to_thread(clean_up_killed_runs, self.options.directory)
        if self.hidden_tests is not None:
            save_hidden_tests(self.space, self.task.id, self.hidden_tests)
        if self.has_programs:
            self.test_env = await self._prepare_base_environment()
        announce_named_judge(self.space, self.task, self.judge, _RACE_AGENT)
        self._baseline_task = asyncio.create_task(self._run_baseline())
        self._baseline_task.add_done_callback(lambda _task: self._baseline_provisioned.set())
        try:
            await self._execute_runs(select_runs(self.space, self.task, self.only_slots))
            await self._baseline_task
            if self.task.body.wants_answer:
                await self._decide_question()
            else:
                await self._compare_candidates()
                await self._finish_if_shared_only()
        finally:
            self._baseline_task.cancel()
            await asyncio.wait({self._baseline_task})
            await self._environments.shared_checkout.remove()

    async def _snapshot_repository(self) -> change_monitor.RepositorySnapshot | None:
        """Return a snapshot of the user's repository if agents can write to it, otherwise None.

        Also return None if it changes too quickly to scan. A build or server of the user's that
        writes to it must not make the race fail.
        """
        if self.test_env.sandbox.capabilities.confines_writes:
            return None
        try:
            return await asyncio.to_thread(change_monitor.take_snapshot, self.space.repository)
        except WaggleError, OSError:  # the repository changed during the scan
            return None

    # --- Before any agent starts -----------------------------------------------------------------

    async def _prepare_base_environment(self) -> TestEnvironment:
        """Return the base's environment, which agents get and most candidates are tested in."""
        try:
            return await self._environments.prepare(self.task.body.base or "")
        except SetupError as error:
            self._emit("output", message=read_last_lines(error.log), log=error.log)
            raise WaggleError(
                "failed",
                f"no agent was started, because {error.summary}",
                error.next_step
                if error.blocker
                else f"Read the output in {error.log}, fix --setup, and run the race again.\n"
                f"{self.test_env.sandbox.describe_masks()}".rstrip(),
            ) from error

    async def _run_baseline(self) -> None:
        """Run the tests on the base, and raise `environment` if they cannot run here.

        Failing tests are expected: fixing them is the point of a race.
        """
        space, body, suite = self.space, self.task.body, self._suite
        base, logs = body.base or "", f"{self.log_dir}/base"
        if self.has_programs:
            await suite.require_working_services(base)
        if stored := baselines.load_current_baseline(space, self.task.id, suite.env_key):
            if stored.keys() >= {*suite.commands}:
                suite.adopt_baseline(base, stored)
            return
        if body.wants_answer or not body.tests:
            baselines.save_baseline(space, self.task.id, [])
            return
        self._emit("rehearsal", message="Running baseline tests...")
        tested = await suite.run_baseline(base, lambda _: self._baseline_provisioned.set(), logs)
        checked = await check_baseline(suite, base, excuses_failures=False)
        warnings, test_runs = list(checked.warnings), checked.tested.test_runs
        if hidden := judging.build_hidden_suite(suite, self.task):
            hidden_logs = f"{logs}{judging.HIDDEN_LOG_SUFFIX}"
            test_runs += (await hidden.run_baseline(base, logs=hidden_logs)).test_runs
        is_empty = any(runner.parse_run_output(run).found_no_tests for run in tested.test_runs)
        if tested.suite.failing <= find_race_excuses(tested.suite, self.settings) and not is_empty:
            warnings.append(
                "The tests already pass without any change. They can show that an agent breaks "
                "something, but not that it has done the task."
            )
        for warning in warnings:
            self._emit("warning", message=warning)
        baselines.save_baseline(space, self.task.id, test_runs, suite.env_key)
        for part in await asyncio.to_thread(
            describe_untested_parts, self.space, self.task.id, body.base or ""
        ):
            self._emit(
                "warning", message=f"No test covers {part}, so waggle cannot verify changes there."
            )

    # --- Runs ------------------------------------------------------------------------------------

    def _read_task_stops(self) -> set[int]:
        """Return the timestamps of the stops in force that concern all of the task's agents."""
        view = self.space.read_snapshot()
        stops = list_stops(view, self.task.id)
        return {at for agent, at in stops if agent is None}

    async def _execute_runs(self, runs: list[Run]) -> None:
        """Execute `runs`, and then the revisions of what has become out of date meanwhile."""
        while runs:
            unfinished = [run for run in runs if run.is_pending]
            async with asyncio.TaskGroup() as self._group:
                for run in runs:
                    self._schedule_run(run)
            self.sampler.drop_silent_agents(self.space, unfinished)
            self.was_stopped = not self._read_task_stops() <= self._earlier_stops
            runs = [] if self.only_slots or self.was_stopped else self._plan_revisions()

    def _plan_revisions(self) -> list[Run]:
        """Plan and announce a revision of each candidate that an edit or a message has outdated."""
        if self.task.body.lead:  # the rule says how many new samples that takes
            return []
        edited = find_task(self.space.refresh_view(), self.task.id)
        slots = feedback.plan_outdated_revisions(self.space, edited)
        runs = select_runs(self.space, self.task, slots) if slots else []
        for run in runs:
            self._emit("planned", run)
        return runs

    def _schedule_run(self, run: Run) -> None:
        job = self._execute_run(run, is_stopped=run.slot in self._stopped_slots)
        self._jobs[run.slot] = self._group.create_task(job)

    def _start_and_stop_runs(self, added_slots: Collection[int]) -> None:
        """Start the added runs, and finish stopped ones that are queued or paused on a limit.

        An active attempt notices its stop by itself.
        """
        if all(job.done() for job in self._jobs.values()):  # the task group takes no more jobs
            return
        for run in select_runs(self.space, self.task, ()):
            if not run.is_pending or run.slot in self._active_slots | self._stopped_slots:
                continue
            if run.slot in self._jobs and is_run_stopped(self.space, run):
                self._stopped_slots.add(run.slot)
                self._jobs[run.slot].cancel()
                self._schedule_run(run)
            elif run.slot in added_slots and run.slot not in self._jobs and not self.only_slots:
                self._emit("planned", run)
                self._schedule_run(run)

    async def _execute_run(self, run: Run, *, is_stopped: bool) -> None:
        """Execute one run. Its errors do not affect the other runs."""
        try:
            await self._run_agent_and_tests(run, is_stopped=is_stopped)
        except WaggleError as error:
            self.unfinished.append(error)
            self._emit("unfinished", run, message=f"{error.message}. {error.next_step}")

    async def _run_agent_and_tests(self, run: Run, *, is_stopped: bool) -> None:
        if run.is_resumable_by_race:
            async with contextlib.nullcontext() if is_stopped else self._job_semaphore:
                if not await self._run_attempt(run, is_stopped=is_stopped):
                    return
        if self.task.body.wants_answer:
            return
        hidden = load_hidden_tests(self.space, self.task.id)
        hidden_count = len(hidden.tests) if hidden else 0
        for candidate, commit in list_untested_candidates(self.space, self.task, run, hidden_count):
            async with self._test_semaphore, self._job_semaphore:
                await self._test_candidate(run, candidate, commit)
        author = f"{self.space.replica}/{run.name}"
        if not self.task.body.tests and not hidden_count and run.base is None:
            for candidate, commit in candidates.list_author_commits(
                self.space.refresh_view(), self.task.id, author
            ):
                await self._test_candidate(run, candidate, commit)
        async with self._job_semaphore:
            directory = os.path.join(self.options.directory, f"ask-{run.label}")
            await differential.rerun_answered_questions(
                self.test_env, self.space, self.task, author, directory
            )

    async def _run_attempt(self, run: Run, *, is_stopped: bool) -> bool:
        """Run the agent of `run` to completion, and return whether it could start."""
        run_context = RunContext(
            test_env=self.test_env,
            brokers=self.brokers,
            logins=self._logins,
            prepare_environment=self._environments.prepare,
        )
        prompt, earlier = feedback.build_prompt_and_earlier_work(self.space, self.task, run)
        attempt = get_attempt_class(run)(
            self.space,
            self.task,
            run,
            self.options,
            run_context,
            self.on_event,
            prompt,
            earlier=earlier,
        )
        attempt.is_stopped = is_stopped
        self._active_slots.add(run.slot)
        try:
            if isinstance(attempt, EndpointAttempt):
                await attempt.answer_question()
                return True
            await self._migrate_legacy_run_dir(run, attempt)
            is_new_dir = not os.path.exists(attempt.directory)  # noqa: ASYNC240 - a quick local check
            if is_new_dir and not self.test_env.sandbox.supports_overlays:
                # No agent starts before the baseline ends, so make their copies while it runs.
                await self._baseline_provisioned.wait()
            tree = await attempt.get_or_create_worktree()
            await asyncio.wait({self._baseline_task})
            if self._baseline_task.cancelled() or self._baseline_task.exception() is not None:
                if is_new_dir:
                    await asyncio.to_thread(run_dirs.remove_run_dir, attempt.directory)
                return False
            await attempt.execute(tree)
        finally:
            self._active_slots.remove(run.slot)
        self.kept_dirs.pop(attempt.directory, None)
        if attempt.keep_reason is not None:
            self.kept_dirs[attempt.directory] = attempt.keep_reason
        return True

    async def _migrate_legacy_run_dir(self, run: Run, attempt: AttemptRunner) -> None:
        """Take over a run directory that a killed race of an earlier version left behind."""
        if legacy_layout.is_legacy_run_dir(attempt.directory):
            if process.kill_orphans(attempt.pid_file):
                self._emit(
                    "took_over",
                    run,
                    message=(
                        "An earlier race was killed and left this agent running, so waggle "
                        "stopped it."
                    ),
                )
            repository = self.space.repository
            await asyncio.to_thread(
                legacy_layout.migrate_run_dir,
                repository,
                attempt.directory,
                self.task.body.base or "",
            )

    async def _test_candidate(self, run: Run, candidate: str, commit: str) -> None:
        space, task = self.space, self.task
        if task.body.tests or self.hidden_tests:
            self._emit("checking", run, candidate=candidate)
        author = f"{space.replica}/{run.name}"
        origin = judging.load_origin(space, task, candidate, author, task.body.base or "")
        try:
            judgement = await judging.judge_candidate(self._suite, task, commit, origin)
        except WaggleError:
            raise
        except Exception as error:  # a fault in waggle must not end the other runs
            raise WaggleError(
                "internal",
                f"the candidate of {run.name} is saved, but it has no verdict, because waggle "
                f"itself failed while testing it: {error!r}",
                f"To test it again, run `waggle race --resume --task {shorten_id(task.id)}`.",
            ) from error
        key = f"race/{task.id[:16]}/check/{candidate[:16]}"
        judging.record_judgement(space, candidate, judgement, lambda number: f"{key}/{number}")
        for test_run in judgement.test_runs:
            self._report_test_run(run, candidate, test_run, judgement.verdict)
        mutation = judgement.gate.mutation
        if mutation and mutation.test_run and mutation.fooled_tests:
            self._add_failure(run, mutation.test_run, ())

    def _report_test_run(
        self, run: Run, candidate: str, test_run: runner.TestRun, verdict: Verdict
    ) -> None:
        if test_run.flaky and not list_intermittent_tests(verdict):
            names = format_test_names(test_run.flaky, 3, 100)
            warning = (
                f"These tests are flaky on {run.name}'s change, so waggle ignores them: {names}. "
                "They failed, and then passed when they ran again."
            )
            self._emit("warning", run, candidate=candidate, message=warning)
        reported, output = test_run.results, None
        if test_run.ended.exit:
            output = self._add_failure(run, test_run, reported.failing if reported else ()).output
        self._emit(
            "check",
            run,
            candidate=candidate,
            command=test_run.command,
            exit=test_run.ended.exit,
            tests=reported.tests if reported else None,
            fails=reported.fails if reported else None,
            skipped=reported.count_skipped() if reported else None,
            duration_ms=test_run.ended.duration_ms,
            message=output,
            log=test_run.log,
        )

    def _add_failure(self, run: Run, test_run: runner.TestRun, failing: tuple[str, ...]) -> Failure:
        blocker = runner.find_run_blocker(self.test_env, test_run)
        failure = Failure(
            agent=run.name,
            command=test_run.command,
            output=read_last_lines(test_run.log),
            log=test_run.log,
            failing=failing,
            lacks=f"{blocker.message}. {blocker.next_step}"
            if blocker and blocker.is_fatal
            else None,
        )
        self.failures.append(failure)
        return failure

    async def _compare_candidates(self) -> None:
        with warn_if_not_compared(lambda message: self._emit("warning", message=message)):
            self.distinguishing_tests = await compare_candidates(
                self._suite, self.task, lambda message: self._emit("finals", message=message)
            )

    async def _finish_if_shared_only(self) -> None:
        async def run_base_tests(_run: Run) -> SuiteRun:
            base = (await self._suite.test_commit(self.task.body.base or "", "base")).suite
            is_excused = base.failing and base.failing <= find_race_excuses(base, self.settings)
            return SuiteRun() if is_excused else base

        async def leave_to_person(_run: Run, _edits: object) -> None:
            """Give no vote: a race's judge sees only changes to the repository."""

        if any(run.is_pending for run in select_runs(self.space, self.task, ())):
            return
        review = leave_to_person if self.judge else None
        await finish_shared_only_task(
            self.space, self.task.id, run_base_tests, self.on_event, review, self.requires_approval
        )

    async def _decide_question(self) -> None:
        """Do what the rule asks for, until it chooses or needs something that this race lacks."""
        while True:
            try:
                proposal = await self._build_jury().decide()
            except QuestionStalledError as error:
                self.unfinished.append(error)
                self._emit("warning", message=f"{error.message}. {error.next_step}")
                return
            if proposal.action is not QuestionAction.SAMPLE or self.only_slots or self.was_stopped:
                return
            runs = self.sampler.plan_runs(self.space, self.task, proposal.count)
            if not runs:
                return
            for run in runs:
                self._emit("planned", run)
            await self._execute_runs(runs)

    def _build_jury(self) -> AnswerJury:
        finished = (run for run in select_runs(self.space, self.task, ()) if run.status == "done")
        agents = [command_lines.expand_home(run.command) for run in finished]
        return AnswerJury(
            space=self.space,
            task=self.task.id,
            judges=Judges(named=self.judge, agents=agents),
            by=_RACE_AGENT,
            base=self.task.body.base or "",
            environments=self._environments,
            directory=self.options.directory,
            check_timeout_s=self.settings.timeout_s,
            report=lambda event, message: self._emit(event, message=message),
            attempts=self.attempts,
        )

    def remove_run_dirs(self) -> None:
        """Remove the run directories whose work is saved, including those of a killed race.

        Do nothing if any run is unfinished.
        """
        if not self.unfinished:
            remove_saved_run_dirs(self.space.repository, self.options.directory, self.kept_dirs)

    def _emit(self, event: EventName, run: Run | None = None, **fields: str | int | None) -> None:
        """Emit a progress event for the whole race or for one run."""
        if run is not None:
            fields |= {"slot": run.slot, "agent": run.name}
        self.on_event(Event(event=event, task=self.task.id, **fields))  # type: ignore[arg-type]


def remove_saved_run_dirs(repository: Repository, directory: str, kept: Collection[str]) -> None:
    """Remove the run directories in `directory`, except for `kept` and those with unsaved work."""
    if not os.path.isdir(directory):
        return
    entries = [entry.path for entry in os.scandir(directory)]
    kept_paths = {
        path for path in entries if path in kept or uncaptured_files.read_uncaptured_work(path)
    }
    for path in entries:
        if path not in kept_paths and not os.path.basename(path).startswith("set-up"):
            legacy_layout.remove_path(repository, path)
    if not kept_paths:
        run_dirs.remove_run_dir(directory)
