"""In every command, an idempotency key is bound to its agent and to its arguments."""

from __future__ import annotations

import json
from typing import Any

import pytest
from tests.support.mcp.local_server import LocalServer
from tests.support.race.workspace import FIX, Workspace
from tests.support.writing_commands import WRITES

import waggle
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.space import Draft
from waggle.core.state.facts import FactAssert
from waggle.core.votes.votes import Vote

SECRETS = ("AKIA" + "Q7VZ2K4WX9J3M5T8", "AKIA" + "Z7VQ2K4WX9J3M5T1")
UNKNOWN_REPLICA = "0123456789abcdef" * 2
"""A replica that this store has never seen."""
# Each command with two different argument lists. The key of the first must reject the second.
CALL_PAIRS: list[tuple[str, str, str]] = [
    ("join", "--lease 60", "--lease 90"),
    ("task add", "one", "another"),
    ("task edit", "{task} --note a", "{task} --note b"),
    ("task take", "{task}", "{other}"),
    ("task take", "{task} --lease 9", "{task} --lease 8"),
    ("task release", "{task}", "{other}"),
    ("task take", "", "--lease 9"),
    ("publish", "{task} --text x", "{task} --text y"),
    ("vote", "{candidate} --up", "{candidate} --down"),
    ("vote", "{candidate} --up --reason x", "{candidate} --score 3 --blind"),
    ("checkpoint", "{task}", "{task} --note later"),
    ("check", "{commit} --test true", "{commit} --test false"),
    ("ruling", "{task} {candidate}", "{task} none"),
    ("approve", "{candidate}", "{candidate} --reason x"),
    ("reject", "{candidate} --reason x", "{candidate} --reason y"),
    ("pause", "--reason x", "--reason y"),
    ("stop", "{task}", "{other}"),
    ("fact add", "k a 1", "k b 2"),
    ("fact retract", "k a", "k a --source x"),
    ("fact import", "facts.jsonl", "more.jsonl"),
    ("import", "QUEUE.md", "MORE.md"),
    ("release", "{held}", "{held_too}"),
    ("ask", "deploy version=1", "deploy version=2"),
    ("effects approve", "{request}", "{request} --refuse"),
    ("members distrust", f"{UNKNOWN_REPLICA} --reason x", f"{UNKNOWN_REPLICA} --reason y"),
    ("members trust", f"{UNKNOWN_REPLICA} --reason x", f"{UNKNOWN_REPLICA} --reason y"),
    ("task done", "{task}", "{other}"),
    ("task remove", "{task}", "{other}"),
    ("leave", "--reason x", "--reason y"),
]
TESTED_ELSEWHERE = {
    "race", "plan", "combine", "question", "members admit", "beat", "resume", "remark",
    "files restore", "answer", "members retire",
}  # fmt: skip
"""Most of these need more setup and are covered by the tests of their own commands. A heartbeat
writes no entry that could be lost, `resume` has no other arguments, and restoring a file or
retiring a device twice has the same result.
"""
VOLATILE_FIELDS = {"durable", "until", "token", "register", "state"}
"""The result fields that depend on when the command ran."""


@pytest.fixture
def ids(workspace: Workspace) -> dict[str, str]:
    """Create everything that CALL_PAIRS refers to, and return the ids."""
    workspace.json("init")
    created = {
        name: workspace.json("task", "add", name)["task"]["id"] for name in ("other", "task")
    }
    workspace.write({"calc.py": FIX})
    created["commit"] = workspace.json("publish", "--as", "coder")["candidate"]["id"]
    created["candidate"] = workspace.json("publish", "--text", "a", "--as", "ann")["candidate"][
        "id"
    ]
    for name, secret in zip(("held", "held_too"), SECRETS, strict=True):
        workspace.expect_error("task", "add", secret)
        held = {entry["id"] for entry in workspace.json("held")["held"]}
        (created[name],) = held - set(created.values())
    created["request"] = workspace.json("ask", "mail", "to=ann")["request"]
    for name in ("facts", "more"):
        line = json.dumps({"entity": name, "attribute": "is", "value": "here"})
        workspace.write({f"{name}.jsonl": line})
    workspace.write({"QUEUE.md": "- [ ] water the bees\n", "MORE.md": "- [ ] paint the hive\n"})
    return created


def count_entries(workspace: Workspace) -> int:
    return len(workspace.json("log", "--limit", "0")["entries"])


def strip_volatile_fields(result: Any) -> Any:
    """Return `result` without the fields that depend on when the command ran."""
    if isinstance(result, dict):
        return {
            name: strip_volatile_fields(value)
            for name, value in result.items()
            if name not in VOLATILE_FIELDS
        }
    return (
        [strip_volatile_fields(value) for value in result] if isinstance(result, list) else result
    )


