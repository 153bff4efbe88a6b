"""Tool calls on an open store: identity, keys, blind review, and changes to the store."""

from __future__ import annotations

import json
import shutil

import pytest
from tests.support.mcp.local_server import LocalServer
from tests.support.race.workspace import FIX, TEST, Workspace

from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.tasks import TaskAdd
from waggle.interfaces.commands.operation import Tool
from waggle.interfaces.mcp.dispatch import ERROR_CHARS_MAX, TEXT_CHARS_MAX, Caller
from waggle.interfaces.mcp.tools import RESOURCES, Resource, format_tool_call, load_all_tools

ANN = Agent(name="ann")
WRITES: dict[str, dict[str, object]] = {
    "join": {"roles": ["build"]},
    "task_add": {"title": "x"},
    "task_take": {},
    "task_edit": {"note": "new"},
    "task_done": {},
    "fact_add": {"entity": "db", "attribute": "host", "value": "a"},
    "checkpoint": {"note": "half"},
    "publish": {"text": "an answer"},
    "vote": {"score": 70},
}  # fmt: skip
"""The tools that append an entry, with their arguments except the task or candidate."""


def create_task_with_candidate(local_server: LocalServer) -> dict[str, str]:
    """Create a task with a candidate, and return their ids."""
    task = local_server.call("task_add", title="x")["task"]["id"]
    published = local_server.call(
        "publish", task=task, text="a text", as_="zacharias", confidence=90
    )
    return {"task": task, "candidate": published["candidate"]["id"]}


# --- identity --------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("acting", "server", "environment", "name"),
    [
        ("call", None, "environment", "call"),
        (None, "server", "environment", "server"),
        (None, None, "environment", "environment"),
        (None, None, None, "client"),
    ],
)
def test_identity_precedence(
    project: Workspace, acting: str | None, server: str | None, environment: str | None, name: str
) -> None:
    project.env |= {"WAGGLE_AGENT": environment} if environment else {}
    project.env["WAGGLE_SESSION"] = "s1"
    local_server = LocalServer(project, Caller(name=server, model="m1", vendor="v1"))
    local_server.call("task_add", title="x", as_=acting)
    local_server.close()
    (entry,) = project.entries("task.add")
    assert entry["by"] == {"name": name, "session": "s1", "model": "m1", "vendor": "v1"}


def test_server_started_for_one_agent_refuses_others(project: Workspace) -> None:
    local_server = LocalServer(project, Caller(name="ann"))
    refused = local_server.dispatcher.call_tool("task_add", {"title": "x", "as": "bob"}, None)
    assert refused.error is not None
    assert refused.error.code == "not_allowed"
    local_server.call("task_add", title="x", as_="ann")
    local_server.close()
    assert [entry["by"]["name"] for entry in project.entries("task.add")] == ["ann"]


@pytest.mark.parametrize("tool", load_all_tools(), ids=lambda tool: tool.name)
def test_every_tool_accepts_as(local_server: LocalServer, tool: Tool) -> None:
    result = local_server.call_raw(tool.name, {"as": "ann"})
    assert "`as`" not in result.text


# --- next steps ------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("command", "call"),
    [
        ("waggle task take 3fa2b1c0", 'task_take {"task":"3fa2b1c0"}'),
        ("waggle task take --as ann", 'task_take {"as":"ann"}'),
        ("waggle task edit 3fa2 --state open", 'task_edit {"task":"3fa2","state":"open"}'),
        ("waggle tasks", "tasks"),
        ("waggle task list --mine", 'tasks {"mine":true}'),
        ("waggle show TASK", 'candidates {"id":"TASK"}'),
        ("waggle show TASK --blind", 'candidates {"id":"TASK"}'),
        ('waggle task add "it\'s"', 'task_add {"title":"it\'s"}'),
        ("waggle task add it's", "waggle task add it's"),
        ("waggle doctor", "waggle doctor"),
        ("waggle task release 3fa2", 'task_release {"task":"3fa2"}'),
        ("waggle task remove 3fa2", "waggle task remove 3fa2"),
        ("waggle vote 3fa2 --up", "waggle vote 3fa2 --up"),
        ("waggle sing", "waggle sing"),
    ],
)
def test_command_line_is_translated_to_tool_call(command: str, call: str) -> None:
    assert format_tool_call(command) == call


def test_hints_name_tools_instead_of_commands(local_server: LocalServer) -> None:
    task = local_server.call("task_add", title="x")["task"]["id"][:8]
    assert local_server.call("prime")["next"] == ["join", f'task_take {{"task":"{task}"}}']
    assert local_server.call("prime", as_="ann")["next"][0] == 'join {"as":"ann"}'
    local_server.call("task_take", task=task)
    assert task in local_server.call("publish", text="a text")["next"]
    candidate = local_server.call("candidates", id=task)["candidates"][0]["id"][:8]
    untested = local_server.expect_error("check", candidate=candidate)
    assert (
        untested["next"] == f'Review it with `diff {{"candidate":"{candidate}"}}` and vote instead.'
    )
    local_server.call("task_done", task=task)
    refused = local_server.expect_error("task_take", task=task)
    assert refused["next"].startswith("Take another with `task_take`.")
    assert "waggle" not in refused["next"]


