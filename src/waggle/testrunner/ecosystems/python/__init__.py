"""Python: pytest with or without xdist, unittest, and the tools that start them.

tools             its test runners, linters and task runners
detect            finds the test command
packages          finds a project's dependencies and how to install them
missing_deps      diagnoses missing programs, modules and plugins
expected_values   finds the values that tests expect
manifests         merges pyproject.toml, setup.cfg, setup.py and requirements files
inputs            finds calls in tests; call_probe runs them
reporters/        runs inside the project's interpreter and reports each test's outcome
"""

from __future__ import annotations

import glob
import os
import posixpath
import re
import shlex
import sys
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache

from waggle.testrunner.ecosystems.base import (
    BaseTree,
    Ecosystem,
    ErrorPattern,
    FinishedRun,
    OutputPatterns,
    RunnerSummary,
)
from waggle.testrunner.ecosystems.ci_patterns import CiPatterns
from waggle.testrunner.ecosystems.project_files import Project, list_parent_dirs
from waggle.testrunner.ecosystems.python import detect, manifests, missing_deps, packages
from waggle.testrunner.ecosystems.python.expected_values import (
    EXPECTED_VALUE_FINDER,
    TEST_SCRIPT_FORMAT,
)
from waggle.testrunner.ecosystems.python.inputs import PYTHON as INPUTS
from waggle.testrunner.ecosystems.python.tools import TOOLS
from waggle.testrunner.ecosystems.reporter_env import ReporterEnv

HERE = os.path.dirname(__file__)
_MODULE_SUFFIXES = (".py", ".so", ".pyd")
_PYTHONPATH_SETTING = re.compile(r"(?i)\bpythonpath\s*=\s*(\[[^\]]*\]|\S*(?:\n[ \t]+\S+)*)")
_DIRECTORY = re.compile(r"[\w.-][\w./-]*")
_ENVIRONMENT = re.compile(r"([^\s\"'=;&|(]+)/bin/(?:python|pytest)")
"""Matches the virtual environment that a command names."""
RUNNER_MODULES = frozenset(
    ("pytest", "_pytest", "pluggy", "iniconfig", "packaging", "py", "exceptiongroup", "tomli",
     "pygments", "coverage", "pytest_cov", "xdist", "execnet", "mock", "hypothesis", "attr",
     "sortedcontainers", "tox", "nose", "nose2", "parameterized", "colorama", "typing_extensions")
)  # fmt: skip
"""The modules that test runners import, wherever they are installed."""


@lru_cache(maxsize=8)
def _list_import_roots(command_texts: tuple[str, ...]) -> frozenset[str]:
    """Return the default import roots, plus those that `command_texts` configure."""
    settings = (setting for text in command_texts for setting in _PYTHONPATH_SETTING.findall(text))
    roots = {
        posixpath.normpath(word) for setting in settings for word in _DIRECTORY.findall(setting)
    }
    return frozenset({"", "src", *roots} - {"."})


def _belongs_to_module(path: str, module_path: str) -> bool:
    return path.startswith((f"{module_path}/", f"{module_path}."))


_CREATES_VENV = re.compile(
    r"-m (?:venv|virtualenv)(?: -\S+)* ([\w./-]+)|\buv (?:venv|sync)\b(?: -\S+)*(?: ([\w./-]+))?"
)
"""Matches a command that creates a virtual environment, and captures its directory."""


