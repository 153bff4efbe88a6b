"""A step that only a person answers. Its call asks no agent, and only waits for the approval."""

from __future__ import annotations

import asyncio
from typing import Any

from waggle.agents.steps.decide import StepDecider, refuse_if_closed_by_hand
from waggle.agents.steps.step_tasks import CALLER
from waggle.agents.steps.step_waits import StepWait
from waggle.base.utils.text import shorten_id
from waggle.base.utils.waiting import wait_at_most
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.reserved_questions import require_original_text
from waggle.core.state.tasks import Task
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.checks import CONCLUSION, Check, read_conclusion_outcomes
from waggle.core.votes.json_values import encode_json
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.samples import is_exact_text
from waggle.core.winners.step_result import OpenQuestionError


class PersonStep(StepDecider):
    """One call of `decide` with `person=True`."""

    _deadline: float | None = None
    """When the call stops waiting, on the clock of the event loop."""

    async def run(self) -> None:
        """Wait for the answer. Raise OpenQuestionError if the caller's time has passed."""
        if self._request.wait_s is not None:
            self._deadline = asyncio.get_running_loop().time() + self._request.wait_s
        await super().run()

    def _read_decision(self, space: LocalSpace, reader: AnswerReader, task: Task) -> AnswerDecision:
        require_original_text(space.view.db, task)
        return reader.read_decision(task)

    def _is_finished(self, decision: AnswerDecision) -> bool:
        # Another program may have added the step's task, so its terms are not relied on.
        return decision.is_signed

    def _start_work(
        self,
        space: LocalSpace,
        reader: AnswerReader,  # noqa: ARG002 - a step with agents reads more
        task: Task,
        decision: AnswerDecision,  # noqa: ARG002 - there is no work, whatever it says
    ) -> None:
        refuse_if_closed_by_hand(space, task)

    async def _wait_for_news(self, wait: StepWait) -> None:
        # Without a task, an identical call is about to add it.
        if self._deadline is None or wait.task is None:
            await super()._wait_for_news(wait)
            return
        remaining_s = self._deadline - asyncio.get_running_loop().time()
        if not remaining_s > 0:
            raise _build_unanswered_error(wait.task)
        # The log is read once more afterwards, so that an answer at the last moment counts.
        await wait_at_most(super()._wait_for_news(wait), remaining_s)

    def _convert_answer(self, task: Task, answer: BallotCandidate, text: str) -> Any:  # noqa: ANN401 - the caller's type
        try:
            value = self._convert_text(task, answer, text)
        except ValueError as error:
            # A type can be stricter than its schema, and only the person can correct the answer.
            self._record_check(answer, passes=False)
            raise _build_unusable_error(task, error) from error
        self._record_check(answer, passes=True)
        return value

    def _record_check(self, answer: BallotCandidate, *, passes: bool) -> None:
        """Record whether the caller's type accepts `answer`, unless that is no news."""
        with self._open_space() as space:
            outcomes = read_conclusion_outcomes(space.read_snapshot(), [answer.id])
            if outcomes.get(answer.id, True) == passes:
                return
            body = Check(
                candidate=answer.id,
                command="the program's type",
                environment=CONCLUSION,
                exit=0 if passes else 1,
                exam=True,
            )
            space.append(Draft(body=body), CALLER)

    def _convert_text(self, task: Task, answer: BallotCandidate, text: str) -> Any:  # noqa: ANN401 - the caller's type
        if not is_exact_text(task, text):
            return super()._convert_answer(task, answer, text)
        if task.body.schema:
            return self._request.value_type.convert(encode_json(text))
        return text


def _build_unusable_error(task: Task, problem: ValueError) -> OpenQuestionError:
    name = shorten_id(task.id)
    error = OpenQuestionError(
        f"question {name} is waiting for a person again, because their answer cannot be converted "
        f"to the type that you asked for: {problem}",
        "It is back in the inbox, where a person can correct the answer with `waggle web` or with "
        f"`waggle approve {name} --text ANSWER`. Repeat the call later to get the answer.",
        task.id,
        {},
    )
    error.waits_for_person = True
    return error


def _build_unanswered_error(task: Task) -> OpenQuestionError:
    name = shorten_id(task.id)
    error = OpenQuestionError(
        f"question {name} is waiting for a person, who has not answered it yet",
        "It stays in the inbox, where a person can answer it with `waggle web` or with `waggle "
        f"approve {name} --text ANSWER`. Repeat the call later to get the answer.",
        task.id,
        {},
    )
    error.waits_for_person = True
    return error
