"""The answers that agents gave to a task that asks for a change."""

from __future__ import annotations

from waggle.base.shared_types import OfferedAnswer
from waggle.core.log.space import LocalSpace


def list_offered_answers(space: LocalSpace, task: str, why: str) -> tuple[OfferedAnswer, ...]:
    """Return the answers with which `task` waits for a person, given the reason `why` it waits.

    There are none while any of its agents has a real question, which comes first.
    """
    from waggle.agents.records.agent_questions import list_questions  # slow to load

    # The reason has the texts of exactly those that the task waits for.
    waiting = [
        question
        for question in list_questions(space.read_snapshot(), task)
        if question.answer is None and question.text in why
    ]
    if not all(question.is_answer for question in waiting):
        return ()
    by_text = {
        question.offered_text: OfferedAnswer(
            result=question.result, text=question.offered_text, accept=question.accept_command
        )
        for question in waiting
    }
    return tuple(by_text.values())
