"""What a worker's agent leaves in the log when it answers a question."""

from __future__ import annotations

from waggle.core.log.format.entry import Agent
from waggle.core.state.tasks import find_task
from waggle.core.winners.answer_states import choose_answer
from waggle.core.winners.chosen_answers import AnswerReader, hash_task_text
from waggle.core.winners.samples import append_sample, build_sample

_AUTHOR = Agent(name="writer")


def answer_question(space, task_id, text):
    """Publish `text` unless the question has an answer already, choose, and return the choice."""
    task = find_task(space.refresh_view(), task_id)
    if not AnswerReader(space).read_decision(task).answers:
        append_sample(space, build_sample(task, text, hash_task_text(space, task)), text, _AUTHOR)
    proposal = AnswerReader(space).read_decision(task).propose(is_sampling_over=True)
    return choose_answer(space, task, proposal, _AUTHOR).id
