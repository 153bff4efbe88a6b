"""What a question's page adds to its answers: the count, and the texts that agree."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

from msgspec import Struct

from waggle.agents.reviews.answer_check import get_check_log_path
from waggle.base.utils.process import read_last_lines
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task
from waggle.core.votes.answer_tally import Conclusion
from waggle.core.votes.outcome import Outcome
from waggle.core.winners.answer_shapes import TaskAnswers
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.task_answers import read_anonymous_answer

CHECK_OUTPUT_LINES_MAX = 10


class AgreeingAnswer(Struct, frozen=True, kw_only=True):
    """An answer that reaches another one's conclusion in different words."""

    author: str
    text: str
    reasoning: str


class AnswerCount(Struct, frozen=True, kw_only=True):
    """The details of a question's answers, each by the id of the answer."""

    samples: Mapping[str, int]
    """How many samples count for its conclusion. An answer that cannot win is absent."""
    agreeing: Mapping[str, AgreeingAnswer]
    unfinished_checks: Mapping[str, str]
    """The last output of a check that was started on this device and has given no verdict."""


def read_answer_count(
    space: LocalSpace, task: Task, outcome: Outcome, answers: TaskAnswers
) -> AnswerCount:
    """Return the count of the `answers` to `task`, as the deciding rule sees it."""
    conclusions = AnswerReader(space).read_decision(task).tally.conclusions
    wanted = {other for answer in answers.ranked for other in answer.agreeing}
    others = [place.candidate for place in outcome.places if place.candidate.id in wanted]
    agreeing = {}
    for other in others:
        answer = read_anonymous_answer(space, other, is_explained=task.body.wants_reasoning)
        agreeing[other.id] = AgreeingAnswer(
            author=other.name, text=answer.text, reasoning=answer.reasoning
        )
    return AnswerCount(
        samples={answer.id: item.samples for item in conclusions for answer in item.answers},
        agreeing=agreeing,
        unfinished_checks=_read_unfinished_checks(space, task, conclusions),
    )


def _read_unfinished_checks(
    space: LocalSpace, task: Task, conclusions: Sequence[Conclusion]
) -> dict[str, str]:
    # A check that cannot start or times out writes no entry, so its output is the only trace.
    outputs = {}
    for conclusion in conclusions:
        path = get_check_log_path(space, task.id, conclusion.first.id)
        if conclusion.has_passed is None and os.path.exists(path):
            outputs[conclusion.first.id] = read_last_lines(path, CHECK_OUTPUT_LINES_MAX)
    return outputs
