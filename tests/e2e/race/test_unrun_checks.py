"""A check of the project's CI is named until the lines that `init` proposes make it run."""

from __future__ import annotations

import json
import socket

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


def test_printed_tests_and_services_are_valid_when_pasted(workspace: Workspace) -> None:
    job = "    services: {cache: {image: redis}}\n    steps: [{run: sh scripts/test.sh}]\n"
    workflow = f"on: push\njobs:\n  ci:\n{job}"
    workspace.commit({".github/workflows/ci.yml": workflow, "scripts/test.sh": "jest\n"})
    lines = [line for line in workspace.waggle("init").out.splitlines() if line.startswith(" ")]
    assert "sh scripts/test.sh" in lines[0]
    assert "    [services.redis]" in lines

    workspace.commit({".waggle.toml": "\n".join(lines)})
    result = workspace.json("init")
    assert result["services"] == {"toml": "", "notes": []}
    assert (result["proposal"]["toml"], result["proposal"]["untranslated"]) == ("", [])


def test_race_warns_about_a_listening_server(workspace: Workspace) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        workspace.commit({".gitignore": ".env\n__pycache__/\n"})
        workspace.write({".env": f"REDIS_URL=redis://:hunter2@localhost:{port}\n"})
        events = json.dumps(workspace.race("--agent", workspace.write_fixer()).events)
    assert f".env names port {port}" in events
    assert "[services.redis]" in events
    assert "hunter2" not in events
