"""Turns the form of a table's row into the arguments of `approve`, and words its result."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, closing

from waggle.agents.tables.listing import load_listing
from waggle.base.errors import WaggleError
from waggle.base.utils.text import sanitize_line
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import find_task
from waggle.core.votes import answer_schemas
from waggle.core.votes.json_values import decode_json, format_json
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.table_lookup import require_table
from waggle.interfaces.web.table_fields import FIELD_PREFIX, build_fields, read_fields

DRAFT_FIELD = "draft"
"""The answer, as JSON, with which the page has filled the fields of a correction."""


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
    answer = format_json(read_fields(build_fields(schema, draft), fields))
    _require_fit(answer, schema)
    names = [name for name in fields if name != DRAFT_FIELD and not name.startswith(FIELD_PREFIX)]
    return {**{name: fields[name] for name in names}, "text": [answer]}


def _require_fit(answer: str, schema: str) -> None:
    """Raise `invalid` before `approve` would, whose advice quotes the whole schema as JSON."""
    try:
        answer_schemas.read_value(answer, schema or "{}")
    except ValueError as error:
        reason = sanitize_line(str(error), 300)
        message = f"your answer was not saved, because a field does not fit ({reason})"
        raise WaggleError("invalid", message, "Correct that field, and save again.") from error


def describe_saved_row(space: LocalSpace, task_id: str) -> str:
    """Return the confirmation for an answer to the row `task_id` of the table in `space`."""
    step = find_task(space.refresh_view(), task_id).body.step
    if listing := load_listing(space.store_dir):
        for index, row in enumerate(listing.rows):
            if row.step == step:
                return f"Approved your answer to row {listing.get_shown_number(index):,}."
    return "Approved your answer. The table's last run did not have that row."
