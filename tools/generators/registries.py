"""Generates the command registry and the fold registry.

A command imports only its own module, and a view only the folds for which it has entries. Both are
looked up in tables that are derived from the declarations.
"""

from __future__ import annotations

import pkgutil
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

from waggle.core.log.view.view import Fold, hash_fold_schema
from waggle.interfaces.commands.operation import AnyOperation, Operation
from waggle.interfaces.commands.registry import OPERATIONS

SOURCE = Path(__file__).parents[2] / "src" / "waggle"
_REGISTRY_TEMPLATE = '''\
"""Written by `make generate` from the command declarations. Only the order may be changed by hand.

Maps commands to their modules and MCP tools to their commands, for lazy loading.
"""

OPERATIONS = {{
{operations}}}
TOOLS = {{
{tools}}}
LONG = {{{long}}}
"""Long-running tools. They run concurrently with other calls and can be cancelled."""
'''
_FOLDS_TEMPLATE = '''\
"""Written by `make generate` from the folds; do not edit.

Lists all folds that this version knows, with which a space is opened.

Most commands read an up-to-date view, or fold only one or two kinds of entries. A fold is therefore
imported only when an entry arrives whose kind starts with one of its prefixes. Its name, version
and schema hash are listed here, so that a view's version can be checked without importing it.
"""

from waggle.core.log.view.view import Fold, LazyFold

FOLDS: tuple[Fold, ...] = (
{folds})
'''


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
        tools="".join(f'    "{tool.name}": "{tool.operation}",\n' for tool in tools if tool),
        long=", ".join(
            f'"{tool.name}"'
            for tool in tools
            if tool and commands[tool.operation].progress_style != "nothing"
        ),
    )


def generate_fold_registry() -> str:
    """Return the source of the fold registry."""
    rows = []
    for module, name, value in _iter_module_members(
        "core.votes", "core.state", "agents.records", "workqueue.records"
    ):
        if name.endswith("_FOLD"):
            fold: Fold = value  # type: ignore[assignment]
            prefixes = " ".join(sorted({kind.KIND.partition(".")[0] for kind in fold.kinds}))
            version = f'{fold.version}, "{hash_fold_schema(fold)}"'
            arguments = f'"{fold.name}", {version}, "{prefixes}", "{module}:{name}"'
            rows.append(f"    LazyFold({arguments}),\n")
    return _FOLDS_TEMPLATE.format(folds="".join(rows))
