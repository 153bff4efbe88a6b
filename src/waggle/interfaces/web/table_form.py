"""Turns the form of a table's row into the arguments of `approve`, and words its result."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, closing

from waggle.agents.tables.listing import load_earlier_listings, load_listing
from waggle.base.errors import WaggleError
from waggle.base.utils.text import sanitize_line
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import find_task
from waggle.core.votes import answer_schemas
from waggle.core.votes.json_values import decode_json, format_json
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.table_lookup import require_table
from waggle.interfaces.web.table_fields import (
    FIELD_PREFIX,
    AnswerField,
    build_fields,
    iter_missing_controls,
    iter_typed_values,
    read_fields,
)

DRAFT_FIELD = "draft"
"""The answer, as JSON, with which the page has filled the fields of a correction."""


class RefusedFieldError(WaggleError):
    """A refusal that the script shows beside one control of the form."""

    field = ""
    """The name of that control."""


def join_answer_fields(
    open_context: Callable[[str | None], AbstractContextManager[Context]],
    command: str,
    fields: Mapping[str, Sequence[str]],
) -> Mapping[str, Sequence[str]]:
    """Return `fields` with one `text` in place of a draft and its fields. Raise `invalid`."""
    if command != "approve" or DRAFT_FIELD not in fields:
        return fields
    table = fields.get("table", [""])[0]
    with open_context(None) as context:
        require_table(context, table)
        with closing(context.create_child(table)) as child:
            task = find_task(child.space.refresh_view(), fields.get("result", [""])[0])
    try:
        draft = decode_json(fields[DRAFT_FIELD][0])
    except ValueError as error:
        message = "nothing was done, because the form is damaged"
        raise WaggleError("invalid", message, "Reload the page, and try again.") from error
    schema = task.body.schema or ""
    form = build_fields(schema, draft)
    answer = format_json(read_fields(form, fields))
    # `approve` would refuse it too, but its advice quotes the whole schema as JSON.
    if problem := _find_problem(answer, schema or "{}"):
        raise _explain_refusal(form, fields, problem)
    names = [name for name in fields if name != DRAFT_FIELD and not name.startswith(FIELD_PREFIX)]
    return {**{name: fields[name] for name in names}, "text": [answer]}


def _find_problem(answer: str, schema: str) -> str:
    try:
        answer_schemas.read_value(answer, schema)
    except ValueError as error:
        return str(error)
    return ""


def _explain_refusal(
    form: AnswerField, fields: Mapping[str, Sequence[str]], problem: str
) -> WaggleError:
    """Return the error for the first empty or miswritten field, or else for the `problem`."""
    if control := next(iter_missing_controls(form, fields), None):
        subject = "it" if control is form else sanitize_line(control.label, 60)
        message = f"your answer was not saved, because {subject} is empty"
        hint = "Fill it in." if control is form else f"Fill in {subject}."
        error = RefusedFieldError("invalid", message, hint)
        error.field = control.name
        return error
    for control, value in iter_typed_values(form, fields):
        if control.notation and _find_problem(format_json(value), control.notation.schema):
            typed = sanitize_line(fields[control.name][0], 60)
            subject = "it" if control is form else sanitize_line(control.label, 60)
            message = f"your answer was not saved, because {subject} cannot be “{typed}”"
            error = RefusedFieldError("invalid", message, f"Write {control.notation.description}.")
            error.field = control.name
            return error
    reason = sanitize_line(problem.removeprefix("$."), 300)
    message = f"your answer was not saved, because it breaks a rule of this table ({reason})"
    return WaggleError("invalid", message, "Correct it, and save again.")


def describe_saved_row(space: LocalSpace, task_id: str) -> str:
    """Return the confirmation for an answer to the row `task_id` of the table in `space`."""
    step = find_task(space.refresh_view(), task_id).body.step
    earlier = load_earlier_listings(space.store_dir).values()
    for listing in filter(None, [load_listing(space.store_dir), *earlier]):
        place = f" of {sanitize_line(listing.source)}" if earlier else ""
        for index, row in enumerate(listing.rows):
            if row.step == step:
                return f"Approved your answer to row {listing.get_shown_number(index):,}{place}."
    return "Approved your answer. The table's last run did not have that row."
