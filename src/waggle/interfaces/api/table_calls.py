"""Turns the arguments of `decide_rows` into the run of a table, and gives its rows their type."""

from __future__ import annotations

import os
import warnings
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing
from typing import Any, cast

from msgspec.structs import replace

from waggle.agents.steps.step_request import StepRequest
from waggle.agents.steps.value_types import ValueType
from waggle.agents.tables.table_result import DecidedRow, DecidedTable
from waggle.base.errors import WaggleError
from waggle.core.events import Event
from waggle.core.votes import json_values
from waggle.interfaces.api.contexts import create_context
from waggle.interfaces.api.methods import build_request
from waggle.interfaces.commands.context import DEFAULT_SPACE
from waggle.interfaces.commands.race.options import RACE_SCHEMA, RaceRequest
from waggle.interfaces.commands.race.table import TableFiles, TableJob

_ANSWERED_STATUSES = frozenset({"decided", "approved", "known", "open"})


def convert_paths(
    rows: object, out: str | os.PathLike[str] | None, share: str | None
) -> TableFiles:
    """Return these arguments of `decide_rows`. Raise `usage` if `rows` are not rows."""
    if isinstance(rows, os.PathLike):
        rows = os.fspath(rows)
    if isinstance(rows, Mapping) or not isinstance(rows, Iterable):
        raise WaggleError(
            "usage",
            f"a value of type {type(rows).__name__} is not supported as rows, so nothing was asked",
            "Pass the path of a file, an iterable of mappings, or a data frame that is not lazy.",
        )
    return TableFiles(
        rows=rows,
        out=None if out is None else os.fspath(out),
        share=share,
        format_labels_option=lambda source: f"labels_from={source!r}",
    )


def convert_label_sources(given: object) -> list[str]:
    """Return `labels_from` as an option. Raise `usage` unless it has only paths and names."""
    if given is None:
        return []
    is_several = isinstance(given, Sequence) and not isinstance(given, str | bytes)
    names = []
    for source in cast("Sequence[object]", given) if is_several else [given]:
        if not isinstance(source, str | os.PathLike):
            raise WaggleError(
                "usage",
                f"labels cannot be taken from a {type(source).__name__}, so nothing was asked",
                "Pass the path of an edited output, the name of a table, or a list of those.",
            )
        names.append(os.fspath(source))
    return names


def prepare_job(
    path: str,
    step: StepRequest,
    files: TableFiles,
    options: Mapping[str, Any],
    listen: Callable[[Event], None],
) -> TableJob:
    """Return the run of `step` on `files` in the repository at `path`, with a race's `options`."""

    def forward_event(event: Event) -> None:
        if event.event == "warning" and event.message:  # the logger is silent by default
            warnings.warn(event.message, stacklevel=1)
        listen(event)

    request = cast("RaceRequest", build_request(RACE_SCHEMA, [], dict(options)))
    with closing(create_context(path, DEFAULT_SPACE, listen=forward_event)) as context:
        return TableJob(context, step, files, request)


def convert_rows(table: DecidedTable, value_type: ValueType) -> DecidedTable:
    """Return `table` with values as `decide` returns them."""
    if not value_type.schema:
        return table
    return replace(table, rows=tuple(_convert_row(row, value_type) for row in table.rows))


def _convert_row(row: DecidedRow, value_type: ValueType) -> DecidedRow:
    if row.status not in _ANSWERED_STATUSES:
        return row
    try:
        return replace(row, value=value_type.convert(json_values.encode_json(row.value)))
    except ValueError as error:
        # A known cell can hold one field of a record, and a person's answer need only fit the
        # schema. Neither may cost the caller the other rows.
        problem = (
            f"This row has no value, because its answer does not have the requested type: {error}."
        )
        return replace(row, value=None, problem=problem)
