"""The race: several agents on one task, everything kept, everything tested, the best shown.

A race is whatever the log says is still missing: runs without an end, candidates without their
checks. So resuming after a crash is the same program run again, and finished work is not repeated.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from typing import Any

import msgspec
from msgspec import Struct

from waggle.agents import leftover, remarked, signals
from waggle.agents.attempt import AttemptRunner, Doors, Options, RaceContext
from waggle.agents.events import Event, EventName
from waggle.agents.logins import Logins
from waggle.agents.submission import Publish
from waggle.agents.task_verdicts import ENVIRONMENTS, HIDDEN_TESTS_FAIL, TaskJudge
from waggle.base.errors import WaggleError
from waggle.base.files import locked, write_private
from waggle.base.process import last_lines
from waggle.base.shape import Shape
from waggle.base.words import few, short
from waggle.box import running
from waggle.choice import candidates, checks
from waggle.choice.checks import CHANGED, RIVALS
from waggle.exam import asking, exam
from waggle.exam.environments import EnvironmentCache, SetupError
from waggle.exam.exam import CHECKER, TestEnvironment, TestPlan
from waggle.exam.final_checks import BroughtTest, FinalChecks
from waggle.exam.gate import record_verdict
from waggle.exam.untested import untested
from waggle.space import LocalSpace
from waggle.state.runs import Run, planned, runs
from waggle.state.tasks import Task, bounds_of, is_removed, some
from waggle.worktree import earlier, folders, witness

Listener = Callable[[Event], None]
RunTests = Callable[[TestEnvironment, TestPlan, str, str], Awaitable[list[exam.TestRun]]]
"""How tests are run: on the base, or to be held against that."""
UNDER_WAY = "under-way"
"""The note that a race leaves until it has come to its end: what was killed can go on."""


class Failure(Shape, frozen=True, kw_only=True):
    """A test that a result failed."""

    agent: str
    command: str
    output: str
    """Its last lines."""
    log: str
    """The file with the whole."""
    failing: tuple[str, ...] = ()
    """Single tests, where the runner names them."""
    lacks: str | None = None
    """What is missing on this machine, and how it comes in: on the base, the command may have ended
    before it was asked for."""


class KeptBack(Struct, frozen=True, kw_only=True):
    """Tests that no agent sees; of their outcome the log gets counts only."""

    tests: tuple[str, ...]
    files: str
    """The folder that they are in, hidden from agents."""
    test_env: TestEnvironment
    """Where that folder can be seen."""


class Race:
    """A race under way on this machine."""

    def __init__(
        self,
        space: LocalSpace,
        task: Task,
        options: Options,
        test_env: TestEnvironment,
        doors: Doors,
        listen: Listener,
        kept_back: KeptBack | None = None,
    ) -> None:
        self.space = space
        self.task = task
        self.options = options
        self.test_env = test_env
        self.doors = doors
        self.listen = listen
        self.kept_back = kept_back
        self.only: Collection[int] = ()
        """Slots of the runs that it is about; none: all."""
        self.publish: Callable[[Run], Publish] | None = None
        """Gives what tests a run's result and publishes it, where the race does not."""
        self.logs = space.notes(task.id)
        self.unfinished: list[WaggleError] = []
        """Why runs could not be brought to their end; the others went on."""
        self.failures: list[Failure] = []
        self.brought: list[BroughtTest] = []
        """Tests of results' own that tell equal ones apart."""
        self.kept: dict[str, str] = {}
        """Folders of runs that stay, and why."""
        self._attempts: dict[int, AttemptRunner] = {}
        """Those under way, by their slots; `_jobs` are the runs with their tests."""
        self._jobs: dict[int, asyncio.Task[None]] = {}
        self._halted = set[int]()
        """Slots of runs that are stopped for good before their agents have begun."""
        self._logins = Logins(test_env.home, test_env.environ)
        self._programs_at_once = asyncio.Semaphore(options.jobs)
        self._checks_at_once = asyncio.Semaphore(os.cpu_count() or 1)
        """Tests have time limits of their own, which they pass where others crowd them."""
        self._environments = EnvironmentCache(
            test_env,
            task.body.setup,
            os.path.join(options.folder, ENVIRONMENTS),
            self.logs,
            lambda message: self._say("set_up", command=message.removeprefix("running ")),
        )
        base_plan = self._test_plan(task.body.base, task.body.tests)
        self._judge = TaskJudge(space, task.id, self._environments, base_plan, options.folder)

    async def go(self) -> list[str]:
        """Run what is missing; give what changed in the user's repository meanwhile.

        Raises `busy`, and touches nothing, where the race is under way already; `failed` where
        set-up fails and `environment` where the tests cannot run here: then no agent has started.
        """
        with held(self.space, self.task.id):
            under_way = self.space.notes(self.task.id, UNDER_WAY)
            was_killed = os.path.exists(under_way)  # noqa: ASYNC240 - the same
            await asyncio.to_thread(write_private, under_way, "")
            signals.asked(self.space, self.task.id)  # that was for an earlier one
            heeding = asyncio.create_task(self._obey_signals(asyncio.current_task()))
            try:
                before = await self._look()
                await self._go()
            finally:
                heeding.cancel()
                await asyncio.wait({heeding})
            if not (self.only and was_killed):  # others of its runs may still lack something
                os.remove(under_way)
            after = await self._look()
            self.space.seal()
            return witness.compare(before, after) if before and after else []

    async def _go(self) -> None:
        if self.publish is None:  # otherwise the caller has prepared the environment
            self.test_env = await self._set_up()
        if len(self.task.body.tests) == 1:
            folder = os.path.join(self.options.folder, "shared")
            self.test_env = await exam.shared(self.test_env, self.task.body.base or "", folder)
        self._rehearsal = asyncio.create_task(self._rehearse())
        over = asyncio.Event()
        watching = asyncio.create_task(self._logins.watch(over))
        try:
            async with asyncio.TaskGroup() as self._group:
                for run in runs(self.space.fresh(), self.task.id, self.space.replica):
                    if not self.only or run.slot in self.only:
                        self._begin(run)
            await self._rehearsal
            await self._finals()
        finally:
            over.set()
            self._rehearsal.cancel()
            await asyncio.wait({self._rehearsal, watching})

    async def _look(self) -> witness.RepositorySnapshot | None:
        """Look at the user's repository, where agents could reach it.

        None where it changes too fast to be looked at: a build or a server of the user's that
        writes there is no reason for a race to fail.
        """
        if self.test_env.box.fenced:
            return None
        try:
            return await asyncio.to_thread(witness.look, self.space.repository)
        except (WaggleError, OSError):  # as said above
            return None

    # --- before any agent starts -----------------------------------------------------------

    async def _set_up(self) -> TestEnvironment:
        """Return the base's environment, which agents get and most candidates are tested in."""
        try:
            return await self._environments.prepare(self.task.body.base or "")
        except SetupError as error:
            self._say("output", message=last_lines(error.log), log=error.log)
            message = error.message.partition(":\n")[0]
            raise WaggleError(
                "failed",
                f"{message}; no agent was started",
                f"Read its output, {error.log}, correct --setup, and race again.",
            ) from error

    async def _rehearse(self) -> None:
        """Test the base as candidates will be; raise `environment` where tests cannot run here.

        That they fail is what one races for.
        """
        body = self.task.body
        if self.publish is not None or exam.was_rehearsed(self.space, self.task.id):
            return
        if not body.tests:
            exam.rehearsed(self.space, self.task.id, [])
            return
        test_plan = self._test_plan(body.base, body.tests)
        folder = os.path.join(self.options.folder, "check-base")
        self._say(
            "rehearsal", message="first the tests run without any change; no agent starts before"
        )
        test_runs = await exam.rehearse(self.test_env, test_plan, folder, f"{self.logs}/base")
        hidden = await self._run_kept_back(
            self.test_env, test_plan, folder, f"{self.logs}/base", exam.rehearse
        )
        blocked = False
        for test_run in test_runs:
            found = exam.blocker_of(self.test_env, test_run)
            if found is None:
                continue
            blocked = True
            if not found.stops:
                self._say("warning", message=f"{found.words}. {found.next_step}")
                continue
            self._say("output", message=last_lines(test_run.log), log=test_run.log)
            raise WaggleError(
                "environment",
                f"the tests cannot run here, so no agent was started: {found.words}",
                found.next_step,
            )
        for test_run in test_runs:
            if test_run.way != "controls":
                what = f"{test_run.command!r} {exam.LESS[test_run.way]}"
                self._say("warning", message=what)
        if not blocked and all(test_run.ended.exit == 0 for test_run in test_runs):
            what = "the tests pass already, before any change: they only tell what agents break"
            self._say("warning", message=what)
        exam.rehearsed(self.space, self.task.id, [*test_runs, *hidden])
        for part in await asyncio.to_thread(untested, self.space, self.task.id, body.base or ""):
            self._say("warning", message=f"no test reaches {part}: there it tells nothing")

    # --- the runs --------------------------------------------------------------------------

    def _begin(self, run: Run) -> None:
        job = self._carry_out(run, halted=run.slot in self._halted)
        self._jobs[run.slot] = self._group.create_task(job)

    async def _obey_signals(self, race: asyncio.Task[Any] | None) -> None:
        """Do what other programs ask: end an agent or the whole race, or carry out one run more."""
        while True:
            await asyncio.sleep(signals.LOOK_S)
            for wish, slot in signals.asked(self.space, self.task.id):
                if wish == "begin":
                    self._join(slot)
                elif slot == signals.ALL and race is not None:
                    race.cancel()
                elif slot in self._attempts:
                    await self._attempts[slot].halt()
                else:
                    self._give_up(slot)

    def _waiting(self, slot: int) -> Run | None:
        """A run with work left for its agent, while there is time for it: others are at work."""
        found = runs(self.space.fresh(), self.task.id, self.space.replica)
        is_open = any(not job.done() for job in self._jobs.values())
        return next((one for one in found if is_open and one.slot == slot and one.waits), None)

    def _join(self, slot: int) -> None:
        """Carry out a run that was planned since the race began, unless it is about some alone."""
        run = self._waiting(slot)
        if run is not None and slot not in self._jobs and not self.only:
            self._say("planned", run)
            self._begin(run)

    def _give_up(self, slot: int) -> None:
        """Let a run end that waits for its turn, or for its client's limit, with what it has."""
        self._halted.add(slot)
        run = self._waiting(slot)
        if run is not None and slot in self._jobs:
            self._jobs[slot].cancel()
            self._begin(run)

    async def _carry_out(self, run: Run, *, halted: bool) -> None:
        """Carry out one run; what stops it stops no other."""
        try:
            await self._carry_out_parts(run, halted=halted)
        except WaggleError as error:
            self.unfinished.append(error)
            self._say("unfinished", run, message=f"{error.message}. {error.next_step}")

    async def _carry_out_parts(self, run: Run, *, halted: bool) -> None:
        if run.is_to_race or (self.publish is not None and run.waits):
            async with contextlib.nullcontext() if halted else self._programs_at_once:
                if not await self._try(run, halted=halted):
                    return
        more = len(self.kept_back.tests) if self.kept_back else 0
        for candidate, commit in unchecked(self.space, self.task, run, more):
            async with self._checks_at_once, self._programs_at_once:
                await self._examine(run, candidate, commit)
        author = f"{self.space.replica}/{run.name}"
        if not self.task.body.tests and not more and self.publish is None and run.base is None:
            for candidate, commit in candidates.commits_of(
                self.space.fresh(), self.task.id, author
            ):
                await self._record_verdict(run, candidate, commit, (), ())
        async with self._programs_at_once:
            folder = os.path.join(self.options.folder, f"ask-{run.label}")
            await asking.ask_again(self.test_env, self.space, self.task, author, folder)

    async def _try(self, run: Run, *, halted: bool) -> bool:
        """Let a run's agent work to its end; tell whether it could begin."""
        ground = RaceContext(test_env=self.test_env, doors=self.doors, logins=self._logins)
        prompt, earlier = remarked.beginning(self.space, self.task, run)
        attempt = AttemptRunner(
            self.space,
            self.task,
            run,
            self.options,
            ground,
            self.listen,
            prompt,
            publish=self.publish and self.publish(run),
            earlier=earlier,
        )
        attempt.halted = halted
        self._attempts[run.slot] = attempt
        try:
            await self._take_over(run, attempt)
            fresh = not os.path.exists(attempt.folder)  # noqa: ASYNC240 - the same
            tree = await attempt.prepare()
            await asyncio.wait({self._rehearsal})
            if self._rehearsal.cancelled() or self._rehearsal.exception() is not None:
                if fresh:
                    await asyncio.to_thread(folders.remove, attempt.folder)
                return False
            await attempt.carry_out(tree)
        finally:
            del self._attempts[run.slot]
        self.kept.pop(attempt.folder, None)
        if attempt.kept is not None:
            self.kept[attempt.folder] = attempt.kept
        return True

    async def _take_over(self, run: Run, attempt: AttemptRunner) -> None:
        """Go on where a killed race of an earlier version has left a run's folder."""
        if earlier.is_earlier(attempt.folder):
            if running.end_orphans(attempt.note):
                self._say("took_over", run, message="ended the agent that a killed race had left")
            repository = self.space.repository
            await asyncio.to_thread(
                earlier.take_over, repository, attempt.folder, self.task.body.base or ""
            )

    def _test_plan(self, commit: str | None, tests: tuple[str, ...]) -> TestPlan:
        body = self.task.body
        return TestPlan(
            base=body.base or "",
            commit=commit or "",
            tests=tests,
            bounds=bounds_of(self.space.fresh(), self.task),
            results=body.results,
            timeout_s=self.options.test_timeout_s,
        )

    async def _examine(self, run: Run, candidate: str, commit: str) -> None:
        test_plan = self._test_plan(commit, self.task.body.tests)
        logs = os.path.join(self.logs, candidate[:12])
        folder = os.path.join(self.options.folder, f"check-{candidate[:12]}")
        self._say("checking", run, candidate=candidate)
        run_tests = functools.partial(exam.examine, exam.known_of(self.space, self.task.id))
        test_env = await self._judge.find_environment(commit, self.test_env)
        test_runs = await run_tests(test_env, test_plan, folder, logs)
        hidden = await self._run_kept_back(test_env, test_plan, folder, logs, run_tests)
        # Before the checks: a resumed race repeats all of this for a candidate that lacks one.
        await self._record_verdict(run, candidate, commit, test_runs, hidden)
        for number, test_run in enumerate([*test_runs, *hidden], 1):
            more = number - len(test_runs)
            exam.record(
                self.space,
                self.task.id,
                candidate,
                test_run,
                key=f"race/{self.task.id[:16]}/check/{candidate[:16]}/{number}",
                kept_back=f"kept-back test {more}" if more > 0 else None,
            )
            if test_run.unsteady:
                names = few(test_run.unsteady, 3, 100)
                what = f"failed once and passed once, so held against nobody: {names}"
                self._say("warning", run, candidate=candidate, message=what)
            output = last_lines(test_run.log) if test_run.ended.exit else None
            if output is not None:
                found = exam.blocker_of(self.test_env, test_run)
                failure = Failure(
                    agent=run.name,
                    command=test_run.command,
                    output=output,
                    log=test_run.log,
                    failing=test_run.results.failing if test_run.results else (),
                    lacks=f"{found.words}. {found.next_step}" if found and found.stops else None,
                )
                self.failures.append(failure)
            self._say(
                "check",
                run,
                candidate=candidate,
                command=test_run.command,
                exit=test_run.ended.exit,
                tests=test_run.results.tests if test_run.results else None,
                fails=test_run.results.fails if test_run.results else None,
                duration_ms=test_run.ended.duration_ms,
                message=output,
                log=test_run.log,
            )

    async def _record_verdict(
        self,
        run: Run,
        candidate: str,
        commit: str,
        test_runs: Sequence[exam.TestRun],
        hidden: Sequence[exam.TestRun],
    ) -> None:
        known = msgspec.structs.replace(
            self._judge.read_agent_outcome(candidate, f"{self.space.replica}/{run.name}"),
            rejection=HIDDEN_TESTS_FAIL if any(result.ended.exit for result in hidden) else "",
            fooled_tests=(),  # the final checks look for that in whichever candidate leads
        )
        record_verdict(self.space, candidate, await self._judge.judge(commit, test_runs, known))

    async def _run_kept_back(
        self,
        visible_env: TestEnvironment,
        test_plan: TestPlan,
        folder: str,
        logs: str,
        run_tests: RunTests,
    ) -> list[exam.TestRun]:
        """Run the tests that agents do not see, in a layout of their own."""
        kept = self.kept_back
        if kept is None:
            return []
        test_env = msgspec.structs.replace(kept.test_env, prepared=visible_env.prepared)
        test_plan = msgspec.structs.replace(test_plan, tests=kept.tests, shown=(kept.files,))
        return await run_tests(test_env, test_plan, f"{folder}-kept-back", f"{logs}-kept-back")

    async def _finals(self) -> None:
        """Let whoever would lead be checked once more: who cheats there no longer does."""
        body = self.task.body
        if self.publish is not None or not body.tests:
            return
        checks = FinalChecks(
            space=self.space,
            task=self.task,
            test_env=self.test_env,
            test_plan=self._test_plan(body.base, body.tests),
            folder=self.options.folder,
            logs=self.logs,
            tell=lambda words: self._say("finals", message=words),
        )
        caught, self.brought = await checks.run()
        for one in caught:
            output = last_lines(one.test_run.log)
            failure = Failure(
                agent=one.author, command=one.test_run.command, output=output, log=one.test_run.log
            )
            self.failures.append(failure)

    def clear(self) -> None:
        """Take away what is left of runs, a killed race's too; what was in them is kept.

        Nothing where a run lacks its end.
        """
        if not self.unfinished and os.path.isdir(self.options.folder):
            entries = [one.path for one in os.scandir(self.options.folder)]
            stay = {path for path in entries if path in self.kept or leftover.of(path)}
            for path in entries:
                if path not in stay and not os.path.basename(path).startswith("set-up"):
                    earlier.remove(self.space.repository, path)
            if not stay:
                folders.remove(self.options.folder)

    def _say(self, event: EventName, run: Run | None = None, **fields: str | int | None) -> None:
        """Tell what happened: in the whole race, or in one run."""
        if run is not None:
            fields |= {"slot": run.slot, "agent": run.name}
        self.listen(Event(event=event, task=self.task.id, **fields))  # type: ignore[arg-type]


