"""Find a Python project's dependencies, and build the commands that install them."""

from __future__ import annotations

import ast
import os
import re
import shlex
from collections.abc import Iterator

from waggle.base.utils.parsing import get_nested, get_table
from waggle.testrunner.ecosystems.manifests import (
    normalize_package_name,
    parse_python_or_empty,
)
from waggle.testrunner.ecosystems.project_files import Project

_REQUIREMENT = re.compile(r"\s*([A-Za-z0-9][A-Za-z0-9._-]*)")
_DEPENDENCY_KEYS = frozenset(
    ("dependencies", "optional-dependencies", "dependency-groups", "dev-dependencies",
     "extra-dependencies", "packages", "dev-packages", "requires")
)  # fmt: skip
_PACKAGE_BY_MODULE = {
    "pil": "pillow", "cv2": "opencv-python", "bs4": "beautifulsoup4", "sklearn": "scikit-learn",
    "skimage": "scikit-image", "crypto": "pycryptodome", "attr": "attrs", "git": "gitpython",
    "pkg-resources": "setuptools", "docx": "python-docx", "fitz": "pymupdf", "zmq": "pyzmq",
    "mysqldb": "mysqlclient", "google": "protobuf", "magic": "python-magic", "usb": "pyusb",
}  # fmt: skip
"""Modules whose package has an unrelated name."""
_PACKAGE_NAME_FORMS = (
    "{}", "py{}", "{}py", "{}-py", "python-{}", "{}-python", "python3-{}",
    "{}-binary", "{}s", "{}3",
)  # fmt: skip
_TEST_EXTRAS = ("test", "tests", "testing", "dev", "develop", "all")
_TEST_REQUIREMENTS_FILES = (
    "requirements-test.txt", "requirements-tests.txt", "requirements-dev.txt",
    "requirements_test.txt", "requirements_dev.txt", "test_requirements.txt",
    "dev_requirements.txt", "test-requirements.txt",
    "dev-requirements.txt", "requirements/test.txt", "requirements/tests.txt",
    "requirements/dev.txt", "tests/requirements.txt",
)  # fmt: skip
_EXTENSIONS = re.compile(
    r"ext[_-]modules|(?:rust|cffi)_(?:extensions|modules)"
    r"|build-backend *= *[\"'](?:maturin|scikit_build_core)"
)
"""Matches build settings that show that a project has compiled extensions."""
_VENV_PYTHON = ".venv/bin/python"


def find_declared_package(project: Project, module: str) -> str | None:
    """Return the declared dependency that provides `module`, or None."""
    name = normalize_package_name(module)
    names = [
        _PACKAGE_BY_MODULE.get(name, name),
        *(form.format(name) for form in _PACKAGE_NAME_FORMS),
    ]
    declared = _list_dependencies(project)
    return next((package for package in names if package in declared), None)


def _list_dependencies(project: Project) -> set[str]:
    requirements = [
        *_iterate_toml_requirements(
            project.read_toml_or_json("pyproject.toml"), in_dependencies=False
        )
    ]
    requirements += _iterate_toml_requirements(
        project.read_toml_or_json("Pipfile"), in_dependencies=False
    )
    requirements += _iterate_setup_py_requirements(project.read_text("setup.py"))
    for name in (*_TEST_REQUIREMENTS_FILES, "requirements.txt"):
        requirements += project.read_text(name).splitlines()
    for name in ("setup.cfg", "tox.ini"):
        values = re.findall(
            r"^(?:deps|\w+_requires?|test\w*|dev|all)\s*=(.*(?:\n[ \t]+.*)*)",
            project.read_text(name),
            re.MULTILINE,
        )
        requirements += [
            row.partition(":")[2] or row for value in values for row in value.splitlines()
        ]
    matches = map(_REQUIREMENT.match, requirements)
    return {normalize_package_name(match[1]) for match in matches if match}


def _iterate_toml_requirements(data: object, *, in_dependencies: bool) -> Iterator[str]:
    """Yield the requirements in a TOML table, wherever its tool keeps them."""
    if isinstance(data, dict):
        for key, value in data.items():
            if in_dependencies and not isinstance(value, list):
                yield key  # Poetry and Pipenv use a table keyed by name
            yield from _iterate_toml_requirements(
                value, in_dependencies=in_dependencies or key in _DEPENDENCY_KEYS
            )
    elif isinstance(data, list) and in_dependencies:
        yield from (item for item in data if isinstance(item, str))


def _iterate_setup_py_requirements(text: str) -> Iterator[str]:
    """Yield the requirements that a `setup.py` names, without running it."""
    for node in ast.walk(parse_python_or_empty(text)):
        name = (isinstance(node, ast.keyword) and node.arg) or ""
        if isinstance(node, ast.Assign):
            name = ast.unparse(node.targets[0])
        if isinstance(node, ast.keyword | ast.Assign) and "require" in name.lower():
            inner = ast.walk(node.value)
            yield from (
                child.value
                for child in inner
                if isinstance(child, ast.Constant) and isinstance(child.value, str)
            )


