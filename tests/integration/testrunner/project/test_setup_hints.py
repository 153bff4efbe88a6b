"""A project's dependencies are read from its files and turned into a suitable `--setup`."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.testrunner.sample_projects import write_project

from waggle.testrunner.discovery.detect import suggest_build_options
from waggle.testrunner.ecosystems import ECOSYSTEMS
from waggle.testrunner.ecosystems.node import NODE
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.python.packages import (
    build_setup_and_test_commands,
    find_declared_package,
)

PYTEST = "python -m pytest"
VENV_PIP_INSTALL = "python3 -m venv .venv && .venv/bin/python -m pip install"

SETUPS: dict[str, tuple[dict[str, str], str, str]] = {
    # name: files, test command, expected setup command
    "an extra for tests": (
        {"pyproject.toml": '[project]\n[project.optional-dependencies]\ntest = ["pytest"]\n'},
        PYTEST,
        f"{VENV_PIP_INSTALL} -e .[test]",
    ),
    "an extra of setup.cfg": (
        {"setup.py": "", "setup.cfg": "[options.extras_require]\ntesting =\n  pytest\n"},
        PYTEST,
        f"{VENV_PIP_INSTALL} -e .[testing]",
    ),
    "a dependency group": (
        {"pyproject.toml": '[project]\n[dependency-groups]\ndev = ["pytest"]\n'},
        PYTEST,
        f"{VENV_PIP_INSTALL} --upgrade pip && .venv/bin/python -m pip install -e . --group dev",
    ),
    "an extra that duplicates a group": (
        {
            "pyproject.toml": '[project]\n[project.optional-dependencies]\ntest = ["pytest"]\n'
            '[dependency-groups]\ndev = ["pytest"]\n'
        },
        PYTEST,
        f"{VENV_PIP_INSTALL} -e .[test]",
    ),
    "a requirements file": (
        {"requirements.txt": "flask\n", "requirements-dev.txt": "pytest\n"},
        PYTEST,
        f"{VENV_PIP_INSTALL} -r requirements-dev.txt -r requirements.txt",
    ),
    "a requirements file of a package": (
        {"setup.py": "", "requirements.txt": "-e .\npytest\n"},
        PYTEST,
        f"{VENV_PIP_INSTALL} -e . -r requirements.txt",
    ),
    "an environment of its own": (
        {"requirements.txt": "flask\n", "env/bin/python": ""},
        "env/bin/python -m pytest",
        "env/bin/python -m pip install -r requirements.txt",
    ),
    "uv": ({"uv.lock": ""}, PYTEST, "uv sync --all-extras --all-groups"),
    "npm": ({"package.json": "{}"}, "npm test", "npm install"),
    "npm, locked": ({"package.json": "{}", "package-lock.json": ""}, "npm test", "npm ci"),
    "yarn 1": (
        {"package.json": "{}", "yarn.lock": "# yarn lockfile v1\n"},
        "yarn test",
        "yarn install --frozen-lockfile",
    ),
    "yarn 4": (
        {"package.json": "{}", "yarn.lock": "__metadata:\n"},
        "yarn test",
        "yarn install --immutable",
    ),
    "cargo": ({"Cargo.toml": ""}, "cargo test --offline", "cargo fetch"),
    "go": ({"go.mod": ""}, "go test ./...", "go mod download"),
    "bundler": ({"Gemfile": ""}, "rake test", "bundle install"),
    "composer": ({"composer.json": "{}"}, "phpunit", "composer install"),
    "maven": ({"pom.xml": ""}, "mvn -o test", "mvn -B test -Dmaven.test.failure.ignore"),
    "nothing to be set up": ({"Makefile": "test:\n"}, "make test", ""),
}


@pytest.mark.parametrize("name", SETUPS)
def test_setup_command_matches_the_project_files(name: str, tmp_path: Path) -> None:
    files, command, expected = SETUPS[name]
    project = Project(write_project(tmp_path, files), {})
    if "python" not in command:
        assert [
            setup_command
            for ecosystem in ECOSYSTEMS
            if (setup_command := ecosystem.find_setup_command(project))
        ] == [expected][: bool(expected)]
        return
    setup, test = build_setup_and_test_commands(project, command)
    assert setup == expected
    assert test == command.replace("python", ".venv/bin/python" if command == PYTEST else "python")


@pytest.mark.parametrize(
    ("command", "prepared"),
    [
        ("PYTHONPATH=src python3.12 -m pytest -q", "PYTHONPATH=src .venv/bin/python -m pytest -q"),
        ("pytest -q", ".venv/bin/python -m pytest -q"),
        ("make test", 'PATH="$PWD/.venv/bin:$PATH" make test'),
        (".venv/bin/python a.py", ".venv/bin/python a.py"),
    ],
)
def test_command_is_adapted_to_the_new_environment(
    command: str, prepared: str, tmp_path: Path
) -> None:
    assert build_setup_and_test_commands(Project(str(tmp_path), {}), command)[1] == prepared


def test_missing_package_manager_is_run_with_npx(tmp_path: Path) -> None:
    root = write_project(tmp_path, {"package.json": "{}", "pnpm-lock.yaml": ""})
    setup_command = NODE.find_setup_command(Project(root, {"PATH": "/nowhere"}))
    assert setup_command == "npx -y pnpm install --frozen-lockfile"


def test_new_environment_includes_an_undeclared_pytest(tmp_path: Path) -> None:
    project = Project(write_project(tmp_path, {"requirements.txt": "flask\n"}), {})
    assert (
        build_setup_and_test_commands(project, PYTEST, "flask")[0]
        == f"{VENV_PIP_INSTALL} -r requirements.txt flask pytest"
    )


def test_nothing_is_installed_without_declared_dependencies(tmp_path: Path) -> None:
    command = "env/bin/python -m unittest"
    bare = Project(write_project(tmp_path, {"a.py": ""}), {})
    assert build_setup_and_test_commands(bare, command)[0] == "python3 -m venv .venv"
    project = Project(write_project(tmp_path, {"env/bin/python": ""}), {})
    assert build_setup_and_test_commands(project, command) == ("", command)


def test_pip_is_used_if_uv_is_missing(tmp_path: Path) -> None:
    text = '[project]\n[dependency-groups]\ntest = ["pytest"]\n'
    root = write_project(tmp_path, {"pyproject.toml": text, "uv.lock": ""})
    setup, _ = build_setup_and_test_commands(Project(root, {"PATH": "/nowhere"}), PYTEST)
    assert setup.endswith("-m pip install -e . --group test")


def test_uv_environment_is_installed_with_uv_pip(tmp_path: Path) -> None:
    files = {".venv/bin/python": "", ".venv/pyvenv.cfg": "uv = 0.9\n", "requirements.txt": "x\n"}
    setup, _ = build_setup_and_test_commands(Project(write_project(tmp_path, files), {}), PYTEST)
    assert setup == "uv pip install --python .venv/bin/python -r requirements.txt"


def test_extension_modules_are_rebuilt_for_each_candidate(tmp_path: Path) -> None:
    """Otherwise tests import the user's last build, and a fix to the source would not pass."""
    files = {
        "setup.py": "setup(ext_modules=[Extension('calc', ['calc.c'])])\n",
        "pyproject.toml": '[build-system]\nrequires = ["setuptools>=77"]\n',
    }
    project = Project(write_project(tmp_path, files), {})
    venv_command = f".venv/bin/{PYTEST}"
    assert suggest_build_options(project, venv_command) == (
        "--setup '.venv/bin/python -m pip install \"setuptools>=77\"' --test '.venv/bin/python "
        f"-m pip install --no-build-isolation --no-deps -e . && {venv_command}'"
    )
    # This is a shared environment, which tests must not change.
    assert not suggest_build_options(project, PYTEST)
    (tmp_path / "setup.py").write_text("setup()\n")
    assert not suggest_build_options(Project(str(tmp_path), {}), venv_command)


