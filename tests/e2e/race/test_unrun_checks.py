"""A check of the project's CI is named until the settings run or skip it."""

from __future__ import annotations

import json
import socket

from tests.support.race.workspace import TEST, Workspace

WORKFLOW = "on: push\njobs:\n  tests:\n    steps:\n      - run: sh scripts/lint.sh\n"
LINT = "! grep -q TODO calc.py\n"


def test_step_is_named_until_it_is_run_or_skipped(workspace: Workspace) -> None:
    workflow = f"{WORKFLOW}      - uses: someone/scan@v1\n"
    workspace.commit({".github/workflows/ci.yml": workflow, "scripts/lint.sh": LINT})
    proposal = workspace.json("init")["proposal"]
    assert len(proposal["untranslated"]) == 2
    detected = TEST
    listing = workspace.waggle("doctor", "--quick", "--test", detected).out
    assert '"ci.yml/tests/someone/scan"' in listing
    assert "a value that only CI knows" in listing
    events = workspace.race("--agent", workspace.write_fixer(), "--test", detected).events
    assert json.dumps(events).count("does not run 2 steps") == 1

    tests = json.dumps([*proposal["tests"], "sh scripts/lint.sh"])
    skipped = '"ci.yml/tests/someone/scan" = "needs a token"\n"old.yml" = "gone"\n'
    workspace.commit({".waggle.toml": f"tests = {tests}\n[skipped]\n{skipped}"})
    report = json.dumps(workspace.json("doctor", "--quick"))
    assert "unrun-checks" not in report
    assert "needs a token" in report
    assert report.count("unused-skip") == 1
    agent = workspace.write_agent("sloppy", "open('calc.py', 'a').write('# TODO')\n")
    race = workspace.race("--agent", agent, status=10)
    assert not race.result["passed"]
    assert "waggle does not run" not in json.dumps(race.events)


def test_init_writes_no_tests_that_lack_a_step_which_would_be_tried(workspace: Workspace) -> None:
    known = "on: push\njobs:\n  tests:\n    steps:\n      - run: sh suite.sh\n"
    workspace.commit({".github/workflows/ci.yml": known, "suite.sh": "python3 -m unittest more\n"})
    assert "sh suite.sh" in workspace.json("init")["proposal"]["toml"]

    workflow = f"{known}      - run: python3 style.py\n"
    workspace.commit({".github/workflows/ci.yml": workflow, "style.py": ""})
    proposal = workspace.json("init", "--write")["proposal"]
    assert proposal["tried_steps"] == ["ci.yml/tests/python3 style.py"]
    assert "sh suite.sh" in proposal["tests"]
    assert not (workspace.repo_root / ".waggle.toml").exists()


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
    assert f"ports = [{port}]" in events
    assert "hunter2" not in events
