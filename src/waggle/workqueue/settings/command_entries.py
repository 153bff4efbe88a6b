"""The entries of `tests` in `.waggle.toml`: commands, or tables with a command and its paths."""

from __future__ import annotations

import re
from typing import Annotated

import msgspec
from msgspec import Meta, Struct

from waggle.base.utils.parsing import prepare_type
from waggle.core.state.task_entries import Line

GLOBS_MAX = 256
_UNSUPPORTED_GLOB = re.compile(r"^!|^/$|(?:^|/)\.\.?(?:/|$)|\{.*,")
"""Such a glob would match nothing, so that no candidate would run the command."""


class _TestTable(Struct, frozen=True, forbid_unknown_fields=True):
    run: Line
    paths: Annotated[tuple[Line, ...], Meta(min_length=1, max_length=GLOBS_MAX)] = ()


class _TestEntries(Struct, frozen=True):
    tests: tuple[Line | _TestTable, ...] = ()


def read_test_entries(document: object) -> tuple[list[str], dict[str, tuple[str, ...]]]:
    """Return the test commands in `document`, and their paths. Raise `ValidationError`."""
    entries = msgspec.convert(document, prepare_type(_TestEntries)).tests
    tables = [_TestTable(entry) if isinstance(entry, str) else entry for entry in entries]
    commands = [table.run for table in tables]
    for table in tables:
        if table.paths and commands.count(table.run) > 1:
            raise msgspec.ValidationError(f"tests: list {table.run!r} once, with all its paths")
        if glob := next(filter(_UNSUPPORTED_GLOB.search, table.paths), ""):
            raise msgspec.ValidationError(
                f"tests: write {glob!r} like web/**, from the root and without !, ./ or braces"
            )
    return commands, {table.run: table.paths for table in tables if table.paths}
