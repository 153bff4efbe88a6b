"""One agent at one task: what it starts from, what it is told, and what becomes of its result."""

from __future__ import annotations

import asyncio
import os
import tempfile
from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from msgspec import Struct, field
from msgspec.structs import replace

from waggle.agents import clients, prompts
from waggle.agents.attempt import (
    AttemptRunner,
    Doors,
    Options,
    RaceContext,
)
from waggle.agents.events import Event, EventName
from waggle.agents.joining import next_run
from waggle.agents.logins import Logins
from waggle.agents.publish import WorkerReport, publish_commit
from waggle.agents.reviewing import Review, review
from waggle.agents.submission import DeliveryResult, Publish, Submission
from waggle.base.errors import WaggleError
from waggle.choice import ballot, outcome
from waggle.choice.rules import DEFAULT
from waggle.choice.votes import Vote
from waggle.exam import exam
from waggle.exam.exam import TestEnvironment
from waggle.log.entry import Agent
from waggle.space import Draft, LocalSpace
from waggle.state.branch import ResultChosen
from waggle.state.claims import TaskClaim, TaskRelease, TaskRenew
from waggle.state.remarks import sent_back
from waggle.state.runs import Run, RunEnd, runs
from waggle.state.tasks import Task, bounds_of, find_task
from waggle.view.trust import believed
from waggle.work.clearing import TASK_CHARS
from waggle.work.laying import Collision, Layer, NewCommit, write
from waggle.work.testing import Tests, TestVerdict
from waggle.worktree import commits

LEASE_S = 900
"""How long others leave a task to a worker that they hear nothing of."""
REFIT_S = 600.0
"""How long an agent has to fit a result into the branch."""
_NOBODY = "waggle <waggle@localhost>"


class OpenDoors(Doors, Protocol):
    """Doors that can be shut."""

    def close(self) -> None:
        """Shut them."""


class AttemptPlan(Struct, frozen=True, kw_only=True):
    """What an agent is to be started on."""

    task: str
    agent: str
    """Its client's name or command line."""
    base: str
    on: tuple[str, ...] = ()
    """The results that the base has of what the task depends on."""
    begun: tuple[str, str] | None = None
    """A change to go on with: the commits before and after it."""
    told: str = ""
    """What it is told besides the task."""
    refits: str | None = None
    rivals: bool = False
    """Whether others try the same, so that one has to be chosen."""
    beside: str = ""
    """The agent that is at work on the same task already, where this one joins it."""


