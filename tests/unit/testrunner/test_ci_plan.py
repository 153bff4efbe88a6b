"""Without `tests`, a step of CI is tried, counted as not run, or left out as a deployment."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from tests.support.testrunner.sample_projects import write_project

from waggle.testrunner.discovery.ci_coverage import CheckSettings
from waggle.testrunner.discovery.ci_plan import PlannedStep, plan_ci_steps
from waggle.testrunner.ecosystems.project_files import Project

SCRIPTS = {
    "test": "jest",
    "test-ci": "jest --coverage",
    "lint": "eslint .",
    "syntax": "node --check page.js",
    "finish": "npm publish",
    "verify": "eslint . && npm run finish",
    "watch": "jest --watch",
}
TOX = """\
[tox]
envlist = lint,py314
[testenv:lint]
commands =
    ruff check {posargs:src}
    mypy --python-version=3.14 src
    mypy --python-version=3.13 src
    ruff format src
[testenv:unused]
commands = flake8
"""
FILES = {
    "package.json": json.dumps({"scripts": SCRIPTS}),
    "scripts/last.sh": "git push origin\n",
    "tox.ini": TOX,
}
Step = str | dict[str, object]


def plan(root: Path, *steps: Step, is_confined: bool = True, **settings: Any) -> list[PlannedStep]:
    listed = [{"run": step} if isinstance(step, str) else step for step in steps]
    workflow = json.dumps({"on": "push", "jobs": {"test": {"steps": listed}}})
    files = {**FILES, ".github/workflows/ci.yml": workflow} if steps else FILES
    current = CheckSettings(tests=("npm test",), **settings)
    return plan_ci_steps(Project(write_project(root, files), {}), current, is_confined=is_confined)


def list_commands(step: PlannedStep) -> list[str]:
    return [command.text for command in step.commands]


@pytest.mark.parametrize(
    ("step", "commands"),
    [
        ("npm run lint", ["npm run lint"]),
        ("npm run syntax", ["npm run syntax"]),
        ("npm test", []),
        ("npm run test-ci", []),
        ("npm ci\nnpm run lint\nnpm test", ["npm run lint"]),
        ({"run": "npm run lint", "if": "matrix.node == 26"}, ["npm run lint"]),
        ({"uses": "golangci/golangci-lint-action@v9"}, ["golangci-lint run"]),
    ],
)
def test_step_adds_what_the_detected_tests_lack(
    tmp_path: Path, step: Step, commands: list[str]
) -> None:
    (planned,) = plan(tmp_path, step)
    assert (list_commands(planned), planned.obstacle) == (commands, "")


@pytest.mark.parametrize(
    "step",
    [
        "npm run verify",
        "npm run lint\n./deploy.sh",
        "npm run watch",
        "docker compose run tests",
        "git diff --exit-code",
        "pytest ${{ matrix.options }}",
        {"run": "npm run syntax", "if": "github.ref == 'refs/heads/main'"},
        {"run": "npm run lint", "continue-on-error": "true"},
        {"uses": "someone/scan@v1"},
        {"uses": "golangci/golangci-lint-action@v9", "with": {"only-new-issues": "true"}},
    ],
)
def test_step_counts_as_not_run(tmp_path: Path, step: Step) -> None:
    (planned,) = plan(tmp_path, step)
    assert planned.obstacle
    assert not planned.commands


@pytest.mark.parametrize(
    "step", ["npm ci", "npm run finish", "sh scripts/last.sh", {"name": "Deploy", "run": "./go"}]
)
def test_install_or_deployment_is_neither_run_nor_counted(tmp_path: Path, step: Step) -> None:
    assert plan(tmp_path, step) == []


def test_unknown_program_needs_an_enforced_sandbox(tmp_path: Path) -> None:
    planned = plan(tmp_path, "npm run syntax", "npm run lint", is_confined=False)
    assert list(map(list_commands, planned)) == [[], ["npm run lint"]]
    assert planned[0].obstacle


def test_diff_runs_in_one_command_with_the_step_that_rewrites(tmp_path: Path) -> None:
    _, diff = plan(tmp_path, "ruff format .", "git diff --exit-code")
    assert list_commands(diff) == ["(ruff format .) && (git diff --exit-code)"]


@pytest.mark.parametrize("skipped", [{}, {"ci.yml/test/tox": "needs a network"}])
def test_linters_inside_tox_are_tried(tmp_path: Path, skipped: dict[str, str]) -> None:
    (planned,) = plan(tmp_path, "tox", skipped=skipped)
    linters = [command.text for command in planned.linters]
    assert linters == ["ruff check src", "mypy --python-version=3.13 src"]


def test_linter_inside_tox_that_is_not_installed_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Project, "is_program_installed", lambda _self, name: name != "mypy")
    (planned,) = plan(tmp_path, "tox")
    assert [command.text for command in planned.linters] == ["ruff check src"]
    assert planned.absent_linters == ("mypy",)


def test_scripts_stand_in_for_ci_unless_they_are_skipped(tmp_path: Path) -> None:
    assert list(map(list_commands, plan(tmp_path))) == [["npm run lint"]]
    assert plan(tmp_path, skipped={"npm run lint": "too slow"}) == []
