"""Detect the command that runs a project's Python tests, based on what is installed.

A command that works on this machine is preferred to the canonical one: an existing virtual
environment is as good as the tool that created it.
"""

from __future__ import annotations

import glob
import json
import os
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence

from waggle.base.utils.files import list_dir_if_present
from waggle.base.utils.parsing import get_nested
from waggle.base.utils.process import run_process, try_run_process
from waggle.base.utils.user_dirs import get_home_dir
from waggle.testrunner.ecosystems.base import TestCommand, format_first_path_and_count
from waggle.testrunner.ecosystems.project_files import (
    AUXILIARY_DIR,
    SOURCES_MAX,
    Project,
    list_parent_dirs,
)

PROBE_TIMEOUT_S = 20.0
_PYTHON_TEST = re.compile(r"(?:^|/)(?:test[^/]*|[^/]*_test|tests)\.py$")
_DJANGO = "DJANGO_SETTINGS_MODULE"
_PYTEST_FILES = ("pytest.toml", ".pytest.toml", "pytest.ini", ".pytest.ini")
_PYTEST_SECTION = re.compile(r"(?ms)^[ \t]*\[(?:tool[:.])?pytest\b.*?(?=^\[|\Z)")
_DEPENDENCY_FILE = re.compile(
    r"pyproject\.toml|setup\.(?:py|cfg)|tox\.ini|Pipfile|[\w-]*requirements[\w/-]*\.(?:txt|in)"
)
_VENVS = (".venv", "venv", "env")
_PACKAGE_MARKERS = ("pyproject.toml", "setup.py", "requirements.txt", ".venv", *_PYTEST_FILES)
_DJANGO_IN_PYTEST = re.compile(rf"{_DJANGO}|--ds\b|settings\.configure\(")
_RUNS_DJANGO = re.compile(r"\bdjango(?:-admin)?\W+test\b")
_DJANGO_SETTINGS_OPTION = re.compile(rf"(?:--settings|{_DJANGO})[\"', :=]+([\w.]+)")
_MANAGED_VENV_GLOBS = (
    ".cache/pypoetry/virtualenvs/*", ".local/share/virtualenvs/*",
    ".local/share/hatch/env/virtual/*/*/*", "Library/Caches/pypoetry/virtualenvs/*",
    "Library/Application Support/hatch/env/virtual/*/*/*",
)  # fmt: skip
"""Where Poetry, Pipenv and Hatch keep virtual environments, relative to the home directory."""
_PROBE = """
import sys
sys.path[:] = [path for path in sys.path if path]  # the working directory does not count
import importlib.util, json
found = {}
for name in sys.argv[1:]:
    try:
        spec = importlib.util.find_spec(name)
    except (ImportError, ValueError):
        spec = None
    if spec is not None:
        found[name] = spec.origin or next(iter(spec.submodule_search_locations or []), "")
print(json.dumps(found))
"""
_TEST_CASE = re.compile(
    r"^\s*(?:async )?def test|^class \w*Test|\b(?:unittest|pytest)\b", re.MULTILINE
)
"""Matches what a runner would collect from a test file."""
_NEEDS_PYTEST = re.compile(r"(?m)^(?:\s*(?:import|from) pytest\b|(?:async )?def test)").search
"""Matches tests that unittest cannot run."""
SCRIPTS_MAX = 5


