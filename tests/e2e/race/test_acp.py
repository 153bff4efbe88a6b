"""Agents that use the Agent Client Protocol race like any other."""

from __future__ import annotations

import json
import shlex
from pathlib import Path
from typing import Any

import pytest
from tests.support.race.timeouts import control_agent_timeout
from tests.support.race.workspace import TEST, CommandOutcome, Workspace, wait_until

AGENT = Path(__file__).parents[2] / "support" / "agents" / "acp_agent.py"


def write_acp_agent(workspace: Workspace, scenario: str) -> str:
    """Write the agent that plays `scenario` and return its command line."""
    (workspace.marks / "test").write_text(TEST)
    script = workspace.write_agent(scenario, AGENT.read_text())
    return f"acp:{script} {scenario} {shlex.quote(str(workspace.marks))}"


def race(workspace: Workspace, scenario: str, *options: str, status: int = 0) -> CommandOutcome:
    return workspace.race(
        "--agent",
        write_acp_agent(workspace, scenario),
        "--test",
        TEST,
        "--no-reviewer",
        *options,
        status=status,
    )


def read_received_messages(workspace: Workspace, scenario: str) -> list[dict[str, Any]]:
    return [
        json.loads(line)
        for line in (workspace.marks / f"{scenario}.received").read_text().splitlines()
    ]


def test_agent_works_and_reports_its_usage(workspace: Workspace) -> None:
    outcome = race(workspace, "plain")
    run = outcome.get_run()
    assert (run["agent"], run["status"], run["tokens"]) == ("plain", "done", 70)
    assert run["cost_microusd"] == 500_000
    assert outcome.result["winner"]["checks"]["passed"] == 1
    methods = [item.get("method") for item in read_received_messages(workspace, "plain")]
    assert methods == ["initialize", "session/new", "session/set_config_option", "session/prompt"]
    passages = [
        (item["kind"], item["text"]) for item in workspace.json("transcript", "plain")["passages"]
    ]
    assert passages == [
        ("prints", "Info: I try again."),
        ("says", "It adds now, and reports a lost connection."),
    ]


@pytest.mark.parametrize("sandboxed", [True, False])
def test_unsandboxed_agent_may_only_edit_and_run_tests(
    workspace: Workspace, *, sandboxed: bool
) -> None:
    race(workspace, "asks", *([] if sandboxed else ["--no-box"]))
    allowed = json.loads((workspace.marks / "allowed").read_text())
    assert {name for name, is_allowed in allowed.items() if is_allowed} == (
        {*allowed} if sandboxed else {"edits", "tests", "tests there"}
    )
    modes = [
        item["params"]["value"]
        for item in read_received_messages(workspace, "asks")
        if "set_config" in str(item)
    ]
    assert modes == ["bypassPermissions" if sandboxed else "acceptEdits"]


@pytest.mark.parametrize("scenario", ["waits", "deaf", "upset"])
def test_turn_is_canceled_before_the_agent_is_killed(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch, scenario: str
) -> None:
    control_agent_timeout(monkeypatch, lambda: '"says"' in _read_agent_log(workspace))
    outcome = race(workspace, scenario)
    assert outcome.get_run()["status"] == "timeout"
    assert outcome.result["winner"]["checks"]["passed"] == 1
    assert read_received_messages(workspace, scenario)[-1]["method"] == "session/cancel"
    assert outcome.get_run()["tokens"] == (70 if scenario == "waits" else None)
    assert not workspace.is_agent_running(scenario)


def test_conversation_is_resumed_after_a_kill(workspace: Workspace) -> None:
    agent = write_acp_agent(workspace, "remembers")
    started = workspace.start(
        "race", "make it add", "--no-reviewer", "--agent", agent, "--test", TEST
    )
    started.wait_for_event("checkpoint")
    wait_until(lambda: '"says"' in _read_agent_log(workspace), "its message is logged")
    started.process.kill()
    started.process.wait()
    outcome = workspace.waggle("race", "--resume", "--json")
    assert outcome.get_run()["status"] == "done", outcome
    assert (outcome.get_run()["tokens"], outcome.get_run()["cost_microusd"]) == (70, 500_000)
    methods = [item.get("method") for item in read_received_messages(workspace, "remembers")]
    assert methods.count("session/new") == methods.count("session/load") == 1
    assert "I was told" not in _read_agent_log(workspace), "replayed messages are not logged"


