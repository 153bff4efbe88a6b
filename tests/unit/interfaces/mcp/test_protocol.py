"""Protocol rules: versions, malformed messages, batches, cancellation and progress."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Callable, Mapping
from queue import SimpleQueue
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.mcp.local_server import LocalServer
from tests.support.mcp.pipe_client import PipeClient
from tests.support.race.workspace import WAIT_TIMEOUT_S, Workspace

from waggle.interfaces.mcp.limits import MESSAGE_DEPTH_MAX, MESSAGE_VALUES_MAX, find_exceeded_limit
from waggle.interfaces.mcp.protocol import HANDSHAKE_VERSIONS, NEWEST_VERSION, Session

CLIENT = {"name": "c", "version": "1"}
ENVELOPE = {
    "io.modelcontextprotocol/protocolVersion": NEWEST_VERSION,
    "io.modelcontextprotocol/clientInfo": CLIENT,
    "io.modelcontextprotocol/clientCapabilities": {},
}


def build_initialize_params(version: str) -> dict[str, object]:
    return {"protocolVersion": version, "capabilities": {}, "clientInfo": CLIENT}


def build_request(
    method: str, params: object = None, request_id: object = None
) -> dict[str, object]:
    """Return a request, or a notification if there is no id."""
    message = {"jsonrpc": "2.0", "method": method, "params": params or {}}
    return message if request_id is None else {**message, "id": request_id}


class FakeClient:
    """A client of a session whose queued work runs only when the test runs it."""

    def __init__(
        self, version: str = HANDSHAKE_VERSIONS[-1], keepalive_s: float = WAIT_TIMEOUT_S
    ) -> None:
        self.work: deque[Callable[[], object]] = deque()
        self.sent: SimpleQueue[Any] = SimpleQueue()
        self.session = Session(
            lambda data: self.sent.put(json.loads(data)),
            self.work.append,
            "be good",
            list,
            keepalive_s,
        )
        self.send(build_request("initialize", build_initialize_params(version), 0))
        self.initialize_result = self.receive()["result"]

    def send(self, message: object) -> None:
        self.session.receive_line(json.dumps(message).encode())

    def receive(self) -> Any:
        return self.sent.get(timeout=WAIT_TIMEOUT_S)


@pytest.mark.parametrize("version", HANDSHAKE_VERSIONS)
def test_server_uses_the_clients_version(version: str) -> None:
    assert FakeClient(version).initialize_result["protocolVersion"] == version


def test_unknown_version_is_answered_with_the_latest() -> None:
    assert FakeClient("2099-01-01").initialize_result["protocolVersion"] == HANDSHAKE_VERSIONS[-1]


def test_discovery_is_answered_without_the_store() -> None:
    client = FakeClient()
    client.send(build_request("server/discover", {"_meta": ENVELOPE}, 1))
    assert NEWEST_VERSION in client.receive()["result"]["supportedVersions"]
    later = {**ENVELOPE, "io.modelcontextprotocol/protocolVersion": "2099-01-01"}
    client.send(build_request("server/discover", {"_meta": later}, 2))
    assert client.receive()["error"]["data"]["supported"] == [NEWEST_VERSION]
    assert not client.work


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("hello", -32700),
        ("[" * 100_000, -32700),
        ("7", -32600),
        ("[]", -32600),
        ("{}", -32600),
        ('{"jsonrpc":"2.0","id":1}', -32600),
        ('{"jsonrpc":"1.0","id":1,"method":"ping"}', -32600),
        ('{"jsonrpc":"2.0","id":null,"method":"ping"}', -32600),
        ('{"jsonrpc":"2.0","id":1,"method":7}', -32600),
        ('{"jsonrpc":"2.0","id":true,"method":"ping"}', -32600),
        ('{"jsonrpc":"2.0","id":1,"method":"tools/list","params":{"cursor":"x"}}', -32602),
        ('{"jsonrpc":"2.0","id":1,"method":"sing"}', -32601),
        ('{"jsonrpc":"2.0","id":1,"method":"tools/call","params":[1]}', -32602),
    ],
    ids=lambda value: str(value)[:50],
)
def test_invalid_message_gets_matching_error_code(line: str, code: int) -> None:
    client = FakeClient()
    client.session.receive_line(line.encode())
    assert client.receive()["error"]["code"] == code


def test_error_has_an_id_only_if_it_was_readable() -> None:
    client, old_client = FakeClient("2025-11-25"), FakeClient("2025-06-18")
    for each in (client, old_client):
        each.session.receive_line(b"{oops")
    assert "id" not in client.receive()
    assert old_client.receive()["id"] is None
    client.send({"jsonrpc": "1.0", "id": 7, "method": "ping"})
    assert client.receive()["id"] == 7


def test_responses_and_blank_lines_are_not_answered() -> None:
    client = FakeClient()
    client.send({"jsonrpc": "2.0", "id": None, "error": {"code": -32700, "message": "what?"}})
    client.session.receive_line(b"\r\n")
    assert client.sent.empty()


def test_stateless_request_needs_the_clients_capabilities() -> None:
    client = FakeClient()
    meta = {"io.modelcontextprotocol/protocolVersion": NEWEST_VERSION}
    client.send(build_request("tools/list", {"_meta": meta}, 1))
    assert client.receive()["error"]["code"] == -32602


@pytest.mark.parametrize(
    ("method", "params", "code"),
    [
        ("tools/call", {"name": "sing"}, -32602),
        ("resources/read", {"uri": "waggle://nothing"}, -32002),
        ("resources/read", {"uri": "waggle://nothing", "_meta": ENVELOPE}, -32602),
    ],
)
def test_unknown_name_gets_the_code_of_the_protocol_version(
    local_server: LocalServer, method: str, params: object, code: int
) -> None:
    client = FakeClient()
    client.session.dispatcher = local_server.dispatcher
    client.send(build_request(method, params, 1))
    client.work.popleft()()
    assert client.receive()["error"]["code"] == code


def test_limits_apply_to_structure_and_not_to_text() -> None:
    nested = b"[" * MESSAGE_DEPTH_MAX + b"]" * MESSAGE_DEPTH_MAX
    assert find_exceeded_limit(nested) is None
    assert "nested" in str(find_exceeded_limit(b"[%s]" % nested))
    assert "values" in str(find_exceeded_limit(b"[%s0]" % (b"{}," * 2 * MESSAGE_VALUES_MAX)))
    assert find_exceeded_limit(json.dumps(['"[{,' * MESSAGE_VALUES_MAX]).encode()) is None


def test_client_without_protocol_version_is_refused() -> None:
    client = FakeClient("2025-11-25")
    uninitialized = Session(
        lambda data: client.sent.put(json.loads(data)), client.work.append, "", list
    )
    uninitialized.receive_line(json.dumps(build_request("tools/list", None, 1)).encode())
    assert "initialize" in client.receive()["error"]["message"]


def test_batches_are_answered_only_in_versions_that_support_them() -> None:
    line = [
        build_request("ping", None, 1),
        build_request("notifications/initialized"),
        build_request("sing", None, 2),
    ]
    client = FakeClient("2025-03-26")
    client.send(line)
    assert [item["id"] for item in client.receive()] == [1, 2]
    client.send([build_request("notifications/initialized")])
    client = FakeClient("2025-06-18")
    client.send(line)
    assert client.receive()["error"]["code"] == -32600


def test_call_cancelled_before_start_does_not_run(local_server: LocalServer) -> None:
    client = FakeClient()
    for number in (1, 2):
        call = {"name": "task_add", "arguments": {"title": f"task {number}"}}
        client.send(build_request("tools/call", call, number))
    client.send(build_request("notifications/cancelled", {"requestId": 1}))
    client.session.dispatcher = local_server.dispatcher
    for work in client.work:
        work()
    assert client.receive()["id"] == 2
    assert [item["title"] for item in local_server.call("tasks")["tasks"]] == ["task 2"]


def test_long_call_sends_keepalive_progress() -> None:
    """Some clients cancel a call after a minute without a message."""
    client = FakeClient(keepalive_s=0.001)
    call = {"name": "tasks", "_meta": {"progressToken": "t"}}
    client.send(build_request("tools/call", call, 1))
    notifications = [client.receive()["params"] for _ in range(3)]
    assert [(item["progressToken"], item["progress"]) for item in notifications] == [
        ("t", n) for n in (1, 2, 3)
    ]
    client.session.finish()


def test_nothing_is_sent_after_finish() -> None:
    client = FakeClient()
    client.session.finish()
    client.send(build_request("ping", None, 1))
    assert client.sent.empty()


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=9),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=5), inner),
    max_leaves=5,
)
METHODS = st.sampled_from(
    ["initialize", "ping", "server/discover", "tools/list", "tools/call", "resources/read",
     "resources/list", "notifications/cancelled"]
)  # fmt: skip
META = st.fixed_dictionaries({}, optional=dict.fromkeys([*ENVELOPE, "progressToken"], JSON))
PARAMS = st.fixed_dictionaries(
    {}, optional={"_meta": META | JSON, "name": JSON, "uri": JSON, "arguments": JSON,
                  "requestId": JSON, "clientInfo": JSON, "protocolVersion": JSON}
)  # fmt: skip


@given(
    st.fixed_dictionaries(
        {"jsonrpc": st.just("2.0")},
        optional={"id": st.integers() | JSON, "method": METHODS | JSON, "params": PARAMS | JSON},
    )
)
def test_any_request_gets_a_response(message: Mapping[str, object]) -> None:
    client = FakeClient()
    client.send(message)
    client.session.finish()
    if type(message.get("id")) in {int, str} and isinstance(message.get("method"), str):
        assert client.receive()["id"] == message["id"]


def test_client_name_is_used_for_the_whole_session(
    project: Workspace, pipe_client: PipeClient
) -> None:
    pipe_client.call("task_add", title="early")
    assert pipe_client.request("resources/read", {"uri": "waggle://tasks"})["result"]["contents"]
    pipe_client.call("task_add", title="late")
    assert [item["by"]["name"] for item in project.entries("task.add")] == ["wire", "wire"]
    assert pipe_client.disconnect() == (0, "", "")