def find_test_command(project: Project) -> TestCommand | None:
    """Return the test command, or None if the project has no Python tests."""
    settings = _read_pytest_settings(project)
    tests = [name for name in project.files if _PYTHON_TEST.search(name)]
    if not tests and "python_files" in settings:
        tests = [name for name in project.files if name.endswith(".py")]
    has_own_setup = settings or project.find_existing(*_VENVS, "manage.py")
    if not tests or (not has_own_setup and _are_all_in_subprojects(project, tests)):
        return None
    pythons = list_interpreters(project)
    texts = list(map(project.read_text, tests[:SOURCES_MAX]))
    django_command = _find_django_command(project, pythons[0], tests)
    if django_command and not _tests_django_with_pytest(project, settings, texts):
        return django_command
    if not settings and not any(map(_TEST_CASE.search, texts)):
        return _build_script_test_command(pythons[0], tests)
    packages = _list_src_packages(project)
    needs_pytest = settings or django_command or any(map(_NEEDS_PYTEST, texts))
    # Without pytest, use the first interpreter: it has the tests' imports, and unittest.
    eligible = pythons if needs_pytest else pythons[:1]
    probed = (
        (python, _locate_modules(project, python, ("pytest", *packages))) for python in eligible
    )
    python, installed = next((entry for entry in probed if "pytest" in entry[1]), (pythons[0], {}))
    stops_early = re.search(r"""[\s"'=](?:-[qvs]*x[qvs]*|--exitfirst|--maxfail)\b""", settings)
    runner = "pytest --maxfail=0" if stops_early else "pytest"
    has_pytest = bool(installed)
    if not has_pytest:
        if not needs_pytest:
            runner = f"unittest{_build_discovery_options(project, tests)}"
        elif managed := _find_env_manager_test_command(project):
            return managed
        installed = _locate_modules(project, python, packages)
    location = f" in {os.path.dirname(os.path.dirname(python))}" if os.sep in python else ""
    prefix = _build_pythonpath_prefix(project, installed, packages)
    module = re.search(rf"""{_DJANGO}["'],\s*["']([\w.]+)""", project.read_text("manage.py"))
    if module and not _DJANGO_IN_PYTEST.search(settings + project.read_text("conftest.py")):
        prefix += f"{_DJANGO}={module[1]} "
    return TestCommand(
        command=f"{prefix}{python} -m {runner}",
        reason=f"{format_first_path_and_count(tests)}, using {runner.partition(' ')[0]}{location}",
        combinable=has_pytest or not needs_pytest,
    )


def _read_pytest_settings(project: Project) -> str:
    """Return the text that configures pytest, or "" if the project does not declare it."""
    if name := project.find_existing(*_PYTEST_FILES):  # even an empty one counts
        return f"# {name}\n{project.read_text(name)}"
    texts = map(project.read_text, ("pyproject.toml", "tox.ini", "setup.cfg"))
    return "\n".join(section for text in texts for section in _PYTEST_SECTION.findall(text))


def _tests_django_with_pytest(project: Project, settings: str, test_texts: list[str]) -> bool:
    """Return whether a Django project declares pytest. Django's runner skips test functions."""
    dependencies = (name for name in project.files if _DEPENDENCY_FILE.fullmatch(name))
    return bool(
        _DJANGO_IN_PYTEST.search(settings + project.read_text("conftest.py"))
        or any(re.search("pytest[-_]django", project.read_text(name)) for name in dependencies)
        or (settings and any(map(_NEEDS_PYTEST, test_texts)))
    )


def _are_all_in_subprojects(project: Project, tests: list[str]) -> bool:
    """Return whether all `tests` belong to projects further down, which are detected separately."""
    subprojects = {
        directory
        for directory in set().union(*map(list_parent_dirs, tests))
        if not AUXILIARY_DIR.search(directory)
        and project.enter(directory).find_existing(*_PACKAGE_MARKERS)
        and not project.find_existing(f"{directory}/__init__.py")
    }
    return all(subprojects & list_parent_dirs(name) for name in tests)


def collects_directory(project: Project, directory: str, *, with_pytest: bool) -> bool:
    """Return whether pytest, or else unittest, runs the tests in a subdirectory of `project`."""
    inner = project.enter(directory)
    if inner.find_existing("__init__.py"):
        return True
    paths = re.search(r"(?ms)^testpaths *=(.*?)(?:^\w|\Z)", _read_pytest_settings(project))
    roots = re.findall(r"[\w./*-]+", paths[1]) if paths else ["."]
    is_named = any(
        root.split("/")[0] in {".", "*", directory.split("/", maxsplit=1)[0]} for root in roots
    )
    return with_pytest and is_named and not inner.find_existing(*_VENVS)


def find_venv_program(project: Project, program: str) -> str | None:
    """Return the path of `program` in the virtual environment of `project` or of an ancestor."""
    paths = (f"{directory}/bin/{program}" for directory in _list_usual_venvs(project))
    return project.find_existing(*paths) if program else None


def _list_usual_venvs(project: Project) -> list[str]:
    return [f"{'../' * up}{name}" for up in range(len(project.ancestors) + 1) for name in _VENVS]