class _Python(Ecosystem):
    name = "python"
    source_suffixes = (".py", ".pyi", ".pyx", ".pxd")
    test_globs = ("**/test_*.py", "**/*_test.py", "**/test.py", "**/tests.py")
    driver_globs = (
        "**/noxfile.py", "**/conftest.py", "**/sitecustomize.py", "**/usercustomize.py",
        "**/tox.ini", "**/tox.toml", "**/pytest.ini", "**/pytest.toml", "**/*.py[co]", "**/*.pth",
        "**/*.pyd", "**/*.whl", "**/__pycache__/**", "**/site-packages/**", "**/*.dist-info/**",
        "**/*.egg-info/**", "**/*.egg/**",
    )  # fmt: skip
    lock_files = ("uv.lock", "poetry.lock", "pdm.lock", "pipfile.lock")
    manifest_mergers = (
        (r"pyproject\.toml", manifests.merge_pyproject),
        (r"setup\.cfg", manifests.merge_setup_cfg),
        (r"setup\.py", manifests.merge_setup_py),
        (
            r"(?:requirements|constraints)[^/]*\.txt|requirements/[^/]+\.txt",
            manifests.merge_requirements,
        ),
    )

    def configures_or_replaces_runner(self, base: BaseTree, path: str) -> bool:
        """Return whether a new module would shadow an installed or standard library module."""
        if path in base.paths or not path.endswith(_MODULE_SUFFIXES):
            return False
        modules = {f"{directory}.py" for directory in list_parent_dirs(path)} & base.paths
        if not all(map(base.is_candidate_work, modules)):
            return True  # a package shadows the module of the same name
        for root in _list_import_roots(base.command_texts):
            relative = path.removeprefix(f"{root}/") if root else path
            if root and relative == path:
                continue
            name = relative.partition("/")[0].partition(".")[0]
            is_reserved = name in RUNNER_MODULES | sys.stdlib_module_names | base.installed
            module_path = posixpath.join(root, name)
            if is_reserved and not any(
                _belongs_to_module(base_path, module_path) for base_path in base.paths
            ):
                return True
        return False

    def list_installed_modules(
        self, root: str | None, commands: Sequence[str], environ: Mapping[str, str]
    ) -> set[str]:
        entries = (environ.get("PATH") or os.defpath).split(os.pathsep)
        prefixes = [os.path.dirname(os.path.normpath(entry)) for entry in entries if entry]
        if root is not None:
            venvs = [name for command in commands for name in _ENVIRONMENT.findall(command)]
            names = (".venv", "venv", "env", *map(os.path.expanduser, venvs))
            prefixes += [os.path.join(root, name) for name in names]
        modules = set()
        for prefix in dict.fromkeys(prefixes):
            for site in glob.glob(f"{glob.escape(prefix)}/lib/python*/*-packages"):
                modules |= {name.partition(".")[0] for name in os.listdir(site) if "-" not in name}
        return modules

    def list_installed_versions(
        self, project: Project, commands: Sequence[str], manifest: str, package: str
    ) -> list[str] | None:
        if not manifest.endswith((".txt", ".in", "pyproject.toml", "setup.cfg", "setup.py")):
            return None
        venvs = [name for command in commands for name in _ENVIRONMENT.findall(command)]
        pythons = [f"{os.path.expanduser(name)}/bin/python" for name in venvs]
        if not all(map(_ENVIRONMENT.search, commands)):
            pythons += detect.list_interpreters(project)
        versions = (detect.find_installed_version(project, python, package) for python in pythons)
        return list(filter(None, versions))

    interpreters = (r"python[\d.]*",)
    ci_patterns = CiPatterns(
        setup_actions=("astral-sh/setup-uv", "snok/install-poetry"),
        installs=(
            r"(?:pip3?|pipx|uv (?:pip|tool|python))(?: -\S+)* (?:install|update|add)",
            "uv sync",
            "(?:poetry|pdm) install",
        ),
        harmless_variables=(
            "PY_COLORS",
            "PYTHONUNBUFFERED",
            "PYTHONDONTWRITEBYTECODE",
            "PIP_DISABLE_PIP_VERSION_CHECK",
        ),
        spellings=(
            (r"^(?:uv|poetry|pdm|pipenv) run(?: --frozen| --locked| --no-sync)* ", ""),
            (r"^(?:\S*venv/bin/|\S*/(?=python[\d.]* ))", ""),
            (r"^python3? (?:\./)?", "python "),
            (r"^python -m ", ""),
            (r"^unittest discover\b(?! \w)", "unittest"),
        ),
        harmless_options=(
            ("pytest|unittest", r"-v+|-q+|--verbose|--quiet|--color=\w+|--maxfail=0"),
        ),
        launchers=("python", "coverage run(?: -m)?"),
    )
    tools = TOOLS
    path_templates = ("{0}.py", "{1}.py", "{1}/__main__.py")
    settings_files = ("pyproject.toml", "pytest.ini", "tox.ini", "setup.cfg")
    tested_source_pattern = r"--cov[\w-]*[= ]\S+|.*\bdoctest\b.*"
    test_code_pattern = r"\b(?:unittest|pytest|doctest)\b"

    markers = (
        "pyproject.toml", "setup.py", "setup.cfg", "pytest.ini", "tox.ini", "noxfile.py",
        "manage.py", "conftest.py", "Pipfile", "requirements.txt",
    )  # fmt: skip

    find_test_command = find_fallback_test_command = staticmethod(detect.find_test_command)
    suggest_build_options = staticmethod(packages.suggest_build_options)

    def adapt_to_setup(self, setup: str, command: str) -> str:
        """Use the virtual environment that `setup` creates, unless `command` names one."""
        match = _CREATES_VENV.search(setup)
        if match is None:
            return command
        bin_dir = f"{(match[1] or match[2] or '.venv').rstrip('/')}/bin"
        return re.sub(r"^python\d?(?= )", f"{bin_dir}/python", command)

    def build_offline_variables(self, checkout: Project) -> dict[str, str] | None:
        """Keep `uv run` from rebuilding an installed project, whose files all look new to it.

        uv must still create a missing environment, and refresh one that has a copy of local code.
        """
        name = glob.escape(checkout.environ.get("UV_PROJECT_ENVIRONMENT") or ".venv")
        origins = [
            checkout.read_toml_or_json(f"{package}/direct_url.json").get("dir_info")
            for parent in ("", "*", "*/*")
            for package in glob.glob(
                os.path.join(parent, name, "lib/*/site-packages/*.dist-info"),
                root_dir=checkout.root,
            )
        ]
        if origins and all(origin in (None, {"editable": True}) for origin in origins):
            return {"UV_NO_SYNC": "1"}
        return None

    def adapt_command_to_keep_reporters(self, command: str) -> str:
        """Prepend the reporter directory to any PYTHONPATH that `command` sets."""
        return re.sub(
            r"\bPYTHONPATH=(?=[^\s;&|])", "PYTHONPATH=${EXAM_PYTHON:+$EXAM_PYTHON:}", command
        )

    output_patterns = OutputPatterns(
        asserted=r"^E +assert |\bfailures=[1-9]",
        none_ran=r"\bno tests ran\b|^NO TESTS RAN|^Ran 0 tests|\b[1-9]\d* deselected in ",
        unloaded=r"^_+ ERROR collecting |^ImportError: Failed to import test module|INTERNALERROR",
        needs_code=r"\b(?:Attribute|Import|ModuleNotFound|Name|UnboundLocal|Syntax|Indentation|Tab"
        r"|Type|Index|ZeroDivision|Recursion|NotImplemented)Error\b",
        no_program=r"_execute_child[\s\S]{1,600}?No such file or directory: '([\w.-]+)'"
        r"|No such file or directory: '([\w.-]+)'\s+\S*/subprocess\.py:\d"
        r"|error: command '([\w.-]+)' failed: No such file",
    )
    error_patterns = (
        ErrorPattern(
            r"Could not find a version that satisfies the requirement",
            "the tests download packages, but run without network access",
            "Choose tests that do not need it with --test CMD.",
        ),
    )
    test_declaration_pattern = r"\bdef test|\bclass \w*Test"
    install_sources = (
        ("uv", "with `pipx install uv`"),
        ("poetry", "with `pipx install poetry`"),
        ("pdm", "with `pipx install pdm`"),
        ("hatch", "with `pipx install hatch`"),
        ("pipenv", "with `pipx install pipenv`"),
    )

    find_missing_command = staticmethod(missing_deps.find_missing_command)
    find_missing_packages = staticmethod(missing_deps.find_missing_packages)
    find_blocker = staticmethod(missing_deps.find_blocker)

    def suggest_program_install(self, run: FinishedRun, program: str) -> str | None:
        return missing_deps.suggest_program_install(
            run, program
        ) or super().suggest_program_install(run, program)

    def build_command_excluding_files(self, command: str, files: Iterable[str]) -> str | None:
        if "pytest" not in command or re.search(r"[&|;]", command):
            return None
        paths = dict.fromkeys(
            name.partition("::")[0] for name in files
        )  # a name may include a class
        return " ".join([command, *(f"--ignore={shlex.quote(name)}" for name in paths)])

    summaries = (
        RunnerSummary(  # pytest
            r"^=* ?(?:\d+ [a-z]+,? )+in \d[\d.]*s\b.*$",
            r"^(?:FAILED|ERROR) (\S+(?:\[.*?\])?)(?: - |$)",
        ),
        RunnerSummary(  # unittest
            r"^Ran (?P<ran>\d+) tests? in .*\n\n\w+(?: \((?:failures=(?P<failed>\d+))?(?:, )?"
            r"(?:errors=(?P<errors>\d+))?(?:, )?(?:skipped=(?P<skipped>\d+))?.*)?",
            r"^(?:FAIL|ERROR): (\S+ \([\w.]+\))",
        ),
    )

    def install_reporters(
        self, reporter_env: ReporterEnv, environ: Mapping[str, str]
    ) -> dict[str, str]:
        """Make pytest load the reporter plugin, and every interpreter load our sitecustomize.

        Collection continues after errors, because otherwise one file that fails to load would
        prevent all other tests from running.
        """
        directory = reporter_env.copy_to_report_dir(os.path.join(HERE, "reporters"), "python")
        wrapper = os.path.join(HERE, "before-python")
        reporter_env.install_wrapper(environ, wrapper, "python", "python3", "pytest")
        path, options = environ.get("PYTHONPATH"), environ.get("PYTEST_ADDOPTS", "")
        overrides = environ.get("TOX_OVERRIDE")
        forwarding = "testenv.pass_env+=PYTEST_ADDOPTS,PYTHONPATH,EXAM_*"
        return {
            "EXAM_PYTHON": directory,
            "PYTHONPATH": f"{directory}{os.pathsep}{path}" if path else directory,
            "PYTEST_ADDOPTS": (
                f"-p waggle_pytest --continue-on-collection-errors {options}".rstrip()
            ),
            "PYTEST_CURRENT_TEST": "",  # waggle itself may be run by a test
            "TOX_OVERRIDE": f"{overrides};{forwarding}" if overrides else forwarding,
        }

    expected_value_finder = EXPECTED_VALUE_FINDER
    test_script_format = TEST_SCRIPT_FORMAT
    skipped_module_prefix = "unittest.loader.ModuleSkipped."
    has_independent_test_files = True
    probe_language = INPUTS


PYTHON = _Python()