def test_repeated_call_returns_first_result_and_different_call_is_refused(
    workspace: Workspace, ids: dict[str, str]
) -> None:
    assert {name for name, _, _ in CALL_PAIRS} | TESTED_ELSEWHERE == set(WRITES)
    for n, (name, *both) in enumerate(CALL_PAIRS):
        first, other = ([*name.split(), *item.format(**ids).split()] for item in both)
        key = ("--key", f"k 'é' {n}")
        item = workspace.json(*first, *key)
        before = count_entries(workspace)
        repeated = workspace.json(*first, *key)
        if "import" not in name:  # a repeated import reports its items as already present
            assert strip_volatile_fields(repeated) == strip_volatile_fields(item), name
        assert count_entries(workspace) == before, name
        status, error = workspace.expect_error(*other, *key)
        assert (status, error["code"], error["happened"]) == (2, "invalid", "no"), name
        wrote = error["message"].partition("a different write (")[2].partition(")")[0]
        assert wrote in {entry["id"] for entry in workspace.json("log", "--limit", "0")["entries"]}
        assert "new key" in error["next"]
        assert workspace.expect_error("fact", "add", "k", name, "x", *key)[0] == 2, (
            "another operation"
        )
        assert count_entries(workspace) == before, name


def test_repeated_denial_still_reports_the_earlier_approval(
    workspace: Workspace, ids: dict[str, str]
) -> None:
    workspace.json("effects", "approve", ids["request"])
    deny = ("effects", "approve", ids["request"], "--refuse", "--key", "deny")
    first = workspace.json(*deny)
    assert first["was_approved"]
    assert workspace.json(*deny) == first


def test_two_agents_can_use_the_same_key(workspace: Workspace, ids: dict[str, str]) -> None:
    for agent, more in (("bo", "--up"), ("cy", "--down"), ("di", "--down --reason x")):
        workspace.json("vote", ids["candidate"], *more.split(), "--as", agent, "--key", "1")
    workspace.json("fact", "add", "k", "a", "1", "--as", "ed", "--key", "1")
    assert {entry["by"]["name"] for entry in workspace.entries("vote.cast")} == {"bo", "cy", "di"}
    assert (
        workspace.expect_error("vote", ids["candidate"], "--down", "--as", "bo", "--key", "1")[0]
        == 2
    )


def test_python_api_and_mcp_share_keys_with_cli(workspace: Workspace) -> None:
    workspace.json("init")
    first = workspace.json("fact", "add", "k", "a", "1", "--as", "ann", "--key", "1")["fact"]["id"]
    near = LocalServer(workspace)
    arguments = {"entity": "k", "attribute": "a", "as": "ann", "key": "1"}
    assert near.call_raw("fact_add", {**arguments, "value": "1"}).fields["fact"]["id"] == first
    refusal = near.call_raw("fact_add", {**arguments, "value": "2"}).error
    near.close()
    assert refusal is not None
    assert first in refusal.message
    with waggle.open(workspace.repo_root) as space:
        assert space.fact.add("k", "a", "1", by="ann", key="1").fact.id == first
        with pytest.raises(waggle.WaggleError, match=first):
            space.fact.add("k", "a", "2", by="ann", key="1")
    assert len(workspace.entries("fact.assert")) == 1


def test_publish_key_is_bound_to_the_published_content(workspace: Workspace) -> None:
    workspace.json("init")
    workspace.json("task", "add", "x")
    for arguments, path in ((["publish"], "calc.py"), (["publish", "--file", "notes"], "notes")):
        workspace.write({path: FIX})
        candidate = workspace.json(*arguments, "--key", path)["candidate"]["id"]
        assert workspace.json(*arguments, "--key", path)["candidate"]["id"] == candidate
        workspace.write({path: "another"})
        assert candidate in workspace.expect_error(*arguments, "--key", path)[1]["message"]
        assert workspace.json(*arguments)["candidate"]["id"] != candidate


def test_keys_from_earlier_versions_are_recognized(
    workspace: Workspace, ids: dict[str, str]
) -> None:
    """Earlier versions stored the bare key, without the agent and the arguments."""
    bodies: dict[str, Body] = {
        "f": FactAssert(entity="k", attribute="a", value="1"),
        "v": Vote(candidate=ids["candidate"], score=100),
    }
    with workspace.space() as space:
        wrote = {
            key: space.append(Draft(body=body, key=key), Agent(name="ann")).id
            for key, body in bodies.items()
        }
    fact, vote = ("fact", "add", "k", "a"), ("vote", ids["candidate"])
    as_ann = ("--as", "ann", "--key")
    assert workspace.json(*fact, "1", *as_ann, "f")["fact"]["id"] == wrote["f"]
    assert wrote["f"] in workspace.expect_error(*fact, "2", *as_ann, "f")[1]["message"]
    assert workspace.json(*vote, "--up", *as_ann, "v")["vote"] == wrote["v"]
    assert wrote["v"] in workspace.expect_error(*vote, "--down", *as_ann, "v")[1]["message"]
    assert workspace.json(*vote, "--down", "--as", "bo", "--key", "v")["vote"] != wrote["v"]
    assert workspace.json(*fact, "2", "--as", "bo", "--key", "f")["fact"]["id"] != wrote["f"]
