"""Tests that cannot run are distinguished from tests that fail, using real runners' output."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from unittest.mock import Mock

import pytest
from tests.support.ports import reserve_port
from tests.support.testrunner.sample_projects import run_command, write_project

from waggle.testrunner.ecosystems.base import Blocker
from waggle.testrunner.runs import output_parser
from waggle.testrunner.runs.environment_errors import OUTPUT_CHARS_MAX, find_blocker

OUTPUTS = Path(__file__).parent / "outputs"
TEST = "def test_it():\n    assert {}\n"
PROJECT = '[project]\nname = "calc"\nversion = "1"\ndependencies = ["rich", "Scrapy>=2"]\n'
PACKAGE = json.dumps({"scripts": {"test": "vitest run"}, "devDependencies": {"vitest": "*"}})
PACKAGE_WITH_DEPENDENCIES = json.dumps({"dependencies": {"@some/where": "1", "left": "1"}})


def run_and_find_blocker(
    tmp_path: Path, files: dict[str, str], command: str, **variables: str
) -> Blocker | None:
    """Run a project's tests for real and return the blocker, if any."""
    program = command.split(maxsplit=1)[0]
    if program in {"cargo", "go", "node", "npm", "make"} and shutil.which(program) is None:
        pytest.skip(f"{program} is not installed")
    root = write_project(tmp_path, files)
    status, output = run_command(root, command, **variables)
    print(status, output)  # noqa: T201
    return find_blocker(command, status, output, root)


def test_typographic_characters_inside_quotes_are_ignored() -> None:
    blocker = find_blocker("pytest -k 'user\u2019s \u2013x'", 127, "sh: pytest: not found", "/tmp")  # noqa: S108
    assert blocker is not None
    assert blocker.message == "the program `pytest` is missing"


@pytest.mark.parametrize(
    ("command", "status", "output", "hint"),
    [
        ("cargo test", 127, "sh: 1: cargo: not found", "https://rustup.rs"),
        ("cargo nextest run", 101, "error: no such command: `nextest`", "cargo install"),
        ("npm test", 127, "sh: 1: npm: not found", "https://nodejs.org"),
        ("poetry run pytest", 127, "sh: 1: poetry: not found", "pipx install poetry"),
        ("make test", 2, "make: go: No such file or directory", "https://go.dev"),
    ],
)
def test_missing_program_hint_names_its_source(
    command: str, status: int, output: str, hint: str, tmp_path: Path
) -> None:
    blocker = find_blocker(command, status, output, str(tmp_path))
    assert blocker is not None
    assert blocker.is_fatal
    assert hint in blocker.next_step


