"""Checks the project's coding conventions on the source itself."""

from __future__ import annotations

import ast
import re
import statistics
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest
from tools.gauge import foreign_queries

from waggle.errors import ERROR_KINDS

ROOT = Path(__file__).resolve().parents[2]
SOURCE = ROOT / "src" / "waggle"
MODULES = sorted(SOURCE.rglob("*.py"))
MODULE_LINES_MAX = 600
FUNCTION_LINES_MAX = 70
FUNCTION_LINES_90TH_MAX = 40

Function = ast.FunctionDef | ast.AsyncFunctionDef


def get_relative_name(path: Path) -> str:
    return path.relative_to(SOURCE).as_posix()


@cache
def parse_module(path: Path) -> ast.Module:
    return ast.parse(path.read_text(encoding="utf-8"))


def iter_nodes() -> Iterator[tuple[Path, ast.AST]]:
    for path in MODULES:
        for node in ast.walk(parse_module(path)):
            yield path, node


def iter_functions() -> Iterator[tuple[str, Function]]:
    for path, node in iter_nodes():
        if isinstance(node, Function):
            yield f"{get_relative_name(path)}:{node.name}", node


def count_lines(node: Function) -> int:
    return (node.end_lineno or node.lineno) - node.lineno + 1


# --- sizes -------------------------------------------------------------------------------------


def test_no_module_is_longer_than_600_lines() -> None:
    sizes = {
        get_relative_name(path): path.read_text(encoding="utf-8").count("\n") for path in MODULES
    }
    print(f"median module: {statistics.median(sizes.values())} lines of {len(sizes)} modules")  # noqa: T201
    assert {name: size for name, size in sizes.items() if size > MODULE_LINES_MAX} == {}


def test_no_function_is_longer_than_70_lines_and_most_are_below_40() -> None:
    lengths = {name: count_lines(node) for name, node in iter_functions()}
    assert {name: size for name, size in lengths.items() if size > FUNCTION_LINES_MAX} == {}
    assert statistics.quantiles(lengths.values(), n=10)[-1] <= FUNCTION_LINES_90TH_MAX


def test_each_package_docstring_lists_its_modules() -> None:
    for package in sorted(SOURCE.iterdir()):
        index = package / "__init__.py"
        if index.exists() and package.name != "ops":  # It lists subpackages instead.
            mentioned = set(re.findall(r"\w+", index.read_text("utf-8")))
            assert {path.stem for path in package.glob("*.py")} - mentioned <= {"__init__"}, (
                package.name
            )


# --- names -------------------------------------------------------------------------------------


def test_glossary_names_existing_classes() -> None:
    page = (ROOT / "docs" / "ARCHITECTURE.md").read_text(encoding="utf-8")
    glossary = page.partition("\n## Words\n")[2].partition("\n## ")[0]
    class_names = re.findall(r"\| `(\w+)` \|$", glossary, re.MULTILINE)
    assert len(class_names) > 30
    assert {*class_names} - {
        node.name for _, node in iter_nodes() if isinstance(node, ast.ClassDef)
    } == set()


# --- errors ------------------------------------------------------------------------------------


def is_silent(statement: ast.stmt) -> bool:
    """Return whether a statement in an exception handler ignores the error."""
    if isinstance(statement, ast.Pass | ast.Continue | ast.Break):
        return True
    if isinstance(statement, ast.Return):
        return statement.value is None or isinstance(statement.value, ast.Constant)
    return isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)


def find_swallowed_exceptions(path: Path) -> Iterator[str]:
    """Yield handlers that catch everything, or that ignore an error without a comment."""
    rows = path.read_text(encoding="utf-8").splitlines()
    for node in ast.walk(parse_module(path)):
        if isinstance(node, ast.ExceptHandler):
            lines = rows[node.lineno - 1 : node.end_lineno]
            if node.type is None:
                yield f"{get_relative_name(path)}:{node.lineno}: catches everything"
            elif all(map(is_silent, node.body)) and not any("#" in line for line in lines):
                caught = ast.unparse(node.type)
                if not (caught in EXPECTED and isinstance(node.body[0], ast.Return)):
                    yield (
                        f"{get_relative_name(path)}:{node.lineno}: {caught} is swallowed without "
                        "a reason"
                    )
        if isinstance(node, ast.With) and any("suppress(" in ast.unparse(i) for i in node.items):
            nearby = rows[node.lineno - 2 : node.body[0].lineno]
            if not any("#" in row for row in nearby):
                yield f"{get_relative_name(path)}:{node.lineno}: suppressed without a reason"


EXPECTED = {
    "FileNotFoundError",
    "(FileNotFoundError, IsADirectoryError, NotADirectoryError)",
    "MissingObjectError",
}
"""Exceptions that mean "not there", for which returning None or False needs no comment."""


def test_no_exception_is_swallowed() -> None:
    assert [problem for path in MODULES for problem in find_swallowed_exceptions(path)] == []


def iter_raised_codes() -> Iterator[tuple[str, str]]:
    """Yield (location, code) for every error that is created with a literal code."""
    for path, node in iter_nodes():
        if isinstance(node, ast.Call) and ast.unparse(node.func).endswith("WaggleError"):
            first = node.args[0] if node.args else None
            if isinstance(first, ast.Constant):
                yield f"{get_relative_name(path)}:{node.lineno}", str(first.value)


def test_every_error_code_is_in_the_table() -> None:
    raised = list(iter_raised_codes())
    assert len(raised) > 30
    assert [location for location, code in raised if code not in ERROR_KINDS] == []


