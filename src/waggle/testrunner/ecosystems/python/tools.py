"""Python's test runners, linters and task runners."""

from __future__ import annotations

from waggle.testrunner.ecosystems.check_tools import (
    AuxiliaryTool,
    CheckTool,
    Linter,
    RunnerTool,
    build_check_mode_pattern,
)
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.python.detect import collects_directory


def _build_keys(name: str) -> dict[str, str]:
    """Return the sections that the tool `name` has in the shared settings files."""
    section = rf"(?:tool:)?{name}\b.*"
    return {"pyproject.toml": rf"tool\.{name}\b.*", "setup.cfg": section, "tox.ini": section}


def _make_linter(name: str, *files: str, command: str = "") -> Linter:
    return Linter(name, files, _build_keys(name), command=command)


def _is_importable(project: Project, _command: str, directory: str) -> bool:
    return collects_directory(project, directory, with_pytest=False)


def _is_collected(project: Project, _command: str, directory: str) -> bool:
    return collects_directory(project, directory, with_pytest=True)


_PYTEST_FILES = ("pytest.ini", ".pytest.ini", "pytest.toml", ".pytest.toml")
_UNITTEST_RUNNERS = (
    RunnerTool("unittest", reaches=_is_importable),
    RunnerTool(
        "nose2?|nosetests",
        ("unittest.cfg", "nose2.cfg", ".noserc"),
        {"setup.cfg": "nosetests.*"},
        reaches=_is_importable,
    ),
    RunnerTool(
        r"(?:manage\.py|django(?:-admin)?) test|runtests\.py", reports="", reaches=_is_importable
    ),
)
_STARTUP_FILES = (
    "sitecustomize*", "usercustomize*", "sitecustomize/**", "usercustomize/**", "*.pth",
    "*.dist-info/**", "*.egg-info/entry_points.txt", "*.py[co]",
)  # fmt: skip
_TOX_FILES = ("tox.ini", "tox.toml")
TOOLS = (
    CheckTool(
        r"python[\d.]*|py\.?test|tox|nox|nose(?:2|tests)|coverage|hatch|trial",
        _STARTUP_FILES,
        can_be_shadowed=True,
    ),
    RunnerTool(
        r"py\.?test|hatch test",
        ("conftest.py", *_PYTEST_FILES),
        {
            "pyproject.toml": r"tool\.pytest\b.*|.*\.pytest11\b.*",
            "setup.cfg": r"tool:pytest\b.*|.*\.pytest11\b.*",
            "tox.ini": r"pytest\b.*",
        },
        local=(*_PYTEST_FILES, "pyproject.toml", "setup.cfg", "tox.ini"),
        stops_early=r"py\.?test\b(?!.*--maxfail=0).* (?:-[qvs]*x[qvs]*|--exitfirst|--maxfail\S*)"
        r"(?!\S)",
        includes=_UNITTEST_RUNNERS,
        reaches=_is_collected,
    ),
    *_UNITTEST_RUNNERS,
    CheckTool("hatch", ("hatch.toml",), {"pyproject.toml": r"tool\.hatch\.envs\b.*"}),
    CheckTool("pdm", keys={"pyproject.toml": r"tool\.pdm\.scripts\b.*"}),
    CheckTool("poe|task", keys={"pyproject.toml": r"tool\.(?:poe|taskipy)\b.*"}),
    CheckTool("inv(?:oke)?", task_files=("tasks.py",)),
    CheckTool("doit", task_files=("dodo.py",)),
    AuxiliaryTool(
        "tox",
        _TOX_FILES,
        {"pyproject.toml": r"tool\.tox\b.*", "setup.cfg": r"(?:tox:|testenv).*"},
        task_files=_TOX_FILES,
        reports="tox",
    ),
    AuxiliaryTool("nox", ("noxfile.py",), task_files=("noxfile.py",), reports="nox"),
    AuxiliaryTool("coverage|cov", (".coveragerc",), _build_keys("coverage")),
    AuxiliaryTool("bumpversion", (".bumpversion.*",), _build_keys("bumpversion")),
    AuxiliaryTool("towncrier", keys=_build_keys("towncrier")),
    AuxiliaryTool("mkdocs", ("mkdocs.yml", "mkdocs.yaml")),
    AuxiliaryTool("sphinx", ("docs/conf.py", "doc/conf.py", "docs/make.bat")),
    _make_linter(
        "ruff", "ruff.toml", ".ruff.toml", command="ruff(?! format(?!.*--(?:check|diff)))"
    ),
    _make_linter("flake8", ".flake8"),
    _make_linter("mypy", "mypy.ini", ".mypy.ini"),
    _make_linter("pylint", ".pylintrc", "pylintrc"),
    _make_linter("(?:based)?pyright", "pyrightconfig.json"),
    _make_linter("isort", ".isort.cfg", command=build_check_mode_pattern("isort")),
    _make_linter("black", command=build_check_mode_pattern("black")),
    _make_linter("codespell", ".codespellrc"),
    _make_linter("ty", command="ty check"),
    *map(_make_linter, ("pycodestyle", "pydocstyle", "bandit", "pyrefly")),
    Linter(r"manage\.py check|makemigrations(?=.*--check)"),
)
