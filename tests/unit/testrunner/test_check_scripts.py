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
