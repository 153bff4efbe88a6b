"""Any invalid input from a client gets an error response, and the server keeps running."""

from __future__ import annotations

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from tests.support.mcp.local_server import LocalServer
from tests.support.mcp.pipe_client import PipeClient
from tests.support.race.workspace import Workspace
from tests.support.soak import IS_SOAK

from waggle.base.errors import ERROR_KINDS
from waggle.interfaces.commands.operation import Tool
from waggle.interfaces.mcp.dispatch import build_arguments_type
from waggle.interfaces.mcp.limits import MESSAGE_BYTES_MAX
from waggle.interfaces.mcp.tools import load_all_tools

LINES = {
    "not JSON": "hello",
    "truncated JSON": '{"jsonrpc": "2.0", "id": 1, "meth',
    "a list": "[]",
    "an empty object": "{}",
    "a number": "7",
    "too deep to read": "[" * 100_000,
    "deeply nested but valid": '{"jsonrpc":"2.0","id":9,"method":"ping","params":{"a":' + "[" * 5000
    + "]" * 5000 + "}}",
    "long": '"' + "x" * 3_000_000 + '"',
    "too long": '"' + "x" * 2 * MESSAGE_BYTES_MAX + '"',
    "a control character": "\x00\x1b[2J",
}  # fmt: skip
REQUESTS: dict[str, tuple[str, object]] = {
    "an unknown method": ("tools/sing", {}),
    "an unknown tool": ("tools/call", {"name": "sing"}),
    "a tool's name with a NUL": ("tools/call", {"name": "tasks\0"}),
    "no name": ("tools/call", {}),
    "a name that is not a string": ("tools/call", {"name": 7}),
    "arguments that are a list": ("tools/call", {"name": "tasks", "arguments": [1]}),
    "arguments that are a string": ("tools/call", {"name": "tasks", "arguments": "{}"}),
    "an unknown resource": ("resources/read", {"uri": "waggle://nothing"}),
    "a resource of another kind": ("resources/read", {"uri": "file:///etc/passwd"}),
    "no such task": ("resources/read", {"uri": "waggle://task/abcd"}),
    "a URI with parent directories": ("resources/read", {"uri": "waggle://task/../../x"}),
    "an unknown prompt": ("prompts/get", {"name": "x"}),
}
CALLS: dict[str, tuple[str, dict[str, object]]] = {
    "an unknown argument": ("tasks", {"colour": "red"}),
    "a missing argument": ("vote", {"score": 3}),
    "a string for a number": ("vote", {"candidate": "abcd", "score": "high"}),
    "a number out of bounds": ("task_add", {"title": "x", "priority": 10}),
    "a huge number": ("vote", {"candidate": "abcd", "score": 10**400}),
    "NaN": ("check", {"candidate": "abcd", "timeout": float("nan")}),
    "a NUL": ("task_add", {"title": "a\0b"}),
    "a text too long for an entry": (
        "fact_add",
        {"entity": "x" * 70_000, "attribute": "a", "value": "x"},
    ),
    "a huge text": ("fact_add", {"entity": "e", "attribute": "a", "value": "x" * 3_000_000}),
    "deep arguments": ("task_add", {"title": [[[[[["x"]]]]]]}),
    "an invalid name": ("task_add", {"title": "x", "as": "\n"}),
    "an invalid key": ("task_add", {"title": "x", "key": "k" * 300}),
    "an option for an id": ("task_show", {"task": "--help"}),
    "a commit name too long for an argument": ("publish", {"commit": "x" * 200_000}),
    "an option for a commit": ("publish", {"commit": "--output=x"}),
}


@pytest.fixture(autouse=True)
def task(project: Workspace) -> None:
    """Add one task to the store."""
    project.json("task", "add", "the one")


def assert_unharmed(pipe_client: PipeClient) -> None:
    """Assert that the server responds, has unchanged data and exits cleanly."""
    assert [item["title"] for item in pipe_client.call("tasks")["tasks"]] == ["the one"]
    assert pipe_client.disconnect() == (0, "", "")


def test_malformed_lines_get_protocol_errors(pipe_client: PipeClient) -> None:
    for case, line in LINES.items():
        pipe_client.send(line)
        response = pipe_client.receive()
        assert response["error"]["code"] in {-32700, -32600}, case
    assert_unharmed(pipe_client)


def test_invalid_requests_get_protocol_errors(pipe_client: PipeClient) -> None:
    for case, (method, params) in REQUESTS.items():
        response = pipe_client.request(method, params)
        assert response["error"]["message"], case
        assert "Traceback" not in json.dumps(response), case
    assert_unharmed(pipe_client)


def test_invalid_tool_calls_get_error_results_with_hints(pipe_client: PipeClient) -> None:
    for case, (tool, arguments) in CALLS.items():
        result = pipe_client.request("tools/call", {"name": tool, "arguments": arguments})["result"]
        assert result["isError"] is True, case
        error = result["structuredContent"]["error"]
        assert ERROR_KINDS[error["code"]].fault == "caller", (case, error)
        assert error["next"] in result["content"][0]["text"], case
    assert_unharmed(pipe_client)


def test_lone_surrogate_is_replaced(pipe_client: PipeClient) -> None:
    """JavaScript can cut an emoji in half and send one surrogate as an escape."""
    for number, text in enumerate(("a bee \\ud83d", "a bee \\uD83D \\ud83d\\udc1d")):
        call = '{"jsonrpc":"2.0","id":"%d","method":"tools/call","params":%s}'
        params = '{"name":"fact_add","arguments":{"entity":"e","attribute":"a","value":"%s"}}'
        pipe_client.send(call % (number, params % text))
        response = pipe_client.receive()
        assert (response["id"], response["result"]["isError"]) == (str(number), False)
    (register,) = pipe_client.call("fact_get", entity="e")["registers"]
    assert register["value"] == "a bee \ufffd \N{HONEYBEE}"
    assert_unharmed(pipe_client)


ANY_JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=40),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(max_size=5), inner),
    max_leaves=6,
)
EDGE_VALUES = st.sampled_from(
    ["", " ", "\0", "all", "none", "0000", "../x", "--help", "HEAD", "🐝", "x" * 70_000, -1, 0, 101,
     2**63, 1e308, float("nan"), float("inf"), [], [""], ["0000"], ["\n"] * 20]
)  # fmt: skip


@pytest.mark.parametrize("tool", load_all_tools(), ids=lambda tool: tool.name)
def test_no_arguments_cause_an_internal_error(local_server: LocalServer, tool: Tool) -> None:
    names = st.sampled_from(build_arguments_type(tool).__struct_fields__ or ("x",)) | st.text(
        max_size=5
    )

    @settings(max_examples=1000 if IS_SOAK else 15)
    @given(st.dictionaries(names, EDGE_VALUES | ANY_JSON, max_size=6))
    def check_arguments(arguments: dict[str, object]) -> None:
        response = local_server.call_raw(tool.name, arguments)
        assert response.error is None or response.error.code not in {"internal", "in_doubt"}, (
            response
        )
        assert json.loads(json.dumps(response.fields)) == response.fields

    check_arguments()
    assert local_server.call("task_add", title="still here")["task"]