CANNOT_RUN: dict[str, tuple[dict[str, str], str, str, str]] = {
    # name: files, command, expected message, expected hint
    "a program": ({}, "pytset-x -q", "`pytset-x` is missing", "--test CMD"),
    "a misspelled program in a project with tests": (
        {"test_a.py": TEST.format("1")},
        "pytset-x -q",
        "`pytset-x` is missing",
        "own tests: --test 'python",
    ),
    "non-breaking spaces": (
        {},
        "python\xa0-m pytest",
        "typographic quotes, dashes or spaces",
        "python -m pytest",
    ),
    "typographic dashes and quotes": (
        {"test_a.py": TEST.format("1")},
        "python -m pytest \u2013q \u2014co -k \u201ca or b\u201d",
        "typographic quotes, dashes or spaces",
        '-k "a or b"',
    ),
    "a program that make calls": (
        {"Makefile": "test:\n\tctset-x --all\n"},
        "make test",
        "`ctset-x` is missing",
        "--test CMD",
    ),
    "a module named by python -m": (
        {"pyproject.toml": PROJECT},
        "python -S -m pytest",
        "no module pytest",
        "install -e . pytest' --test '.venv/bin/python -S -m pytest'",
    ),
    "a submodule": (
        {
            ".gitmodules": '[submodule "cases"]\n\tpath = tests/cases\n\turl = x\n',
            "test_a.py": 'open("tests/cases/one.toml")\n',
        },
        "python -m pytest",
        "tests/cases is not checked out",
        "git submodule update --init",
    ),
    "a submodule that is imported": (
        {
            ".gitmodules": '[submodule "rates"]\n\tpath = libs/rates\n\turl = x\n',
            "test_a.py": "import rates.tax\n",
        },
        "python -m pytest",
        "libs/rates is not checked out",
        "git submodule update --init",
    ),
    "a submodule that only some tests need": (
        {
            ".gitmodules": '[submodule "cases"]\n\tpath = tests/cases\n\turl = x\n',
            "test_a.py": 'open("tests/cases/one.toml")\n',
            "test_b.py": TEST.format("1"),
        },
        "python -m pytest --continue-on-collection-errors",
        "tests/cases is not checked out",
        "git submodule update --init",
    ),
    "a declared dependency of only some tests": (
        {
            "pyproject.toml": PROJECT,
            "test_a.py": "import scrapy.http\n",
            "test_b.py": TEST.format("1"),
        },
        "python -m pytest",
        "no module scrapy",
        "install -e . scrapy pytest' --test '.venv/bin/python -m pytest'",
    ),
    "a declared dependency": (
        {"pyproject.toml": PROJECT, "test_a.py": "import scrapy.http\n"},
        "python -m pytest",
        "no module scrapy",
        "pip install -e .",
    ),
    "a plugin of pytest": (
        {"test_a.py": TEST.format("True")},
        "python -m pytest --cov=calc",
        "pytest-cov is missing",
        "pip install pytest-cov",
    ),
    "the project itself": (
        {"pyproject.toml": PROJECT, "src/calc/__init__.py": "", "test_a.py": "import calc\n"},
        "python -m pytest",
        "the project's own module calc",
        "--test 'PYTHONPATH=src python -m pytest'",
    ),
    "the project itself, next to other languages": (
        {"python3/calc.py": "", "python3/tests/test_a.py": "import calc\n"},
        "python -m pytest",
        "the project's own module calc",
        "--test 'PYTHONPATH=python3 python -m pytest'",
    ),
    "the project itself, for tests that run in its directory": (
        {"python/calc/__init__.py": "", "python/test_a.py": "import python.calc\n"},
        "cd python && python -m pytest",
        "the project's own module python",
        "--test 'cd python && PYTHONPATH=.. python -m pytest'",
    ),
    "a file that the build writes": (
        {
            "pyproject.toml": f'{PROJECT}[tool.setuptools_scm]\nversion_file="_version.py"\n',
            "calc/__init__.py": "from calc._version import it\n",
            "test_a.py": "import calc\n",
        },
        "python -m pytest",
        "the project's own module calc._version",
        "pip install -e .",
    ),
    "a test file that was not committed": (
        {"test_a.py": TEST.format("True")},
        "python -m pytest test_b.py",
        "test_b.py is not in the commit",
        "--test CMD",
    ),
    "the runner of a script": (
        {"package.json": PACKAGE, "package-lock.json": "{}"},
        "npm test",
        "`vitest` is missing",
        "--setup 'npm ci'",
    ),
    "a required Node package": (
        {"package.json": PACKAGE_WITH_DEPENDENCIES, "a.test.js": "require('@some/where/deep')"},
        "node --test",
        "@some/where is not installed",
        "--setup 'npm install'",
    ),
    "an imported Node package": (
        {
            "package.json": PACKAGE_WITH_DEPENDENCIES,
            "pnpm-lock.yaml": "",
            "a.test.mjs": "import 'left'",
        },
        "node --test",
        "left is not installed",
        "--setup 'pnpm install --frozen-lockfile'",
    ),
    "a script": ({"package.json": "{}"}, "npm run tset", "no script `tset`", "--test CMD"),
    "a target": ({"Makefile": "all:\n"}, "make test", "no target `test`", "--test CMD"),
}


