"""Checks the source for import cycles and ambiguous class names."""

from __future__ import annotations

import ast
import graphlib
import pickle
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from importlib.util import resolve_name
from pathlib import Path

import pytest
from tests.support.source_tree import SOURCE, list_nodes_by_module

from waggle import shapes
from waggle.interfaces.registry import REGISTRY

FORGE_DRIVERS = "waggle.forge.drivers."
"""Their response types are named as in each forge's API."""


@cache
def parse_modules() -> dict[str, list[ast.AST]]:
    """Return the nodes of every module by its name. A package is called `package.__init__`."""
    return {
        ".".join(path.relative_to(SOURCE.parent).with_suffix("").parts): nodes
        for path, nodes in list_nodes_by_module().items()
    }


def iter_imported_modules(module: str) -> Iterator[str]:
    """Yield the waggle modules that `module` imports, even in a function or only for types."""
    modules = parse_modules()
    for node in modules[module]:
        if isinstance(node, ast.Import | ast.ImportFrom):
            for alias in node.names:
                names = [alias.name]
                if isinstance(node, ast.ImportFrom):
                    relative = "." * node.level + (node.module or "")
                    parent = resolve_name(relative, module.rpartition(".")[0])
                    names = [f"{parent}.{alias.name}", parent]
                options = [option for name in names for option in (name, f"{name}.__init__")]
                yield from [option for option in options if option in modules][:1]


def test_imports_have_no_cycles() -> None:
    graph = {module: set(iter_imported_modules(module)) for module in parse_modules()}
    assert "waggle.interfaces.commands.context" in graph["waggle.interfaces.commands.operation"]
    graphlib.TopologicalSorter(graph).prepare()  # raises CycleError, which names the modules


def test_class_names_are_unique() -> None:
    classes = set[str]()
    modules_by_name = defaultdict[str, set[str]](set)
    for module, (tree, *_) in parse_modules().items():
        for node in [] if module.startswith(FORGE_DRIVERS) else ast.iter_child_nodes(tree):
            match node:
                case ast.ClassDef(name=name):
                    classes.add(name)
                    modules_by_name[name].add(module)
                case ast.Assign(targets=[ast.Name(id=name)]):  # such as a type alias
                    modules_by_name[name].add(module)
    assert len(classes) > 500
    assert {name: modules_by_name[name] for name in classes if len(modules_by_name[name]) > 1} == {}


@pytest.mark.parametrize("name", ["Morning", "Obeyed", "LetGo", "Beaten", "PageClosed", "Hear"])
def test_renamed_type_is_imported_and_unpickled_by_its_released_name(name: str) -> None:
    kind = getattr(shapes, name)
    assert kind.__name__ != name
    assert getattr(shapes, kind.__name__) is kind
    assert pickle.loads(f"c{kind.__module__}\n{name}\n.".encode()) is kind  # noqa: S301 - a literal


def test_result_types_are_unpickled_from_their_released_modules() -> None:
    released = (Path(__file__).parents[1] / "result_modules.txt").read_text().splitlines()
    assert released
    for module, *names in map(str.split, released):
        for name in names:
            assert pickle.loads(f"c{module}\n{name}\n.".encode()) is getattr(shapes, name)  # noqa: S301 - our file


def test_only_the_view_works_out_whom_a_device_trusts() -> None:
    users = {
        module
        for module, nodes in parse_modules().items()
        for node in nodes
        if "read_trusted_ranges" in (getattr(node, "id", None), getattr(node, "attr", None))
    }
    assert users == {"waggle.core.log.view.snapshot", "waggle.core.log.view.copies"}


def test_the_core_names_no_kind_of_the_packages_above_it() -> None:
    product_kinds = {
        kind.KIND
        for fold in REGISTRY
        for kind in fold.kinds
        if not kind.__module__.startswith("waggle.core.")
    }
    assert {"run.plan", "forge.task", "result.landed"} <= product_kinds
    named = [
        (module, node.value)
        for module, nodes in parse_modules().items()
        if module.startswith(("waggle.base.", "waggle.core."))
        for node in nodes
        if isinstance(node, ast.Constant) and node.value in product_kinds
    ]
    assert named == []
