"""Checks the project's coding conventions on the source itself."""

from __future__ import annotations

import ast
import re
import statistics
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from tests.support.source_tree import SOURCE, list_nodes_by_module

import waggle
from waggle.base.errors import ERROR_KINDS

MODULES = sorted(SOURCE.rglob("*.py"))
FUNCTION_LINES_MAX = 70
FUNCTION_LINES_90TH_MAX = 40

Function = ast.FunctionDef | ast.AsyncFunctionDef


def get_relative_name(path: Path) -> str:
    return path.relative_to(SOURCE).as_posix()


def iter_nodes() -> Iterator[tuple[Path, ast.AST]]:
    return ((path, node) for path, nodes in list_nodes_by_module().items() for node in nodes)


def iter_functions() -> Iterator[tuple[str, Function]]:
    for path, node in iter_nodes():
        if isinstance(node, Function):
            yield f"{get_relative_name(path)}:{node.name}", node


def count_lines(node: Function) -> int:
    return (node.end_lineno or node.lineno) - node.lineno + 1


# --- sizes -------------------------------------------------------------------------------------


def test_no_function_is_longer_than_70_lines_and_most_are_below_40() -> None:
    lengths = {name: count_lines(node) for name, node in iter_functions()}
    assert {name: size for name, size in lengths.items() if size > FUNCTION_LINES_MAX} == {}
    assert statistics.quantiles(lengths.values(), n=10)[-1] <= FUNCTION_LINES_90TH_MAX


def test_no_source_module_is_named_like_a_test() -> None:
    # Test runners, editors and coverage tools recognize tests by their file names.
    assert [get_relative_name(path) for path in SOURCE.rglob("test_*.py")] == []


def test_each_package_docstring_lists_its_modules() -> None:
    for index in sorted(SOURCE.glob("*/**/__init__.py")):
        if index.parent != SOURCE / "interfaces/commands":  # it lists subpackages instead
            mentioned = set(re.findall(r"\w+", index.read_text("utf-8")))
            modules = {path.stem for path in index.parent.glob("*.py")}
            assert modules - mentioned <= {"__init__", "__main__"}, get_relative_name(index)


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
    for node in list_nodes_by_module()[path]:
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
            if function in {"make_note", "make_warning", "make_error"}:
                yield f"{get_relative_name(path)}:{node.lineno}", join_string_literals(node)


def test_no_next_step_destroys_anything() -> None:
    steps = list(iter_next_steps())
    assert len(steps) > 40
    assert any("doctor" in location for location, _ in steps)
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


INTERFACES = tuple(
    f"interfaces/{name}"
    for name in ("api/", "broker/", "cli/", "mcp/", "web/", "commands/cancellable.py", "system.py")
)


def list_modules_below_interfaces() -> list[Path]:
    return [path for path in MODULES if not get_relative_name(path).startswith(INTERFACES)]


def find_nondeterministic_calls(path: Path) -> Iterator[str]:
    """Yield every reference to a clock or to randomness, whether or not it is called there.

    `secrets` may also name a waggle module, so the import decides.
    """
    for node in list_nodes_by_module()[path]:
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


# --- external programs -------------------------------------------------------------------------

UNPORTABLE_PROGRAMS = {
    "awk", "chmod", "cp", "date", "df", "diff", "du", "find", "grep", "ln", "ls", "mktemp", "mv",
    "ps", "readlink", "realpath", "rm", "rsync", "sed", "sort", "stat", "tar", "timeout", "xargs",
}  # fmt: skip
"""Programs whose options differ between GNU and BSD."""


def iter_command_lines() -> Iterator[tuple[str, str]]:
    """Yield (location, program) for every list that starts with a program and an option.

    Arguments for git are tuples, so `git grep` is not among them.
    """
    for path, node in iter_nodes():
        if isinstance(node, ast.List) and len(node.elts) > 1:
            program, argument = node.elts[:2]
            is_option = isinstance(argument, ast.Starred) or ast.unparse(argument).startswith("'-")
            if isinstance(program, ast.Constant) and is_option:
                name = str(program.value).rpartition("/")[2]
                yield f"{get_relative_name(path)}:{node.lineno}", name


