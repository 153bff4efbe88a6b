"""Which runs a message is for, and which stops are in force."""

from __future__ import annotations

import pytest
from tests.support.snapshots import trusting

from waggle.agents.records.steering import AgentMessage, AgentStop, StoredMessage, list_stops
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.task_entries import TaskAdd


@pytest.mark.parametrize(
    ("addressee", "received_by", "planned_at", "expected"),
    [
        (None, {}, 5, True),
        (None, {("here", 1): 20}, 5, False),
        (None, {("here", 2): 20}, 5, True),  # a rival got it
        (None, {("there", 1): 20}, 30, False),  # the run that this one follows got it
        ("bob", {}, 5, False),
        ("bob", {}, 30, True),  # bob finished without it
    ],
)
def test_message_is_pending_once_for_each_agent(
    addressee: str | None,
    received_by: dict[tuple[str, int], int],
    planned_at: int,
    *,
    expected: bool,
) -> None:
    message = StoredMessage("id", 10, addressee, "text", received_by)
    assert message.is_pending("ann", "here", 1, planned_at) is expected


def test_stop_of_a_trusted_device_holds_until_a_message(space: LocalSpace) -> None:
    me = Agent(name="me")
    task = space.append(Draft(body=TaskAdd(title="paint")), me).id
    space.append(Draft(body=AgentStop(task=task)), me)
    assert list_stops(trusting(space.refresh_view(), [space.replica]), task)
    assert not list_stops(trusting(space.refresh_view(), []), task)
    space.append(Draft(body=AgentMessage(task=task, text="go on")), me)
    assert not list_stops(trusting(space.refresh_view(), [space.replica]), task)
