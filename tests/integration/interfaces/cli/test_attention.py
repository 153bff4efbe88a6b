"""An item needs the user's attention exactly as long as its condition holds."""

from __future__ import annotations

import os
import sys
from typing import Any

from tests.support.race.fixtures import workspace
from tests.support.race.tied_candidates import BASE, FIRST, LAST, TESTS, build_writer_script
from tests.support.race.workspace import TEST, Workspace

from waggle.core.ledger import factory
from waggle.core.ledger.once import EffectDirectory, OnceRequest
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.effects import EffectOutcome
from waggle.core.state.facts import FactAssert
from waggle.interfaces import system
from waggle.interfaces.commands.attention.reader import read_attention
from waggle.interfaces.commands.context import Context
from waggle.workqueue.attention.items import AttentionItem

__all__ = ["workspace"]


def collect_items(workspace: Workspace) -> dict[str, AttentionItem]:
    """Return the items that need the user's attention, by kind."""
    call = Context(
        cwd=str(workspace.repo_root), environ=os.environ, runtime=system.create_runtime()
    )
    try:
        items = read_attention(call).items
    finally:
        call.close()
    assert len({item.kind for item in items}) == len(items)
    return {item.kind: item for item in items}


def run_fixing_race(workspace: Workspace, *options: str) -> dict[str, Any]:
    """Run a race with an agent that fixes the bug."""
    return workspace.race(
        "--agent", f"ant={workspace.write_fixer('ant')}", "--test", TEST, *options
    ).result


def test_new_store_needs_no_attention(workspace: Workspace) -> None:
    workspace.json("init")
    assert collect_items(workspace) == {}


def test_conflicting_facts_need_attention_until_resolved(workspace: Workspace) -> None:
    workspace.json("init")
    with workspace.space() as space:
        for author, value in (("ant", "20"), ("bee", "12")):
            fact = FactAssert(entity="ferry", attribute="cars", value=value)
            space.append(Draft(body=fact), Agent(name=author))
    need = collect_items(workspace)["fact conflict"]
    assert {(item.value, item.by) for item in need.options} == {("20", "ant"), ("12", "bee")}
    workspace.json("fact", "add", "ferry", "cars", "12", "--supersedes", need.seen)
    assert collect_items(workspace) == {}


def test_winner_needs_attention_until_applied(workspace: Workspace) -> None:
    task = run_fixing_race(workspace)["task"]
    need = collect_items(workspace)["winner"]
    assert need.task == task
    winner = need.subject
    workspace.json("vote", winner, "--down", "--reason", "too short", "--as", "bee")
    assert "too short" in collect_items(workspace)["objection"].cause
    workspace.json("apply", winner)
    assert collect_items(workspace) == {}
    workspace.json("apply", "--undo")
    assert collect_items(workspace).keys() == {"objection"}


def test_candidate_needs_no_attention_while_its_agent_holds_the_task(workspace: Workspace) -> None:
    workspace.json("init")
    task = workspace.json("task", "add", "Describe it")["task"]["id"]
    workspace.json("task", "take", task, "--as", "ant")
    workspace.json("publish", task, "--text", "It is blue.", "--as", "ant")
    assert collect_items(workspace) == {}
    workspace.json("task", "release", task, "--as", "ant")
    assert collect_items(workspace).keys() == {"winner"}


def test_race_without_a_winner_is_a_problem(workspace: Workspace) -> None:
    lazy = workspace.write_agent("lazy", "open('notes.txt', 'w').write('later')")
    workspace.race("--agent", lazy, "--test", TEST, status=10)
    assert collect_items(workspace).keys() == {"failed"}


def test_tied_candidates_need_an_answer(workspace: Workspace) -> None:
    workspace.commit({"shares.py": BASE, "tests/test_shares.py": TESTS, "conftest.py": ""})
    agents = [
        workspace.write_agent(name, build_writer_script(body))
        for name, body in (("ant", FIRST), ("bee", LAST))
    ]
    arguments = [word for item in agents for word in ("--agent", item)]
    workspace.race(*arguments, "--test", f"{sys.executable} -m pytest -q")
    need = collect_items(workspace)["tie-break"]
    assert need.call.startswith("split(")
    assert {item.by for item in need.options} == {"ant", "bee"}
    number = next(n for n, item in enumerate(need.options, 1) if item.by == "ant")
    workspace.json("question", need.subject, "--answer", str(number))
    assert collect_items(workspace)["winner"].task == need.task


def test_effect_in_doubt_needs_attention_until_resolved(workspace: Workspace) -> None:
    workspace.json("init")
    with workspace.space() as space:
        request = OnceRequest(key="mail", command_digest="", by=Agent(name="ant"))
        with EffectDirectory(space, factory.open_ledger(space), "mail").acquire() as effect_dir:
            effect = effect_dir.begin(request)
            effect_dir.mark_launched(effect)
            effect_dir.finish(effect, EffectOutcome(state="in doubt", ended_ms=1), request.by)
    assert collect_items(workspace)["in doubt"].subject == "mail"
    workspace.json("effects", "resolve", "mail", "--done")
    assert collect_items(workspace) == {}


def test_suspected_secret_needs_attention_until_released(workspace: Workspace) -> None:
    workspace.json("init")
    key = "ghp_" + "a8Zk2Lq9Xw7Rt5Yb3Nc1Vd6Mf4Gh0Js2Kp8Q"
    workspace.expect_error("fact", "add", "github", "token", key)
    quarantined = collect_items(workspace)["secret"]
    workspace.json("release", quarantined.subject)
    assert collect_items(workspace) == {}


def test_effect_task_needs_attention_until_it_is_approved(workspace: Workspace) -> None:
    workspace.json("init")
    (workspace.repo_root / ".git/waggle/effects.toml").write_text('[deploy]\nrun = ["true"]\n')
    workspace.json("task", "add", "go live", "--assignee", "deploy")
    assert [actor["who"] for actor in workspace.json("status")["next_actors"]] == ["nobody"]
    assert workspace.waggle("work").status == 0
    need = collect_items(workspace)["effect"]
    assert need.title == "go live"
    workspace.json("effects", "approve", need.subject)
    assert collect_items(workspace) == {}
    assert workspace.waggle("work").status == 0
    assert workspace.json("effects")["done"] == 1
