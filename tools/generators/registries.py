"""Generates the command registry, and the description of the folds and extensions.

A command imports only its own module, and a view only the folds for which it has entries. Both are
looked up in tables that are derived from the declarations.
"""

from __future__ import annotations

import json
import pkgutil
import textwrap
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Any, cast

from waggle.core.log.view.registry import Extension
from waggle.core.log.view.view import Fold, hash_fold_schema
from waggle.interfaces.commands.operation import AnyOperation, Operation
from waggle.interfaces.commands.registry import OPERATIONS

SOURCE = Path(__file__).parents[2] / "src" / "waggle"
_REGISTRY_TEMPLATE = '''\
"""Written by `make generate` from the command declarations. Only the order may be changed by hand.

Maps commands to their modules and summaries, and MCP tools to their commands, for lazy loading.
"""

OPERATIONS = {{
{operations}}}
SUMMARIES = {{
{summaries}}}
TOOLS = {{
{tools}}}
LONG = {{{long}}}
"""Long-running tools. They run concurrently with other calls and can be cancelled."""
'''
_FOLDS_TEMPLATE = '''\
"""Written by `make generate` from the packages' declarations; do not edit.

Describes all folds and extensions without importing them. See registry.py.
"""

FOLDS = (
{folds})
"""The name, version, schema hash, kinds and location of each fold."""
EXTENSIONS = (
{extensions})
"""The extension point, location and folds of each extension."""
'''
_STRING_CHARS_MAX = 86
_FOLD_PACKAGES = ("core.votes", "core.state", "agents.records", "workqueue.records")


def _iter_module_members(*packages: str) -> Iterator[tuple[str, str, object]]:
    """Yield (module, name, value) for every attribute of every module in `packages`."""
    for package in packages:
        for module_info in pkgutil.walk_packages(
            [str(SOURCE.joinpath(*package.split(".")))], f"waggle.{package}."
        ):
            for name, value in vars(import_module(module_info.name)).items():
                yield module_info.name.removeprefix("waggle."), name, value


def _order_commands(locations: dict[str, str]) -> list[str]:
    """Keep the existing order, and put each new command after the last one of its module."""
    order = [name for name in OPERATIONS if name in locations]
    for name, location in locations.items():
        if name not in order:
            module = location.partition(":")[0]
            positions = [
                position
                for position, item in enumerate(order, 1)
                if locations[item].startswith(f"{module}:")
            ]
            order.insert(positions[-1] if positions else len(order), name)
    return order


def generate_command_registry() -> str:
    """Return the source of the command registry."""
    commands: dict[str, AnyOperation] = {}
    locations = {}
    for module, name, value in _iter_module_members(
        "interfaces.commands", "interfaces.mcp", "interfaces.web"
    ):
        if isinstance(value, Operation) and value.function.__module__ == f"waggle.{module}":
            commands[value.name], locations[value.name] = value, f"{module}:{name}"
    order = _order_commands(locations)
    tools = [commands[name].tool for name in order]
    return _REGISTRY_TEMPLATE.format(
        operations="".join(f'    "{name}": "{locations[name]}",\n' for name in order),
        summaries="".join(f"    {name!r}: {commands[name].summary!r},\n" for name in order),
        tools="".join(f'    "{tool.name}": "{tool.operation}",\n' for tool in tools if tool),
        long=", ".join(
            f'"{tool.name}"'
            for tool in tools
            if tool and commands[tool.operation].progress_style != "nothing"
        ),
    )


def _list_folds() -> dict[str, Fold]:
    """Return every fold by its location. One that is imported elsewhere counts only once."""
    folds: dict[str, Fold] = {}
    for module, name, value in _iter_module_members(*_FOLD_PACKAGES):
        if name.endswith("_FOLD") and value not in folds.values():
            folds[f"{module}:{name}"] = cast("Fold", value)
    return folds


def _list_extensions() -> list[Extension[Any]]:
    """Return what the module `extensions` of each package declares."""
    extensions = []
    for path in sorted(SOURCE.glob("*/extensions.py")):
        extensions += import_module(f"waggle.{path.parent.name}.extensions").EXTENSIONS
    return extensions


def _format_row(*values: object) -> str:
    """Return a tuple's source, with long strings of words split so that each part fits a line."""
    cells = []
    for value in values:
        if isinstance(value, str) and len(value) > _STRING_CHARS_MAX:
            parts = textwrap.wrap(value, _STRING_CHARS_MAX, drop_whitespace=False)
            cells.append(f"({' '.join(map(repr, parts))})")
        else:
            cells.append(repr(value))
    return f"    ({', '.join(cells)}),\n"


def generate_declarations() -> str:
    """Return the source of the module that describes the folds and extensions."""
    folds = _list_folds()
    all_kinds = {kind for fold in folds.values() for kind in fold.kinds}
    fold_rows = []
    for location, fold in folds.items():
        kinds = sorted(kind.KIND for kind in all_kinds if issubclass(kind, fold.kinds))
        schema_hash = hash_fold_schema(fold)
        fold_rows.append(
            _format_row(fold.name, fold.version, schema_hash, " ".join(kinds), location)
        )
    extension_rows = []
    for extension in _list_extensions():
        module = extension.function.__module__.removeprefix("waggle.")
        location = f"{module}:{extension.function.__name__}"
        fold_names = " ".join(fold.name for fold in extension.folds)
        extension_rows.append(_format_row(extension.point.name, location, fold_names))
    return _FOLDS_TEMPLATE.format(folds="".join(fold_rows), extensions="".join(extension_rows))


def generate_fold_schemas() -> str:
    """Return the lines of each fold's schema as JSON, by the fold's name."""
    schemas = {fold.name: fold.schema.split("\n") for fold in _list_folds().values()}
    note = "Written by `make generate` from the folds; do not edit."
    return json.dumps({"note": note, "schemas": schemas}, indent=1) + "\n"