class AttemptContext(Struct, frozen=True, kw_only=True):
    """What all attempts of a worker share."""

    space: LocalSpace
    by: Agent
    """The worker, which holds the claims."""
    test_env: TestEnvironment
    logins: Logins
    doors: Callable[[str], OpenDoors]
    layer: Layer
    options: Options
    tests: Callable[[tuple[str, ...]], Tests]
    """Gives the branch's tests, with a task's own besides."""
    review: Callable[[Sequence[str]], str]
    """Says why a change of these files needs a person; nothing where it does not."""
    listen: Callable[[Event], None]
    reviewer: str | None = None
    """An agent that looks at what passes."""
    refused: set[str] = field(default_factory=set)
    """Results that it refused."""

    # --- claims ----------------------------------------------------------------------------

    def claim(self, task: str, over: Sequence[str] = ()) -> str:
        """Say that this worker has a task; give the claim."""
        body = TaskClaim(task=task, lease_s=LEASE_S, over=tuple(over))
        return self.space.append(Draft(body=body), self.by).id

    def release(self, claim: str) -> None:
        """Leave a task to others."""
        self.space.append(Draft(body=TaskRelease(claims=(claim,))), self.by)

    async def renew(self, claim: str) -> None:
        """Keep a claim for as long as this runs."""
        while True:
            await asyncio.sleep(LEASE_S / 3)
            self.space.append(Draft(body=TaskRenew(claim=claim, lease_s=LEASE_S)), self.by)

    # --- the attempt -----------------------------------------------------------------------

    async def carry_out(self, plan: AttemptPlan, authors: set[str]) -> None:
        """Let an agent try a task, test what it made, and publish it with what the tests said.

        Its name in the log is added to `authors` as soon as it is known.
        """
        task = find_task(self.space.fresh(), plan.task)
        run = self._resumed(task, plan) or self._planned(task, plan)
        authors.add(f"{self.space.replica}/{run.name}")
        doors = self.doors(task.id)
        limit = REFIT_S if plan.refits else self.options.timeout_s
        folder = os.path.join(self.options.folder, task.id[:TASK_CHARS])
        options = Options(
            folder=folder,
            jobs=1,
            checkpoint_s=self.options.checkpoint_s,
            timeout_s=limit,
            session=self.options.session,
        )
        attempt = AttemptRunner(
            self.space,
            task,
            run,
            options,
            RaceContext(test_env=self.test_env, doors=doors, logins=self.logins),
            self._telling(plan),
            f"{prompts.whole(self.space, task)}{plan.told}",
            publish=self.publishing(task, run, plan),
            begun=await asyncio.to_thread(self._begun, run.base or plan.base, plan.begun),
        )
        try:
            tree = await attempt.prepare()
            await attempt.carry_out(tree)
        except asyncio.CancelledError:
            # What it did is kept; whoever is free goes on from there.
            end = RunEnd(task=task.id, slot=run.slot, status="stopped", note="its worker stopped")
            self.space.append(Draft(body=end), attempt.by)
            raise
        finally:
            await asyncio.to_thread(doors.close)

    def publishing(self, task: Task, run: Run, plan: AttemptPlan) -> Publish:
        """What tests a run's result as the branch's are, and publishes it."""
        return _Delivery(self, task, run, plan).publish

    def _telling(self, plan: AttemptPlan) -> Callable[[Event], None]:
        """Who is told of an attempt: also from what it starts."""
        how = "fits an earlier result in beside the others" if plan.refits else ""
        how = how or (f"tries it, too, beside {plan.beside}" if plan.beside else "")
        how = how or ("goes on from what was done before" if plan.begun else "")

        def listen(event: Event) -> None:
            self.listen(replace(event, message=how) if how and event.event == "started" else event)

        return listen

    async def race(self, plans: Sequence[AttemptPlan], authors: set[str]) -> None:
        """Let several agents try a task, and choose among their results when all have ended."""
        racing = (self.carry_out(plan, authors) for plan in plans)
        done = await asyncio.gather(*racing, return_exceptions=True)
        db = self.space.fresh()
        task = find_task(db, plans[0].task)
        trusted = believed(db, self.space.replica)
        known = ballot.read(db, task.id, trusted, self.space.replica)
        taken = tuple(one for one in known.standings if one.id not in self.refused)
        rule = outcome.parse(task.body.rule or DEFAULT)
        found = outcome.choose(replace(known, standings=taken), rule)
        winner = found.winner
        if winner is not None and not winner.exams.failed:
            self.space.append(Draft(body=ResultChosen(candidate=winner.id)), self.by)
        for error in done:
            if isinstance(error, BaseException):
                raise error

    def _resumed(self, task: Task, plan: AttemptPlan) -> Run | None:
        """The run of this device that the same agent left unfinished, if it can go on.

        That is one whose client keeps its conversation, and one that had ended and was not told of.
        """
        if plan.refits or plan.beside:
            return None
        command = clients.for_others(plan.agent)
        db, here = self.space.fresh(), self.space.replica
        for one in reversed(runs(db, task.id, here)):
            left = one.waits or (one.status == "stopped" and one.candidate is None)
            if one.command == command and left and not sent_back(db, task.id, here, one.slot):
                had_ended = os.path.exists(self.space.notes(task.id, f"{one.label}.outcome.json"))
                if had_ended or clients.from_log(one.command).dialect:
                    return one
        return None

    def _planned(self, task: Task, plan: AttemptPlan) -> Run:
        bare = next_run(self.space, task.id, plan.agent)
        body = replace(bare, base=plan.base, on=plan.on, refits=plan.refits)
        self.space.append(Draft(body=body), self.by)
        mine = runs(self.space.fresh(), task.id, self.space.replica)
        return next(one for one in mine if one.slot == body.slot)

    def _begun(self, base: str, change: tuple[str, str] | None) -> str | None:
        """A commit of the base with an earlier change on it; None where it does not fit."""
        if change is None:
            return None
        changes = self.layer.onto(base).lay(*change)
        if isinstance(changes, Collision) or not changes:
            return None
        name, _, email = _NOBODY[:-1].partition(" <")
        step = NewCommit(
            changes=changes, message="what was begun\n", name=name, email=email, at_s=0
        )
        return write(self.test_env.repository, base, [step])[0].commit


