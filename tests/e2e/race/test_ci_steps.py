"""A project without `tests` is checked by the steps of its CI that can run here."""

from __future__ import annotations

import json
from itertools import takewhile

from tests.support.race.workspace import FIX, Workspace

WORKFLOW = ".github/workflows/ci.yml"
STEPS = "on: push\njobs:\n  ci:\n    steps:\n"
LINT = "      - run: sh lint.sh\n"
FAILING = "      - run: sh audit.sh\n"
FILES = {
    WORKFLOW: STEPS + LINT + FAILING,
    # Only known tools run without a sandbox, so this linter is a second suite.
    "lint.sh": "python3 -m unittest style\n",
    "audit.sh": "python3 -m unittest absent\n",
    "test_calc.py": (
        "import unittest, calc\nclass Calc(unittest.TestCase):\n"
        "    def test_add(self): self.assertEqual(calc.add(1, 2), 3)\n"
    ),
    "style.py": (
        "import unittest\nclass Style(unittest.TestCase):\n"
        "    def test_style(self): self.assertNotIn('TODO', open('calc.py').read())\n"
    ),
}
MISSING = {
    "code": "missing_ci_steps",
    "names": ["ci.yml/ci/sh audit.sh"],
    "total": 2,
    "omitted": 0,
    "failing": [],
}


def list_skip_lines(text: str) -> str:
    lines = text.splitlines()
    start = lines.index("[skipped]")
    return "\n".join(lines[start : start + 2]) + "\n"


def test_missing_step_holds_only_the_automatic_landing(workspace: Workspace) -> None:
    head = workspace.commit({**FILES, "calc.py": FIX})
    workspace.json("init")
    workspace.json("task", "add", "Add notes")
    agent = workspace.write_agent("writer", "open('NOTES.md', 'w').write('notes')\n")
    work = ("work", "--agent", agent, "--land")

    held = workspace.waggle(*work)
    assert (held.status, workspace.git("rev-parse", "HEAD")) == (10, head), held
    branch = workspace.json("next")
    assert (branch["tested"], branch["missing_ci_steps"]) == (True, MISSING)
    assert branch["results"][0]["doubts"] == [MISSING]

    workspace.commit({".waggle.toml": list_skip_lines(held.out)})
    assert workspace.json("next")["missing_ci_steps"] is None
    landed = workspace.waggle(*work, "--json")
    assert (landed.result["started"], len(landed.result["landed"])) == (0, 1), landed


def test_race_goes_by_the_committed_steps(workspace: Workspace) -> None:
    workspace.commit(FILES)
    workspace.write({WORKFLOW: STEPS + FAILING})
    edits = f"open('calc.py', 'w').write({FIX!r} + '# TODO')\nopen({WORKFLOW!r}, 'w').close()\n"
    sloppy = workspace.race("--agent", workspace.write_agent("sloppy", edits), status=10)
    assert not sloppy.result["passed"]
    workspace.git("checkout", WORKFLOW)

    held = workspace.race("--agent", workspace.write_fixer(), "--land", status=10)
    assert (held.result["passed"], held.result["missing_ci_steps"]) == (True, MISSING)
    memory = workspace.repo_root / ".git/waggle/runs/ci-steps"
    assert len(list(memory.glob("try-*"))) == 1, "the outcome is remembered"

    workspace.commit({".waggle.toml": list_skip_lines(held.result["not_landed"])})
    resumed = workspace.waggle(
        "race", "--resume", "--task", held.result["task"], "--land", "--json"
    )
    assert resumed.result["landed"], resumed


def test_step_that_begins_to_fail_on_the_target_fails_no_change(workspace: Workspace) -> None:
    workspace.commit({**FILES, WORKFLOW: STEPS + LINT, "calc.py": FIX})
    workspace.json("init")
    agent = workspace.write_agent("writer", "open('NOTES.md', 'w').write('notes')\n")
    workspace.json("task", "add", "Add notes")
    assert workspace.waggle("work", "--agent", agent).status == 0

    workspace.commit({"calc.py": f"{FIX}# TODO\n"})
    landed = workspace.json("land")
    assert landed["missing_ci_steps"]["names"] == ["ci.yml/ci/sh lint.sh"]
    assert landed["missing_ci_steps"]["failing"] == ["ci.yml/ci/sh lint.sh"]
    assert "[skipped]\n" not in workspace.waggle("doctor").out
    assert "sh lint.sh" not in json.dumps(landed["test_commands"])


def test_running_worker_names_the_step_that_new_tests_leave_out(workspace: Workspace) -> None:
    workspace.commit({**FILES, WORKFLOW: STEPS + LINT, "calc.py": FIX})
    workspace.json("init")
    agent = workspace.write_agent("writer", "open('NOTES.md', 'w').write('notes')\n")
    events = workspace.start("work", "--agent", agent, "--until", "stopped").iter_events()
    next(event for event in events if event["event"] == "target")
    workspace.commit({".waggle.toml": 'tests = ["python3 -m unittest test_calc"]\n'})
    workspace.json("task", "add", "Add notes")
    until_start = takewhile(lambda event: event["event"] != "started", events)
    warnings = [event["message"] for event in until_start if event["event"] == "warning"]
    assert any("lint.sh" in warning for warning in warnings), warnings
