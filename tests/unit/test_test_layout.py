"""Tests share code only through tests/support, and the core's tests need only the core."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
CORE_TEST_DIRECTORIES = (
    "tests/unit/base",
    "tests/unit/core",
    "tests/property/core",
    "tests/integration/core",
)
PRODUCT_MODULE = re.compile(r"waggle\.(isolation|testrunner|agents|workqueue|forge|shapes)\b")
"""The packages that the core works without, and `waggle.shapes`, which has their types."""
UNSHARED_MODULE = re.compile(r"\btests\.(?:unit|property|integration|e2e)\b[\w.]*")
"""A test module or a directory's conftest.py. Being a pattern, it also matches inside scripts."""


def list_modules(*directories: str) -> list[Path]:
    paths = [path for directory in directories for path in (ROOT / directory).rglob("*.py")]
    assert paths, directories
    return sorted(path for path in paths if "node_modules" not in path.parts)


def is_presence_check(condition: ast.expr) -> bool:
    return isinstance(condition, ast.Call) and ast.unparse(condition.func) == "is_package_present"


def iter_imported_names(statements: Iterable[ast.AST]) -> Iterator[str]:
    """Yield the dotted names that `statements` import, except behind a check for a package."""
    for node in statements:
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield node.module or ""
            # `from package import name` may import a module.
            yield from (f"{node.module}.{alias.name}" for alias in node.names)
        elif isinstance(node, ast.If) and is_presence_check(node.test):
            yield from iter_imported_names(node.orelse)
        elif not isinstance(node, ast.expr):
            yield from iter_imported_names(ast.iter_child_nodes(node))


@cache
def read_imported_names(path: Path) -> frozenset[str]:
    return frozenset(iter_imported_names(ast.parse(path.read_bytes()).body))


def find_product_imports(root: Path, starts: Iterable[Path]) -> list[str]:
    """Return the chains of imports, through the helpers in `root`, from `starts` to the product."""
    chains = {path: str(path.relative_to(root)) for path in starts}
    pending = list(chains)
    found = []
    while pending:
        path = pending.pop()
        for name in sorted(read_imported_names(path)):
            chain = f"{chains[path]} -> {name}"
            helper = root / f"{name.replace('.', '/')}.py"
            if PRODUCT_MODULE.match(name):
                found.append(chain)
            elif helper not in chains and helper.is_file():
                chains[helper] = chain
                pending.append(helper)
    return found


def test_nothing_imports_a_test_module() -> None:
    found = []
    for path in list_modules("tests", "bench", "tools"):
        names = UNSHARED_MODULE.findall(path.read_text(encoding="utf-8"))
        found.extend(f"{path.relative_to(ROOT)}: {name}" for name in names)
    assert found == [], "move what they share to tests/support"


def test_core_tests_import_nothing_of_the_product() -> None:
    starts = [ROOT / "tests/conftest.py", *list_modules(*CORE_TEST_DIRECTORIES)]
    assert find_product_imports(ROOT, starts) == [], "move the test to its package's directory"


@pytest.mark.parametrize(
    ("helper_source", "is_found"),
    [
        ("import waggle.agents.runs", True),
        ("from waggle import shapes", True),
        ("def run():\n    from waggle.forge import driver", True),
        ("if IS_SOAK:\n    import waggle.agents", True),
        ("if is_package_present('agents'):\n    import waggle.agents", False),
        ("import waggle.core.votes", False),
    ],
)
def test_import_through_a_helper_is_found(
    tmp_path: Path, helper_source: str, *, is_found: bool
) -> None:
    (tmp_path / "support").mkdir()
    (tmp_path / "support/helper.py").write_text(helper_source)
    start = tmp_path / "start.py"
    start.write_text("from support import helper")
    assert bool(find_product_imports(tmp_path, [start])) == is_found
