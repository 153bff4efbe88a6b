"""The text of a tool's result."""

from unittest.mock import Mock

import pytest
from msgspec import Struct

from waggle.base.actions import UserAction
from waggle.interfaces.mcp import dispatch


class Empty(Struct):
    """A result without fields."""


def test_action_in_a_result_is_a_sentence(monkeypatch: pytest.MonkeyPatch) -> None:
    lines = ["Work is paused.", UserAction(label="Resume", command="resume")]
    operation = Mock(show=Mock(return_value=lines))
    context = Mock(execute=Mock(return_value=Empty()))
    monkeypatch.setattr(dispatch, "_require_tool", Mock(return_value=Mock(hidden=())))
    monkeypatch.setattr(dispatch, "load_command", Mock(return_value=operation))
    monkeypatch.setattr(dispatch, "parse_tool_arguments", Mock())
    monkeypatch.setattr(dispatch.Dispatcher, "create_context", Mock(return_value=context))
    result = dispatch.Dispatcher(Mock()).call_tool("any", {}, None)
    assert result.text == "Work is paused.\nTo resume, run `waggle resume`."