def _find_django_command(project: Project, python: str, tests: list[str]) -> TestCommand | None:
    """Return Django's test command. A reusable app has a test project or test settings."""
    for name in project.files:
        directory, basename = os.path.split(name)
        if (
            basename == "manage.py"
            and os.sep not in directory
            and _DJANGO in project.read_text(name)
        ):
            command, reason = f"{python} manage.py test", f"{name}, Django's test runner"
            if directory:
                if 2 * sum(test.startswith(f"{directory}/") for test in tests) < len(tests):
                    continue  # an example project; the app's own tests are elsewhere
                python = os.path.relpath(python, directory) if os.sep in python else python
                command = f"cd {shlex.quote(directory)} && PYTHONPATH=.. {python} manage.py test"
            return TestCommand(command=command, reason=reason)
    if "django" in project.read_text("runtests.py"):
        return TestCommand(command=f"{python} runtests.py", reason="runtests.py, for Django")
    for name in ("tox.ini", "noxfile.py", "Makefile"):
        text = project.read_text(name)
        settings = _DJANGO_SETTINGS_OPTION.search(text) if _RUNS_DJANGO.search(text) else None
        if settings:
            command = f"{python} -m django test --settings={settings[1]}"
            return TestCommand(command=command, reason=f"{name} uses Django's test runner")
    return None


def _build_script_test_command(python: str, tests: list[str]) -> TestCommand:
    """Return the command for tests that are plain scripts with assertions and no test cases."""
    prefix = "PYTHONPATH=. " if any(os.sep in name for name in tests) else ""
    command = " && ".join(f"{prefix}{python} {shlex.quote(name)}" for name in tests[:SCRIPTS_MAX])
    return TestCommand(
        command=command, reason=f"{format_first_path_and_count(tests)}, run as a script"
    )


def list_interpreters(project: Project) -> list[str]:
    """Return the interpreters to try, the project's own virtual environments first."""
    directories = _list_usual_venvs(project)
    for tool_dir in (".tox", ".nox"):
        directories += [
            os.path.join(tool_dir, name)
            for name in sorted(list_dir_if_present(project.resolve_path(tool_dir)))
        ]
    directories += _find_managed_venvs(project)
    project_pythons = [os.path.join(directory, "bin", "python") for directory in directories]
    project_pythons = [
        python for python in project_pythons if os.access(project.resolve_path(python), os.X_OK)
    ]
    default = project.find_program("python", "python3") or "python3"
    active = project.environ.get("VIRTUAL_ENV")
    if active and not os.path.realpath(active).startswith(os.path.realpath(project.root) + os.sep):
        return [default, *project_pythons]
    return [*project_pythons, default]


def _find_managed_venvs(project: Project) -> Iterator[str]:
    """Yield the virtual environments in the home directory that import from this project."""
    home = get_home_dir(project.environ)
    for pattern in _MANAGED_VENV_GLOBS:
        for directory in sorted(glob.glob(os.path.join(glob.escape(home), pattern))):
            if any(
                f"{root}/".startswith(f"{project.root}/")
                for root in _list_venv_import_roots(project, directory)
            ):
                yield directory


def find_installed_version(project: Project, python: str, package: str) -> str | None:
    """Return the version of `package` that the interpreter `python` has, or None."""
    from importlib.metadata import distributions  # slow to import

    if os.sep in python:
        roots = _list_venv_import_roots(project, os.path.dirname(os.path.dirname(python)))
    else:
        argv = (python, "-c", "import sys; print(*filter(None, sys.path), sep='\\n')")
        completed = try_run_process(
            argv, cwd=project.root, environ=project.environ, timeout_s=PROBE_TIMEOUT_S
        )
        roots = os.fsdecode(completed.stdout).splitlines()
    return next((found.version for found in distributions(name=package, path=roots)), None)


def _locate_modules(project: Project, python: str, names: Sequence[str]) -> dict[str, str]:
    """Return the path of each module in `names` that `python` can import."""
    if os.sep not in python:
        return _locate_modules_by_running(project, python, names)
    directory = os.path.dirname(os.path.dirname(python))
    uses_system_site = re.search(
        r"system-site-packages *= *true", project.read_text(f"{directory}/pyvenv.cfg")
    )
    default = project.find_program("python", "python3") if uses_system_site else None
    return (
        _locate_modules_by_running(project, default, names) if default else {}
    ) | _locate_modules_in_venv(project, directory, names)


