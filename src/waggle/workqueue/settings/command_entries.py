"""The entries of `tests` in `.waggle.toml`: commands, or tables that say more about one."""

from __future__ import annotations

import re
from typing import Annotated, Any

import msgspec
from msgspec import Meta, Struct

from waggle.base.utils.parsing import prepare_type
from waggle.core.state.task_entries import Line

GLOBS_MAX = 256
REPLACED_STEPS_MAX = 256
_UNSUPPORTED_GLOB = re.compile(r"^!|^/$|(?:^|/)\.\.?(?:/|$)|\{.*,")
"""Such a glob would match nothing, so that no candidate would run the command."""


class _SlowTestTable(Struct, frozen=True):
    run: Line
    replaces: Annotated[tuple[Line, ...], Meta(max_length=REPLACED_STEPS_MAX)] = ()
    reads_source: bool = True


class _TestTable(_SlowTestTable, frozen=True):
    paths: Annotated[tuple[Line, ...], Meta(min_length=1, max_length=GLOBS_MAX)] = ()


ENTRY_TYPES: dict[str, type[Struct]] = {"tests": _TestTable, "slow_tests": _SlowTestTable}


class _TestEntries(Struct, frozen=True):
    tests: tuple[Line | _TestTable, ...] = ()
    slow_tests: tuple[Line | _SlowTestTable, ...] = ()


def read_test_entries(document: object) -> dict[str, Any]:
    """Return the test commands in `document` as fields of `WorkPolicy`. Raise `ValidationError`."""
    entries = msgspec.convert(document, prepare_type(_TestEntries))
    tests = [_TestTable(entry) if isinstance(entry, str) else entry for entry in entries.tests]
    slow_tests = [
        _SlowTestTable(entry) if isinstance(entry, str) else entry for entry in entries.slow_tests
    ]
    _require_valid_paths(tests)
    replaced_steps: dict[str, list[str]] = {}
    reads_source: dict[str, bool] = {}
    for table in (*tests, *slow_tests):
        if table.replaces:
            replaced_steps.setdefault(table.run, []).extend(table.replaces)
        if not table.reads_source:
            reads_source[table.run] = False
    return {
        "tests": [table.run for table in tests],
        "tests.paths": {table.run: table.paths for table in tests if table.paths},
        "tests.replaces": replaced_steps,
        "tests.reads_source": reads_source,
        "slow_tests": [table.run for table in slow_tests],
    }


def _require_valid_paths(tables: list[_TestTable]) -> None:
    commands = [table.run for table in tables]
    for table in tables:
        if table.paths and commands.count(table.run) > 1:
            raise msgspec.ValidationError(f"tests: list {table.run!r} once, with all its paths")
        if glob := next(filter(_UNSUPPORTED_GLOB.search, table.paths), ""):
            raise msgspec.ValidationError(
                f"tests: write {glob!r} like web/**, from the root and without !, ./ or braces"
            )
