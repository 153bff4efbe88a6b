"""Candidates run each other's changed tests, with the real runners."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from typing import Any

import msgspec
import pytest
from tests.support.race.workspace import Workspace
from tests.support.snapshots import trusting
from tests.support.testrunner.node_modules import MODULES
from tests.support.testrunner.toolchains import HOME, require_program

from waggle.core.votes.ballot import read_ballot

PYTEST = ("--test", f"{sys.executable} -m pytest -q -p no:cacheprovider")
OLD_TEST = "import dial\n\n\ndef test_middle():\n    assert dial.clamp(5) == 5\n"
BASE = {"dial.py": "def clamp(n):\n    return n\n", "tests/test_dial.py": OLD_TEST}
WHOLE = "def _floor(n):\n    return max(n, 0)\n\n\ndef clamp(n):\n    return _floor(min(n, 9))\n"
HALF = "def clamp(n):\n    return min(n, 9)\n"


def race_files(workspace: Workspace, *args: str, **agents: Mapping[str, str]) -> dict[str, Any]:
    """Race agents that write the given files."""
    for name, files in agents.items():
        script = f"for path, text in {files!r}.items():\n    open(path, 'w').write(text)\n"
        args += ("--agent", workspace.write_agent(name, script))
    return workspace.race(*args).result


def read_sides(workspace: Workspace, task: str) -> dict[str, list[tuple[int, dict[str, str]]]]:
    """Return for each author how many tests of each rival ran, and the failing assertions."""
    with workspace.space() as space:
        ballot = read_ballot(trusting(space.refresh_view(), [space.replica], space.replica), task)
    return {
        candidate.name: [
            (side.ran, dict(map(msgspec.structs.astuple, side.failed)))
            for side in candidate.comparisons
        ]
        for candidate in ballot.candidates
    }


def test_added_tests_run_with_their_fixtures_and_private_names_say_nothing(
    workspace: Workspace,
) -> None:
    workspace.commit(BASE)
    whole = {
        "dial.py": WHOLE,
        "tests/conftest.py": "import pytest\n\n\n@pytest.fixture\ndef low():\n    return -1\n",
        "tests/test_dial.py": f"{OLD_TEST}\n\ndef test_low(low):\n    assert dial.clamp(low) == 0\n"
        "\n\ndef test_private():\n    assert dial._floor(-1) == 0\n",
        "tests/test_floor.py": "from dial import _floor\n\n\ndef test_a():\n    assert _floor(1)\n",
    }
    half = {
        "dial.py": HALF,
        "tests/test_dial.py": f"{OLD_TEST}\n\ndef test_high():\n    assert dial.clamp(11) == 9\n",
    }
    result = race_files(workspace, *PYTEST, whole=whole, half=half)
    sides = read_sides(workspace, result["task"])
    ((ran, failed),) = sides["half"]
    assert (ran, list(failed)) == (1, ["tests/test_dial.py::test_low"])
    assert "-1 == 0" in failed["tests/test_dial.py::test_low"]
    assert sides["whole"] == [(1, {})]
    assert [(test["passed"], test["failed"]) for test in result["brought"]] == [
        (["whole"], ["half"])
    ]
    workspace.waggle("race", "--resume", "--task", result["task"])
    assert len(workspace.entries("candidate.compare")) == 1


def test_combined_candidate_is_compared_with_both_parts(workspace: Workspace) -> None:
    workspace.commit({"limit.txt": "1\n", "tests/run.sh": "grep -q . limit.txt\n"})
    first = {"limit.txt": "2\n", "tests/run.sh": "grep -q . limit.txt\ngrep -q 2 limit.txt\n"}
    second = {"calc.py": "LIMIT = 2\n"}
    result = race_files(workspace, "--test", "sh tests/run.sh", first=first, second=second)
    workspace.json("combine", *(place["candidate"]["id"] for place in result["choice"]["places"]))
    sides = read_sides(workspace, result["task"])
    assert [list(failed) for _, failed in sides["second"]] == [["`sh tests/run.sh`"]] * 2
    assert len(workspace.entries("candidate.compare")) == 3


GO_TEST = (
    'package dial\n\nimport "testing"\n\nfunc Test{0}(t *testing.T) {{\n'
    '\tif got := {1}; got != {2} {{\n\t\tt.Fatalf("got %d", got)\n\t}}\n}}\n'
)
GO_CODE = "package dial\n\nfunc Clamp(n int) int {{ return {} }}\n"
JS_TEST = "const dial = require('./dial');\ntest('{0}', () => {{ expect({1}).toBe({2}); }});\n"
LANGUAGES = {
    "go": (
        "go test ./...",
        {
            "go.mod": "module dial\n\ngo 1.18\n",
            "dial.go": GO_CODE.format("n"),
            "dial_test.go": GO_TEST.format("Middle", "Clamp(5)", 5),
        },
        {
            "dial.go": GO_CODE.format("n * n / 5"),
            "new_test.go": GO_TEST.format("Low", "Clamp(-1)", 0),
        },
        {
            "dial.go": GO_CODE.format("top(n)") + "\nfunc top(n int) int { return n % 10 }\n",
            "new_test.go": GO_TEST.format("Top", "top(11)", 1),
        },
    ),
    "npm": (
        f"{MODULES}/.bin/jest --ci --testTimeout=300000",
        {
            "package.json": '{"name": "dial"}',
            "dial.js": "exports.clamp = n => n;\n",
            "dial.test.js": JS_TEST.format("Middle", "dial.clamp(5)", 5),
        },
        {
            "dial.js": "exports.clamp = n => Math.max(n, 0);\n",
            "new.test.js": JS_TEST.format("Low", "dial.clamp(-1)", 0),
        },
        {
            "dial.js": "exports.clamp = exports.top = n => n % 10;\n",
            "new.test.js": JS_TEST.format("Top", "dial.top(11)", 1),
        },
    ),
}


@pytest.mark.parametrize("program", LANGUAGES)
def test_other_languages_name_the_failing_assertion(workspace: Workspace, program: str) -> None:
    require_program(program)
    command, base, public, private = LANGUAGES[program]
    workspace.commit(base)
    go_cache = os.path.join(HOME, ".cache", "go-build")
    if os.path.isdir(go_cache):  # without it, Go compiles its standard library first
        workspace.env.setdefault("GOCACHE", go_cache)
    options = ("--test", command, "--readable", str(MODULES.parent))
    result = race_files(workspace, *options, public=public, private=private)
    sides = read_sides(workspace, result["task"])
    ((ran, failed),) = sides["private"]
    ((test, assertion),) = failed.items()
    assert (ran, test.endswith("Low"), "-1" in assertion) == (1, True, True)
    assert sides["public"] == [(0, {})]