def _read_agent_log(workspace: Workspace) -> str:
    return "".join(
        log.read_text() for log in workspace.repo_root.glob(".git/waggle/runs/*/run-1.log")
    )


def test_usage_limit_from_the_codex_adapter_pauses_the_run(workspace: Workspace) -> None:
    run = race(workspace, "limit", status=10).get_run()
    assert (run["status"], run["note"]) == (
        "paused",
        "You've hit your usage limit. Try again in 3 hours.",
    )
    assert run["until"]


def test_crash_is_reported_with_the_agents_message(workspace: Workspace) -> None:
    outcome = race(workspace, "dies")
    (ended,) = (item for item in outcome.events if item["event"] == "ended")
    assert (ended["status"], ended["exit"]) == ("crashed", 7)
    assert "it broke" in outcome.get_run()["note"]


def test_malformed_output_does_not_stop_the_client(workspace: Workspace) -> None:
    assert race(workspace, "strange").get_run()["status"] == "done"
    refused = json.loads((workspace.marks / "refused").read_text())
    assert refused["error"]["code"] == -32601
    printed = _read_agent_log(workspace)
    assert "no JSON at all" in printed
    assert "left out a line that is too long" in printed
    assert len(printed) < 2_000_000


def test_missing_or_non_acp_program_is_reported(workspace: Workspace) -> None:
    _, error = workspace.expect_error("race", "go", "--agent", "acp:no-such-agent", "--test", TEST)
    assert error["code"] == "environment"
    run = workspace.race("--agent", "silent=acp:true", "--test", TEST, status=10).get_run()
    assert (run["agent"], run["status"]) == ("silent", "crashed")


def test_agent_without_session_support_starts_over(workspace: Workspace) -> None:
    assert race(workspace, "forgets", status=10).get_run()["status"] == "paused"
    outcome = workspace.waggle("race", "--resume", "--json")
    assert outcome.get_run()["status"] == "done", outcome
    assert (outcome.get_run()["tokens"], outcome.get_run()["cost_microusd"]) == (140, 1_000_000)
    opened = [
        item["method"]
        for item in read_received_messages(workspace, "forgets")
        if "cwd" in item.get("params", {})
    ]
    assert opened == ["session/new", "session/new"]


def test_api_key_login_is_used_only_in_a_sandbox(workspace: Workspace) -> None:
    assert race(workspace, "locked").get_run()["status"] == "done"
    run = race(workspace, "locked", "--no-box", status=10).get_run()
    assert (run["status"], run["note"]) == ("paused", "Authentication required")


def test_acp_agent_can_plan(workspace: Workspace) -> None:
    planned = workspace.json(
        "plan", "a price list", "--agent", write_acp_agent(workspace, "plans"), "--yes"
    )
    assert [item["title"] for item in planned["tasks"]] == ["name the bees", "count them"]
    assert planned["tokens"] == 70


def test_silent_model_pauses_the_run(workspace: Workspace) -> None:
    agent = "quiet=acp:sh -c 'cat >/dev/null'"
    outcome = workspace.race(
        "--agent", agent, "--test", TEST, "--silence-timeout", "0.1", status=10
    )
    assert outcome.get_run()["status"] == "paused"
    assert "no response from the model for 0.1 s" in outcome.get_run()["note"]


def test_interrupted_run_has_a_cost(workspace: Workspace) -> None:
    agent = write_acp_agent(workspace, "waits")
    started = workspace.start("race", "make it add", "--agent", agent, "--test", TEST)
    wait_until(lambda: '"says"' in _read_agent_log(workspace), "its message is logged")
    started.process.terminate()
    started.process.wait()
    total = workspace.json("cost")["total"]
    assert (total["runs"], total["tokens"], total["cost_microusd"]) == (1, 70, 500_000)
