"""A process of a version from before the modules moved, whose files the real wheel replaces."""

from __future__ import annotations

import ast
import os
import shutil
import signal
import subprocess
import sys
import textwrap
import zipfile
from pathlib import Path

import pytest
from tests.support.source_tree import SOURCE
from tools.old_paths import SCRIPTS

from waggle.core.state.facts import FACT_FOLD
from waggle.old_names import NEW_NAMES, find_new_name
from waggle.old_processes import LOADABLE_MODULES

ROOT = SOURCE.parents[1]
COPIED_MODULES = ("errors", "log", "utils", "view")
"""The old version consists of these under their old names, some empty packages, and a registry."""
EMPTY_PACKAGES = ("", "agents", "agents/runs", "broker", "commands", "state")
OLD_REGISTRY = f"""
from types import SimpleNamespace as Fold
FOLDS = (
    Fold(_import_path="state.facts:FACT_FOLD", version={FACT_FOLD.version}),
    Fold(_import_path="state.members:MEMBER_FOLD", version=0),
)
"""
LOAD_OLD_VERSION = """
import waggle.agents.runs, waggle.broker, waggle.commands, waggle.utils
import waggle.errors, waggle.state.registry, waggle.view.view
"""
UPGRADE = "import os; os.replace('site/next', 'site/waggle')"


@pytest.fixture(scope="module")
def new_package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("wheel")
    argv = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(directory)]
    subprocess.run(argv, cwd=ROOT, check=True, capture_output=True)
    (wheel,) = directory.glob("*.whl")
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(directory)
    return directory / "waggle"


@pytest.fixture(scope="module")
def old_package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("old")
    for package in EMPTY_PACKAGES:
        (directory / package).mkdir(exist_ok=True)
        (directory / package / "__init__.py").touch()
    (directory / "state" / "registry.py").write_text(OLD_REGISTRY)
    for name in COPIED_MODULES:
        source = SOURCE.joinpath(*NEW_NAMES[name].split("."))
        if source.is_dir():
            shutil.copytree(source, directory / name, ignore=shutil.ignore_patterns("__pycache__"))
        else:
            shutil.copy(source.with_suffix(".py"), directory / f"{name}.py")
    for path in directory.rglob("*.py"):
        text = path.read_text()
        for name in COPIED_MODULES:
            text = text.replace(f"waggle.{NEW_NAMES[name]}", f"waggle.{name}")
        path.write_text(text)
    return directory


@pytest.fixture
def run_across_upgrade(tmp_path: Path, old_package: Path, new_package: Path):
    """Return a function that runs code in a process whose version was replaced after its start."""
    site = tmp_path / "site"
    site.mkdir()
    (site / "waggle").symlink_to(old_package)
    (site / "next").symlink_to(new_package)

    def run(code: str, *arguments: str, before: str = LOAD_OLD_VERSION):
        program = "\n".join((before, UPGRADE, textwrap.dedent(code)))
        return subprocess.run(
            [sys.executable, "-c", program, *arguments],
            cwd=tmp_path,
            env={**os.environ, "PYTHONPATH": str(site)},
            capture_output=True,
            text=True,
            check=False,
        )

    return run


def test_unchanged_fold_is_loaded_and_uses_the_old_classes(run_across_upgrade) -> None:
    process = run_across_upgrade("""
        from waggle.state import facts
        from waggle.utils.memory import release_free_memory
        assert facts.WaggleError is waggle.errors.WaggleError
        assert facts.Tables is waggle.view.view.Tables
        print(facts.FACT_FOLD.name)
    """)
    assert process.stdout == "facts\n", process.stderr


def test_function_that_old_modules_lack_stops_the_process_only_if_called(
    run_across_upgrade,
) -> None:
    process = run_across_upgrade("""
        del waggle.view.view.encode_json_array
        import waggle.state.facts
        from waggle.core.state import registers
        print("loaded")
        registers.encode_json_array([])
    """)
    assert process.stdout == "loaded\n", process.stderr
    assert "cannot load encode_json_array" in process.stderr


