"""The form that edits a task. It writes only the fields that the person has changed.

A browser sends every field, so an old page would otherwise undo the edits made since it loaded.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import cast

from msgspec import Struct
from msgspec.structs import replace

from waggle.core.log.space import LocalSpace
from waggle.core.state.prompts import load_full_prompt
from waggle.core.state.tasks import Task, find_task
from waggle.interfaces.commands.tasks.edit import EditRequest
from waggle.interfaces.web.shown import build_changed_error, digest_subject


class TaskForm(Struct, frozen=True):
    """What the form starts with."""

    values: Mapping[str, str]

    @property
    def digests(self) -> list[str]:
        """The form's `shown` fields, one for each value."""
        return [_digest_field(name, value) for name, value in self.values.items()]


def read_task_form(space: LocalSpace, task: Task) -> TaskForm:
    """Return the form for `task`. Its prompt is empty if agents get the title."""
    title = task.body.title
    prompt = load_full_prompt(space, task)
    if prompt == title:
        prompt = ""
    return TaskForm({"title": title, "prompt": prompt, "priority": str(task.body.priority)})


def keep_edited_fields(
    space: LocalSpace, request: Struct, fields: Mapping[str, Sequence[str]]
) -> Struct:
    """Return the `request` of the form `fields` without the values that the page showed.

    Raise `busy` if an edited field has another value now than the page showed.
    """
    task = find_task(space.refresh_view(), fields["task"][0])
    shown = fields["shown"]
    for name, current in read_task_form(space, task).values.items():
        typed = fields.get(name, [""])[0]
        if _digest_field(name, typed) in shown:
            request = replace(request, **{name: None})
        elif _digest_field(name, current) not in shown:
            raise build_changed_error("task edit", f": its {name} was edited elsewhere")
        elif name == "prompt" and not typed:
            request = replace(request, prompt="")  # any other empty field means "not given"
    # A new prompt has an agent revise finished work, at a cost, so the form has to ask for this.
    if "copy_title" not in fields:
        return request
    return _copy_title_into_prompt(space, task, cast("EditRequest", request))


def _copy_title_into_prompt(space: LocalSpace, task: Task, request: EditRequest) -> EditRequest:
    """Return `request` with its new title in a prompt that begins with the old one.

    "Add a task" writes such a prompt, and agents get only that.
    """
    if not request.title:
        return request
    prompt = load_full_prompt(space, task) if request.prompt is None else request.prompt
    first_line, separator, details = prompt.partition("\n\n")
    if not separator or first_line != task.body.title:
        return request
    return replace(request, prompt=request.title + separator + details)


def _digest_field(name: str, value: str) -> str:
    return digest_subject([name, value.replace("\r\n", "\n")])  # as a browser sends line breaks
