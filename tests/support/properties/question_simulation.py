"""A seeded history of questions on three devices, with failures, kills and partitions."""

from __future__ import annotations

import asyncio
import itertools
import re
import warnings
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from random import Random
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec.structs import replace
from tests.conftest import World
from tests.support.properties.question_devices import (
    JUDGE_HABITS,
    Device,
    DeviceApi,
    KilledError,
    build_judge_reply,
    end_check,
)
from tests.support.properties.question_oracle import QuestionOracle, Sample

from waggle.agents.reviews import answer_vote
from waggle.agents.reviews.answer_check import ConclusionChecker
from waggle.agents.reviews.answer_jury import Judges, QuestionStalledError
from waggle.agents.runs.query import ClientAnswer
from waggle.base.errors import NotAllowedError, WaggleError
from waggle.core.log.format.entry import Agent, Entry
from waggle.core.log.format.sshsig import format_public_key
from waggle.core.log.format.statements import sign_statement
from waggle.core.log.view.trust import Distrust, Trust
from waggle.core.state.fields import read_write_ids
from waggle.core.state.question_terms import apply_terms
from waggle.core.state.task_entries import Field, TaskAdd, TaskEdit, TaskRemove
from waggle.core.state.tasks import Task, read_task_fields
from waggle.core.votes import candidates
from waggle.core.votes.answer_rule import QuestionAction
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.votes import Vote
from waggle.core.winners import samples
from waggle.core.winners.answer_states import (
    record_answer_states,
    record_choice,
    record_states_after_write,
)
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.operator_decisions import build_reopen_edits, sign_rejection, sign_ruling
from waggle.core.winners.step_result import DecidedStep, OpenQuestionError
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.tasks.places import let_rule_decide
from waggle.isolation.sandbox.process import ProcessEnd

OPERATOR_KEY = Ed25519PrivateKey.from_private_bytes(b"\x2a" * 32)
OPERATOR = format_public_key(OPERATOR_KEY.public_key().public_bytes_raw())
NAMED_JUDGE = Judges(named="true")
PANELS = (NAMED_JUDGE, NAMED_JUDGE, Judges(agents=("claude", "codex")), Judges())
FAILS_THE_CHECK = "41"
INTEGER_SCHEMA = '{"type":"integer"}'
TERMS: tuple[Mapping[str, Any], ...] = (
    {},
    {"attempts": 3},
    {"attempts": 2, "schema": INTEGER_SCHEMA},
    {"lead": 1, "attempts": 2},
    {"lead": 2, "attempts": 2},
    {"lead": 2, "attempts": 3, "schema": INTEGER_SCHEMA},
    {"lead": 3, "attempts": 3},
    {"lead": 2},
    {"check": "verify", "attempts": 3},
    {"check": "verify", "lead": 2, "attempts": 4, "schema": INTEGER_SCHEMA},
)
_CONCLUSIONS = ("42", "42", "42", "41", "41", "43", "43", "many")
Action = Callable[["QuestionSimulation", Device], object]


