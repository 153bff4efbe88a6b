"""Diagnose Python programs, modules and plugins that are missing from the test environment."""

from __future__ import annotations

import os
import posixpath
import re
import shlex
from collections.abc import Sequence

from waggle.testrunner.ecosystems.base import Blocker, FinishedRun, MissingTarget, format_setup_hint
from waggle.testrunner.ecosystems.manifests import normalize_package_name
from waggle.testrunner.ecosystems.project_files import Project
from waggle.testrunner.ecosystems.python.packages import (
    build_setup_and_test_commands,
    find_declared_package,
)

_TEST_TOOLS = frozenset(
    ("pytest", "py.test", "tox", "nox", "nose", "nose2", "nosetests", "coverage", "hypothesis",
     "mock", "parameterized", "trial", "stestr", "green")
)  # fmt: skip


def _find_providing_package(project: Project, module: str) -> str | None:
    """Return the package that provides `module`, or None if it may be the project's own."""
    is_test_tool = module in _TEST_TOOLS or module.startswith("pytest_")
    return find_declared_package(project, module) or (
        normalize_package_name(module) if is_test_tool else None
    )


def _list_missing_modules(run: FinishedRun) -> list[str]:
    modules = re.findall(r"(?:NotFound|Import)Error: No module named '?([\w.]+)", run.text)
    modules += re.findall(r"No package metadata was found for ([\w.-]+)", run.text)
    return list(dict.fromkeys(modules))


def find_missing_command(run: FinishedRun) -> Blocker | None:
    """Return a blocker if a module that the command line itself names is missing."""
    module = re.search(r"^\S*python[\d.]*: No module named ([\w.]+)", run.text, re.MULTILINE)
    return _find_missing_module_blocker(run, [module[1]]) if module else None


def find_missing_packages(run: FinishedRun) -> Blocker | None:
    """Return a blocker if modules that third-party packages provide are missing."""
    return _find_third_party_module_blocker(run, _list_missing_modules(run))


def find_blocker(run: FinishedRun) -> Blocker | None:
    """Return a blocker for a pytest usage error or a module that cannot be imported."""
    return _find_pytest_usage_blocker(run) or _find_missing_module_blocker(
        run, _list_missing_modules(run)
    )


def suggest_program_install(run: FinishedRun, program: str) -> str | None:
    """Return the hint for a missing program that a Python environment would provide."""
    if "bin/python" in program:
        return _suggest_venv_setup(run)
    if installed := run.project.find_existing(f".venv/bin/{program}", f"venv/bin/{program}"):
        activate = posixpath.join(posixpath.dirname(installed), "activate")
        return (
            f"The project's virtual environment has it. Run `. {activate}` in the project's "
            "directory, and then run the same command again."
        )
    package = _find_providing_package(run.project, program)
    return _suggest_venv_setup(run, package) if package else None


def _suggest_venv_setup(run: FinishedRun, *packages: str) -> str:
    """Return the hint to create a virtual environment that includes `packages`."""
    setup, command = build_setup_and_test_commands(run.project, run.command, *packages)
    return format_setup_hint(setup, command if command != run.command else "")


def _find_missing_module_blocker(run: FinishedRun, missing: Sequence[str]) -> Blocker | None:
    """Report modules that need installing or building. The agents may have to write the others."""
    return _find_third_party_module_blocker(run, missing) or _find_project_import_blocker(
        run, missing
    )


def _find_third_party_module_blocker(run: FinishedRun, missing: Sequence[str]) -> Blocker | None:
    top_levels = dict.fromkeys(module_name.partition(".")[0] for module_name in missing)
    packages = {
        module_name: package
        for module_name in top_levels
        if (package := _find_providing_package(run.project, module_name))
    }
    if not packages:
        return None
    return Blocker(
        message=f"Python has no module {', '.join(packages)}",
        next_step=_suggest_venv_setup(run, *packages.values()),
    )


def _find_project_import_blocker(run: FinishedRun, missing: Sequence[str]) -> Blocker | None:
    """Return a blocker if one of the project's own modules exists but cannot be imported."""
    project = run.project
    module = next(
        (module_name for module_name in missing if _is_project_module(project, module_name)), None
    )
    if module is None:
        return None
    directory = _find_import_root(project, module)
    if directory is None or "PYTHONPATH" in run.command:
        next_step = _suggest_venv_setup(run)
    else:
        cd_prefix, cwd, tests = _LEADING_CD.findall(run.command)[0]
        path = shlex.quote(os.path.relpath(directory, cwd or "."))
        command = f"{cd_prefix}PYTHONPATH={path} {tests}"
        next_step = f"Add its directory to the import path: --test {shlex.quote(command)}"
    return Blocker(
        message=f"Python cannot find the project's own module {module}", next_step=next_step
    )


_LEADING_CD = re.compile(r"(?s)^(\(?cd ([^\s;&|)]+) && )?(.*)")


def _find_import_root(project: Project, module: str) -> str | None:
    """Return the directory from which `module` can be imported, or None if it does not exist."""
    for directory in (".", "src"):
        if project.find_existing(
            os.path.join(directory, module), os.path.join(directory, f"{module}.py")
        ):
            return directory
    suffixes = (f"/{module}.py", f"/{module}/__init__.py")
    directories = (
        name[: -len(suffix)]
        for name in project.files
        for suffix in suffixes
        if name.endswith(suffix)
    )
    return next(
        (root for root in directories if not project.find_existing(f"{root}/__init__.py")), None
    )


def _is_project_module(project: Project, module: str) -> bool:
    """Return whether a missing module exists in the project, or will once it is built.

    Generated and compiled modules are not in git, but the build configuration names them.
    """
    if "." not in module:
        return _find_import_root(project, module) is not None
    settings = "".join(map(project.read_text, ("pyproject.toml", "setup.py", "setup.cfg")))
    return re.search(rf"\b{re.escape(module.rpartition('.')[2])}\b", settings) is not None


def _find_pytest_usage_blocker(run: FinishedRun) -> Blocker | None:
    not_found = re.search(
        r"^ERROR: (?:file or directory not found|not found): (\S+)", run.text, re.MULTILINE
    )
    if not_found:
        exists = run.project.find_existing(not_found[1].partition("::")[0])
        return MissingTarget(
            message=f"{not_found[1]} is not in the commit that the work starts from",
            next_step="Commit it first." if exists else "Choose tests that exist with --test CMD.",
        )
    plugin = next(
        (name for name, pattern in _PLUGINS.items() if re.search(pattern, run.text)), None
    )
    if plugin is None:
        return None
    return Blocker(message=f"{plugin} is missing", next_step=_suggest_venv_setup(run, plugin))


_PLUGINS = {
    "pytest-cov": r"unrecognized arguments:.* --(?:no-)?cov|fixture 'cov' not found",
    "pytest-xdist": r"unrecognized arguments:.* (?:-n\b|--dist|--numprocesses)",
    "pytest-timeout": r"unrecognized arguments:.* --timeout",
    "pytest-asyncio": r"unrecognized arguments:.* --asyncio|'asyncio' not found in `markers`",
    "pytest-benchmark": r"unrecognized arguments:.* --benchmark|fixture 'benchmark' not found",
    "pytest-mock": r"fixture 'mocker' not found",
    "pytest-django": r"unrecognized arguments:.* --(?:ds|reuse-db|nomigrations)",
}