DECLARATIONS = {
    "pyproject.toml": '[project]\ndependencies = ["PyYAML>=6"]\n',
    "requirements.txt": "# for all\nPyYAML==6.0\n",
    "requirements-dev.txt": "-r requirements.txt\npyyaml\n",
    "setup.cfg": "[options]\ninstall_requires =\n    pyyaml>=6\n",
    "setup.py": "from setuptools import setup\nsetup(install_requires=['pyyaml'])\n",
    "tox.ini": "[testenv]\ndeps =\n    pytest\n    py311: pyyaml\n",
    "Pipfile": '[packages]\npyyaml = "*"\n',
}


@pytest.mark.parametrize("file", DECLARATIONS)
def test_module_is_mapped_to_its_declared_package(file: str, tmp_path: Path) -> None:
    project = Project(write_project(tmp_path, {file: DECLARATIONS[file]}), {})
    assert find_declared_package(project, "yaml") == "pyyaml"
    assert find_declared_package(project, "shiny") is None


def test_package_name_may_have_a_py_suffix(tmp_path: Path) -> None:
    project = Project(write_project(tmp_path, {"requirements.txt": "markdown-it-py\n"}), {})
    assert find_declared_package(project, "markdown_it") == "markdown-it-py"


def test_project_metadata_is_not_mistaken_for_dependencies(tmp_path: Path) -> None:
    text = '[project]\nname = "shiny"\ndescription = "shiny"\nkeywords = ["shiny"]\n'
    project = Project(write_project(tmp_path, {"pyproject.toml": text}), {})
    assert find_declared_package(project, "shiny") is None
