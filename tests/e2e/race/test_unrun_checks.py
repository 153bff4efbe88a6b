"""A check of the project's CI is named until the lines that `init` proposes make it run."""

from __future__ import annotations

import json

from tests.support.race.workspace import Workspace

WORKFLOW = "on: push\njobs:\n  ci:\n    steps:\n      - run: sh scripts/lint.sh\n"
LINT = "! grep -q TODO calc.py\n"


def test_proposed_lines_work_when_pasted(workspace: Workspace) -> None:
    workspace.commit({".github/workflows/ci.yml": WORKFLOW, "scripts/lint.sh": LINT})
    lines = workspace.json("init")["proposal"]["toml"]
    assert "sh scripts/lint.sh" in lines
    assert lines.strip() in workspace.waggle("doctor", "--quick").out

    workspace.commit({".waggle.toml": lines})
    assert workspace.json("init")["proposal"]["toml"] == ""
    assert "unrun-checks" not in json.dumps(workspace.json("doctor", "--quick"))
    agent = workspace.write_agent("sloppy", "open('calc.py', 'a').write('# TODO')\n")
    assert not workspace.race("--agent", agent, status=10).result["passed"]
