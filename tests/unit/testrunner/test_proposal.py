"""Every step of CI is run, skipped, no check or named, and is proposed whole or not at all."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Any

import pytest
from tests.support.testrunner.sample_projects import write_project

from waggle.testrunner.discovery.check_trace import explain_early_stop
from waggle.testrunner.discovery.ci_coverage import CheckSettings
from waggle.testrunner.discovery.detect import PackageTests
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


def propose(root: Path, files: dict[str, str], *tests: str, **settings: Any) -> Proposal:
    """Return the proposal. With an empty environment, every program counts as installed."""
    project = Project(write_project(root, {**FILES, **files}), {})
    return propose_tests(project, [], CheckSettings(tests=tests, **settings), 16)


def list_unrun(proposal: Proposal) -> list[str]:
    return [check.keys[-1] for check in proposal.checks if check.state == "not run"]


@pytest.mark.parametrize(
    ("step", "commands"),
    [
        ("uv run pytest -v", [".venv/bin/python -m pytest -q"]),
        ("npm ci\nnpm run lint\nnpm run test", ["npm test", "npm run lint"]),
        ("./mvnw -B test", ["mvn -o test"]),
        ("make a", ["(cd web && make b) && make a"]),
        ("gen\ngit diff --exit-code", ["bash -ec 'gen\ngit diff --exit-code'"]),
        ("gen\ngit diff --exit-code", ["gen && git diff --exit-code"]),
        ({"run": "scan", "working-directory": "./web", "env": {"A": "b c", "CI": "true"}},
         ["cd web && A='b c' scan"]),
    ],
)  # fmt: skip
def test_same_command_covers_a_step(step: Any, commands: list[str], tmp_path: Path) -> None:
    assert propose(tmp_path, {WORKFLOW: make_workflow(step)}, *commands).checks[0].state == "run"


@pytest.mark.parametrize(
    ("step", "commands"),
    [
        ("go test -race ./...", ["go test ./..."]),
        ("pytest", ["pytest tests", "A=1 pytest", "cd web && pytest", "echo pytest"]),
        ("pytest", ["pytest || true", "pytest; true", "(pytest); true", "pytest | cat"]),
        ("pytest", ["exit 0 && pytest", "export A=1 && pytest", "sh -ec 'pytest && a; b'"]),
        ("pytest", ["! pytest", "pytest &", "sh -c 'pytest\ntrue'"]),
        ("a\nb", ["a\nb", "a"]),
        ("grep -v a b", ["grep a b"]),
        ("eslint 'src/**'", ["eslint src/**"]),
        ("gen\ngit diff --exit-code", ["git diff --exit-code", "gen"]),
        ("scan $GITHUB_SHA", ["scan $GITHUB_SHA"]),
        ({"run": "a | tee log", "shell": "bash"}, ["a | tee log", "bash -ec 'a | tee log'"]),
        ({"run": "pytest", "env": {"A": "${{ matrix.a }}"}}, ["pytest"]),
        ({"run": "pytest", "env": "${{ matrix.env }}"}, ["pytest"]),
    ],
)
def test_other_command_does_not(step: Any, commands: list[str], tmp_path: Path) -> None:
    assert list_unrun(propose(tmp_path, {WORKFLOW: make_workflow(step)}, *commands))


def test_env_table_counts_in_both_directions(tmp_path: Path) -> None:
    files = {WORKFLOW: make_workflow("pytest", {"run": "pytest", "env": {"A": "1"}})}
    plain, same = propose(tmp_path, files, "pytest", env={"A": "1"}).checks
    assert (plain.state, same.state) == ("not run", "run")
    assert "[env] in .waggle.toml sets A" in plain.reason
    assert not list_unrun(propose(tmp_path, files, "pytest", "env -u A pytest", env={"A": "1"}))


@pytest.mark.slow
@pytest.mark.parametrize("shell", ["", "bash", "sh"])
@pytest.mark.parametrize(
    "script",
    [
        "mypy .",
        "mypy . 2>&1 | tee log",
        "! mypy . | grep .",
        "mypy .\necho 'it is done'\n",
        'if [ -n "$(mypy .)" ]; then exit 1; fi',
        'test -z "$(mypy .)" || (echo bad && exit 1)',
    ],
)
def test_proposal_agrees_with_the_shell_of_ci(script: str, shell: str, tmp_path: Path) -> None:
    variables = {"WORD": "it's bad"}
    workflow = make_workflow(
        {"run": script, "shell": shell},
        env=variables,
        defaults={"run": {"working-directory": "web"}},
    )
    files = {WORKFLOW: workflow, "step": script, "bin/mypy": '#!/bin/sh\n! grep "$WORD" code\n'}
    (command,) = propose(tmp_path, files).settings.tests
    assert not list_unrun(propose(tmp_path, files, command))
    (tmp_path / "bin/mypy").chmod(0o755)
    environ = {"PATH": f"{tmp_path}/bin:{os.environ['PATH']}"}
    argv = {"": ["bash", "-e"], "bash": ["bash", "-eo", "pipefail"], "sh": ["sh", "-e"]}[shell]
    hides_failure = script.startswith("!") if shell == "bash" else "tee" in script
    for code, status in (("good", 0), ("it's bad", int(not hides_failure))):
        (tmp_path / "web/code").write_text(code)
        in_ci = subprocess.call([*argv, "../step"], cwd=tmp_path / "web", env=environ | variables)
        assert subprocess.call(["sh", "-c", command], cwd=tmp_path, env=environ) == in_ci == status


@pytest.mark.parametrize("step", ["npm run all", "make check", "sh scripts/ci.sh", "go vet ./..."])
def test_known_check_is_proposed_once(step: str, tmp_path: Path) -> None:
    assert propose(tmp_path, {WORKFLOW: make_workflow(step, step)}).settings.tests == (step,)


@pytest.mark.parametrize(
    "step",
    [
        "npm run check-and-ship", "pytest\n./ship || true", "ssh host pytest", "mvn verify deploy",
        "make other", "pip install a\nbin/scan", "echo $(scan)", "npm install-test", "cargo build",
        "mypy ${{ matrix.package }}", "docker compose run app mypy .", "cat <<E\npytest\nE",
        "npm run lint:fix", "gradle test shipIt", "go generate ./...\ngit diff --exit-code",
        {"uses": "someone/setup-and-scan@v1"}, {"uses": "./.github/actions/setup"}, {"a": "b"},
        {"run": "mypy .", "working-directory": "../other"}, {"run": "echo", "shell": "python"},
        {"run": "mypy .", "continue-on-error": True}, {"run": "mypy .", "if": "failure()"},
    ],
)  # fmt: skip
def test_anything_else_is_only_named(step: Any, tmp_path: Path) -> None:
    proposal = propose(tmp_path, {WORKFLOW: make_workflow(step)})
    assert proposal.settings.tests == ()
    assert [(check.state, bool(check.reason)) for check in proposal.checks] == [("not run", True)]


def test_only_preparation_and_unrelated_workflows_go_unnamed(tmp_path: Path) -> None:
    files = {
        WORKFLOW: make_workflow({"uses": "actions/checkout@v4"}, "python -m pip install a\nnpm ci"),
        ".github/workflows/a.yml": make_workflow("scan", on={"push": {"tags": ["v*"]}}),
        ".github/workflows/b.yml": make_workflow("scan", on=["schedule"]),
        ".github/workflows/c.yml": make_workflow("scan", on="new_event"),
        ".github/workflows/d.yml": make_workflow(uses="other/repository/ci.yml@v1"),
        ".github/workflows/e.yml": make_workflow(*["echo"] * 501),
        ".circleci/config.yml": "",
        "Jenkinsfile": "",
    }
    named = ["c.yml/ci/scan", "d.yml/ci", "e.yml", ".circleci/config.yml", "Jenkinsfile"]
    assert list_unrun(propose(tmp_path, files)) == named


def test_keys_skip_a_step_job_or_file_wherever_it_moves(tmp_path: Path) -> None:
    steps: list[Any] = ['scan "a"', {"name": "Same", "run": "a"}, {"name": "Same", "run": "b"}]
    keys = list_unrun(propose(tmp_path, {WORKFLOW: make_workflow(*steps)}))
    assert keys[0] == "ci.yml/ci/scan a"
    files = {WORKFLOW: make_workflow("npm ci", *reversed(steps))}
    assert list_unrun(propose(tmp_path, files, skipped={keys[1]: "slow"})) == [keys[2], keys[0]]
    for key in ("ci.yml", "ci.yml/ci"):
        states = [item.state for item in propose(tmp_path, files, "a", skipped={key: "x"}).checks]
        assert states == ["no check", "skipped", "run", "skipped"]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({"run": "tox -e a"}, {"run": "tox -e b"}),
        ({"run": "tox", "env": {"A": "1"}}, {"run": "tox", "env": {"A": "2"}}),
        ({"run": "tox"}, {"run": "tox", "working-directory": "web"}),
        ({"uses": "a/b@v1", "with": {"args": "-x"}}, {"uses": "a/b@v1", "with": {"args": "-y"}}),
    ],
)
def test_step_is_replaced_until_it_changes(before: Any, after: Any, tmp_path: Path) -> None:
    def classify(step: dict[str, object], **settings: Any) -> Any:
        files = {WORKFLOW: make_workflow({"name": "Test", **step})}
        return propose(tmp_path, files, "pytest", **settings).checks[0]

    replaced = {classify(before).pinned_key: "pytest"}
    same = classify(before, replaced=replaced)
    assert (same.state, same.replacement) == ("replaced", "pytest")
    assert classify(after, replaced=replaced, skipped={"ci.yml": "the rest"}).state == "not run"
    assert classify(before, replaced={"ci.yml/ci": "pytest"}).state == "not run"


def test_replaced_file_of_another_system_is_watched(tmp_path: Path) -> None:
    first = propose(tmp_path, {".travis.yml": "script: a"}).checks[0]
    for text, state in (("script: a", "replaced"), ("script: b", "not run")):
        proposal = propose(tmp_path, {".travis.yml": text}, replaced={first.pinned_key: "a"})
        assert proposal.checks[0].state == state


def test_fingerprint_that_settings_have_stored_is_stable(tmp_path: Path) -> None:
    assert propose(tmp_path, {WORKFLOW: make_workflow("tox")}).checks[0].fingerprint == "54076667"


@pytest.mark.parametrize(
    ("step", "job", "is_automation"),
    [
        ({"name": "Deploy", "run": "./ship"}, {}, True),
        ({"uses": "actions/labeler@v5"}, {}, True),
        ("./ship", {"environment": "production"}, True),
        ("./anything", {}, False),
        ("pytest", {"environment": "production"}, False),
        ({"name": "Verify the release", "run": "./anything"}, {}, False),
    ],
)
def test_only_a_sign_without_any_of_a_check_makes_a_step_automation(
    step: Any, job: dict[str, object], is_automation: Any, tmp_path: Path
) -> None:
    check = propose(tmp_path, {WORKFLOW: make_workflow(step, **job)}).checks[0]
    assert (check.state, check.is_automation) == ("not run", is_automation)


@pytest.mark.parametrize(
    ("guess", "steps", "expected"),
    [
        ("python -m pytest -q", ["pytest --cov=app tests"], ["pytest --cov=app tests"]),
        ("pytest", ["coverage run -m pytest"], ["coverage run -m pytest"]),
        ("pytest", ["make check"], ["make check"]),
        ("npm test", ["npx jest --ci --coverage"], ["npx jest --ci --coverage"]),
        ("go test ./...", ["go test -race ./..."], ["go test -race ./..."]),
        ("npm test", ["pytest --cov", "pytest --junitxml=a.xml"], ["npm test", "pytest --cov"]),
        ("pytest", ["pytest -m slow"], ["pytest", "pytest -m slow"]),
        ("pytest", ["pytest tests/slow"], ["pytest", "pytest tests/slow"]),
        ("npm run all", ["npx jest --ci"], ["npm run all"]),
        ("pytest", ["pytest", {"run": "pytest", "env": {"A": "1"}}], ["pytest", "A=1 pytest"]),
    ],
)
def test_proposal_has_each_suite_once(
    guess: str, steps: list[Any], expected: list[str], tmp_path: Path
) -> None:
    files = {WORKFLOW: make_workflow(*steps)}
    proposal = propose(tmp_path, files, guess, are_tests_detected=True)
    assert list(proposal.settings.tests) == expected


def test_gitlab_jobs_inherit_and_include(tmp_path: Path) -> None:
    pipeline = """
