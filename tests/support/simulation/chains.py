"""The user's program, which decides a short chain of steps."""

from __future__ import annotations

import asyncio
import contextlib
import warnings
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from random import Random

from waggle import DecidedStep, OpenQuestionError, Space, WaggleError
from waggle.agents.steps.group_writes import join_write_group

from .promises import LONG_PADDING, PROMPT_END
from .world import World

STEPS = 3
CONCURRENT_CALLS = 3
EXPLAINED_STEP = 1
TAKEN_BACK = -1


class NotDecidedError(Exception):
    """The program only reads, and has reached a step that needs a sample."""


@dataclass
class Question:
    """One call of `decide`."""

    subject: str
    """Describes the step with all that came before it, which its prompt need not do."""
    prompt: str
    terms: dict[str, object]
    reply: Callable[[], object] | None
    """The model, or None if the program only reads."""


def build_subject(index: int, previous: int) -> str:
    return f"step {index} after {previous}"


def build_prompt(world: World, subject: str) -> str:
    padding = LONG_PADDING if world.has_live_sync and subject.startswith("step 0") else ""
    return f"{subject}\n{padding}{PROMPT_END}"


class Chain:
    """One run of the program on the device `user`. Without a `model`, it only reads."""

    def __init__(
        self, world: World, user: str, space: Space, model: Callable[[int], int] | None = None
    ) -> None:
        self.steps: dict[str, DecidedStep] = {}
        """What it has been given, by subject."""
        self._world = world
        self._oracle = world.oracle
        self._user = user
        self._space = space
        self._model = model
        self._warnings: list[warnings.WarningMessage] = []
        self._calls = 0

    def run(self, between: Callable[[], object] = lambda: None, *, calls: int = 1) -> None:
        """Decide each step with so many identical `calls` at once, and call `between` after it."""
        create_loop = self._world.devices[self._user].process.runtime.create_loop
        with (
            warnings.catch_warnings(record=True) as self._warnings,
            contextlib.suppress(NotDecidedError, OpenQuestionError),
            asyncio.Runner(loop_factory=create_loop) as runner,
        ):
            warnings.simplefilter("always")
            step = None
            for index in range(STEPS):
                step = runner.run(self._decide_step(index, step, calls))
                between()
        self._world.log(f"    {self._user}: decide gives {[*self.list_values().values()]}")

    def list_values(self) -> dict[str, str]:
        return {subject: str(step.value) for subject, step in self.steps.items()}

    def read(self) -> dict[str, str] | None:
        """Return the value of each step that `decide` returns unpaid, or None if it refuses."""
        try:
            with ThreadPoolExecutor(1) as thread:  # the caller may be inside a worker's event loop
                thread.submit(self.run).result()
        except WaggleError as error:
            self._world.log(f"    {self._user}: decide refuses: {error.message}")
            return None
        return self.list_values()

    def _build_question(self, index: int, previous: DecidedStep | None) -> Question:
        value = previous.value if previous else 0
        subject = build_subject(index, value)
        explain = index == EXPLAINED_STEP

        def reply():
            total = value * 10 + self._model(index)
            if explain:  # every device reasons differently, and takes the same answer back
                return f"ANSWER: {TAKEN_BACK}\n\nNo, says {self._user}.\n\nANSWER: {total}"
            return total

        prompt = build_prompt(self._world, subject)
        terms = {"type": int, "explain": explain}
        return Question(subject, prompt, terms, reply if self._model else None)

    async def _decide_step(self, index: int, previous: DecidedStep | None, calls: int):
        question = self._build_question(index, previous)
        subject = question.subject
        self._calls = 0
        self._warnings.clear()

        async def agent(prompt):
            self._oracle.check_prompt(prompt)
            if question.reply is None:
                raise NotDecidedError
            if not self._calls:
                was_warned = any("members" in str(item.message) for item in self._warnings)
                self._oracle.check_sample(self._user, self._space, subject, was_warned=was_warned)
            self._calls += 1
            await asyncio.sleep(0.01)
            return question.reply()

        jobs = [
            self._space.decide(question.prompt, agents=[agent], after=previous, **question.terms)
            for _ in range(calls)
        ]
        # Identical calls wait for one another. Writes are shared only beside a step that works.
        busy_step = join_write_group(self._space.stored) if calls > 1 else contextlib.nullcontext()
        try:
            with busy_step:
                step, *_ = await asyncio.gather(*jobs)
        except OpenQuestionError as error:
            self._record_open_step(subject, error)
            raise
        self._record_step(subject, step)
        return step

    def _record_open_step(self, subject: str, error: OpenQuestionError) -> None:
        """Do nothing, because this program asks no person."""

    def _record_step(self, subject: str, step: DecidedStep) -> None:
        oracle, user, space = self._oracle, self._user, self._space
        text = f"{self._calls} calls for {step.samples} samples of {subject}"
        oracle.require("paid-once-call", self._calls <= step.samples, text)
        oracle.require("last-word", step.value != TAKEN_BACK, f"{subject} has a withdrawn answer")
        oracle.observe(user, space, subject, str(step.value), step.conflict)
        oracle.check_chosen_answer(user, space, step.task)
        oracle.check_approvals_of(user, subject, step.candidate)
        if self._calls:
            oracle.decided[subject].append(oracle.mark(user, space))
        if step.conflict:
            oracle.count("a step has a conflict")
        oracle.record_step_task(user, subject, step.task)
        self.steps[subject] = step


def decide_chain(world: World, user: str, space: Space, rng: Random) -> None:
    """Run the program with a model that is sometimes wrong, and perhaps a sync in mid-run."""
    habits = [rng.choice([[1], [1], [2], [1, 2]]) for _ in range(STEPS)]

    chain = Chain(world, user, space, lambda index: rng.choice(habits[index]))

    def sync_sometimes():
        if rng.random() < 0.15 and len(chain.steps) < STEPS:
            space.sync()
            synced.append(True)

    synced = []
    chain.run(sync_sometimes, calls=CONCURRENT_CALLS if rng.random() < 0.1 else 1)
    # What the program has finished must be one chain, and not the rest of one that has lost.
    if synced and len(chain.steps) == STEPS:
        is_current = Chain(world, user, space).read() in (None, chain.list_values())
        was_told = any(step.conflict for step in chain.steps.values())
        world.oracle.require("whole-chain", is_current or was_told, f"{user} finished a lost one")
