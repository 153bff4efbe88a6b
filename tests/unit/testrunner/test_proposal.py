"""The project's own checks are compared with the test commands, and the missing ones proposed."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from tests.support.testrunner.sample_projects import write_project

from waggle.testrunner.discovery.check_trace import explain_early_stop
from waggle.testrunner.discovery.proposal import Proposal, propose_tests
from waggle.testrunner.ecosystems.project_files import Project

WORKFLOW = ".github/workflows/ci.yml"
SCRIPTS = {
    "test": "jest",
    "lint": "eslint .",
    "lint:fix": "eslint --fix .",
    "typecheck": "node --check page.js",
    "all": "npm test && npm run lint",
    "build": "vite build",
    "check-and-ship": "eslint . && npm publish",
    "watch": "jest --watch",
}
FILES = {
    "package.json": json.dumps({"scripts": SCRIPTS}),
    "web/package.json": json.dumps({"scripts": {"lint": "eslint ."}}),
    "Makefile": "PY = python\ncheck: types\n\t$(PY) -m pytest\ntypes:\n\t@mypy src\nloop: loop\n",
    "scripts/ci.sh": "set -e\npytest\nruff check .\n",
    "tests/unit/test_a.py": "",
    "tests/slow/test_a.py": "",
}


def make_workflow(*steps: str | dict[str, object], on: object = "push", **job: object) -> str:
    listed = [{"run": step} if isinstance(step, str) else step for step in steps]
    return json.dumps({"on": on, "jobs": {"ci": {"steps": listed, **job}}})


def propose(root: Path, files: dict[str, str], *tests: str, setup: str | None = None) -> Proposal:
    """Return the proposal. With an empty environment, every program counts as installed."""
    project = Project(write_project(root, {**FILES, **files}), {})
    return propose_tests(project, [], tests=tests, setup=setup, commands_max=16)


@pytest.mark.parametrize(
    ("step", "command"),
    [
        ("pytest", "python -m pytest -q"),
        ("uv run coverage run -m pytest tests/unit", ".venv/bin/python -m pytest"),
        ("pytest --junitxml=${{ matrix.os }}.xml", "pytest tests"),
        ("python -m unittest", "pytest"),
        ("npm run test", "npm test"),
        ("npx jest --ci", "yarn test"),
        ("npx eslint .", "npm run all"),
        ("npm run typecheck", "node --check page.js"),
        ("mypy src", "make check"),
        ("ruff check .", "sh scripts/ci.sh"),
        ("cd web && npm run lint", "npm --prefix web run lint"),
        ("go test -race -v ./...", "go test ./..."),
        ("./mvnw -B test", "mvn -o -B test"),
        ("pip install pytest mypy\necho mypy\nmypy . || true\nruff format .\nmake loop", "true"),
    ],
)
def test_equivalent_command_covers_a_step(step: str, command: str, tmp_path: Path) -> None:
    assert (
        propose(tmp_path, {WORKFLOW: make_workflow("pytest", step)}, command, "pytest").unrun == ()
    )
    if command != "true":
        assert propose(tmp_path, {WORKFLOW: make_workflow(step)}, command).unrun == ()


@pytest.mark.parametrize(
    ("step", "command"),
    [
        ("npm run typecheck", "npm test"),
        ("cd web && npm run lint", "npm run lint"),
        ("pytest tests/slow", "pytest tests/unit"),
        ("pytest", "python -m unittest"),
        ("make check", "pytest"),
        ("ruff format --check .", "ruff check ."),
        ("go test -tags integration ./...", "go test ./..."),
        ("mvn -o -B verify", "mvn -o -B test"),
        ('test -z "$(gofmt -l .)"', "go test ./..."),
        ("npm run build", "true"),
    ],
)
def test_other_step_is_proposed_until_it_runs(step: str, command: str, tmp_path: Path) -> None:
    files = {WORKFLOW: make_workflow(step)}
    proposal = propose(tmp_path, files, command)
    assert proposal.tests == (command, step)
    assert propose(tmp_path, files, *proposal.tests).unrun == ()


@pytest.mark.parametrize(
    ("step", "obstacle"),
    [
        ("npm run check-and-ship", "deploy"),
        ("mypy ${{ matrix.package }}", "only CI knows"),
        ("docker compose run app mypy .", "container"),
        ("for d in a b; do\n  mypy .\ndone", "longer script"),
        ({"uses": "someone/super-linter@v1"}, "action"),
        ({"uses": "pre-commit/action@v3"}, "downloads"),
        ({"run": "mypy .", "working-directory": "../other"}, "directory"),
    ],
)
def test_step_that_cannot_be_translated_is_only_named(
    step: str | dict[str, object], obstacle: str, tmp_path: Path
) -> None:
    files = {WORKFLOW: make_workflow(step), ".pre-commit-config.yaml": "- id: mypy\n"}
    proposal = propose(tmp_path, files, "pytest")
    assert proposal.tests == ("pytest",)
    assert [obstacle in check.obstacle for check in proposal.unrun] == [True]


@pytest.mark.parametrize("build", ["vite build", "tsc", "mkdir -p dist && cp a.js dist/"])
def test_build_before_the_tests_becomes_the_setup(build: str, tmp_path: Path) -> None:
    files = {
        WORKFLOW: make_workflow("npm ci", "npm run build", "npm test", "npm publish"),
        "package.json": json.dumps({"scripts": {**SCRIPTS, "build": build}}),
    }
    proposal = propose(tmp_path, files, "npm test")
    assert (proposal.tests, proposal.setup) == (("npm test",), "npm ci && npm run build")
    assert propose(tmp_path, files, "npm test", setup=proposal.setup).unrun == ()


def test_directory_variables_and_virtual_environment_are_kept(tmp_path: Path) -> None:
    step = {"run": "uv run mypy .", "env": {"MODE": "a b", "TOKEN": "${{ secrets.T }}"}}
    workflow = make_workflow(dict(step), defaults={"run": {"working-directory": "./web"}})
    proposal = propose(tmp_path, {".forgejo/workflows/a.yaml": workflow, ".venv/bin/mypy": ""})
    assert proposal.tests == ("cd web && MODE='a b' ../.venv/bin/mypy .",)


def test_steps_that_cannot_reject_a_change_are_ignored(tmp_path: Path) -> None:
    files = {
        WORKFLOW: make_workflow("pytest", {"run": "mypy .", "continue-on-error": True}),
        ".github/workflows/a.yml": make_workflow("flake8", on={"push": {"tags": ["v*"]}}),
        ".github/workflows/b.yml": make_workflow("pylint .", on=["schedule"]),
    }
    assert propose(tmp_path, files, "pytest").unrun == ()


def test_gitlab_jobs_inherit_and_include(tmp_path: Path) -> None:
    pipeline = """