@pytest.mark.parametrize("name", CANNOT_RUN)
def test_missing_requirement_is_reported_with_a_hint(name: str, tmp_path: Path) -> None:
    files, command, message, hint = CANNOT_RUN[name]
    blocker = run_and_find_blocker(tmp_path, files, command)
    assert blocker is not None
    assert blocker.is_fatal
    assert message in blocker.message
    assert hint in blocker.next_step


def test_missing_crates_suggest_cargo_fetch(tmp_path: Path) -> None:
    files = {
        "Cargo.toml": '[package]\nname="calc"\nversion="0.1.0"\n[dependencies]\nsmallvec = "1"\n',
        "src/lib.rs": "",
    }
    command = "cargo test --offline"
    blocker = run_and_find_blocker(
        tmp_path / "rust", files, command, CARGO_HOME=str(tmp_path / "empty")
    )
    assert blocker is not None
    assert blocker.message == "the crate smallvec has not been downloaded"
    assert blocker.next_step.endswith("--setup 'cargo fetch'")


def test_missing_go_modules_suggest_go_mod_download(tmp_path: Path) -> None:
    files = {
        "go.mod": "module example.com/m\n\ngo 1.20\n\nrequire github.com/google/uuid v1.6.0\n",
        "go.sum": "github.com/google/uuid v1.6.0 h1:NIvaJDMOsjHA8n1jAhLSgzrAzy1Hgr+hNrb57e+94F0=\n"
        "github.com/google/uuid v1.6.0/go.mod h1:TIyPZe4MgqvfeYDBFedMoGGpEw/LqOeaOT+nhxU+yHo=\n",
        "m_test.go": 'package m\n\nimport _ "github.com/google/uuid"\n',
    }
    blocker = run_and_find_blocker(
        tmp_path / "go", files, "go test ./...", GOMODCACHE=str(tmp_path / "empty")
    )
    assert blocker is not None
    assert blocker.message == "the required Go modules have not been downloaded"
    assert blocker.next_step.endswith("--setup 'go mod download'")


def test_setup_hint_changes_to_each_subproject(tmp_path: Path) -> None:
    files = {"a/go.mod": "", "b/go.mod": "", "page/package.json": PACKAGE_WITH_DEPENDENCIES}
    root, text = write_project(tmp_path, files), (OUTPUTS / "go-no-modules.txt").read_text()
    both = "(cd a && go mod download) && (cd b && go mod download)"
    for command, output, setup in (
        ("(cd a && go test ./...) && (cd b && go test ./...)", text, both),
        ("cd page && npm test", "Error: Cannot find module 'left'", "cd page && npm install"),
    ):
        blocker = find_blocker(command, 1, output, root)
        assert blocker is not None
        assert blocker.next_step.endswith(f"--setup '{setup}'")


