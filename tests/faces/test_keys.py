"""Idempotency keys: one belongs to who gave it and to what was asked, in every operation."""

from __future__ import annotations

import json
from typing import Any

import pytest
from tests.faces.test_registry import WRITES
from tests.mcp.near import Near
from tests.race.field import FIX, Field

import waggle
from waggle.choice.votes import Vote
from waggle.log.entry import Agent, Body
from waggle.space import Draft
from waggle.state.facts import FactAssert

HELD = ("AKIA" + "Q7VZ2K4WX9J3M5T8", "AKIA" + "Z7VQ2K4WX9J3M5T1")
OTHER = "0123456789abcdef" * 2
"""A replica that was never met."""
# The words of each operation, and other ones: the key of the first belongs to no other call.
TWICE: list[tuple[str, str, str]] = [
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
    ("fact add", "k a 1", "k b 2"),
    ("fact retract", "k a", "k a --source x"),
    ("fact import", "facts.jsonl", "more.jsonl"),
    ("import", "QUEUE.md", "MORE.md"),
    ("release", "{held}", "{held_too}"),
    ("ask", "deploy version=1", "deploy version=2"),
    ("effects approve", "{request}", "{request} --refuse"),
    ("members distrust", f"{OTHER} --reason x", f"{OTHER} --reason y"),
    ("members trust", f"{OTHER} --reason x", f"{OTHER} --reason y"),
    ("task done", "{task}", "{other}"),
    ("task remove", "{task}", "{other}"),
    ("leave", "--reason x", "--reason y"),
]
ELSEWHERE = {
    "race", "plan", "combine", "question", "members admit", "beat", "resume", "remark",
    "files restore", "answer",
}  # fmt: skip
"""Most need more than words: test_stopping.py, test_remarks.py, test_plan.py, test_asking.py,
test_members.py, test_agent_questions.py.
A beat writes no entry that could be lost, and there are no other words for
`resume`; a text that is restored twice is the same."""
CHANGES = {"durable", "until", "token", "register", "state"}
"""What a result says of the moment."""


@pytest.fixture
def ids(field: Field) -> dict[str, str]:
    """A store with all that the words above name."""
    field.json("init")
    found = {name: field.json("task", "add", name)["task"]["id"] for name in ("other", "task")}
    field.write({"calc.py": FIX})
    found["commit"] = field.json("publish", "--as", "coder")["candidate"]["id"]
    found["candidate"] = field.json("publish", "--text", "a", "--as", "ann")["candidate"]["id"]
    for name, secret in zip(("held", "held_too"), HELD, strict=True):
        field.refused("task", "add", secret)
        held = {one["id"] for one in field.json("held")["held"]}
        (found[name],) = held - set(found.values())
    found["request"] = field.json("ask", "mail", "to=ann")["request"]
    for name in ("facts", "more"):
        line = json.dumps({"entity": name, "attribute": "is", "value": "here"})
        field.write({f"{name}.jsonl": line})
    field.write({"QUEUE.md": "- [ ] water the bees\n", "MORE.md": "- [ ] paint the hive\n"})
    return found


def count(field: Field) -> int:
    return len(field.json("log", "--limit", "0")["entries"])


def lasting(result: Any) -> Any:  # noqa: ANN401 - any JSON value
    """Give what a result says of what was written, and not of the moment."""
    if isinstance(result, dict):
        return {name: lasting(one) for name, one in result.items() if name not in CHANGES}
    return [lasting(one) for one in result] if isinstance(result, list) else result


