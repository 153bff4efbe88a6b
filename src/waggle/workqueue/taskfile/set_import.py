"""Turns a task list into one set of tasks, which is appended whole or not at all.

Unlike an import, this has nobody to read its notes. Whatever an import would skip is an error.
"""

from __future__ import annotations

import textwrap
from collections import Counter
from collections.abc import Callable, Sequence

from msgspec import structs

from waggle.base.errors import WaggleError
from waggle.core.log.draft import build_draft_id
from waggle.core.log.format.line import validate_name
from waggle.core.log.space import Draft
from waggle.core.state import prompts
from waggle.core.state.task_entries import TaskAdd
from waggle.workqueue.taskfile.file_errors import TaskFileError
from waggle.workqueue.taskfile.line import get_bullet_prefix, starts_with_attribute
from waggle.workqueue.taskfile.line_keys import build_line_key
from waggle.workqueue.taskfile.list_plan import ImportStep, plan_import
from waggle.workqueue.taskfile.source import Source
from waggle.workqueue.taskfile.term_tags import apply_tagged_terms

_LIST_NAME = "tasks.md"
_NEXT_STEP = "Correct the list."


def read_set_steps(text: str, *, refuses_notes: bool = True) -> list[ImportStep]:
    """Return the tasks in the list `text`, each after its dependencies. Raise `invalid`.

    A note is about something that is read, but perhaps not as its author meant it.
    """
    lines = [
        _mark_task_line(number, line)
        for number, line in enumerate(textwrap.dedent(text).split("\n"), 1)
    ]
    try:
        task_list = Source(path=_LIST_NAME, text="\n".join(lines)).read_tasks(None, ())
    except WaggleError as error:
        raise _refuse(_explain_unread_list(lines, error)) from error
    plan = plan_import(task_list, (), origin=_LIST_NAME, statuses={}, keeps_items=True)
    for part in plan.outcome.refused:
        raise _refuse(f"line {part.line}: {part.reason}")
    for part in plan.outcome.skipped:
        raise _refuse(
            f"line {part.line} is not a task. {part.reason} This list may have only tasks"
        )
    for step in plan.steps:
        if step.unknown_depends:
            raise _refuse(
                f"line {step.item.line} depends on {step.unknown_depends[0]}, but no line has "
                f"[seq:{step.unknown_depends[0]}]"
            )
        if step.item.status != "open":
            raise _refuse(
                f"line {step.item.line} is marked as {step.item.status}, but every task in this "
                "list must be open"
            )
        if step.item.agent:
            validate_name("agent name", step.item.agent)
    if refuses_notes and plan.outcome.notes:
        raise _refuse(
            "the list may not be read as you meant it. An import would say: "
            f"“{plan.outcome.notes[0]}”"
        )
    if not plan.steps:
        raise _refuse("the list has no task")
    return plan.steps


def _explain_unread_list(lines: Sequence[str], error: WaggleError) -> str:
    if isinstance(error, TaskFileError) and any(map(get_bullet_prefix, lines)):
        return f"the text {error.predicate}"
    return "the list has no tasks, because no line starts with `- ` or with a tag such as [seq:1]"


def _mark_task_line(number: int, line: str) -> str:
    """Return `line` with a bullet if it starts a task, so that indented lines belong to it."""
    if not line[:1].strip() or get_bullet_prefix(line):
        return line
    if not starts_with_attribute(line):  # Markdown would add it to the title above it
        raise _refuse(
            f"line {number} is neither a task nor part of one. Start a task with `- ` or a tag "
            "such as [seq:1], and indent any further lines of its text"
        )
    return f"- {line}"


def _refuse(problem: str) -> WaggleError:
    return WaggleError("invalid", problem, _NEXT_STEP)


def build_set_drafts(
    steps: Sequence[ImportStep],
    slot: str,
    build_template: Callable[[ImportStep], TaskAdd],
    first_text: str = "",
) -> list[Draft]:
    """Return the tasks of `steps` as the first drafts for `append_linked`.

    `first_text` is added to the prompt of each task that depends on no other in the list. A
    template's own dependencies are kept.
    """
    ids = {step.index: build_draft_id(position) for position, step in enumerate(steps)}
    assigned: Counter[str] = Counter()
    drafts = []
    for step in steps:
        values = step.build_values(ids)
        template = apply_tagged_terms(build_template(step), step.item)
        prompt = step.prompt
        if first_text and not step.depends:
            prompt = f"{prompt or step.item.title}\n\n{first_text}"
        # The ledger key of an effect must not change if the list is renumbered or reworded.
        assigned[values.assignee] += 1
        body = structs.replace(
            template,
            title=values.title,
            prompt=prompts.truncate_for_entry(prompt),
            priority=values.priority,
            labels=tuple(sorted({*template.labels, *values.labels})),
            depends=(*template.depends, *values.depends),
            assignee=values.assignee,
            line_key=build_line_key(slot, values.assignee, assigned[values.assignee]),
        )
        drafts.append(Draft(body=body, content=prompts.build_prompt_attachment(prompt)))
    return drafts
