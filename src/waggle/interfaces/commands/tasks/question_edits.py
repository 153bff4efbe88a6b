"""Warn of what an edit of a question does not change for its program or its effects."""

from __future__ import annotations

from msgspec import UNSET

from waggle.base.utils.text import shorten_id
from waggle.core.log.format.entry import Body
from waggle.core.state.task_entries import TaskEdit, TaskRemove
from waggle.core.state.tasks import Task
from waggle.interfaces.commands.context import Context


def warn_about_question_edit(context: Context, body: Body) -> None:
    """Warn if `body`, which was just written, does less than its author may expect."""
    if context.in_race or not isinstance(body, TaskEdit | TaskRemove):
        return
    task = context.resolve_task(body.task)
    if not task.body.wants_answer:
        return
    if isinstance(body, TaskRemove) or body.state == "dropped":
        _warn_about_started_effects(context, task)
        if task.body.step:
            name = shorten_id(task.id)
            context.emit(
                "warning",
                "This does not cancel what the program does: the next time it runs, it asks the "
                "question again and acts on the new answer. To decide the matter now, reopen the "
                f"question with `waggle task edit {name} --state open`, and give the answer that "
                f"you want with `waggle approve {name} --text ANSWER`.",
            )
    elif task.body.step and (body.title or body.prompt is not UNSET):
        context.emit(
            "warning",
            "The program that asked this question does not see your edit. It will treat the "
            "answer as an answer to its original question. To change what the program does, "
            "correct the answer to an earlier step instead.",
        )


def _warn_about_started_effects(context: Context, question: Task) -> None:
    # These are slow to load, and most edits do not need them.
    from waggle.core.state.answers import list_effect_uses
    from waggle.core.winners.chosen_answers import AnswerReader
    from waggle.core.winners.corrections import format_effects

    answers = AnswerReader(context.space).read_decision(question).answers
    if uses := list_effect_uses(context.space.read_snapshot(), (item.id for item in answers)):
        effects = format_effects(uses)
        context.emit(
            "warning",
            "An effect has already started with an answer to this question, and ending the "
            f"question does not undo that. This concerns the effect {effects}.",
        )