class _Delivery:
    """Tests what an agent made before it is published: all hear at once whether it is good."""

    def __init__(self, hands: AttemptContext, task: Task, run: Run, plan: AttemptPlan) -> None:
        self.hands = hands
        self.task = task
        self.run = run
        self.plan = plan

    async def publish(self, submission: Submission) -> DeliveryResult:
        """Publish a commit with the tests' verdict."""
        space, task, commit = self.hands.space, self.task, submission.commit
        tests = self.hands.tests(task.body.tests)
        base = self.run.base or self.plan.base
        self._say("checking")
        verdict, notes = await tests.of_result(
            base, commit, bounds_of(space.fresh(), task), must=task.body.tests
        )
        said = await self._reviewed(base, commit) if verdict.passes else None
        refusal = f"{said.by.name} refuses it: {said.why}" if said and said.refuses else ""
        worked = WorkerReport(
            base=base,
            on=self.plan.on,
            passed=verdict.passes and not refusal,
            rivals=self.plan.rivals,
            person=await asyncio.to_thread(_person, self.hands.test_env),
            review=await asyncio.to_thread(self._review, base, commit) or None,
        )
        key = f"work/{task.id[:16]}/{self.run.slot}/candidate/{commit[:12]}"
        by = Agent(
            name=self.run.name,
            session=self.hands.options.session,
            model=self.run.model,
            vendor=self.run.vendor,
        )
        written = publish_commit(
            space,
            task,
            commit,
            by,
            claims=submission.claims,
            flags=submission.flags,
            made=submission.made,
            worked=worked,
            key=key,
        )
        if written is not None:
            self._record(notes, written.id, verdict)
            if said is not None:
                vote = Vote(candidate=written.id, score=0 if refusal else 100, reason=said.why)
                space.append(Draft(body=vote), said.by)
            if refusal:
                self.hands.refused.add(written.id)
        return DeliveryResult(written.id if written else None, refusal or verdict.note)

    async def _reviewed(self, base: str, commit: str) -> Review | None:
        """What another agent says of a result that passes; None where nobody was asked, or did."""
        hands, task = self.hands, self.task
        if hands.reviewer is None:
            return None
        os.makedirs(hands.options.folder, exist_ok=True)
        try:
            return await review(
                hands.test_env,
                (base, commit),
                hands.reviewer,
                prompts.whole(hands.space, task),
                tempfile.mkdtemp(prefix="review-", dir=hands.options.folder),
                hands.space.notes(task.id, f"{self.run.label}.review.log"),
                lambda answer: hands.space.append(
                    Draft(body=answer.bill("reviewer", task.id)), hands.by
                ),
            )
        except WaggleError as error:
            self._say("warning", message=f"{error.message}; the tests alone decide")
            return None

    def _record(self, notes: str, result: str, verdict: TestVerdict) -> None:
        for number, test_run in enumerate(verdict.test_runs, 1):
            key = f"work/check/{result[:16]}/{number}"
            exam.record(self.hands.space, notes, result, test_run, key=key)
            self._say(
                "check",
                candidate=result,
                command=test_run.command,
                exit=test_run.ended.exit,
                duration_ms=test_run.ended.duration_ms,
                message=verdict.note or None,
                log=test_run.log,
            )

    def _review(self, base: str, commit: str) -> str:
        changed = commits.file_changes(self.hands.test_env.repository, base, commit)
        return self.hands.review([one.path for one in changed])

    def _say(self, event: EventName, **fields: str | int | None) -> None:
        said: Mapping[str, str | int | None] = {"slot": self.run.slot, "agent": self.run.name}
        self.hands.listen(Event(event=event, task=self.task.id, **said, **fields))  # type: ignore[arg-type]


def _person(test_env: TestEnvironment) -> str:
    """Who answers for results that are made here, as the user's git names them."""
    git = commits.main_git(test_env.repository)
    name = git.text("config", "user.name", ok=(0, 1))
    email = git.text("config", "user.email", ok=(0, 1))
    plain = (one.replace("<", "").replace(">", "").strip() for one in (name, email))
    name, email = plain
    return f"{name or email} <{email}>"[:1024] if name or email else _NOBODY