DESTRUCTIVE = re.compile(
    r"\brm\b|\bdel\b|--hard|\bclean -|--force|push -f|\bbranch -D|\bupdate-ref -d|gc --prune"
    r"|reflog expire|\bstash (?:drop|clear)|checkout -f|--delete|\bmkfs|\bdd if"
)


def join_string_literals(node: ast.AST) -> str:
    """Return all string literals within an expression."""
    return " ".join(
        part.value
        for part in ast.walk(node)
        if isinstance(part, ast.Constant) and isinstance(part.value, str)
    )


def iter_next_steps() -> Iterator[tuple[str, str]]:
    """Yield (location, text) for the next step of every error and diagnosis."""
    for path, node in iter_nodes():
        if isinstance(node, ast.Call):
            function = ast.unparse(node.func)
            if function.endswith("Error") and len(node.args) >= 3:
                yield f"{get_relative_name(path)}:{node.lineno}", join_string_literals(node.args[2])
            if path.stem == "checkup" and function in {"note", "warning", "error"}:
                yield f"{get_relative_name(path)}:{node.lineno}", join_string_literals(node)


def test_no_next_step_destroys_anything() -> None:
    steps = list(iter_next_steps())
    assert len(steps) > 40
    assert [(location, text) for location, text in steps if DESTRUCTIVE.search(text)] == []


# --- time and randomness -----------------------------------------------------------------------

WALL_CLOCK = {
    "time.time", "time.time_ns", "time.localtime", "time.gmtime", "time.ctime", "datetime.now",
    "datetime.utcnow", "datetime.today", "datetime.datetime.now", "datetime.datetime.utcnow",
    "date.today",
}  # fmt: skip
MONOTONIC = {"time.monotonic", "time.monotonic_ns", "time.perf_counter", "time.perf_counter_ns"}
RANDOM = {"os.urandom", "os.getrandom", "uuid.uuid1", "uuid.uuid4", "uuid4", "urandom"}
FROM_TIME = {"time", "time_ns", "monotonic", "monotonic_ns", "perf_counter", "perf_counter_ns"}


def list_modules_below_interfaces() -> list[Path]:
    return [path for path in MODULES if not get_relative_name(path).startswith("faces/")]


def find_nondeterministic_calls(path: Path) -> Iterator[str]:
    """Yield every reference to a clock or to randomness, whether or not it is called there.

    `secrets` may also name a waggle module, so the import decides.
    """
    for node in ast.walk(parse_module(path)):
        if isinstance(node, ast.Attribute):
            text = ast.unparse(node)
            if text in WALL_CLOCK | MONOTONIC | RANDOM:
                yield text
        elif isinstance(node, ast.Import):
            yield from {alias.name for alias in node.names} & {"random", "secrets"}
        elif isinstance(node, ast.ImportFrom):
            names = {alias.name for alias in node.names}
            if node.module in {"random", "secrets", "uuid"}:
                yield f"from {node.module} import"
            elif node.module == "time" and names & FROM_TIME:
                yield f"time.{min(names & FROM_TIME)}"


def test_only_interfaces_use_clocks_or_randomness() -> None:
    calls_by_module = {
        get_relative_name(path): set(find_nondeterministic_calls(path))
        for path in list_modules_below_interfaces()
    }
    assert {name: calls for name, calls in calls_by_module.items() if calls} == {}


# --- imports -----------------------------------------------------------------------------------


def test_import_contracts_cover_every_package() -> None:
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    contracts = settings["tool"]["importlinter"]["contracts"]
    layers = [layer for item in contracts if item["type"] == "layers" for layer in item["layers"]]
    layered = {part.strip() for layer in layers for part in layer.split("|")}
    packages = {f"waggle.{path.parent.name}" for path in SOURCE.glob("*/__init__.py")}
    assert packages | {"waggle.space"} == layered
    pure = next(item for item in contracts if item["type"] == "forbidden")
    assert {"waggle.log", "waggle.utils.ids", "waggle.utils.clock"} <= set(pure["source_modules"])


HEAVY = (
    "msgspec", "pygit2", "cryptography", "click", "rich", "dataclasses", "subprocess", "pathlib",
    "typing", "asyncio", "psutil", "inspect",
)  # fmt: skip


def test_fast_vote_imports_nothing_heavy() -> None:
    code = (
        "import sys\n"
        "before = set(sys.modules)\n"
        "import waggle.__main__, waggle.cli.fast_vote\n"
        f"heavy = [name for name in {HEAVY!r} if name in sys.modules and name not in before]\n"
        "print(*heavy)"
    )
    process = subprocess.run(
        [sys.executable, "-S", "-c", code],
        env={"PYTHONPATH": str(ROOT / "src")}, capture_output=True, text=True, check=True,
    )  # fmt: skip
    assert process.stdout.split() == []


def test_small_commands_import_no_unused_library() -> None:
    code = (
        "import sys, waggle.cli.main\n"
        "from waggle.commands.operation import load_command as find\n"
        "for name in ('beat', 'vote', 'status', 'task list', 'task add', 'prime'): find(name)\n"
        "heavy = {'pygit2', 'cryptography', 'rich', 'psutil', 'asyncio', 'xml', 'mcp'}\n"
        "heavy |= {'waggle.testrunner', 'waggle.worktree', 'hashlib', 'shlex'}\n"
        "print(*heavy & {*sys.modules})"
    )
    process = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )
    assert process.stdout.split() == []


def test_modules_query_only_their_own_tables() -> None:
    assert foreign_queries() == {}


def test_public_names_in_all_exist() -> None:
    import waggle

    if not hasattr(waggle, "__all__"):
        pytest.skip("the package lists nothing yet")
    assert sorted(set(waggle.__all__)) == sorted(waggle.__all__)
    assert [name for name in waggle.__all__ if not hasattr(waggle, name)] == []