MERELY_FAILS: dict[str, tuple[dict[str, str], str]] = {
    "an assertion": ({"test_a.py": TEST.format("1 == 2")}, "python -m pytest"),
    "a module that is to be written": ({"test_a.py": "import shiny\n"}, "python -m pytest"),
    "a module of the project's package": (
        {"pyproject.toml": PROJECT, "calc/__init__.py": "", "test_a.py": "import calc.parser\n"},
        "python -m pytest",
    ),
    "an import error in the project": (
        {
            "pyproject.toml": PROJECT,
            "calc.py": "from os import no",
            "test_a.py": "import calc",
        },
        "python -m pytest",
    ),
    "a syntax error": ({"test_a.py": "import calc\n", "calc.py": "def (:\n"}, "python -m pytest"),
    "unittest, a module to be written": ({"test_a.py": "import shiny\n"}, "python -m unittest"),
    "one passes, one lacks a dependency": (
        {
            "pyproject.toml": PROJECT,
            "test_a.py": "def test_a(): pass\ndef test_b():\n    raise ModuleNotFoundError("
            "\"No module named 'scrapy'\")\n",
        },
        "python -m pytest",
    ),
    "a command that is to be written": ({}, "./greet --loud"),
    "node, a file that is to be written": (
        {"package.json": PACKAGE_WITH_DEPENDENCIES, "a.test.js": "require('./shiny')"},
        "node --test",
    ),
    "node, an undeclared package": (
        {"package.json": PACKAGE_WITH_DEPENDENCIES, "a.test.js": "require('shiny')"},
        "node --test",
    ),
    "node, an assertion": (
        {"a.test.js": "require('node:test')('a', () => require('assert').equal(1, 2))"},
        "node --test",
    ),
    "go, an assertion": (
        {
            "go.mod": "module example.com/m\n\ngo 1.20\n",
            "m_test.go": 'package m\n\nimport "testing"\n\n'
            'func TestA(t *testing.T) { t.Fatal("1 is not 2") }\n',
        },
        "go test ./...",
    ),
    "go, a function that is to be written": (
        {
            "go.mod": "module example.com/m\n\ngo 1.20\n",
            "m_test.go": 'package m\n\nimport "testing"\n\nfunc TestA(t *testing.T) { Shiny() }\n',
        },
        "go test ./...",
    ),
    "cargo, a function that is to be written": (
        {
            "Cargo.toml": '[package]\nname="calc"\nversion="0.1.0"\n',
            "src/lib.rs": "#[test] fn a() { shiny(); }\n",
        },
        "cargo test --offline",
    ),
    "make, a compiler error": (
        {"Makefile": "test: a.o\n", "a.c": "int main(void) { return shiny; }\n"},
        "make test",
    ),
    "make, a file that is to be written": ({"Makefile": "test: shiny.o\n"}, "make test"),
}


@pytest.mark.parametrize("name", MERELY_FAILS)
def test_ordinary_failures_do_not_stop_a_race(name: str, tmp_path: Path) -> None:
    """If no test can run until some code is written, there is only a warning."""
    files, command = MERELY_FAILS[name]
    blocker = run_and_find_blocker(tmp_path, files, command)
    assert blocker is None or (not blocker.is_fatal and "no test can run yet" in blocker.message)


NOTHING_RAN: dict[str, tuple[dict[str, str], str]] = {
    "pytest": ({"test_a.py": ""}, "python -m pytest"),
    "unittest": ({"test_a.py": ""}, "python -m unittest"),
    "node": ({"package.json": "{}"}, "node --test"),
    "go": ({"go.mod": "module example.com/m\n\ngo 1.20\n", "m.go": "package m\n"}, "go test ./..."),
    "cargo": (
        {"Cargo.toml": '[package]\nname="calc"\nversion="0.1.0"\n', "src/lib.rs": ""},
        "cargo test --offline",
    ),
}


@pytest.mark.parametrize("name", NOTHING_RAN)
def test_project_without_tests_only_gets_a_warning(name: str, tmp_path: Path) -> None:
    blocker = run_and_find_blocker(tmp_path, *NOTHING_RAN[name])
    assert blocker is not None
    assert blocker.message == "no tests ran"
    assert not blocker.is_fatal


CONNECTING_TEST = (
    "require('node:test')('a', (t, done) => require('net').connect({}, '127.0.0.1')"
    ".on('error', done))"
)


def test_unreachable_service_is_reported_with_its_port(tmp_path: Path) -> None:
    port = reserve_port()
    files = {
        "a.test.js": CONNECTING_TEST.format(port),
        "compose.yaml": f'services:\n  db:\n    ports: ["{port}:5432"]\n',
    }
    blocker = run_and_find_blocker(tmp_path, files, "node --test")
    assert blocker is not None
    assert blocker.message == f"nothing is listening on port {port}"
    assert blocker.next_step.endswith(f"--port {port}")


def test_service_needed_by_only_some_tests_is_a_warning(tmp_path: Path) -> None:
    output = "3 passed\nTesting against 127.0.0.1:6379:\nConnection error: Connection refused\n"
    blocker = find_blocker("make test", 2, output, str(tmp_path))
    assert blocker is not None
    assert blocker.message == "nothing is listening on port 6379 (Redis)"
    assert not blocker.is_fatal