@pytest.mark.parametrize(
    ("code", "needed"),
    [
        ("import waggle.commands.context", "waggle.commands.context"),
        ("import waggle.ledger.requests", "waggle.ledger"),
        ("import waggle.state.members", "waggle.state.members"),  # its version has changed
        ("import waggle.agents.runs.endpoint_calls", "a module"),
        (
            "import waggle.state.facts, waggle.agents.runs.endpoint_calls",
            "waggle.agents.runs.endpoint_calls",
        ),
        ("del waggle.view.view.Tables; import waggle.state.facts", "waggle.state.facts"),
        (
            "import waggle.state.facts; waggle.view.view._is_error_caused_by_entry(TypeError())",
            "a fold",
        ),
    ],
)
def test_process_is_told_to_restart_if_it_needs_anything_else(
    run_across_upgrade, code: str, needed: str
) -> None:
    *_, error, next_step = run_across_upgrade(code).stderr.splitlines()
    # The class is the old one, which the old code catches.
    assert error.startswith("waggle.errors.EnvironmentError: waggle was upgraded")
    assert error.endswith(f"cannot load {needed}")
    assert next_step.startswith("Restart it")


def test_worker_is_stopped_even_if_it_swallows_the_error(run_across_upgrade) -> None:
    code = """
        try:
            import waggle.commands.context
        except Exception:
            pass
    """
    assert run_across_upgrade(code, "bin/waggle", "work").returncode == -signal.SIGTERM


def test_program_that_has_only_imported_waggle_gets_the_new_version(run_across_upgrade) -> None:
    code = "from waggle.errors import WaggleError; print(WaggleError.__module__)"
    process = run_across_upgrade(code, before="import waggle")
    assert (process.stdout, process.stderr) == ("waggle.base.errors\n", "")


def test_broker_serves_its_first_call_with_the_new_version(run_across_upgrade) -> None:
    process = run_across_upgrade("""
        from waggle.broker.permissions import BrokerDispatcher, SandboxedAgent, create_space_handle
        from waggle.errors import WaggleError
        print(WaggleError.__module__)
    """)
    assert (process.stdout, process.stderr) == ("waggle.base.errors\n", "")


def test_wheel_has_a_file_for_each_released_module(new_package: Path) -> None:
    released = (ROOT / "tests" / "released_modules.txt").read_text().split()
    assert set(released) >= LOADABLE_MODULES
    for name in released:
        path = new_package.parent.joinpath(*name.split("."))
        assert path.with_suffix(".py").exists() or (path / "__init__.py").exists()
    assert (new_package / "mcp" / "schema_cache.json").exists()


def test_scripts_at_old_paths_are_complete_copies(new_package: Path) -> None:
    for script in SCRIPTS:
        new_name = find_new_name("waggle." + script.removesuffix(".py").replace("/", "."))
        source = SOURCE.parent.joinpath(*new_name.split(".")).with_suffix(".py")
        assert (new_package / script).read_bytes() == source.read_bytes()


NAMES_THAT_OLD_PROCESSES_HAVE = {
    "Answer", "AttachedCommits", "Body", "CONTENT_DIR", "Candidate", "Check", "Comparison",
    "Connector", "Entry", "FINDINGS_MAX", "Id", "LEASE_S", "LeaseSeconds", "Name", "PendingLine",
    "RegisterWrite", "Registers", "Rejection", "Row", "Ruling", "SearchIndex", "SecretFinding",
    "ShortText", "Tables", "Value", "VerdictRecord", "Vote", "WaggleError",
    # These come from modules that 0.7.1 lacks, which it therefore loads from the wheel too.
    "BallotRequest", "JudgeAnnouncement", "ViewSnapshot",
}  # fmt: skip


def test_modules_that_old_workers_load_import_only_what_those_have() -> None:
    """A new class or constant from a module that they have already loaded would stop them."""
    folds = {"waggle.ranking.question_records", "waggle.state.facts", "waggle.state.members"}
    for old_name in LOADABLE_MODULES | folds:
        path = SOURCE.parent.joinpath(*find_new_name(old_name).split(".")).with_suffix(".py")
        imported = {
            alias.name
            for node in ast.parse(path.read_bytes()).body
            if isinstance(node, ast.ImportFrom) and node.module.startswith("waggle.")
            for alias in node.names
            if alias.name[0].isupper()
        }
        assert imported <= NAMES_THAT_OLD_PROCESSES_HAVE, old_name