# --- setup -------------------------------------------------------------------------------------


def build_setup_and_test_commands(
    project: Project, command: str, *extra_packages: str
) -> tuple[str, str]:
    """Return a `--setup` command, and the test command that uses the environment it creates.

    `extra_packages` are installed in addition to the project's dependencies. The setup command is
    "" if there is nothing to do.
    """
    if project.find_existing("uv.lock") and project.is_program_installed("uv"):
        return "uv sync --all-extras --all-groups", _substitute_interpreter(command, _VENV_PYTHON)
    match = re.search(r"[\w./-]*/bin/python[\d.]*", command)
    python = match[0] if match else _VENV_PYTHON
    steps = []
    if not project.find_existing(python):
        steps, python = ["python3 -m venv .venv"], _VENV_PYTHON
        if "pytest" in command and find_declared_package(project, "pytest") is None:
            extra_packages = (*extra_packages, "pytest")  # it used to come from outside the project
    pip_arguments = [
        *_list_pip_arguments(project),
        *map(shlex.quote, dict.fromkeys(extra_packages)),
    ]
    pip = _build_pip_install_command(project, python)
    # pip supports groups since 25.1, and many environments have an older version.
    if "--group" in pip_arguments and not pip.startswith("uv "):
        steps.append(f"{pip} --upgrade pip")
    if pip_arguments:
        steps.append(" ".join([pip, *pip_arguments]))
    return " && ".join(steps), _substitute_interpreter(command, python)


def _build_pip_install_command(project: Project, python: str) -> str:
    """Return the command that installs packages into one of the project's virtual environments."""
    settings = project.read_text(os.path.join(os.path.dirname(python), os.pardir, "pyvenv.cfg"))
    made_by_uv = re.search(r"^uv *=", settings, re.MULTILINE)  # uv does not install pip
    return f"uv pip install --python {python}" if made_by_uv else f"{python} -m pip install"


def suggest_build_options(project: Project, command: str) -> str:
    """Return the options that build each candidate's extension modules, or "" if it has none.

    Otherwise the tests import the modules that the user built, regardless of how an agent changed
    their source.
    """
    python = re.match(r"[\w./-]+/bin/python(?= -m )", command)
    settings = map(project.read_text, ("setup.py", "setup.cfg", "pyproject.toml"))
    if python is None or not any(map(_EXTENSIONS.search, settings)):
        return ""
    requirements = get_nested(
        project.read_toml_or_json("pyproject.toml"), "build-system", "requires"
    )
    names = (
        " ".join(f'"{requirement}"' for requirement in requirements)
        if isinstance(requirements, list)
        else "setuptools"
    )
    pip = _build_pip_install_command(project, python[0])
    build = f"{pip} --no-build-isolation --no-deps -e . && {command}"
    return f"--setup {shlex.quote(f'{pip} {names}')} --test {shlex.quote(build)}"


def _substitute_interpreter(command: str, python: str) -> str:
    if python in command:
        return command
    for pattern, replacement in ((r"python[\d.]*", python), (r"py\.?test", f"{python} -m pytest")):
        changed, count = re.subn(
            rf"(?<![\w./-]){pattern}(?![\w./-])", replacement, command, count=1
        )
        if count:
            return changed
    return f'PATH="$PWD/{os.path.dirname(python)}:$PATH" {command}'


def _list_pip_arguments(project: Project) -> list[str]:
    """Return what pip should install, including the extra, group or file for tests."""
    settings = project.read_toml_or_json("pyproject.toml")
    project_arguments: list[str] = []
    extra = _find_test_extra(project)
    if (
        "project" in settings
        or get_nested(settings, "tool", "poetry")
        or project.find_existing("setup.py")
    ):
        project_arguments = ["-e", f".[{extra}]" if extra else "."]
    test_arguments: list[str] = []
    groups = settings.get("dependency-groups")
    if isinstance(groups, dict) and not extra:
        test_arguments += next(
            (["--group", group] for group in _TEST_EXTRAS if group in groups), []
        )
    file = project.find_existing(*_TEST_REQUIREMENTS_FILES)
    if file:
        test_arguments += ["-r", file]
    # If nothing lists the test dependencies separately, assume that this file has them.
    if project.find_existing("requirements.txt") and not (
        project_arguments and (extra or test_arguments)
    ):
        test_arguments += ["-r", "requirements.txt"]
    return project_arguments + test_arguments


def _find_test_extra(project: Project) -> str:
    """Return the extra that lists the project's test dependencies, or ""."""
    extras = set(
        get_table(project.read_toml_or_json("pyproject.toml"), "project", "optional-dependencies")
    )
    _, _, cfg_section = project.read_text("setup.cfg").partition("[options.extras_require]")
    extras |= set(re.findall(r"^(\w+) *=", cfg_section.partition("\n[")[0], re.MULTILINE))
    _, _, py_argument = project.read_text("setup.py").partition("extras_require")
    extras |= set(re.findall(r"[\"'](\w+)[\"'] *:", py_argument))
    return next((extra for extra in _TEST_EXTRAS if extra in extras), "")