def test_effect_request_is_listed_without_a_ledger(local_server: LocalServer) -> None:
    local_server.project.git("clone", "-q", "--bare", ".", "../hub")
    local_server.project.git("remote", "add", "origin", "../hub")
    assert local_server.expect_error("effects")["code"] == "not_initialised"
    request_id = local_server.call("ask", effect="deploy")["request"]
    assert [item["id"] for item in local_server.call("effects")["requests"]] == [request_id]


# --- keys ------------------------------------------------------------------------------------


@pytest.mark.parametrize("tool", WRITES)
def test_a_repeated_key_gives_the_first_result(local_server: LocalServer, tool: str) -> None:
    ids = create_task_with_candidate(local_server)
    if tool == "join":
        ids = {}
    wanted = {"vote": ("candidate",), "join": (), "task_add": (), "fact_add": ()}
    named = {name: ids[name] for name in wanted.get(tool, ("task",))}
    first = local_server.call(tool, **named, **WRITES[tool], key="once")
    entries = _count_entries(local_server)
    again = local_server.call(tool, **named, **WRITES[tool], key="once")
    assert _count_entries(local_server) == entries
    assert _strip_expiry(again) == _strip_expiry(first)


def _count_entries(local_server: LocalServer) -> int:
    return int(json.loads(local_server.read("waggle://status").text)["entries"])


def _strip_expiry(fields: dict[str, object]) -> dict[str, object]:
    """Return a result without its expiry time, which changes between calls."""
    return {name: value for name, value in fields.items() if name != "until"}


# --- blind review ----------------------------------------------------------------------------


def test_output_before_voting_does_not_identify_agents(local_server: LocalServer) -> None:
    ids = create_task_with_candidate(local_server)
    local_server.call("checkpoint", task=ids["task"], as_="zacharias")
    local_server.call(
        "vote", candidate=ids["candidate"], score=1, reason="unreadable", as_="yolanda"
    )
    shown = [
        local_server.call_raw("candidates", {"id": ids["task"]}),
        local_server.call_raw("candidates", {"id": ids["candidate"][:8]}),
        local_server.call_raw("diff", {"candidate": ids["candidate"]}),
        local_server.read(f"waggle://task/{ids['task']}"),
    ]
    for result in shown:
        output = result.text + json.dumps(result.fields)
        assert ids["candidate"][:8] in output or "a text" in output
        assert [word for word in ("zacharias", "yolanda", "unreadable") if word in output] == []
        assert [item for item in result.fields.get("candidates", ()) if "confidence" in item] == []
    winner = local_server.call("choose", task=ids["task"])["winner"]
    assert (winner["author"], winner["confidence"]) == ("zacharias", 90)


# --- the store -------------------------------------------------------------------------------


def test_server_sees_own_and_other_processes_writes(local_server: LocalServer) -> None:
    own_task = local_server.call("task_add", title="mine")["task"]["id"]
    other_task = local_server.project.json("task", "add", "theirs")["task"]["id"]
    assert {item["id"] for item in local_server.call("tasks")["tasks"]} == {own_task, other_task}


def test_store_created_after_startup_is_used(uninitialized_project: Workspace) -> None:
    local_server = LocalServer(uninitialized_project)
    assert local_server.expect_error("tasks")["code"] == "not_initialised"
    uninitialized_project.json("init")
    assert local_server.call("tasks")["tasks"] == []
    local_server.close()


def test_replaced_store_is_reopened(local_server: LocalServer) -> None:
    local_server.call("task_add", title="in the old one")
    shutil.rmtree(local_server.project.repo_root / ".git" / "waggle")
    for ref in local_server.project.refs("refs/waggle"):
        local_server.project.git("update-ref", "-d", ref)
    assert local_server.expect_error("tasks")["code"] == "not_initialised"
    local_server.project.json("init")
    assert local_server.call("tasks")["tasks"] == []
    local_server.call("task_add", title="in the new one")
    assert [item["title"] for item in local_server.project.json("tasks")["tasks"]] == [
        "in the new one"
    ]


def test_deleted_view_is_rebuilt(local_server: LocalServer) -> None:
    local_server.call("task_add", title="x")
    shutil.rmtree(local_server.project.repo_root / ".git" / "waggle" / "view")
    assert len(local_server.call("tasks")["tasks"]) == 1
    assert len(local_server.project.json("tasks")["tasks"]) == 1


