"""Every request that the client has not cancelled gets a reply."""

import json
from asyncio import CancelledError
from concurrent.futures import Future
from unittest.mock import Mock

import pytest

from waggle.interfaces.mcp.protocol import Session


def call_tool(dispatcher, name):
    """Call the tool `name` in a new session, and return the code of waggle's error."""
    sent = []
    session = Session(sent.append, lambda work: work(), "", list)
    session.dispatcher = dispatcher
    handshake = {"protocolVersion": "2025-06-18", "clientInfo": {"name": "ann"}}
    for method, params in (("initialize", handshake), ("tools/call", {"name": name})):
        request = {"jsonrpc": "2.0", "id": method, "method": method, "params": params}
        session.receive_line(json.dumps(request).encode())
    _, reply = map(json.loads, sent)
    return reply["error"]["data"]["code"]


def test_an_exception_of_the_dispatcher_is_the_reply():
    assert call_tool(Mock(call_tool=Mock(side_effect=KeyError)), "tasks") == "internal"


@pytest.mark.parametrize(
    ("error", "is_stopped", "code"),
    [(KeyError(), False, "internal"), (CancelledError(), True, "interrupted")],
)
def test_a_long_call_that_fails_or_that_the_server_stops_is_answered(error, is_stopped, code):
    result, stopped = Future(), Future()
    result.set_exception(error)
    if is_stopped:
        stopped.cancel()
    dispatcher = Mock(start_background_tool=Mock(return_value=(result, stopped)))
    assert call_tool(dispatcher, "check") == code
