"""The edit that gives a goal's question the results of its round, and lets it start."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import UNSET
from msgspec.structs import replace

from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state import prompts
from waggle.core.state.task_entries import (
    DEPENDS_MAX,
    SUPERSEDED_MAX,
    Field,
    TaskEdit,
    encode_field_value,
)
from waggle.core.state.tasks import Task, read_task_fields
from waggle.workqueue.goals.questions import TaskResult
from waggle.workqueue.goals.text import GoalText
from waggle.workqueue.integration.goal_chains import Goal

_QUESTION_FIELDS: tuple[Field, ...] = ("title", "prompt", "note", "depends")


def build_question_edit(
    space: LocalSpace,
    question: Task,
    goal: Goal,
    results: Sequence[TaskResult],
    text: GoalText,
    note: str,
) -> list[Draft]:
    """Return the edit, if any, that gives `question` its `text` and `note`, and lets it start."""
    done = {result.task for result in results if result.is_done}
    others = set(question.body.depends).difference(goal.tasks)  # a person has added those
    depends = tuple(sorted(others | done.intersection(goal.rounds[-1].tasks)))[:DEPENDS_MAX]
    title, prompt = text.title, text.prompt
    wanted = TaskEdit(
        task=question.id,
        title=title,
        prompt=prompts.truncate_for_entry(prompt),
        note=note,
        depends=depends,
    )
    # A field that is written again would conflict with a person's concurrent edit of it.
    registers = read_task_fields(space.refresh_view(), question.id, *_QUESTION_FIELDS)
    changed = {
        name: register
        for name, register in registers.items()
        if register.latest_head.value != encode_field_value(wanted, name)
        or (name == "note" and register.has_conflict)
    }
    if not changed:
        return []
    over = {head.id: None for register in changed.values() for head in register.heads}
    unchanged = {name: UNSET for name in _QUESTION_FIELDS if name not in changed}
    edit = replace(wanted, over=tuple(over)[:SUPERSEDED_MAX], **unchanged)
    content = prompts.build_prompt_attachment(prompt) if "prompt" in changed else {}
    return [Draft(body=edit, content=content)]