def test_the_same_call_gives_the_first_result_and_another_is_refused(
    field: Field, ids: dict[str, str]
) -> None:
    assert {name for name, _, _ in TWICE} | ELSEWHERE == set(WRITES)
    for n, (name, *both) in enumerate(TWICE):
        first, other = ([*name.split(), *one.format(**ids).split()] for one in both)
        key = ("--key", f"k 'é' {n}")
        one = field.json(*first, *key)
        before = count(field)
        two = field.json(*first, *key)
        if "import" not in name:  # of what is there it says that it is
            assert lasting(two) == lasting(one), name
        assert count(field) == before, name
        status, error = field.refused(*other, *key)
        assert (status, error["code"], error["happened"]) == (2, "invalid", "no"), name
        wrote = error["message"].partition("another write, ")[2].partition(";")[0]
        assert wrote in {entry["id"] for entry in field.json("log", "--limit", "0")["entries"]}
        assert "new key" in error["next"]
        assert field.refused("fact", "add", "k", name, "x", *key)[0] == 2, "another operation"
        assert count(field) == before, name


def test_two_agents_may_think_of_the_same_key(field: Field, ids: dict[str, str]) -> None:
    for who, more in (("bo", "--up"), ("cy", "--down"), ("di", "--down --reason x")):
        field.json("vote", ids["candidate"], *more.split(), "--as", who, "--key", "1")
    field.json("fact", "add", "k", "a", "1", "--as", "ed", "--key", "1")
    assert {one["by"]["name"] for one in field.entries("vote.cast")} == {"bo", "cy", "di"}
    assert field.refused("vote", ids["candidate"], "--down", "--as", "bo", "--key", "1")[0] == 2


def test_python_and_tools_keep_to_the_same_rule(field: Field) -> None:
    field.json("init")
    first = field.json("fact", "add", "k", "a", "1", "--as", "ann", "--key", "1")["fact"]["id"]
    near = Near(field)
    said = {"entity": "k", "attribute": "a", "as": "ann", "key": "1"}
    assert near.answer("fact_add", {**said, "value": "1"}).fields["fact"]["id"] == first
    refusal = near.answer("fact_add", {**said, "value": "2"}).error
    near.close()
    assert refusal is not None
    assert first in refusal.message
    with waggle.open(field.top) as space:
        assert space.fact.add("k", "a", "1", by="ann", key="1").fact.id == first
        with pytest.raises(waggle.WaggleError, match=first):
            space.fact.add("k", "a", "2", by="ann", key="1")
    assert len(field.entries("fact.assert")) == 1


def test_the_key_of_a_result_is_for_the_work_that_it_was(field: Field) -> None:
    field.json("init")
    field.json("task", "add", "x")
    for words, path in ((["publish"], "calc.py"), (["publish", "--file", "notes"], "notes")):
        field.write({path: FIX})
        one = field.json(*words, "--key", path)["candidate"]["id"]
        assert field.json(*words, "--key", path)["candidate"]["id"] == one
        field.write({path: "another"})
        assert one in field.refused(*words, "--key", path)[1]["message"]
        assert field.json(*words)["candidate"]["id"] != one


def test_keys_of_earlier_versions_are_known(field: Field, ids: dict[str, str]) -> None:
    """These kept a key as it is, without its agent and words."""
    bodies: dict[str, Body] = {
        "f": FactAssert(entity="k", attribute="a", value="1"),
        "v": Vote(candidate=ids["candidate"], score=100),
    }
    with field.space() as space:
        wrote = {
            key: space.append(Draft(body=body, key=key), Agent(name="ann")).id
            for key, body in bodies.items()
        }
    fact, vote = ("fact", "add", "k", "a"), ("vote", ids["candidate"])
    as_ann = ("--as", "ann", "--key")
    assert field.json(*fact, "1", *as_ann, "f")["fact"]["id"] == wrote["f"]
    assert wrote["f"] in field.refused(*fact, "2", *as_ann, "f")[1]["message"]
    assert field.json(*vote, "--up", *as_ann, "v")["vote"] == wrote["v"]
    assert wrote["v"] in field.refused(*vote, "--down", *as_ann, "v")[1]["message"]
    assert field.json(*vote, "--down", "--as", "bo", "--key", "v")["vote"] != wrote["v"]
    assert field.json(*fact, "2", "--as", "bo", "--key", "f")["fact"]["id"] != wrote["f"]
