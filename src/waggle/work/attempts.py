"""One agent at one task: what it starts from, what it is told, and what becomes of its result."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable, Sequence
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
from waggle.agents.conversations import EarlierWork
from waggle.agents.events import Event
from waggle.agents.instructions import build_instructions
from waggle.agents.joining import next_run
from waggle.agents.logins import Logins
from waggle.agents.resuming import plan_resumption
from waggle.base.errors import WaggleError
from waggle.choice import ballot, outcome
from waggle.choice.ballot import Standing
from waggle.choice.rules import DEFAULT
from waggle.choice.verdicts import format_verdict
from waggle.exam.exam import TestEnvironment
from waggle.log.entry import Agent
from waggle.space import Draft, LocalSpace
from waggle.state.branch import ResultChosen
from waggle.state.claims import TaskClaim, TaskRelease, TaskRenew
from waggle.state.remarks import sent_back
from waggle.state.runs import Run, RunEnd, runs
from waggle.state.tasks import Task, find_task
from waggle.view.trust import believed
from waggle.work.clearing import TASK_CHARS
from waggle.work.commit_hooks import describe_commit_rules
from waggle.work.delivery import Delivery, DeliveryContext
from waggle.work.laying import Collision, Layer, NewCommit, write
from waggle.work.model import AttemptPlan

LEASE_S = 900
"""How long others leave a task to a worker that they hear nothing of."""
REFIT_S = 600.0
"""How long an agent has to fit a result into the branch."""
_NOBODY = "waggle <waggle@localhost>"


class OpenDoors(Doors, Protocol):
    """Doors that can be shut."""

    def close(self) -> None:
        """Shut them."""


class AttemptContext(Struct, frozen=True, kw_only=True):
    """What all attempts of a worker share."""

    space: LocalSpace
    by: Agent
    """The worker, which holds the claims."""
    logins: Logins
    doors: Callable[[str], OpenDoors]
    layer: Layer
    options: Options
    delivery: DeliveryContext
    listen: Callable[[Event], None]
    bases: list[str] = field(default_factory=list)
    """The commits whose environments running agents use."""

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
        with contextlib.ExitStack() as stack:
            # Before the run is planned, because a failing set-up is no attempt at the task.
            await self._hold_environment(plan.base, stack)
            task = find_task(self.space.fresh(), plan.task)
            run = self._resumed(task, plan) or self._planned(task, plan)
            authors.add(f"{self.space.replica}/{run.name}")
            test_env = await self._hold_environment(run.base or plan.base, stack)
            await self._run_agent(task, run, plan, test_env)

    async def _hold_environment(self, commit: str, stack: contextlib.ExitStack) -> TestEnvironment:
        """Return the environment of `commit`, which is not removed until `stack` closes."""
        self.bases.append(commit)
        stack.callback(self.bases.remove, commit)
        return await self.delivery.tests.runner.environments.prepare(commit)

    async def _run_agent(
        self, task: Task, run: Run, plan: AttemptPlan, test_env: TestEnvironment
    ) -> None:
        base = run.base or plan.base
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
        prompt, earlier = await asyncio.to_thread(self._build_prompt, task, run, plan)
        delivery = Delivery(self.delivery, task, run, plan)
        attempt = AttemptRunner(
            self.space,
            task,
            run,
            options,
            RaceContext(test_env=test_env, doors=doors, logins=self.logins),
            self._telling(plan, delivery),
            prompt,
            publish=delivery.publish,
            begun=await asyncio.to_thread(self._begun, base, plan.begun),
            earlier=earlier,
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

    def _build_prompt(
        self, task: Task, run: Run, plan: AttemptPlan
    ) -> tuple[str, EarlierWork | None]:
        """Return the agent's prompt, and the conversation that it resumes after an answer."""
        commands = tuple(dict.fromkeys((*self.delivery.tests.commands, *task.body.tests)))
        commit_rules = describe_commit_rules(self.space.repository)
        instructions = build_instructions(plan.agent, commands, commit_rules)
        prompt = f"{prompts.whole(self.space, task)}{plan.told}{instructions}"
        if plan.answered is None:
            return prompt, None
        return plan_resumption(self.space, task, run, plan.answered, prompt)

    def _telling(self, plan: AttemptPlan, delivery: Delivery) -> Callable[[Event], None]:
        """Return a listener that adds what an attempt starts from, and the verdict at its end."""
        how = "fits an earlier result in beside the others" if plan.refits else ""
        how = how or (f"tries it, too, beside {plan.beside}" if plan.beside else "")
        how = how or ("continues with your answer" if plan.answered else "")
        how = how or ("goes on from what was done before" if plan.begun else "")

        def listen(event: Event) -> None:
            verdict = delivery.verdict
            if event.event == "started" and how:
                event = replace(event, message=how)
            elif event.event == "ended" and verdict is not None:
                message = event.message or format_verdict(verdict)
                event = replace(event, verdict=verdict.kind, message=message)
            self.listen(event)

        return listen

    async def race(self, plans: Sequence[AttemptPlan], authors: set[str]) -> None:
        """Let several agents try a task, and choose among their results when all have ended."""
        racing = (self.carry_out(plan, authors) for plan in plans)
        done = await asyncio.gather(*racing, return_exceptions=True)
        db = self.space.fresh()
        task = find_task(db, plans[0].task)
        trusted = believed(db, self.space.replica)
        known = ballot.read(db, task.id, trusted, self.space.replica)
        good = tuple(one for one in known.standings if _may_be_chosen(one))
        rule = outcome.parse(task.body.rule or DEFAULT)
        for place in outcome.choose(replace(known, standings=good), rule).places[:1]:
            self.space.append(Draft(body=ResultChosen(candidate=place.candidate.id)), self.by)
        for error in done:
            if isinstance(error, BaseException):
                raise error

    def _resumed(self, task: Task, plan: AttemptPlan) -> Run | None:
        """The run of this device that the same agent left unfinished, if it can go on.

        That is one whose client keeps its conversation, and one that had ended and was not told of.
        """
        if plan.refits or plan.beside or plan.answered:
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
        try:
            changes = self.layer.onto(base).lay(*change)
        except WaggleError:  # the earlier change is damaged, so the agent starts afresh
            return None
        if isinstance(changes, Collision) or not changes:
            return None
        name, _, email = _NOBODY[:-1].partition(" <")
        step = NewCommit(
            changes=changes, message="what was begun\n", name=name, email=email, at_s=0
        )
        return write(self.space.repository, base, [step])[0].commit


def _may_be_chosen(candidate: Standing) -> bool:
    verdict = candidate.verdict
    if verdict is None or candidate.rejected is not None:
        return False
    return verdict.is_accepted or verdict.awaits_review