def _locate_modules_in_venv(
    project: Project, directory: str, names: Sequence[str]
) -> dict[str, str]:
    """Locate modules by inspecting the files of one of the project's virtual environments.

    Its interpreter is not started, because it may have come with the repository and this code runs
    outside the sandbox.
    """
    roots = _list_venv_import_roots(project, directory)
    return {
        name: os.path.join(root, name)
        for root in reversed(roots)
        for name in names
        if project.find_existing(os.path.join(root, name), os.path.join(root, f"{name}.py"))
    }


def _list_venv_import_roots(project: Project, directory: str) -> list[str]:
    """Return the directories that a virtual environment imports from, including editable ones."""
    roots = []
    for site in glob.glob(
        os.path.join(glob.escape(project.resolve_path(directory)), "lib/*/site-packages")
    ):
        roots.append(site)
        for name in os.listdir(site):
            text = project.read_text(os.path.join(site, name)) if name.endswith(".pth") else ""
            roots += [row for row in text.splitlines() if os.path.isabs(row)]
            if name.startswith("__editable__") and name.endswith(".py"):
                mapped = re.findall(r": '(/[^']+)'", project.read_text(os.path.join(site, name)))
                roots += map(os.path.dirname, mapped)
    return roots


def _locate_modules_by_running(
    project: Project, python: str, names: Sequence[str]
) -> dict[str, str]:
    try:
        # Run in the project, because version managers choose the interpreter by directory.
        argv, cwd = (python, "-c", _PROBE, *names), project.root
        completed = run_process(argv, cwd=cwd, environ=project.environ, timeout_s=PROBE_TIMEOUT_S)
        locations: dict[str, str] = json.loads(completed.stdout or b"{}")
    except OSError, ValueError:
        return {}  # the interpreter is missing or does not respond, so it provides no modules
    return locations


def _list_src_packages(project: Project) -> list[str]:
    """Return the importable names in `src`."""
    try:
        names = sorted(os.listdir(project.resolve_path("src")))
    except OSError:  # not a src layout
        return []
    return [
        name.removesuffix(".py")
        for name in names
        if name.removesuffix(".py").isidentifier()
        and (
            name.endswith(".py") or project.find_existing(os.path.join("src", name, "__init__.py"))
        )
    ]


def _build_pythonpath_prefix(
    project: Project, installed: Mapping[str, str], packages: list[str]
) -> str:
    """Return the prefix that makes tests import from `src` instead of an installed copy."""
    src_dir = os.path.realpath(project.resolve_path("src")) + os.sep
    is_elsewhere = any(
        not os.path.realpath(installed.get(name, "/")).startswith(src_dir) for name in packages
    )
    return "PYTHONPATH=src " if is_elsewhere else ""


def _find_env_manager_test_command(project: Project) -> TestCommand | None:
    """Return the test command of the tool that manages the project's environment."""
    poetry = get_nested(project.read_toml_or_json("pyproject.toml"), "tool", "poetry")
    rows = (
        ("uv", "uv.lock", "uv run --offline pytest"),
        ("poetry", "poetry.lock" if not poetry else "pyproject.toml", "poetry run pytest"),
    )
    for program, file, command in rows:
        if project.find_existing(file) and project.find_program(program):
            return TestCommand(command=command, reason=f"{file}, and {program} is installed")
    return None


def _build_discovery_options(project: Project, tests: list[str]) -> str:
    """Return the options that unittest needs to discover tests outside a package."""
    directories = {name.partition(os.sep)[0] if os.sep in name else "" for name in tests}
    pattern = (
        ""
        if any(os.path.basename(test).startswith("test") for test in tests)
        else " -p '*_test.py'"
    )
    start = min(directories)
    if (
        len(directories) == 1
        and start
        and not project.find_existing(os.path.join(start, "__init__.py"))
    ):
        return f" discover -s {shlex.quote(start)}{pattern}"
    return f" discover{pattern}" if pattern else ""