def test_no_program_is_run_whose_options_differ_between_systems() -> None:
    commands = list(iter_command_lines())
    assert "git" in {program for _, program in commands}
    assert [command for command in commands if command[1] in UNPORTABLE_PROGRAMS] == []


# --- imports -----------------------------------------------------------------------------------


def test_small_commands_import_no_unused_library() -> None:
    code = (
        "import sys, waggle.interfaces.cli.main\n"
        "from waggle.interfaces.commands.operation import load_command\n"
        "for name in ('beat', 'vote', 'status', 'task list', 'task add', 'prime'):\n"
        "    load_command(name)\n"
        "heavy = {'pygit2', 'cryptography', 'rich', 'psutil', 'asyncio', 'xml', 'mcp'}\n"
        "heavy |= {'waggle.testrunner', 'waggle.isolation.worktree', 'shlex'}\n"
        "print(*heavy & {*sys.modules})"
    )
    process = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )
    assert process.stdout.split() == []


def test_reading_a_fact_does_not_load_the_import_format() -> None:
    code = "import sys, waggle.interfaces.commands.facts.facts; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert "waggle.core.state.fact_lines" not in loaded


def test_parsing_loads_only_the_named_command() -> None:
    code = (
        "import sys\n"
        "from waggle.interfaces.cli.click_app import parse_with_click\n"
        "parse_with_click(['task', 'list'])\n"
        "print(*sys.modules)"
    )
    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert "waggle.interfaces.commands.tasks.listing" in loaded
    assert "waggle.interfaces.commands.tasks.claims" not in loaded
    assert "waggle.interfaces.commands.results.vote" not in loaded


def test_public_names_in_all_exist() -> None:
    assert sorted(set(waggle.__all__)) == sorted(waggle.__all__)
    assert [name for name in waggle.__all__ if not hasattr(waggle, name)] == []


# --- SQL tables --------------------------------------------------------------------------------

CREATED_TABLE = re.compile(r"CREATE (?:VIRTUAL )?TABLE (?:IF NOT EXISTS )?(\w+)")
QUERIED_TABLE = re.compile(r"\b(?:FROM|INTO|JOIN|UPDATE)\s+(?:main\.|temp\.)?(\w+)")
REGISTERS = re.compile(r'Registers\(\s*"(\w+)"')
TASK_QUERY_MODULES = (
    "core/state/fields.py",
    "core/state/task_lists.py",
    "core/state/duplicate_titles.py",
)
"""Queries on the tables of state/tasks.py that have their own modules because of their length."""


def join_code_strings(path: Path) -> str:
    """Return the string literals of a module, without its docstrings."""
    nodes = list_nodes_by_module()[path]
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    return "\n".join(
        str(node.value)
        for node in nodes
        if isinstance(node, ast.Constant) and node not in docstrings
    )


def test_modules_query_only_their_own_tables() -> None:
    strings = {get_relative_name(path): join_code_strings(path) for path in MODULES}
    owned = {name: set(CREATED_TABLE.findall(text)) for name, text in strings.items()}
    registers = REGISTERS.findall("".join(path.read_text("utf-8") for path in MODULES))
    owned["core/state/registers.py"] = {
        f"{name}{suffix}" for name in registers for suffix in ("", "_register", "_awaited")
    }
    for name in TASK_QUERY_MODULES:
        owned[name] |= owned["core/state/tasks.py"]
    owned["agents/records/rival_runs.py"] |= owned["agents/records/runs.py"]  # also for its length
    owned["core/votes/changes.py"] |= owned["core/votes/candidates.py"]  # likewise
    tables = set().union(*owned.values())
    assert len(tables) > 20
    foreign = {
        name: set(QUERIED_TABLE.findall(text)) & tables - owned[name]
        for name, text in strings.items()
    }
    assert {name: queried for name, queried in foreign.items() if queried} == {}
