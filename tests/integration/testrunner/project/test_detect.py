"""The test command of an unfamiliar project is detected, and it runs the tests."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.testrunner.sample_projects import build_environment, run_command, write_project

from waggle.testrunner.discovery.detect import adapt_to_setup, find_package_tests, find_test_command
from waggle.testrunner.ecosystems.project_files import Project

CALC = "def double(x):\n    return x + x\n"
PYTEST_TEST = "from calc import double\n\n\ndef test_double():\n    assert double(2) == 4\n"
MANAGE = "import calc, sys\n# DJANGO_SETTINGS_MODULE\nprint(calc.__name__, 'runs', *sys.argv[1:])\n"
UNITTEST_TEST = (
    "import unittest\nfrom calc import double\n\n\nclass T(unittest.TestCase):\n"
    "    def test_double(self):\n        self.assertEqual(double(2), 4)\n"
)
NODE_TEST = (
    "const test = require('node:test');\nconst assert = require('node:assert');\n"
    "test('double', () => assert.equal(require('../calc')(2), 4));\n"
)

CTEST = "cmake --build build && ctest --test-dir build --output-on-failure"

MIX_PROJECT = """defmodule {0}.MixProject do
  use Mix.Project
  def project, do: [{1}, version: "0.1.0"]
end
"""
PROJECTS: dict[str, tuple[dict[str, str], str, str]] = {
    # name: files, expected commands, expected output
    "loose files": ({"calc.py": CALC, "test_calc.py": PYTEST_TEST}, "python -m pytest", "1 passed"),
    "source directory": (
        {
            "pyproject.toml": "[project]\n",
            "src/calc/__init__.py": CALC,
            "tests/test_a.py": PYTEST_TEST,
        },
        "PYTHONPATH=src python -m pytest",
        "1 passed",
    ),
    "Django": (
        {"manage.py": MANAGE, "calc/tests.py": UNITTEST_TEST, "calc/calc.py": CALC},
        "python manage.py test",
        "calc runs test",
    ),
    "an app for Django": (
        {
            "pyproject.toml": "",
            "test_app/manage.py": MANAGE,
            "test_app/test_a.py": UNITTEST_TEST,
            "calc.py": CALC,
        },
        "cd test_app && PYTHONPATH=.. python manage.py test",
        "calc runs test",
    ),
    "an app for Django, with an example": (
        {
            "tox.ini": "[testenv]\ncommands = python -m django test --settings tests.settings\n",
            "example/manage.py": MANAGE,
            "example/tests.py": "# Create your tests here.\n",
            "tests/settings.py": "",
            "tests/test_a.py": UNITTEST_TEST,
            "tests/test_b.py": UNITTEST_TEST,
            "django/__init__.py": "",
            "django/__main__.py": "import sys\nprint('Django runs', *sys.argv[1:])\n",
        },
        "python -m django test --settings=tests.settings",
        "Django runs test --settings=tests.settings",
    ),
    "an app for Django, with a runner of its own": (
        {
            "setup.cfg": "[metadata]\n",
            "runtests.py": "print('django runs')\n",
            "tests/test_a.py": UNITTEST_TEST,
        },
        "python runtests.py",
        "django runs",
    ),
    "tox without tox": (
        {
            "tox.ini": "[testenv]\ncommands = pytest\n",
            "calc.py": CALC,
            "tests/test_a.py": PYTEST_TEST,
        },
        "python -m pytest",
        "1 passed",
    ),
    "Elixir umbrella": (
        {
            "mix.exs": MIX_PROJECT.format("All", 'apps_path: "apps"'),
            "apps/calc/mix.exs": MIX_PROJECT.format("Calc", "app: :calc"),
            "apps/calc/test/test_helper.exs": "ExUnit.start()\n",
            "apps/calc/test/calc_test.exs": "defmodule CalcTest do\n  use ExUnit.Case\n"
            '  test "doubles", do: assert(2 * 2 == 4)\nend\n',
        },
        "mix test",
        "Finished in",
    ),
    "Lua": (
        {"spec/calc_spec.lua": "it('doubles', function() assert.equal(4, 2 * 2) end)\n"},
        "busted",
        "1 success",
    ),
    "Perl": (
        {
            "lib/Calc.pm": "package Calc;\nsub double { 2 * shift }\n1;\n",
            "t/a.t": "use Test::More tests => 1;\nuse Calc;\nis(Calc::double(2), 4);\n",
        },
        "prove -l t",
        "Result: PASS",
    ),
    "scripts of a shell, beside a Makefile that builds": (
        {
            "src/Makefile.in": "all:\n",
            "src/configure": "",
            "bin/double": "echo $(($1 * 2))\n",
            "test/all/a.bats": '@test "double" {\n  [ "$(sh bin/double 2)" = 4 ]\n}\n',
            "test/all/data/b.bats": '@test "what they test with" {\n  false\n}\n',
            "test/fast/c.bats": '@test "one" {\n  true\n}\n',
        },
        "bats test/all test/fast",
        "ok 1 double",
    ),
    "npm": (
        {
            "package.json": json.dumps({"scripts": {"test": "node --test"}}),
            "calc.js": "module.exports = x => x + x;\n",
            "test/calc.js": NODE_TEST,
        },
        "npm test",
        "pass 1",
    ),
    "node alone": (
        {
            "package.json": json.dumps(
                {"scripts": {"test": 'echo "Error: no test specified" && exit 1'}}
            ),
            "calc.js": "module.exports = x => x + x;\n",
            "test/calc.js": NODE_TEST,
        },
        "node --test",
        "pass 1",
    ),
    "npm workspace": (
        {
            "package.json": json.dumps({"private": True, "workspaces": ["packages/*"]}),
            "packages/a/package.json": json.dumps(
                {"name": "a", "version": "1.0.0", "scripts": {"test": "node --test"}}
            ),
            "packages/a/calc.js": "module.exports = x => x + x;\n",
            "packages/a/test/calc.js": NODE_TEST,
            "packages/b/package.json": json.dumps({"name": "b", "version": "1.0.0"}),
        },
        "npm test --workspaces --if-present",
        "pass 1",
    ),
    "cargo": (
        {
            "Cargo.toml": '[package]\nname = "calc"\nversion = "0.1.0"\n',
            "src/lib.rs": "#[test] fn two() { assert_eq!(1 + 1, 2); }\n",
        },
        "cargo test --offline --no-fail-fast",
        "1 passed",
    ),
    "cargo workspace": (
        {
            "Cargo.toml": '[package]\nname = "top"\nversion = "0.1.0"\n'
            '[workspace]\nmembers=["in"]\n',
            "src/lib.rs": "",
            "in/Cargo.toml": '[package]\nname = "inner"\nversion = "0.1.0"\n',
            "in/src/lib.rs": "#[test] fn two() { assert_eq!(1 + 1, 2); }\n",
        },
        "cargo test --offline --no-fail-fast --workspace",
        "1 passed",
    ),
    "go": (
        {
            "go.mod": "module example.com/calc\n\ngo 1.20\n",
            "calc_test.go": 'package calc\n\nimport "testing"\n\nfunc TestTwo(t *testing.T) {}\n',
        },
        "go test ./...",
        "ok  \texample.com/calc",
    ),
    "go workspace": (
        {
            "go.work": "go 1.20\n\nuse (\n\t./a\n\t./b\n)\n",
            "a/go.mod": "module example.com/a\n\ngo 1.20\n",
            "a/a_test.go": 'package a\n\nimport "testing"\n\nfunc TestTwo(t *testing.T) {}\n',
            "b/go.mod": "module example.com/b\n\ngo 1.20\n",
            "b/b.go": "package b\n",
        },
        "go test ./a/... ./b/...",
        "ok  \texample.com/a",
    ),
    "make": (
        {"Makefile": "TESTS := all\nall:\n\techo built\ncheck: all\n\t@echo 3 passed\n"},
        "make check",
        "3 passed",
    ),
    "rake": (
        {
            "Rakefile": "require 'rake/testtask'\nRake::TestTask.new\n",
            "test/test_calc.rb": "require 'minitest/autorun'\n"
            "class A < Minitest::Test\n  def test_two; assert_equal 4, 2 + 2; end\nend\n",
        },
        "rake test",
        "1 runs, 1 assertions, 0 failures",
    ),
    "rspec": (
        {
            ".rspec": "--no-color\n",
            "spec/calc_spec.rb": "describe('two') { it('doubles') { expect(2 + 2).to eq 4 } }\n",
        },
        "rspec",
        "1 example, 0 failures",
    ),
    "phpunit": (
        {
            "composer.json": "{}",
            "phpunit.xml": "<phpunit><testsuites><testsuite name='all'><directory>test</directory>"
            "</testsuite></testsuites></phpunit>\n",
            "test/CalcTest.php": "<?php class CalcTest extends PHPUnit\\Framework\\TestCase {"
            " function testTwo() { $this->assertSame(4, 2 + 2); } }\n",
        },
        "phpunit",
        "OK (1 test, 1 assertion)",
    ),
    "cmake, and a Makefile for those without": (
        {
            "Makefile": "test:\n\t./demo\n",
            "CMakeLists.txt": "cmake_minimum_required(VERSION 3.15)\nproject(calc NONE)\n"
            "enable_testing()\nadd_test(NAME two COMMAND ${CMAKE_COMMAND} -E true)\n",
        },
        f"cmake -S . -B build && {CTEST}",
        "100% tests passed",
    ),
    "a Makefile that calls cmake": (
        {
            "Makefile": "test:\n\tcmake --version\n",
            "CMakeLists.txt": "enable_testing()\n",
        },
        "make test",
        "cmake version",
    ),
    "cmake": (
        {
            "CMakeLists.txt": "cmake_minimum_required(VERSION 3.15)\nproject(calc NONE)\n"
            "enable_testing()\nadd_test(NAME two COMMAND ${CMAKE_COMMAND} -E true)\n"
        },
        f"cmake -S . -B build && {CTEST}",
        "100% tests passed",
    ),
    "cmake with tests that are off": (
        {
            "CMakeLists.txt": "cmake_minimum_required(VERSION 3.15)\nproject(calc NONE)\n"
            "include(CTest)\n"
            'option(CALC_USE_SYSTEM_GTEST "Use the installed one" OFF)\n'
            'option(CALC_BUILD_TESTS "Build tests" OFF)\n'
            "if(CALC_BUILD_TESTS)\n"
            "  add_test(NAME two COMMAND ${CMAKE_COMMAND} -E true)\nendif()\n"
        },
        f"cmake -S . -B build -D CALC_BUILD_TESTS=ON && {CTEST}",
        "100% tests passed",
    ),
    "deno": (
        {"deno.json": "{}", "sums_test.ts": 'Deno.test("two", () => {});\n'},
        "deno test -A --cached-only",
        "1 passed",
    ),
    "two languages at the top": (
        {
            "calc.py": CALC,
            "requirements.txt": "",
            "test_calc.py": PYTEST_TEST,
            "package.json": json.dumps({"scripts": {"test": "node --test"}}),
            "calc.js": "module.exports = x => x + x;\n",
            "test/calc.js": NODE_TEST,
        },
        "python -m pytest\nnpm test",
        "pass 1",
    ),
    "directories below": (
        {
            "README.md": "two programs\n",
            "back end/calc.py": CALC,
            "back end/requirements.txt": "",
            "back end/test_calc.py": PYTEST_TEST,
            "web/package.json": json.dumps({"scripts": {"test": "node --test"}}),
            "web/calc.js": "module.exports = x => x + x;\n",
            "web/test/calc.js": NODE_TEST,
        },
        "cd 'back end' && python -m pytest\ncd web && npm test",
        "pass 1",
    ),
}


@pytest.mark.parametrize(
    ("tests", "commands"),
    [("test/test_helper.rb", ["bin/rails test"]), (".rspec", ["rspec"]), ("README.md", [])],
)
def test_a_rails_application_needs_no_test_task_in_its_rakefile(
    tests: str, commands: list[str], tmp_path: Path
) -> None:
    files = {
        "Rakefile": "Rails.application.load_tasks\n",
        "Gemfile": "",
        "bin/rails": "",
        tests: "",
    }
    project = Project(write_project(tmp_path, files), {})
    assert [found.command for found in find_package_tests(project)] == commands


@pytest.mark.parametrize("name", PROJECTS)
def test_detected_command_runs_the_tests(name: str, tmp_path: Path) -> None:
    files, command, expected_output = PROJECTS[name]
    program = next(word for word in command.split() if word.isalpha() and word != "cd")
    if shutil.which(program, path=build_environment()["PATH"]) is None:
        pytest.skip(f"{program} is not installed")
    root = write_project(tmp_path, files)
    detected = [tests.command for tests in find_package_tests(Project(root, build_environment()))]
    assert detected == command.splitlines()
    for line in detected:
        status, output = run_command(root, line, CARGO_TARGET_DIR=str(tmp_path / "target"))
        assert status == 0, output
    assert expected_output in output


@pytest.mark.parametrize(
    "package",
    [
        {"scripts": {"test": "pytest -q"}},
        {"scripts": {"test": "jest"}, "devDependencies": {"jest": "*"}},
        {"devDependencies": {"prettier": "*"}},
    ],
    ids=["it calls the first one's", "it is not installed", "it has no tests"],
)
def test_second_language_is_skipped_unless_its_own_tests_can_run(
    package: dict[str, object], tmp_path: Path
) -> None:
    files = {
        "requirements.txt": "",
        "test_calc.py": PYTEST_TEST,
        "package.json": json.dumps(package),
    }
    assert list_commands(tmp_path, files) == ["python -m pytest"]


def list_commands(root: Path, files: dict[str, str], setup: str | None = None) -> list[str]:
    """Return the detected commands, with a `!` before those that are only announced."""
    project = Project(write_project(root, files), build_environment())
    packages = find_package_tests(project, setup=setup)
    return [tests.command if tests.is_run else f"!{tests.command}" for tests in packages]


def make_manifest(test: str, **fields: object) -> str:
    return json.dumps({"scripts": {"test": test}, **fields})


def make_go_module(directory: str) -> dict[str, str]:
    return {f"{directory}go.mod": "module m\n", f"{directory}a_test.go": "package m\n"}


PYTHON_ROOT = {"pyproject.toml": "", "test_calc.py": PYTEST_TEST}
PYTHON_API = {"api/pyproject.toml": "", "api/test_api.py": PYTEST_TEST}
UNINSTALLED = {
    "web/package.json": make_manifest("jest", devDependencies={"jest": "*"}),
    "web/cart.test.js": "",
}
MEMBER = {"libs/a/package.json": make_manifest("vitest run")}
LAYOUTS: dict[str, tuple[dict[str, str], list[str]]] = {
    "front end below Python": (
        {**PYTHON_ROOT, "web/package.json": make_manifest("node --test")},
        ["python -m pytest", "cd web && npm test"],
    ),
    "front end that is not installed": (
        {**PYTHON_ROOT, **UNINSTALLED},
        ["python -m pytest", "!cd web && npm test"],
    ),
    "examples, documentation, fixtures and vendored code": (
        {
            **PYTHON_ROOT,
            **{
                f"{directory}/package.json": make_manifest("node --test")
                for directory in ("examples/a", "docs", "tests/fixtures/a", "vendor/a", "_examples")
            },
        },
        ["python -m pytest"],
    ),
    "Python package that the root collects": ({**PYTHON_ROOT, **PYTHON_API}, ["python -m pytest"]),
    "Python package outside testpaths": (
        {**PYTHON_ROOT, **PYTHON_API, "pytest.ini": "[pytest]\ntestpaths = test_calc.py\n"},
        ["python -m pytest", "cd api && python -m pytest"],
    ),
    "root that only configures a linter": (
        {"pyproject.toml": "[tool.ruff]\n", **PYTHON_API},
        ["cd api && python -m pytest"],
    ),
    "Go modules": (
        {**make_go_module(""), **make_go_module("sdk/")},
        ["go test ./...", "cd sdk && go test ./..."],
    ),
    "more Go modules than commands": (
        {
            k: v
            for name in ("", *map("m{:02}/".format, range(12)))
            for k, v in make_go_module(name).items()
        },
        ["go test ./...", *(f"!cd m{number:02} && go test ./..." for number in range(12))],
    ),
    "member that the root script runs": (
        {"package.json": make_manifest("turbo run test", workspaces=["libs/*"]), **MEMBER},
        ["npm test -- --continue"],
    ),
    "member that the root's runner collects": (
        {"package.json": make_manifest("vitest run", workspaces=["libs/*"]), **MEMBER},
        ["npm test"],
    ),
    "member that the root script leaves out": (
        {"package.json": make_manifest("mocha", workspaces=["libs/*"]), **MEMBER},
        ["npm test", "cd libs/a && npm test"],
    ),
    "Makefile that runs one of two packages": (
        {"Makefile": "test:\n\tcd api && pytest\n", **PYTHON_API, **make_go_module("cli/")},
        ["make test", "cd cli && go test ./..."],
    ),
    "Maven modules": (
        {"pom.xml": "<module>a</module>", "a/pom.xml": "", "a/src/test/ATest.java": ""},
        ["mvn -o -B test"],
    ),
    "pytest that stops at the first failure": (
        {**PYTHON_ROOT, "pytest.ini": "[pytest]\naddopts = -x\n"},
        ["python -m pytest --maxfail=0"],
    ),
}


@pytest.mark.parametrize("name", LAYOUTS)
def test_each_package_is_tested_once_or_announced(name: str, tmp_path: Path) -> None:
    files, expected = LAYOUTS[name]
    assert list_commands(tmp_path, files) == expected


def test_package_is_tested_if_the_setup_installs_it(tmp_path: Path) -> None:
    commands = list_commands(tmp_path, {**PYTHON_ROOT, **UNINSTALLED}, "cd web && npm ci")
    assert commands == ["python -m pytest", "cd web && npm test"]


@pytest.mark.parametrize(
    ("file", "text", "prefix"),
    [
        ("pytest.ini", "[pytest]\nDJANGO_SETTINGS_MODULE = a\n", ""),
        ("tox.ini", "[pytest]\nDJANGO_SETTINGS_MODULE = a\n", ""),
        ("setup.cfg", "[tool:pytest]\naddopts = --ds=a\n", ""),
        ("pytest.toml", "[pytest]\nDJANGO_SETTINGS_MODULE = 'a'\n", ""),
        ("requirements/dev.txt", "pytest-django\n", "DJANGO_SETTINGS_MODULE=site.settings "),
        ("pytest.ini", "", "DJANGO_SETTINGS_MODULE=site.settings "),
    ],
)
def test_declared_pytest_is_preferred_to_djangos_runner(
    file: str, text: str, prefix: str, tmp_path: Path
) -> None:
    manage = 'os.environ.setdefault("DJANGO_SETTINGS_MODULE", "site.settings")\n'
    files = {"manage.py": manage, "test_calc.py": PYTEST_TEST, file: text}
    assert list_commands(tmp_path, files) == [f"{prefix}python -m pytest"]


@pytest.mark.parametrize("elsewhere", [{}, {"PATH": "/nowhere"}], ids=["pytest on PATH", "none"])
def test_unittest_is_used_without_pytest(elsewhere: dict[str, str], tmp_path: Path) -> None:
    root = write_project(tmp_path, {"calc.py": CALC, "tests/test_calc.py": UNITTEST_TEST})
    create_empty_venv(tmp_path / ".venv")
    detected = find_test_command(root, build_environment(**elsewhere))
    assert detected is not None
    assert detected.command == ".venv/bin/python -m unittest discover -s tests"
    status, output = run_command(root, detected.command)
    assert status == 0, output
    assert "Ran 1 test" in output


def test_tests_that_need_pytest_use_it_even_if_missing(tmp_path: Path) -> None:
    root = write_project(
        tmp_path, {"calc.py": CALC, "tests/test_calc.py": f"import pytest\n{PYTEST_TEST}"}
    )
    create_empty_venv(tmp_path / ".venv")
    detected = find_test_command(root, build_environment(PATH="/nowhere"))
    assert detected is not None
    assert detected.command == ".venv/bin/python -m pytest"


@pytest.mark.parametrize(("program", "settings"), [("tox", "tox.ini"), ("nox", "noxfile.py")])
def test_tox_and_nox_are_not_used(program: str, settings: str, tmp_path: Path) -> None:
    """They need the network to build an environment, and an existing one is detected directly."""
    root = write_project(
        tmp_path / "calc", {settings: "", "test_calc.py": f"import pytest\n{PYTEST_TEST}"}
    )
    (tmp_path / program).symlink_to("/bin/true")
    detected = find_test_command(root, build_environment(PATH=str(tmp_path)))
    assert detected is not None
    assert detected.command == "python3 -m pytest"


def test_project_virtual_environment_is_preferred(tmp_path: Path) -> None:
    root = write_project(tmp_path, {"calc.py": CALC, "test_calc.py": PYTEST_TEST})
    create_empty_venv(tmp_path / ".venv", "--system-site-packages")
    site = subprocess.run(
        [sys.executable, "-c", "import pytest; print(pytest.__path__[0])"],
        capture_output=True,
        text=True,
        check=True,
    ).stdout.strip()
    paths = next((tmp_path / ".venv" / "lib").glob("python*/site-packages")) / "lent.pth"
    paths.write_text(os.path.dirname(site), encoding="utf-8")
    detected = find_test_command(root, build_environment())
    assert detected is not None
    assert detected.command == ".venv/bin/python -m pytest"
    assert run_command(root, detected.command)[0] == 0


def test_managed_virtual_environment_is_matched_by_its_imports(tmp_path: Path) -> None:
    root = write_project(tmp_path / "calc", {"calc.py": CALC, "test_calc.py": PYTEST_TEST})
    venvs_dir = tmp_path / ".cache" / "pypoetry" / "virtualenvs"
    for name, imports in (("calc-a-py3", "/elsewhere"), ("calc-b-py3", root)):
        write_project(
            venvs_dir / name,
            {
                "bin/python": "",
                "lib/python3/site-packages/calc.pth": imports,
                "lib/python3/site-packages/pytest/__init__.py": "",
            },
        )
        (venvs_dir / name / "bin" / "python").chmod(0o755)
    detected = find_test_command(root, build_environment(HOME=str(tmp_path)))
    assert detected is not None
    assert detected.command == f"{venvs_dir}/calc-b-py3/bin/python -m pytest"


def test_editable_install_needs_no_pythonpath(tmp_path: Path) -> None:
    files = {
        "pyproject.toml": "[project]\n",
        "src/calc/__init__.py": CALC,
        "tests/test_calc.py": PYTEST_TEST,
        ".venv/bin/python": "#!/bin/sh\ntouch started\n",
        ".venv/lib/python3.12/site-packages/pytest/__init__.py": "",
        ".venv/lib/python3.12/site-packages/calc.pth": f"{tmp_path}/src\n",
    }
    root = write_project(tmp_path, files)
    (tmp_path / ".venv/bin/python").chmod(0o755)
    detected = find_test_command(root, build_environment())
    assert detected is not None
    assert detected.command == ".venv/bin/python -m pytest"
    assert not (tmp_path / "started").exists()  # it may have come with the repository


def create_empty_venv(directory: Path, *options: str) -> None:
    """Create a virtual environment without any packages."""
    subprocess.run(
        [sys.executable, "-m", "venv", "--without-pip", *options, str(directory)], check=True
    )


@pytest.mark.parametrize(
    ("files", "manager"),
    [
        ({"pnpm-lock.yaml": ""}, "pnpm"),
        ({"yarn.lock": ""}, "yarn"),
        ({"package-lock.json": "{}"}, "npm"),
        ({}, "npm"),
    ],
)
def test_lock_file_selects_the_package_manager(
    files: dict[str, str], manager: str, tmp_path: Path
) -> None:
    script = json.dumps({"scripts": {"test": "vitest run"}})
    root = write_project(tmp_path / "project", {"package.json": script, **files})
    programs = tmp_path / "bin"
    programs.mkdir()
    (programs / manager).symlink_to("/bin/true")
    detected = find_test_command(root, {"PATH": str(programs)})
    assert detected is not None
    assert detected.command == f"{manager} test"
    without = find_test_command(root, {"PATH": "/nowhere"})
    assert without is not None
    assert without.command == "npm test"


def test_script_that_calls_its_package_manager_requires_it(tmp_path: Path) -> None:
    """A missing manager is then reported before any agent starts, not in mid-script."""
    script = json.dumps({"scripts": {"test": "vitest run && yarn test:build"}})
    root = write_project(tmp_path, {"package.json": script, "yarn.lock": ""})
    detected = find_test_command(root, {"PATH": "/nowhere"})
    assert detected is not None
    assert detected.command == "yarn test"


@pytest.mark.parametrize(
    "files",
    [
        {},
        {"README.md": "only words\n"},
        {"package.json": "{broken", "pyproject.toml": "= broken"},
        {"package.json": "[" * 100_000},
        {"package.json": '{"scripts": ["test"], "workspaces": 3, "packageManager": 4}'},
        {"Makefile": "all:\n\techo built\ntest := none\n"},
    ],
)
def test_no_command_is_detected_for_a_broken_or_testless_project(
    files: dict[str, str], tmp_path: Path
) -> None:
    assert find_test_command(write_project(tmp_path, files), build_environment()) is None


def test_named_pipe_does_not_block_detection(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "package.json")
    assert find_test_command(str(tmp_path), build_environment()) is None


@pytest.mark.parametrize(
    ("setup", "command"),
    [
        ("python3 -m venv .venv && .venv/bin/pip install -q pytest", ".venv/bin/python -m pytest"),
        ("python -m venv --clear env/tests; true", "env/tests/bin/python -m pytest"),
        ("uv venv -q && uv pip install pytest", ".venv/bin/python -m pytest"),
        ("uv sync", ".venv/bin/python -m pytest"),
        ("npm ci", "python -m pytest"),
        (None, "python -m pytest"),
    ],
)
def test_command_uses_the_environment_that_the_setup_creates(
    setup: str | None, command: str
) -> None:
    assert adapt_to_setup(setup, "python -m pytest") == command
    assert adapt_to_setup(setup, "npm test") == "npm test"


def test_a_vitest_helper_that_imports_node_test_is_no_reason_to_run_node(tmp_path: Path) -> None:
    helper = "import { beforeEach } from 'node:test'\nimport { vi } from 'vitest'\n"
    assert list_commands(tmp_path, {"package.json": "{}", "src/_test.ts": helper}) == []
