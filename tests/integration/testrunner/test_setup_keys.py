"""The key of an environment changes with everything that the setup reads, and nothing else."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest
from tests.support.sandbox.host import Host
from tests.support.testrunner.side_commits import commit_aside

from waggle.base.git.locate import find_repository
from waggle.testrunner.changes.commit_files import CommitFiles
from waggle.testrunner.setup.setup_inputs import find_setup_inputs
from waggle.testrunner.setup.setup_plans import USER_ENVIRONMENT_KEY, SetupPlanner

PACKAGE = {"name": "app", "version": "1.0.0", "dependencies": {"a": "1"}}
FILES = {
    "src/app/core.py": "VALUE = 1\n",
    "src/app/fast.c": "int x;\n",
    "tests/test_core.py": "import app\n",
    "README.md": "An app.\n",
    "pyproject.toml": '[project]\nname = "app"\nversion = "1"\ndependencies = ["a"]\n',
    "requirements.txt": "-r lists/common.txt\n-e .[tests] # src\nwheels/a-1-py3-none-any.whl\n",
    "requirements-copy.txt": ".\n",
    "lists/common.txt": "-c pins.txt\nb==1.*\n",
    "lists/pins.txt": "b==1.2\n",
    "wheels/a-1-py3-none-any.whl": "\0",
    "deps.txt": "old\n",
    "registry/old.py": "",
    "tools/setup.sh": '#!/bin/sh\n# It\'s for src.\nset -e\n. "$(dirname "$0")/lib.sh"\n',
    "tools/lib.sh": 'while read p; do\n  cp "$REGISTRY/$p.py" .deps/\ndone < deps.txt\n',
    "tools/fetch.py": "import helper\n",
    "tools/helper.py": 'open("deps.txt")\n',
    "tools/pack.py": "import glob\n",
    "Makefile": "PIP = .venv/bin/pip\ndeps: .venv deps.txt\n\t@$(PIP) install -e .\n"
    ".venv:\n\tpython3 -m venv .venv\nbuild: deps\n\tcc -c src/app/fast.c\n",
    "package.json": json.dumps(
        {**PACKAGE, "scripts": {"build": "tsc", "prepare": "husky", "deps": "sh tools/setup.sh"}}
    ),
    "package-lock.json": '{"packages": {"": {"version": "1.0.0"}}}',
    "web/package.json": '{"dependencies": {"b": "file:../registry"}}',
    "built/package.json": '{"scripts": {"postinstall": "npm run dist", "dist": "rollup -c"}}',
    "tests/fixtures/package.json": "{}",
    "tests/fixtures/package-lock.json": "{}",
}
OTHER_FILES = {
    "src/app/core.py", "src/app/fast.c", "tests/test_core.py", "README.md", "lists/common.txt",
    "lists/pins.txt", "wheels/a-1-py3-none-any.whl", "deps.txt", "registry/old.py",
    "tools/setup.sh", "tools/lib.sh", "tools/fetch.py", "tools/helper.py", "Makefile",
}  # fmt: skip
SCRIPTS = {"tools/setup.sh", "tools/lib.sh", "deps.txt"}
NATIVE = {"src/app/fast.c"}
INPUTS = {
    "npm ci": set(),
    "go mod download && cargo fetch 2>&1": set(),
    "cd web && npm install": {"registry/old.py"},
    "python3 -m venv .venv && .venv/bin/pip install -e '.[tests]'": NATIVE,
    "uv sync --extra tests": NATIVE,
    "python -m pip install -r requirements.txt": {
        *NATIVE, "lists/common.txt", "lists/pins.txt", "wheels/a-1-py3-none-any.whl",
    },
    "mkdir -p .deps && for p in $(cat deps.txt); do cp /registry/$p.py .deps/; done": {"deps.txt"},
    "for p in `cat deps.txt`; do cp registry/$p.py .deps; done": {"deps.txt", "registry/old.py"},
    "sh tools/setup.sh": SCRIPTS,
    "bash -ec './tools/setup.sh > /dev/null'": SCRIPTS,
    "npm run deps": SCRIPTS,
    "python3 tools/fetch.py": {"tools/fetch.py", "tools/helper.py", "deps.txt"},
    "make deps": {*NATIVE, "Makefile", "deps.txt"},
    "cp -r src .deps": {*NATIVE, "src/app/core.py"},
    **dict.fromkeys(
        (
            "pip install .", "pip install '.[tests]'", "pip install -r requirements-copy.txt",
            "uv sync --no-editable", "npm ci && npm run build", "cd built && npm ci", "make build",
            "cargo build", "python3 tools/pack.py", "sh /elsewhere/setup.sh", "$INSTALL",
            "mvn -B install", "echo 'unclosed",
        ),
        OTHER_FILES,
    ),
}  # fmt: skip


def make_planner(yard: Host, command: str | None, *programs: str) -> SetupPlanner:
    for program in programs:
        yard.write({f"bin/{program}": ""}, yard.directory)
        (yard.directory / "bin" / program).chmod(0o755)
    environ = {"PATH": os.fspath(yard.directory / "bin")}
    return SetupPlanner(find_repository(str(yard.repo_root), {}), command, environ)


@pytest.fixture
def yard(tmp_path: Path) -> Host:
    new_yard = Host(tmp_path, as_root=True)
    new_yard.commit(FILES)
    return new_yard


def test_a_command_depends_on_exactly_what_it_reads(yard: Host) -> None:
    files = CommitFiles(find_repository(str(yard.repo_root), {}), yard.base)
    inputs = {command: find_setup_inputs(command, files) for command in INPUTS}
    assert {
        command: OTHER_FILES if setup_inputs.whole_tree else OTHER_FILES & setup_inputs.paths
        for command, setup_inputs in inputs.items()
    } == INPUTS


def test_the_key_follows_the_command_and_its_inputs(yard: Host) -> None:
    paths = ("README.md", "web/package.json", "package-lock.json", "web/.npmrc", "deps.txt")
    commits = [yard.base, *(commit_aside(yard, {path: "changed\n"}) for path in paths)]
    keys = [
        {make_planner(yard, command).plan_setup(commit).key for commit in commits}
        for command in ("cargo fetch", "cat deps.txt", "cargo build")
    ]
    assert [len(distinct) for distinct in keys] == [4, 5, 6]
    assert len(set.union(*keys)) == 4 + 5 + 6


def test_a_script_outside_the_repository_is_followed(yard: Host, tmp_path: Path) -> None:
    script = tmp_path / "setup.sh"
    commits = [
        yard.base,
        *(commit_aside(yard, {path: "x\n"}) for path in ("README.md", "deps.txt")),
    ]
    keys = []
    for text in ("cat deps.txt", "cat deps.txt > copy", "cargo build"):
        script.write_text(text)
        planner = make_planner(yard, f"sh {script}")
        keys.append({planner.plan_setup(commit).key for commit in commits})
    assert [len(distinct) for distinct in keys] == [2, 2, 3]
    assert len(set.union(*keys)) == 7


def test_a_version_or_script_does_not_leave_the_users_environment(yard: Host) -> None:
    commit = commit_aside(
        yard,
        {
            "package.json": json.dumps({**PACKAGE, "version": "2.0.0", "scripts": {"x": "y"}}),
            "package-lock.json": '{"packages": {"": {"version": "2.0.0"}}}',
            "pyproject.toml": FILES["pyproject.toml"].replace('"1"', '"2"') + "[tool.ruff]\n",
            "requirements-copy.txt": "# a comment\n.\n",
        },
    )
    plan = make_planner(yard, None, "npm").plan_setup(commit)
    assert (plan.key, plan.command, plan.uninstalled) == (USER_ENVIRONMENT_KEY, None, ())


def test_changed_dependencies_get_the_locked_install_where_there_is_one(yard: Host) -> None:
    changed = '{"dependencies": {"new": "1"}}'
    commit = commit_aside(
        yard,
        {
            "package.json": changed,
            "tests/fixtures/package.json": changed,
            "requirements-copy.txt": "new\n",
            "a b;c/go.mod": "module x\nrequire example.org/new v1.0.0\n",
        },
    )
    plan = make_planner(yard, None).plan_setup(commit)
    assert (plan.command, len(plan.uninstalled)) == (None, 4)
    plan = make_planner(yard, None, "npm", "go").plan_setup(commit)
    assert plan.command == "(cd './a b;c' && go mod download) && npm ci --no-audit --no-fund"
    assert plan.withheld == ("node_modules",)
    assert plan.uninstalled == ("requirements-copy.txt", "tests/fixtures/package.json")


def test_an_example_that_the_toolchain_ignores_is_not_installed(yard: Host) -> None:
    commit = commit_aside(yard, {"_examples/a/go.mod": "module x\nrequire example.org/a v1.0.0\n"})
    assert make_planner(yard, None, "go").plan_setup(commit).command is None


def test_uncommitted_dependencies_of_the_user_count(yard: Host) -> None:
    yard.write({"package.json": '{"dependencies": {"only-here": "1"}}'})
    assert make_planner(yard, None, "npm").plan_setup(yard.base).command is not None