include: [{local: /ci/**.yml}, {template: SAST.yml}, missing.yml]
.base: &base {variables: {A: a}}
types: {retry: 1}
lint: {extends: .base, variables: {B: b}, script: [npm run lint]}
style: {<<: *base, script: flake8}
copy: {script: flake8, variables: !reference [.base, variables]}
orphan: {extends: .remote, script: flake8}
child: {trigger: {include: child.yml}}
"""
    files = {".gitlab-ci.yml": pipeline, "ci/a/types.yml": "types: {script: [mypy .]}"}
    tests = propose(tmp_path, files).settings.tests
    assert tests == ("mypy .", "A=a B=b npm run lint", "A=a flake8")
    names = [key.partition("/")[2] for key in list_unrun(propose(tmp_path, files, *tests))]
    assert names == ["include SAST.yml", "include missing.yml", "copy", "orphan", "child"]


def test_members_of_a_parallel_group_are_steps(tmp_path: Path) -> None:
    workflow = make_workflow(
        {"parallel": [{"run": "mypy ."}, {"name": "Scan", "uses": "a/scan@v1"}]},
        {"id": "watch", "run": "flake8", "background": True},
        {"wait-all": None},
        {"cancel": "watch"},
        {"name": "Odd", "if": "failure()", "parallel": [{"run": "pytest"}]},
        {"parallel": [{"name": "Nested", "parallel": [{"run": "pytest"}]}]},
    )
    assert propose(tmp_path, {WORKFLOW: workflow}).settings.tests == ("mypy .",)
    unrun = list_unrun(propose(tmp_path, {WORKFLOW: workflow}, "mypy ."))
    assert unrun == [f"ci.yml/ci/{name}" for name in ("Scan", "watch", "Odd", "Nested")]


def assert_left_out(proposal: Proposal, reason: str) -> None:
    """Check that the only step is named with `reason`, or is proposed if that is empty."""
    (check,) = proposal.checks
    assert check.state == "not run"
    assert reason in check.reason
    assert proposal.settings.tests == (() if reason else ("mypy .",))


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ("allow_failure: false", ""),
        ("when: on_success, tags: [docker]", ""),
        ("rules: [{if: $A, when: never}, {when: always, allow_failure: false}]", ""),
        ("allow_failure: true, rules: [{if: $A, allow_failure: false}]", ""),
        ("allow_failure: {exit_codes: 3}", "ignore its failure"),
        ("rules: [{if: $A, allow_failure: true}]", "ignore its failure"),
        ("when: manual, allow_failure: false", "a person"),
        ("rules: [{if: $A, when: manual}, {if: $B}]", "a person"),
        ("rules: [[{<<: {when: manual}, if: $A}]]", "a person"),
        ("extends: .manual", "a person"),
        ("rules: [!reference [.manual, rules]]", "cannot read its `rules`"),
        ("rules: [{when: never}]", "may not require"),
        ("tags: [saas-windows-medium-amd64]", "Windows"),
    ],
)
def test_gitlab_job_is_proposed_only_if_required(
    settings: str, reason: str, tmp_path: Path
) -> None:
    pipeline = f".manual: {{rules: [{{when: manual}}]}}\ntypes: {{script: mypy ., {settings}}}"
    assert_left_out(propose(tmp_path, {".gitlab-ci.yml": pipeline}), reason)


@pytest.mark.parametrize(
    ("runner", "matrix", "reason"),
    [
        ("${{ matrix.os }}", {"os": ["windows-latest", "ubuntu-latest"]}, ""),
        ("${{ matrix.os }}", {"os": ["windows-latest"], "include": [{"os": "big"}]}, ""),
        ("${{ inputs.a && 'windows-latest' || 'ubuntu-latest' }}", {}, ""),
        ("Windows-latest", {}, "Windows"),
        (["self-hosted", "Windows", "X64"], {}, "Windows"),
        ({"group": "large", "labels": ["4vcpu-windows-2025"]}, {}, "Windows"),
        ("${{ matrix.os }}", {"os": ["windows-2022", "macos-15"]}, "Windows"),
        ("${{ matrix.a.os }}", {"include": [{"a": {"os": "windows-2022"}}]}, "Windows"),
        ("windows-${{ matrix.year }}", {"year": ["2022"]}, "Windows"),
    ],
)
def test_job_for_other_systems_is_only_named(
    runner: object, matrix: object, reason: str, tmp_path: Path
) -> None:
    job = {"runs-on": runner, "strategy": {"matrix": matrix}, "continue-on-error": False}
    assert_left_out(propose(tmp_path, {WORKFLOW: make_workflow("mypy .", **job)}), reason)


def test_without_ci_the_usual_package_scripts_count(tmp_path: Path) -> None:
    assert list_unrun(propose(tmp_path, {}, "npm test")) == ["npm run lint", "npm run typecheck"]


BOMB = "a0: &a0 [x]\n" + "".join(f"a{n + 1}: &a{n + 1} [{f'*a{n},' * 9}]\n" for n in range(30))


@pytest.mark.parametrize(
    "text",
    [
        "a: [",
        "[" * 50_000,
        "#" * 300_000,
        f"{BOMB}on: *a30\njobs: {{a: {{steps: *a30}}}}\nb: {{script: *a30, extends: b}}",
        'on: push\njobs: {a: 3, b: {steps: [4, {run: [5]}], env: 6}}\ninclude: [[], "\\0", .]',
    ],
    ids=["malformed", "nested", "large", "aliases", "types"],
)
@pytest.mark.parametrize("file", [WORKFLOW, ".gitlab-ci.yml"])
def test_bad_workflow_is_named(file: str, text: str, tmp_path: Path) -> None:
    assert list_unrun(propose(tmp_path, {file: text, "package.json": "{}"}))


@pytest.mark.parametrize(
    ("command", "hidden"),
    [
        ("pytest && npm test", "`npm test` does not run"),
        ("npm run all", "`npm run lint` does not run"),
        ("sh scripts/ci.sh", "`ruff check .` does not run"),
        ("A=1 bash -e -c 'pytest\nmypy .'", "`mypy .` does not run"),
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


@pytest.mark.parametrize(
    ("script", "commands", "missing"),
    [
        ("pip install .\n# mypy old\npytest  # all\nmypy \\\n  src", ["pytest"], ["mypy src"]),
        ("export A=$PWD\npytest\ncd web\nnpm test", ["pytest", "npm test"], ["cd web && npm test"]),
        ("DB=a pytest\nDB=b pytest", ["DB=a pytest"], ["DB=b pytest"]),
        ("pytest && mypy .", ["pytest", "mypy . || true"], ["mypy ."]),
        ("if true; then mypy .; fi\npytest | cat", ["pytest"], ["mypy .", "cat"]),
        ("set -e\nexport A=$PWD\npytest\nmypy .", [". env.sh && pytest", "mypy ."], []),
        ("pytest\nmypy .", [". env.sh && pytest && build $(mktemp -d) && mypy ."], []),
        ("pytest\nmypy .", ["pytest && echo $(mypy .)"], ["mypy ."]),
        ("pytest\nmypy .", ["pytest", "(mypy . && true) || true"], ["mypy ."]),
    ],
)
def test_replaced_step_shows_the_lines_that_no_command_has(
    script: str, commands: list[str], missing: list[str], tmp_path: Path
) -> None:
    files = {WORKFLOW: make_workflow({"name": "Check", "run": script})}
    (check,) = propose(tmp_path, files, *commands, replaced={"ci.yml/ci/Check": commands[0]}).checks
    assert (check.state, list(check.missing_commands)) == ("replaced", missing)


@pytest.mark.parametrize(
    ("script", "env", "state", "reason"),
    [
        ("export A=1\npytest", {"A": "1"}, "run", ""),
        ("export A=1\npytest", {"A": "2"}, "not run", ""),
        ("pytest\nexport A=1", {"A": "1"}, "not run", "this step's script sets"),
        ("(export A=1)\npytest", {"A": "1"}, "not run", "this step's script sets"),
        (
            "export A=1\npytest",
            {"A": "1", "B": "1"},
            "not run",
            "[env] in .waggle.toml sets B, but",
        ),
        ("export A=$PWD\npytest", {"A": "1"}, "not run", "this step's script sets"),
    ],
)
def test_step_has_the_variables_that_it_exports(
    script: str, env: dict[str, str], state: str, reason: str, tmp_path: Path
) -> None:
    (check,) = propose(tmp_path, {WORKFLOW: make_workflow(script)}, "pytest", env=env).checks
    assert check.state == state
    assert check.reason.startswith(reason)
    assert "sets A" not in check.reason


def test_two_suites_in_one_directory_have_a_key_each(tmp_path: Path) -> None:
    project = Project(write_project(tmp_path, {WORKFLOW: make_workflow("echo")}), {})
    packages = [
        PackageTests(directory="web", command=f"cd web && {command}", reason="", ecosystem=name)
        for name, command in (("python", "pytest"), ("node", "jest"))
    ]

    def classify(**settings: Any) -> list[Any]:
        declared = CheckSettings(tests=("make check",), **settings)
        return propose_tests(project, packages, declared, 16).checks[:2]

    assert [check.keys[-1] for check in classify()] == ["web/python", "web/node"]
    pinned = f"web/@{classify()[1].fingerprint}"
    for settings, states in (
        ({"skipped": {"web/node": "slow"}}, ["not run", "skipped"]),
        ({"skipped": {"web/": "slow"}}, ["skipped", "skipped"]),
        ({"replaced": {"web/python": "make check"}}, ["replaced", "not run"]),
        ({"replaced": {pinned: "make check"}}, ["not run", "replaced"]),
    ):
        assert [check.state for check in classify(**settings)] == states


@pytest.mark.parametrize(
    ("settings", "states"),
    [
        ({}, {}),
        ({"replaced": {"web/": "cd web && jest"}}, {"web/": "run"}),
        ({"skipped": {"web/": "slow"}}, {"web/": "run"}),
    ],
)
def test_key_of_a_suite_stays_known_once_a_command_runs_it(
    settings: dict[str, Any], states: dict[str, str], tmp_path: Path
) -> None:
    project = Project(write_project(tmp_path, {WORKFLOW: make_workflow("echo")}), {})
    package = PackageTests(directory="web", command="cd web && jest", reason="")
    declared = CheckSettings(tests=("cd web && jest",), **settings)

    *suites, _step = propose_tests(project, [package], declared, 16).checks

    assert {check.keys[-1]: check.state for check in suites} == states
