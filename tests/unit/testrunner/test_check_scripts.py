"""A project's own linter is part of its checks, so a change cannot quietly rewrite it."""

import pytest

from waggle.testrunner.changes.script_deps import find_script_dependencies


@pytest.mark.parametrize(
    ("command", "is_check"),
    [
        ("node scripts/lint.js", True),
        ("node lint.mjs", True),
        ("python tools/check_headers.py", True),
        ("python web/scripts/validate-schema.py", True),
        ("node src/lint.js examples", False),
        ("python format.py", False),
    ],
)
def test_a_program_that_a_command_runs_is_a_check_if_its_path_says_so(command, is_check):
    path = command.split()[1]
    found = find_script_dependencies([command], {path}, lambda _path: "exit(1)")
    assert found == ({path} if is_check else set())


@pytest.mark.parametrize(
    ("command", "is_check"),
    [("make lint", True), ("npm run lint:js", True), ("make smoke", False), ("npm run go", False)],
)
def test_the_program_behind_a_lint_task_is_a_check_whatever_its_name(command, is_check):
    files = {
        "Makefile": "lint:\n\tnode rules.js app.js\nsmoke:\n\tnode app.js\n",
        "package.json": '{"scripts": {"lint:js": "node rules.js app.js", "go": "node app.js"}}',
        "rules.js": "",
        "app.js": "",
    }
    found = find_script_dependencies([command], files, lambda path: files.get(path, ""))
    assert found & {"rules.js", "app.js"} == ({"rules.js"} if is_check else set())
