"""Which of the agents' questions this device can answer, and which runs an answer resumes."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.agents.races import resume
from waggle.agents.races.undecided import filter_race_questions
from waggle.agents.records.agent_questions import (
    ANSWER_CHARS_MAX,
    AgentQuestion,
    RunAnswer,
    list_questions,
)
from waggle.agents.records.runs import list_runs
from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_truncated_list, shorten_id
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import Task


def validate_answer_text(text: str) -> None:
    """Raise `usage` if `text` is blank, and `limit` if it is too long."""
    if not text.strip():
        raise WaggleError(
            "usage",
            "the reply is empty; nothing was recorded",
            'Give it after the task: `waggle answer TASK "Use EUR"`.',
        )
    if len(text) > ANSWER_CHARS_MAX:
        raise WaggleError(
            "limit",
            f"the answer is longer than {ANSWER_CHARS_MAX} characters; nothing was recorded",
            "Shorten it, or commit the details to a file and name that file in the answer.",
        )


def select_answerable_questions(
    space: LocalSpace, task: Task, earlier: RunAnswer | None
) -> list[AgentQuestion]:
    """Return the open questions of `task` that this device can act on; raise if there are none.

    For a repeated call, return the questions that got its `earlier` answer.
    """
    view = space.read_snapshot()
    local_replica = space.replica
    all_questions = list_questions(view)
    task_questions = [question for question in all_questions if question.task == task.id]
    if earlier is not None:
        return [question for question in task_questions if question.answer == earlier.text]
    unanswered = [question for question in task_questions if question.answer is None]
    raced = filter_race_questions(space, unanswered)
    answerable = [
        question
        for question in unanswered
        if question.replica == local_replica or question not in raced
    ]
    if answerable:
        return answerable
    if unanswered:
        raise WaggleError(
            "environment",
            "your reply was not recorded. The agent asked its question in a race on device "
            f"{format_device(unanswered[0].replica)}, and only that device can resume the agent",
            f"Run `waggle answer {shorten_id(task.id)} TEXT` on that device.",
        )
    waiting = list(
        dict.fromkeys(
            shorten_id(question.task) for question in all_questions if question.answer is None
        )
    )
    reason = "its agent already has a reply" if task_questions else "no agent has asked a question"
    name = shorten_id(task.id)
    if task.body.needs_person:
        hint = (
            "This is a program's question for a person. If you are the person, answer it with "
            f"`waggle approve {name} --text ANSWER`."
        )
    elif waiting:
        names = format_truncated_list(waiting, 5)
        hint = f"These tasks need input: {names}. To see their questions, run `waggle status`."
    else:
        hint = f"To leave a note for its next agent, run `waggle task edit {name} --note TEXT`."
    raise WaggleError(
        "not_found",
        f"your reply was not recorded, because task {name} needs no input: {reason}",
        hint,
    )


def list_resuming_slots(
    space: LocalSpace, task: str, questions: Sequence[AgentQuestion]
) -> list[int]:
    """Return the local runs of `task` that continue with the answer to one of `questions`."""
    ids = {question.id for question in questions}
    return [
        run.slot
        for run in list_runs(space.refresh_view(), task, space.replica)
        if any(
            question.id in ids
            for _, question in resume.list_questions_leading_to_run(space, run)[-1:]
        )
    ]