include: [{local: /ci/*.yml}]
.web: &web {before_script: [cd web]}
lint: {extends: .web, script: [npm run lint]}
style: {<<: *web, script: npx stylelint .}
optional: {script: [flake8], allow_failure: true}
"""
    files = {".gitlab-ci.yml": pipeline, "ci/types.yml": "types: {script: [mypy .]}"}
    expected = ("mypy .", "cd web && npm run lint", "cd web && npx stylelint .")
    assert propose(tmp_path, files).tests == expected


def test_without_ci_the_scripts_and_task_runners_are_proposed(tmp_path: Path) -> None:
    files = {
        "tox.ini": "[testenv]\ncommands = pytest {posargs}\n[testenv:typing]\ncommands = mypy .\n",
        "noxfile.py": 'def lint(session):\n    session.run("flake8", "src", *session.posargs)\n',
    }
    proposal = propose(tmp_path, files, "npm test", "pytest")
    assert proposal.tests[2:] == ("npm run lint", "npm run typecheck", "mypy .", "flake8 src")


BOMB = "a0: &a0 [x]\n" + "".join(f"a{n + 1}: &a{n + 1} [{f'*a{n},' * 9}]\n" for n in range(30))


@pytest.mark.parametrize(
    ("text", "is_named"),
    [
        ("a: [", True),
        ("[" * 50_000, True),
        ("#" * 300_000, True),
        (f"{BOMB}on: *a30\njobs: {{a: {{steps: *a30}}}}\nb: {{script: *a30, extends: b}}", False),
        (
            "on: push\njobs: {a: 3, b: {steps: [4, {run: [5]}], env: 6}}\ninclude: [[], '\\0']",
            False,
        ),
    ],
    ids=["malformed", "nested", "large", "aliases", "types"],
)
@pytest.mark.parametrize("file", [WORKFLOW, ".gitlab-ci.yml"])
def test_bad_workflow_is_survived(file: str, text: str, *, is_named: bool, tmp_path: Path) -> None:
    proposal = propose(tmp_path, {file: text, "package.json": "{}"})
    assert [check.name for check in proposal.unrun] == ([file] if is_named else [])


@pytest.mark.parametrize(
    ("command", "hidden"),
    [
        ("pytest && npm test", "`npm test` does not run"),
        ("npm run all", "`npm run lint` does not run"),
        ("sh scripts/ci.sh", "`ruff check .` does not run"),
        ("pytest -qx", "may skip"),
        ("cargo test", "may skip"),
        ("cargo test --no-fail-fast", ""),
        ("make check", ""),
        ("cd web && mypy . && pytest && echo done", ""),
    ],
)
def test_steps_after_a_failing_test_are_named(command: str, hidden: str, tmp_path: Path) -> None:
    explanation = explain_early_stop(Project(write_project(tmp_path, FILES), {}), command)
    assert hidden in explanation
    assert bool(explanation) == bool(hidden)