class QuestionSimulation:
    """Three devices, and the things that agents, workers and people do on them."""

    def __init__(
        self, world: World, seed: int, patch: pytest.MonkeyPatch, *, trusted: int = 3
    ) -> None:
        """Set up the devices, of which the operator trusts the first `trusted`."""
        self.random = Random(seed)
        # Each seed has its own space and hour, so that it does not depend on the seeds before it.
        world.clock.now = world.START_MS + seed * 3_600_000
        self.devices = [Device(world, name, OPERATOR, f"seed{seed}") for name in "abc"]
        self.questions: list[str] = []
        self.samples: dict[str, Sample] = {}
        self.reached: Counter[str] = Counter()
        """How often each situation has occurred."""
        self.is_healthy = False
        """Whether samples agree, and judges and checks work."""
        self.has_oracle = True
        """False once the history may have cycles or untrusted devices."""
        self.judge_habits: Sequence[str] = JUDGE_HABITS
        self._world = world
        self._numbers = itertools.count()
        self._isolated: Device | None = None
        self._acting = self.devices[0]
        self._habits: dict[str, str] = {}
        self._premises: dict[str, tuple[str | None, ...]] = {}
        self._step_terms = self.random.choice(
            [{"lead": 2, "attempts": 3}, {"check": self._check_value, "attempts": 3}]
        )
        patch.setattr(answer_vote, "query_agent", self._ask_judge)
        patch.setattr(ConclusionChecker, "_run_command", self._run_check)
        for device in self.devices:
            device.after_write = self._remember
        trust_each_other(self.devices[:trusted])
        self.sync_all()

    def run_step(self, actions: Mapping[Action, int]) -> Device:
        """Let a device take one of the weighted `actions`, during which it may be killed."""
        device = self.random.choice(self.devices)
        (action,) = self.random.choices(list(actions), list(actions.values()))
        if self.random.random() < 0.25:
            device.writes_until_kill = self.random.randint(1, 3)
        self.act(device, action)
        device.writes_until_kill = None
        return device

    def act(self, device: Device, action: Action) -> None:
        """Run `action` as one process on `device`."""
        self._world.clock.advance_ms(100)
        self._acting = device
        self._habits = {}
        try:
            with _allow_refusal_if_distrusted(device):
                action(self, device)
        except* KilledError:
            last = device.writes[-1][-1]
            kind = "choice" if last.by.name == "waggle-count" else last.body.KIND
            self.reached[f"killed after {kind}"] += 1

    def build_oracle(self, device: Device) -> QuestionOracle:
        """Return the oracle for the entries that `device` has now."""
        tasks = {task.id: task.body for task in device.list_tasks(self.questions)}
        return QuestionOracle(device.list_entries(), tasks, self.samples, self._premises)

    def _remember(self, device: Device, entry: Entry) -> None:
        body = entry.body
        if isinstance(body, TaskAdd):
            if body.step and self.has_oracle:
                oracle = self.build_oracle(device)
                self._premises[entry.id] = tuple(map(oracle.find_answer, body.depends))
            self.questions.append(entry.id)
        elif isinstance(body, Candidate):
            wording = self.build_oracle(device).get_wording(body.task) if self.has_oracle else ()
            conclusion = body.text.split()[1] if body.text else None
            if conclusion == "many" and device.list_tasks([body.task])[0].body.schema:
                conclusion = None
                self.reached["malformed sample"] += 1
            self.samples[entry.id] = Sample(body.task, wording, conclusion)

    def _pick_task(self, device: Device, *, prefers_open: bool = True) -> Task:
        tasks = device.list_tasks(self.questions)
        if prefers_open and self.random.random() < 0.9:
            tasks = [task for task in tasks if task.state == "open"] or tasks
        return self.random.choice(tasks)

    def _pick_answer(self, device: Device) -> str | None:
        task = self._pick_task(device, prefers_open=False)
        decision = AnswerReader(device.space).read_decision(task)
        if decision.chosen and self.random.random() < 0.5:
            return decision.chosen.id
        known = {entry.id for entry in device.list_entries()}
        answers = [
            name
            for name, sample in self.samples.items()
            if name in known and sample.task == task.id and sample.conclusion
        ]
        # The view lacks the answers of a distrusted device, so no person could name one.
        db = device.space.refresh_view()
        answers = [name for name in answers if candidates.list_tasks_of(db, [name])]
        return self.random.choice(answers) if answers else None

    # --- the network -----------------------------------------------------------------------------

    def sync(self, device: Device) -> None:
        """Deliver some or all of the logs that `device` can reach."""
        for source in self.devices:
            if self._isolated in {device, source}:
                continue
            count = len(source.writes)
            if self.random.random() < 0.3:
                count = self.random.randint(0, count)
            device.receive(source, count)

    def overtake_dependency(self, device: Device) -> None:
        """Deliver an answered question to `device` before the question that it depends on."""
        first, second = (other for other in self.devices if other is not device)
        body = TaskAdd(title="Sum", prompt="What is it?", wants_answer=True)
        needed = self._add_and_answer(first, body)
        if needed is None:
            return
        second.receive(first)
        self._add_and_answer(second, replace(body, depends=(needed,)))
        device.receive(second)

    def _add_and_answer(self, writer: Device, body: TaskAdd) -> str | None:
        """Return the id of a question that `writer` adds and works on, unless it is distrusted."""
        question = None
        with _allow_refusal_if_distrusted(writer):
            question = writer.append(body)
            for task in writer.list_tasks([question]):  # a distrusted device sees no new entries
                self.work(writer, task)
        return question

    def change_partition(self, _device: Device) -> None:
        """Cut off one device, or none."""
        self._isolated = self.random.choice([None, *self.devices])

    def sync_all(self) -> None:
        """Give every device every entry."""
        for device, source in itertools.permutations(self.devices, 2):
            device.receive(source)

    # --- scripted programs -----------------------------------------------------------------------

    def _compose_reply(self) -> str:
        conclusion = "42" if self.is_healthy else self.random.choice(_CONCLUSIONS)
        return f"ANSWER: {conclusion}\n\nSee line {next(self._numbers)}."

    def _pass_time_in_program(self) -> None:
        """Let entries arrive while a judge or a check runs."""
        if self.random.random() < 0.2:
            self.sync(self._acting)

    async def _ask_judge(self, *arguments: Any, **_options: object) -> ClientAnswer:
        spec, prompt = arguments[2:4]
        self._pass_time_in_program()
        habit = "prefers 42" if self.is_healthy else self.random.choice(self.judge_habits)
        habit = self._habits.setdefault(spec, habit)
        self.reached[f"judge {re.sub(' [0-9]+', '', habit)}"] += 1
        return build_judge_reply(habit, spec, prompt)

    async def _run_check(self, _command: str, conclusion: str, log: str) -> ProcessEnd:
        self._pass_time_in_program()
        if not self.is_healthy and self.random.random() < 0.25:
            self.reached["check without a verdict"] += 1
            return end_check(self.random.choice([None, 127, 137, -9]), log)
        fails = conclusion == FAILS_THE_CHECK
        self.reached["check fails" if fails else "check passes"] += 1
        return end_check(int(fails), log)

    async def _check_value(self, value: int) -> bool:
        if not self.is_healthy and self.random.random() < 0.15:
            raise ConnectionError
        return str(value) != FAILS_THE_CHECK

    async def _call_model(self, _prompt: str) -> str:
        if not self.is_healthy and self.random.random() < 0.1:
            raise ConnectionError
        return self._compose_reply()

    # --- agents and workers ----------------------------------------------------------------------

    def add_question(self, device: Device, terms: Mapping[str, Any] | None = None) -> None:
        """Add a question, which may depend on earlier ones."""
        known = [task.id for task in device.list_tasks(self.questions)]
        depends = self.random.sample(known, min(len(known), self.random.choice([0, 1, 1, 2])))
        body = TaskAdd(title="Sum", prompt="What is it?", wants_answer=True, depends=tuple(depends))
        device.append(apply_terms(body, **(self.random.choice(TERMS) if terms is None else terms)))

    def add_sample(self, device: Device, task: Task | None = None) -> None:
        """Add a sample or a failed run, even if the question needs no more."""
        task = task or self._pick_task(device)
        text_hash = AnswerReader(device.space).read_text_version(task).hash_with_note()
        if not self.is_healthy and self.random.random() < 0.1:
            self.reached["failed run"] += 1
            body = samples.build_failed_sample(task, "it crashed", text_hash)
        else:
            body = samples.build_sample(task, self._compose_reply(), text_hash)
        device.append(body, by=Agent(name=f"model{next(self._numbers)}"))

    def work(self, device: Device, task: Task | None = None) -> None:
        """Take the samples that a question lacks and call the jury, as a worker does."""
        task = task or self._pick_task(device)
        proposal = AnswerReader(device.space).read_decision(task).propose()
        if proposal.action is QuestionAction.SAMPLE:
            for _ in range(proposal.count):
                self.add_sample(device, task)
        judges = NAMED_JUDGE if self.is_healthy else self.random.choice(PANELS)
        with suppress(QuestionStalledError):
            asyncio.run(device.build_jury(task.id, judges).decide())

    def end_attempt(self, device: Device) -> None:
        """Answer a question and apply the rule, as an agent that a user has started does."""
        task = self._pick_task(device)
        self.add_sample(device, task)
        context = Context(cwd="/", environ={}, runtime=device.space.runtime, acting="guest")
        context.use_already_open_space(device.space)
        let_rule_decide(context, task.id)

    def run_chain(self, device: Device) -> None:
        """Run a program that decides two steps. It is the same program on every device."""

        async def decide_steps() -> None:
            api = DeviceApi(device, NAMED_JUDGE)
            after: list[DecidedStep[Any]] = []
            for key in ("first", "second"):
                step = await api.decide(
                    f"What is the {key} sum?",
                    agents=self._call_model,
                    key=key,
                    after=after,
                    type=int,
                    judge="true",
                    **self._step_terms,
                )
                if self.has_oracle:
                    assert str(step.value) == self.build_oracle(device).find_answer(step.task)
                self.reached[f"decide returns its {key} step"] += 1
                after = [step]

        try:
            with warnings.catch_warnings():
                # Workers also answer the program's steps, with other agents than the program's.
                warnings.filterwarnings("ignore", "decide returned a saved answer")
                if not self.has_oracle:
                    warnings.filterwarnings(
                        "ignore", ".*because this device does not trust (that|the other) one"
                    )
                asyncio.run(decide_steps())
        except OpenQuestionError, QuestionStalledError, ConnectionError:
            self.reached["decide raises"] += 1
        except WaggleError as error:
            # An earlier answer can change while the judge runs.
            is_outdated = "that answer has changed since your program received it" in error.message
            if not is_outdated:
                raise

    def choose_without_state(self, device: Device) -> None:
        """Read a question, and record a choice that names only the answer, as a kill leaves it."""
        task = self._pick_task(device)
        self.add_sample(device, task)
        reader = AnswerReader(device.space)
        reader.read_digest(task)
        proposal = reader.read_decision(task).propose()
        if proposal.action is QuestionAction.CHOOSE:
            record_choice(device.space, task, proposal, Agent(name="jury"))

    def record_states(self, device: Device) -> None:
        """Bring the stored states up to date, as a worker does in each round."""
        record_answer_states(device.space)

    # --- people ----------------------------------------------------------------------------------

    def vote(self, device: Device) -> None:
        """Vote on an answer without having been asked."""
        if answer := self._pick_answer(device):
            body = Vote(candidate=answer, score=self.random.choice([0, 0, 100]))
            device.append(body, by=Agent(name=f"voter{next(self._numbers)}"))

    def approve(self, device: Device) -> None:
        """Write what `waggle approve` writes."""
        if answer := self._pick_answer(device):
            task = self.samples[answer].task
            device.append(sign_ruling(device.space, OPERATOR_KEY, task, answer, ""))
            record_states_after_write(device.space, [task])

    def reject(self, device: Device) -> None:
        """Write what `waggle reject` writes."""
        if answer := self._pick_answer(device):
            task = self.samples[answer].task
            rejection = sign_rejection(device.space, OPERATOR_KEY, answer, "it is wrong")
            device.append(rejection, *build_reopen_edits(device.space, [task], [answer]))
            record_states_after_write(device.space, [task])

    def edit_text(self, device: Device) -> None:
        """Change the prompt of a question, possibly back to an earlier one."""
        self._edit(device, "prompt", self.random.choice(["What is it?", "What is it now?"]))

    def edit_dependencies(self, device: Device) -> None:
        """Replace the dependencies of a question, which may form a cycle."""
        known = [task.id for task in device.list_tasks(self.questions)]
        self._edit(device, "depends", tuple(self.random.sample(known, self.random.randint(0, 2))))

    def _edit(self, device: Device, field: Field, value: object) -> None:
        task = self._pick_task(device, prefers_open=False).id
        heads = read_task_fields(device.space.view.db, task)[field].heads
        values: dict[str, Any] = {field: value}
        device.append(TaskEdit(task=task, over=tuple(head.id for head in heads), **values))
        record_states_after_write(device.space, [task])

    def remove(self, device: Device) -> None:
        """Remove a question."""
        task = self._pick_task(device, prefers_open=False).id
        edits = sorted(set(read_write_ids(device.space.view.db, task)) - {task})
        device.append(TaskRemove(task=task, over=tuple(edits)))

    def change_trust(self, device: Device) -> None:
        """Trust a device, or distrust its later entries or only its evidence."""
        # The first device stays trusted, so that every device keeps some questions.
        subject = self.random.choice(self.devices[1:])
        _record_trust(device, subject, self.random.choice([None, None, None, 5, 10_000]))


@contextmanager
def _allow_refusal_if_distrusted(device: Device) -> Iterator[None]:
    try:
        yield
    except* NotAllowedError:
        assert device.space.is_cut_off, "only a distrusted device may refuse to write"


def trust_each_other(devices: Sequence[Device]) -> None:
    """Let the first of `devices` trust all of them. The others learn that when they sync."""
    for device in devices:
        _record_trust(devices[0], device, None)


def _record_trust(device: Device, subject: Device, last: int | None) -> None:
    """Trust `subject`, or distrust it and accept its log only up to the entry number `last`."""
    made = device.space.runtime.now_ms()
    fields: dict[str, Any] = {"replica": subject.replica, "operator": "", "signature": ""}
    decision = (
        Trust(made=made, **fields) if last is None else Distrust(made=made, last=last, **fields)
    )
    device.append(sign_statement(OPERATOR_KEY, decision, device.space.name))