@contextlib.contextmanager
def held(space: LocalSpace, task: str) -> Iterator[None]:
    """Hold a race while it runs; raise `busy` where another process does."""
    with contextlib.ExitStack() as stack:
        try:
            stack.enter_context(locked(space.store_dir, f"race-{task[:16]}", wait_ms=0))
        except WaggleError as error:
            if error.code != "busy":
                raise
            raise WaggleError(
                "busy",
                "this race is running already, in another terminal or program",
                "Wait for it: its agents go on, and nothing was started or stopped. "
                f"`waggle show {short(task)}` tells how far it is.",
            ) from error
        yield


def is_under_way(space: LocalSpace, task: str) -> bool:
    """Tell whether a race runs on this device, in whatever program."""
    if not os.path.exists(space.notes(task, UNDER_WAY)):
        return False
    try:
        with held(space, task):
            return False
    except WaggleError as error:
        if error.code != "busy":
            raise
        return True


def was_stopped(space: LocalSpace, task: str) -> bool:
    """Tell whether a race on this device came to no end, and does not run."""
    return os.path.exists(space.notes(task, UNDER_WAY)) and not is_under_way(space, task)


def under_way(space: LocalSpace) -> list[Task]:
    """Tasks that are raced on this device now."""
    db = space.fresh()
    return [one for one in some(db, planned(db, space.replica)) if is_under_way(space, one.id)]


def unchecked(space: LocalSpace, task: Task, run: Run, more: int = 0) -> list[tuple[str, str]]:
    """A run's candidates, with their commits, that lack one of the task's checks by a race.

    `more` is how many there are besides the task's own tests.
    """
    db, checker = space.fresh(), f"{space.replica}/{CHECKER.name}"

    def tested(candidate: str) -> int:
        environments = checks.environments(db, candidate, checker)
        return sum(one not in {CHANGED, RIVALS} for one in environments)

    mine = candidates.commits_of(db, task.id, f"{space.replica}/{run.name}")
    return [one for one in mine if tested(one[0]) < len(set(task.body.tests)) + more]


def unfinished(space: LocalSpace) -> list[Task]:
    """This replica's races that lack an end or a check and were not removed, newest first."""
    db, here = space.fresh(), space.replica
    raced = [one for one in some(db, planned(db, here)) if not is_removed(db, one, [here])]
    raced.sort(key=lambda one: (-one.at, one.id))
    return [
        task
        for task in raced
        if os.path.exists(space.notes(task.id, UNDER_WAY))
        or any(run.is_to_race or unchecked(space, task, run) for run in runs(db, task.id, here))
    ]
