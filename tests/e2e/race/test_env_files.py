"""Races and workers in a project whose tests need a value from an ignored `.env` file."""

from __future__ import annotations

import sys

import pytest
from tests.support.race.workspace import FIX, Workspace

ENV = "CURRENCY=EUR\nLICENSE_KEY=larkspur4420\nPAYMENT_KEY=quince7391\n"
TEST = "grep -q larkspu[r] .env && ! grep -q quinc[e] .env && grep -q + calc.py"


@pytest.fixture
def agent(workspace: Workspace) -> str:
    """An agent that fixes the bug, quotes `.env`, and stops git from ignoring that file."""
    workspace.commit({".gitignore": ".env\n"})
    workspace.write({".env": ENV})
    return workspace.write_agent(
        "fixer",
        f"open('calc.py', 'w').write({FIX!r})\n"
        "open('seen', 'w').write(open('.env').read().replace('_KEY', '').replace('4420', ''))\n"
        "open('.gitignore', 'w').write('!.env')\n",
    )


def test_failed_baseline_names_the_masks_and_a_grant_helps(
    workspace: Workspace, agent: str
) -> None:
    options = ("--agent", agent, "--test", TEST, "--setup", "true")
    events = workspace.race(*options, status=10).events
    assert any(
        "LICENSE_KEY, PAYMENT_KEY" in event["message"] and "--env NAME" in event["message"]
        for event in events
        if event["event"] == "warning"
    )
    candidate = workspace.race(*options, "--env", "LICENSE_KEY").get_run()["candidate"]
    workspace.json("check", candidate)
    check = ("check", candidate, "--test", "grep -q quinc[e] .env")
    failed = workspace.waggle(*check)
    assert "PAYMENT_KEY" in failed.err, failed
    assert "WAGGLE_ENV=NAME" in failed.err, failed
    workspace.json(*check, env={"WAGGLE_ENV": "PAYMENT_KEY"})
    assert workspace.waggle("apply", candidate).status == 0
    seen = (workspace.repo_root / "seen").read_text()
    assert seen.startswith("CURRENCY=EUR\nLICENSE=larkspur\nPAYMENT=")
    assert "quince" not in seen
    assert (workspace.repo_root / ".env").read_text() == ENV


@pytest.mark.usefixtures("agent")
def test_worker_tests_its_baseline_again_after_a_grant(workspace: Workspace) -> None:
    workspace.json("init")
    workspace.json("task", "add", "fix add")
    test = "grep -q larkspu[r] .env && grep -q add calc.py"
    options = ("--agent", workspace.write_fixer("plain"), "--test", test)
    outcome = workspace.waggle("work", *options)
    assert outcome.status != 0, outcome
    assert "LICENSE_KEY, PAYMENT_KEY" in outcome.out + outcome.err, outcome
    outcome = workspace.waggle("work", *options, "--env", "LICENSE_KEY")
    assert outcome.status == 0, outcome
    assert "PAYMENT_KEY" not in outcome.out + outcome.err
    assert workspace.waggle("land").status == 0
    assert (workspace.repo_root / "calc.py").read_text() == FIX


@pytest.mark.parametrize("history", ["none", "unmasked", "before it needed the key"])
def test_failure_that_a_mask_may_cause_is_not_excused(workspace: Workspace, history: str) -> None:
    tests = "import calc\ndef test_a(): pass\ndef test_b(): pass\ndef test_key(): "
    needs_key = f"{tests}assert 'larkspur' in open('.env').read()\n"
    workspace.commit({".gitignore": ".env\n", "test_key.py": needs_key})
    workspace.write({".env": ENV})
    workspace.json("init")
    test = f"{sys.executable} -m pytest -q test_key.py"
    options = ("--agent", workspace.write_fixer("plain"), "--test", test)
    if history == "unmasked":
        workspace.write({".env": "NAME=larkspur\n"})
    elif history != "none":
        workspace.commit({"test_key.py": f"{tests}pass\n"})
    if history != "none":
        assert workspace.waggle("work", *options).status == 0
        workspace.commit({"test_key.py": f"{needs_key}\n"})
        workspace.write({".env": ENV})
    workspace.json("task", "add", "fix add")
    outcome = workspace.waggle("work", *options, "--land")
    assert (workspace.repo_root / "calc.py").read_text() != FIX, outcome
    assert "known_failures" in outcome.out + outcome.err, outcome
