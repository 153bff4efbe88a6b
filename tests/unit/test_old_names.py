"""The module names of earlier versions."""

from __future__ import annotations

import re
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest
from tests.support.source_tree import SOURCE

from waggle.old_names import NEW_NAMES, SPLIT_MODULES, find_new_name

ROOT = SOURCE.parents[1]
RELEASED_MODULES = (ROOT / "tests" / "released_modules.txt").read_text().split()
"""The modules of 0.7.1 to 0.22.0. The list is closed: later modules are internal, and may move."""

CHECKED_DIRECTORIES = ("src", "tests", "bench", "tools", "examples", "docs")
CHECKED_SUFFIXES = {".py", ".pyi", ".md", ".sh", ".toml", ".yaml", ".yml"}
FILES_ABOUT_OLD_NAMES = {
    "src/waggle/__init__.py",
    "src/waggle/old_names.py",
    "tests/unit/test_old_names.py",
}
DOTTED_NAME = re.compile(r"waggle(?<![\w./-]waggle)(?:\.\w+)+")
FROM_IMPORT = re.compile(r"from (waggle[\w.]*) import (?:\(([^)]*)\)|([\w, ]+))")
OTHER_NAMES = re.compile(r"waggle(?<!import waggle)(?<!from waggle)\.(?:git|log)\b(?!\.\w)")
"""The name of a logger, and that of a file."""


def is_module(name: str) -> bool:
    path = SOURCE.parent.joinpath(*name.split("."))
    return path.with_suffix(".py").exists() or (path / "__init__.py").exists()


