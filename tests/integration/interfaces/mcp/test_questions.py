"""Agents decide a question with a lead, a schema and a check by following the tools' next steps."""

from __future__ import annotations

import json
import re
from typing import Any

from tests.support.mcp.sdk_client import Agent, connect_agent
from tests.support.race.workspace import Workspace

from waggle.core.votes.question_records import COUNTER_NAME


def follow(client: Agent, text: str, tool: str) -> dict[str, Any]:
    """Make the call of `tool` that `text` suggests."""
    match = re.search(rf"{tool} (\{{.*?\}})", text)
    assert match, text
    return client.call(tool, **json.loads(match[1]))


def get_next_steps(client: Agent, name: str) -> str:
    return " ".join(client.call("prime", as_=name)["next"])


def answer(client: Agent, task: str, name: str, text: str) -> str:
    client.call("publish", task=task, text=text, as_=name)
    return str(client.call("task_done", task=task, as_=name)["effect"])


def test_question_is_decided_through_tools_alone(project: Workspace) -> None:
    project.write({"schema.json": "{}"})
    with connect_agent(project) as client:
        error = client.expect_error("task_add", title="q", answer=True, schema="schema.json")
        assert "not a file name" in error["message"]
        terms = {"lead": 2, "schema": '{"type": "integer"}', "check": '[ "$(cat)" = 42 ]'}
        task = client.call("task_add", title="6 times 7?", answer=True, **terms)["task"]["id"]

        for name in ("ann", "bob"):
            assert follow(client, get_next_steps(client, name), "task_take")["claimed"]
        assert "task_take" not in get_next_steps(client, "cat")
        assert not json.loads(client.read("waggle://ready"))["tasks"]

        (failed,) = follow(client, answer(client, task, "ann", "41"), "check")["checks"]
        assert failed["exit"] == 1
        assert "task_take" not in get_next_steps(client, "ann")
        assert "candidates" not in get_next_steps(client, "cat")  # it has yet to answer

        answer(client, task, "bob", "ANSWER: 42\n\nsix sevens")
        assert "check {" in client.call("choose", task=task)["answers"]["next_step"]
        assert "stays open" in follow(client, get_next_steps(client, "bob"), "check")["question"]

        assert follow(client, get_next_steps(client, "cat"), "task_take")["claimed"]
        assert "is chosen" in answer(client, task, "cat", "42")
        choice = client.call("choose", task=task)
        assert choice["answers"]["chosen"]["conclusion"] == "42"
        outputs = [choice, client.call("prime"), client.call("task_show", task=task)]
        assert COUNTER_NAME not in json.dumps(outputs) + client.read("waggle://members")