def test_network_needed_by_only_some_tests_is_a_warning(tmp_path: Path) -> None:
    output = "E   ConnectError: Temporary failure in name resolution\n1 failed, 9 passed\n"
    blocker = find_blocker("pytest", 1, output, str(tmp_path))
    assert blocker is not None
    assert blocker.message == "the tests need the network, but run without network access"
    assert not blocker.is_fatal


def test_unreachable_project_server_is_not_a_blocker(tmp_path: Path) -> None:
    assert (
        run_and_find_blocker(
            tmp_path, {"a.test.js": CONNECTING_TEST.format(reserve_port())}, "node --test"
        )
        is None
    )


@pytest.mark.parametrize(
    "unit", ["lib", "a.so ", "\n", "1) a:jar:", "x", "failed to download `x`\n", "Package a "]
)
def test_pathological_output_does_not_take_quadratic_time(unit: str, tmp_path: Path) -> None:
    """At this size, a pattern that takes quadratic time exceeds the test suite's timeout."""
    output = unit * (OUTPUT_CHARS_MAX // len(unit))
    assert find_blocker("make test", 2, output, str(tmp_path)) is None


def test_output_is_summarized_only_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Several checks ask whether any test ran, and each scan of a large output is expensive."""
    parse_summary = Mock(wraps=output_parser.parse_summary)
    monkeypatch.setattr(output_parser, "parse_summary", parse_summary)
    assert find_blocker("make test", 2, "x\n", str(tmp_path)) is None
    assert parse_summary.call_count == 1


def test_only_declared_gems_suggest_bundle_install(tmp_path: Path) -> None:
    files = {
        "Gemfile": "source 'https://rubygems.org'\ngemspec\n",
        "calc.gemspec": 'Gem::Specification.new { |it| it.add_dependency "tty-x", "~> 0.5" }\n',
    }
    output = "LoadError:\n  cannot load such file -- {}\n# ./lib/calc.rb:3\nNo examples found.\n"
    root = write_project(tmp_path, files)
    blocker = find_blocker("rspec", 1, output.format("tty-x"), root)
    assert blocker is not None
    assert (blocker.message, blocker.is_fatal) == ("the gem tty-x is missing", True)
    assert "--setup 'bundle install'" in blocker.next_step
    blocker = find_blocker("rspec", 1, output.format("calc/sums"), root)
    assert blocker is not None
    assert blocker.message.endswith("yet: LoadError: cannot load such file -- calc/sums")
    assert not blocker.is_fatal


RECORDED = {
    "automake-fails": None,
    "ava-fails": None,
    "bats-fails": None,
    "jest-fails": None,
    "vitest-fails": None,
    "mocha-fails": None,
    "prove-fails": None,
    "maven-fails": None,
    "maven-no-plugins": (
        "org.apache.maven.plugins:maven-resources-plugin:jar:2.6 has not been downloaded"
    ),
    "maven-no-runner": (
        "org.apache.maven.surefire:surefire-junit4:jar:2.12.4 has not been downloaded"
    ),
    "maven-old-sources": "the installed Java no longer supports source version 5",
    "go-no-modules": "the required Go modules have not been downloaded",
    "cargo-no-crates": "the crate smallvec has not been downloaded",
}


@pytest.mark.parametrize("name", RECORDED)
def test_recorded_outputs(name: str, tmp_path: Path) -> None:
    """Each file has the command, its output and its exit status."""
    write_project(tmp_path, {"pom.xml": "<project/>"})
    first, _, rest = (OUTPUTS / f"{name}.txt").read_text(encoding="utf-8").partition("\n")
    output, _, status = rest.rpartition("exit ")
    blocker = find_blocker(first.removeprefix("$ "), int(status), output, str(tmp_path))
    assert (blocker and blocker.message) == RECORDED[name]