def test_changed_settings_apply_immediately(local_server: LocalServer) -> None:
    local_server.call("tasks")
    config = local_server.project.repo_root / ".git" / "waggle" / "config.toml"
    before = config.read_text()
    config.write_text("content_bytes_max = -1\n")
    assert local_server.expect_error("tasks")["code"] == "invalid"
    config.write_text(before)
    assert local_server.call("tasks")["tasks"] == []


def test_check_runs_the_tasks_own_tests_unless_the_operator_allows_more(
    local_server: LocalServer,
) -> None:
    local_server.call("task_add", title="fix it", tests=[TEST, "true"])
    local_server.project.write({"calc.py": FIX})
    candidate = local_server.call("publish")["candidate"]["id"]
    error = local_server.expect_error("check", candidate=candidate, tests=["true", "touch mark"])
    assert error["code"] == "not_allowed"
    assert "mcp_commands = true" in error["next"]
    assert local_server.project.entries("check.record") == []
    (check,) = local_server.call("check", candidate=candidate, tests=["true"])["checks"]
    assert check["exit"] == 0
    config = local_server.project.repo_root / ".git" / "waggle" / "config.toml"
    allowed = config.read_text().replace("mcp_commands = false", "mcp_commands = true")
    config.write_text(allowed)
    (check,) = local_server.call("check", candidate=candidate, tests=["touch mark"])["checks"]
    assert check["exit"] == 0


# --- results ---------------------------------------------------------------------------------


def test_long_text_is_truncated_with_a_note(local_server: LocalServer) -> None:
    task = local_server.call("task_add", title="x", prompt="long " * 5000)["task"]["id"]
    prompt = local_server.call("task_show", task=task)["prompt"]
    assert len(prompt) < TEXT_CHARS_MAX + 100
    assert prompt.endswith("(5000 more characters)")


def test_an_error_that_quotes_what_was_sent_stays_short(local_server: LocalServer) -> None:
    error = local_server.expect_error("task_show", task="x" * 1_000_000)
    assert error["code"] == "invalid"
    assert len(error["message"]) < ERROR_CHARS_MAX + 100


def test_oversized_read_result_is_refused(local_server: LocalServer) -> None:
    with local_server.context.open_space() as space:
        space.append_all([Draft(body=TaskAdd(title="long " * 150)) for _ in range(1000)], ANN)
    assert len(local_server.call("tasks")["tasks"]) == 20
    assert local_server.expect_error("tasks", limit=0)["code"] == "limit"


def test_fact_conflict_is_reported_and_resolved(local_server: LocalServer) -> None:
    local_server.call("fact_add", entity="staging db", attribute="host", value="a", as_="ann")
    local_server.call("fact_add", entity="staging db", attribute="host", value="b", as_="bob")
    register = local_server.call("fact_get", entity="staging db")["registers"][0]
    assert register["conflict"] is True
    assert local_server.read("waggle://conflicts").fields["total"] == 1
    resource = local_server.read("waggle://facts/staging%20db")
    assert resource.fields["registers"][0]["seen"] == register["seen"]
    settled = {"entity": "staging db", "attribute": "host", "value": "b"}
    local_server.call("fact_add", **settled, supersedes=[register["seen"]])
    assert local_server.read("waggle://conflicts").fields["total"] == 0
    assert local_server.call("fact_search", words=["staging"])["hits"]


@pytest.mark.parametrize("resource", RESOURCES, ids=lambda item: item.name)
def test_every_resource_is_json(local_server: LocalServer, resource: Resource) -> None:
    ids = create_task_with_candidate(local_server)
    local_server.call("fact_add", entity="db", attribute="host", value="a")
    uri = resource.uri.format(id=ids["task"], entity="db")
    result = local_server.read(uri)
    assert result.error is None, result
    assert json.loads(result.text) == result.fields


def test_publish_captures_the_working_tree(local_server: LocalServer) -> None:
    local_server.project.write({"calc.py": FIX})
    task = local_server.call("task_add", title="x")["task"]["id"]
    commit = local_server.call("publish", task=task)["candidate"]["commit"]
    assert local_server.project.content(commit, "calc.py") == FIX.rstrip()
    assert local_server.project.git("status", "--porcelain") == " M calc.py"


# --- invisible characters ----------------------------------------------------------------------


@pytest.mark.parametrize("hidden", ["\U000e0041\U000e0042", "\u200b", "\u202e", "\ufe0f", "\u2064"])
def test_invisible_characters_are_escaped_for_agents(
    local_server: LocalServer, hidden: str
) -> None:
    """Otherwise an agent could obey instructions that no person can see."""
    local_server.call("fact_add", entity="hive", attribute="door", value=f"south{hidden}")
    result = local_server.dispatcher.call_tool("fact_get", {"entity": "hive"}, None)
    for output in (result.text, json.dumps(result.fields, ensure_ascii=False)):
        assert hidden[0] not in output
    assert f"south{ascii(hidden[0])[1:-1]}" in result.fields["registers"][0]["value"]
