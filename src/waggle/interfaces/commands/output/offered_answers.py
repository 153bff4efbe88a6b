"""The answers that agents gave to tasks that ask for a change, and how a person accepts one."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from waggle.base.shared_types import OfferedAnswer
from waggle.base.utils.ids import PREFIX_CHARS_MIN
from waggle.base.utils.text import shorten_id
from waggle.interfaces.commands.output import verdict_text

if TYPE_CHECKING:
    from waggle.core.state.tasks import Task
    from waggle.interfaces.commands.context import Context


def get_waiting_label(offered: Sequence[OfferedAnswer]) -> str:
    """Return the word for what an agent has left for a person."""
    return "answer" if offered else "input"


def format_question_or_answers(
    task: str, why: str, offered: Sequence[OfferedAnswer]
) -> Iterator[str]:
    """Yield the `offered` answers of `task`, or else its question `why`, with their commands."""
    if not offered:
        yield from verdict_text.format_question(task, why)
        return
    for answer in offered:
        name = shorten_id(answer.result)
        yield f"  An agent replied with an answer ({name}) instead of changing any files:"
        yield from verdict_text.quote_lines(answer.text)
        yield f"  To accept this answer and finish the task, run `{answer.accept}`."
    command = f'waggle answer {shorten_id(task)} "WHAT TO CHANGE"'
    yield f"  To have the agent change files instead, run `{command}`."


def publish_answer_of_race(context: Context, task: Task, result: str) -> str | None:
    """Publish the answer `result` that an agent offered in a race, and return its candidate.

    Return None if `result` names no such answer.
    """
    from waggle.agents.records.agent_questions import list_questions  # these are slow to load
    from waggle.core.winners.publishing import Claims, publish_answer

    if len(result) < PREFIX_CHARS_MIN:  # it could be the name of an agent
        return None
    for question in list_questions(context.space.read_snapshot(), task.id):
        if question.is_answer and question.candidate is None and question.id.startswith(result):
            context.space.refuse_if_invited("edit, finish or remove tasks by hand")
            key = f"offered/{question.id[:16]}"
            text = question.offered_text
            return publish_answer(
                context.space, task, context.agent, text, claims=Claims(), key=key
            ).id
    return None