def run_python(code: str, *arguments: str, cwd: Path | None = None) -> str:
    """Run `code` in a new process, because importing an old name adds attributes to packages."""
    argv = [sys.executable, "-W", "error", "-c", textwrap.dedent(code), *arguments]
    process = subprocess.run(argv, cwd=cwd, capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stderr
    return process.stdout


def find_old_names(text: str) -> set[str]:
    names = set(DOTTED_NAME.findall(OTHER_NAMES.sub("", text)))
    for package, in_parentheses, on_line in FROM_IMPORT.findall(text):
        for item in (in_parentheses or on_line).split(","):
            names.update(f"{package}.{name}" for name in item.split()[:1])
    return {name for name in names if find_new_name(name)}


def test_every_released_module_exists_or_has_a_new_name() -> None:
    assert len(RELEASED_MODULES) == 2040, "the list does not grow"
    assert [name for name in RELEASED_MODULES if not is_module(find_new_name(name) or name)] == []


def test_every_line_of_the_table_leads_to_a_module() -> None:
    assert [name for name in NEW_NAMES.values() if not is_module(f"waggle.{name}")] == []


def test_every_part_of_a_split_module_exists() -> None:
    names = [name for module, parts in SPLIT_MODULES.items() for name in (module, *parts)]
    assert [name for name in names if not is_module(f"waggle.{name}")] == []


def test_module_that_has_moved_twice_is_found() -> None:
    assert find_new_name("waggle.commands.task_stage") == "waggle.core.state.task_stage"


def test_old_name_of_a_split_module_has_the_names_of_its_parts() -> None:
    run_python("""
        from waggle.commands.goal_status import format_goals, list_goal_statuses
        from waggle.interfaces.commands import queue_summary

        assert format_goals.__module__ == "waggle.interfaces.commands.output.goal_text"
        assert list_goal_statuses.__module__ == "waggle.workqueue.goals.goal_status"
        assert queue_summary.Morning is queue_summary.QueueSummary
    """)


def test_no_old_name_hides_a_module() -> None:
    paths = [path.relative_to(SOURCE.parent).with_suffix("") for path in SOURCE.rglob("*.py")]
    names = [".".join(path.parts).removesuffix(".__init__") for path in paths]
    assert "waggle.base.errors" in names
    assert [name for name in names if find_new_name(name)] == []


@pytest.mark.parametrize(
    "text",
    [
        "import waggle.log",
        "from waggle.git import repo",
        "from waggle import shapes, errors as failures",
        "from waggle.agents import (\n    runs,\n    events,\n)",
        "from waggle.core.state import runs",
        'patch("waggle.log.entry.Entry")',
    ],
)
def test_old_name_is_noticed(text: str) -> None:
    assert find_old_names(text)


def test_our_own_code_uses_no_old_names() -> None:
    found = {}
    for directory in CHECKED_DIRECTORIES:
        for path in (ROOT / directory).rglob("*"):
            name = path.relative_to(ROOT).as_posix()
            if path.suffix in CHECKED_SUFFIXES and name not in FILES_ABOUT_OLD_NAMES:
                found[name] = find_old_names(path.read_text(errors="replace"))
    assert len(found) > 1000
    assert {name: old_names for name, old_names in found.items() if old_names} == {}


def test_nothing_is_imported_before_it_is_asked_for() -> None:
    output = run_python("""
        import sys, waggle
        print(*sorted(name for name in sys.modules if name.startswith("waggle")))
        waggle.errors.WaggleError
        print(*sorted(name for name in sys.modules if name.startswith("waggle")))
    """)
    assert output.splitlines() == [
        "waggle waggle.old_names",
        "waggle waggle.base waggle.base.errors waggle.errors waggle.old_names",
    ]


def test_every_form_of_import_gives_the_same_module() -> None:
    run_python("""
        import importlib, importlib.util, pickle
        from unittest import mock

        from waggle.state import remarks  # it has left a package that has moved
        from waggle.agents import events  # it has left a package that has not
        import waggle.utils.globs
        from waggle.errors import WaggleError

        assert remarks is importlib.import_module("waggle.agents.records.remarks")
        assert events is importlib.import_module("waggle.core.events")
        assert waggle.utils.globs is importlib.import_module("waggle.base.utils.globs")
        assert WaggleError is waggle.WaggleError
        assert WaggleError is pickle.loads(b"cwaggle.errors\\nWaggleError\\n.")
        with mock.patch("waggle.log.entry.Entry", None):
            assert waggle.Entry is None
        assert importlib.util.find_spec("waggle.utils.missing") is None
    """)


def test_directory_with_only_bytecode_does_not_hide_a_module(tmp_path: Path) -> None:
    """`git pull` leaves these behind, and Python takes them for namespace packages."""
    (tmp_path / "waggle" / "utils" / "__pycache__").mkdir(parents=True)
    for path in SOURCE.glob("*.py"):
        (tmp_path / "waggle" / path.name).symlink_to(path)
    (tmp_path / "waggle" / "base").symlink_to(SOURCE / "base")
    output = run_python("from waggle.utils import globs; print(globs.__file__)", cwd=tmp_path)
    assert output == f"{tmp_path.resolve()}/waggle/base/utils/globs.py\n"


@pytest.mark.slow
def test_every_released_module_is_imported_as_its_successor() -> None:
    moved = [name for name in RELEASED_MODULES if find_new_name(name)]
    code = """
        import sys
        from importlib import import_module
        from waggle.old_names import find_new_name

        for name in sys.argv[1:]:
            module, new_name = import_module(name), find_new_name(name)
            assert module is sys.modules[new_name], name
            assert module.__name__ == module.__spec__.name == new_name, name
            assert module.__package__ == module.__spec__.parent, name
    """
    run_python(code, *moved)


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", ["waggle.broker.server", "waggle.cli.effect_runner", "waggle.sandbox.scratch_dir"]
)
def test_module_runs_under_its_old_name_as_under_its_new_one(name: str) -> None:
    def start(module: str) -> tuple[int, str, list[str]]:
        argv = [sys.executable, "-P", "-m", module]
        process = subprocess.run(argv, input="", capture_output=True, text=True, check=False)
        return process.returncode, process.stdout[:30], process.stderr.splitlines()[-1:]

    # Without its input, each one fails in a way of its own.
    outcome = start(name)
    assert outcome == start(find_new_name(name))
    assert outcome != (0, "", [])
