"""What the jury does after devices have held ballots on one question apart."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Any

import pytest
from tests.conftest import World
from tests.support.properties.question_devices import Device, KilledError, build_judge_reply
from tests.support.properties.question_simulation import NAMED_JUDGE, OPERATOR, trust_each_other

from waggle.agents.reviews import answer_vote
from waggle.agents.reviews.answer_jury import QuestionStalledError
from waggle.agents.runs.query import ClientAnswer
from waggle.core.log.format.entry import Agent
from waggle.core.state.question_terms import apply_terms
from waggle.core.state.task_entries import TaskAdd
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.answer_rule import QuestionAction
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.samples import build_sample


class SplitQuestion:
    """A question on two devices whose count fails with any two different samples."""

    def __init__(self, world: World) -> None:
        self._clock = world.clock
        self.left, self.right = (Device(world, name, OPERATOR) for name in ("left", "right"))
        trust_each_other([self.left, self.right])
        body = TaskAdd(title="Sum", wants_answer=True)
        self._task = self.left.append(apply_terms(body, lead=2, attempts=2))
        self.right.receive(self.left)

    def add_samples(self, device: Device, *conclusions: str) -> None:
        (task,) = device.list_tasks([self._task])
        text_hash = AnswerReader(device.space).read_text_version(task).hash_with_note()
        for conclusion in conclusions:
            body = build_sample(task, f"ANSWER: {conclusion}", text_hash)
            device.append(body, by=Agent(name=f"says{conclusion}"))

    def call_jury(self, device: Device, habit: str) -> None:
        async def ask_judge(*arguments: Any, **_options: object) -> ClientAnswer:
            return build_judge_reply(habit, *arguments[2:4])

        self._clock.advance_ms(100)
        with pytest.MonkeyPatch.context() as patch, suppress(QuestionStalledError, KilledError):
            patch.setattr(answer_vote, "query_agent", ask_judge)
            asyncio.run(device.build_jury(self._task, NAMED_JUDGE).decide())

    def read_decision(self, device: Device) -> AnswerDecision:
        return AnswerReader(device.space).read_decision(device.list_tasks([self._task])[0])


def test_a_later_ballot_does_not_hide_what_another_judge_approved(world: World) -> None:
    question = SplitQuestion(world)
    question.add_samples(question.left, "43", "44")
    question.add_samples(question.right, "41", "42")
    question.call_jury(question.left, "approves")
    question.right.writes_until_kill = 2  # the request and the votes, but not the choice
    question.call_jury(question.right, "prefers 42")
    question.left.receive(question.right)

    proposal = question.read_decision(question.left).propose()
    assert proposal.action is QuestionAction.ASK_PERSON
    assert "approved 3" in proposal.reason


def test_a_judge_that_has_voted_takes_over_a_ballot_that_another_owes(world: World) -> None:
    question = SplitQuestion(world)
    question.add_samples(question.left, "41", "42")
    question.right.receive(question.left)
    question.call_jury(question.left, "approves")
    question.call_jury(question.right, "crashes")
    question.left.receive(question.right)
    assert question.read_decision(question.left).tally.owing_judges

    question.call_jury(question.left, "prefers 42")  # it is not asked a second time
    proposal = question.read_decision(question.left).propose()
    assert proposal.action is QuestionAction.ASK_PERSON
    assert "approved 2" in proposal.reason
