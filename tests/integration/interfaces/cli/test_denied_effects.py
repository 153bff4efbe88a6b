"""A denial of one task's effect stands, whatever happens to other tasks of that effect."""

from __future__ import annotations

import pytest
from tests.support.attention import open_context
from tests.support.item_causes import add_remote, list_items, offer_effect
from tests.support.race.fixtures import workspace

from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.effects import iter_unexpired_requests
from waggle.core.state.task_lists import list_tasks
from waggle.core.state.tasks import TaskAdd
from waggle.interfaces.commands.attention.reader import read_attention
from waggle.workqueue.attention.notifications import build_notification

__all__ = ["workspace"]


def request_payments(workspace, count):
    workspace.json("init")
    offer_effect(workspace)
    for number in range(count):
        workspace.json("task", "add", f"Pay invoice {number}", "--assignee", "deploy")
    workspace.waggle("work")
    return list_items(workspace)


@pytest.mark.parametrize("has_newer_commit", [False, True])
def test_a_denial_outlasts_runs_for_other_tasks(workspace, has_newer_commit):
    denied, *_ = request_payments(workspace, 3)
    workspace.json("effects", "approve", denied["subject"], "--refuse")
    for _ in range(2):
        workspace.json("effects", "approve", list_items(workspace, "effect")[0]["subject"])
        if has_newer_commit:
            workspace.commit({"notes.txt": workspace.git("rev-parse", "HEAD")})
        workspace.waggle("work")
    (item,) = list_items(workspace)
    assert (item["task"], item["effect"]["state"]) == (denied["task"], "refused")
    assert item["is_own_decision"]

    workspace.json("effects", "approve", item["effect"]["request"])
    workspace.waggle("work")
    if has_newer_commit:  # a run on the older one would undo the others
        assert [item["kind"] for item in list_items(workspace)] == ["effect"]
        assert workspace.json("effects")["done"] == 2
    else:
        assert list_items(workspace) == []
        assert workspace.json("effects")["done"] == 3


def test_the_request_after_a_lapsed_denial_mentions_it(workspace):
    workspace.commit({"notes.txt": "a draft"})
    (denied,) = request_payments(workspace, 1)
    workspace.json("effects", "approve", denied["subject"], "--refuse")
    workspace.git("commit", "-q", "--amend", "-m", "Another commit")
    workspace.waggle("work")
    (item,) = list_items(workspace, "effect")
    assert "An earlier request to run this effect was denied" in item["cause"]


def test_a_denial_is_still_the_cause_during_an_outage(workspace):
    workspace.json("init")
    add_remote(workspace)
    workspace.json("ledger", "init")
    offer_effect(workspace)
    workspace.json("task", "add", "Go live", "--assignee", "deploy")
    workspace.waggle("work")
    (request,) = list_items(workspace)
    workspace.json("effects", "approve", request["subject"], "--refuse")
    (workspace.directory / "hub.git").rename(workspace.directory / "away.git")
    workspace.waggle("work")
    with workspace.space() as space:
        items = read_attention(open_context(space)).items
    (item,) = (item for item in items if item.task)
    assert (item.kind, item.effect.state, item.is_own_decision) == ("on hold", "refused", True)
    message = build_notification(item, None, is_reminder=True).message
    assert message.endswith("“Go live”. You denied this effect, so it will not run.")


def test_reading_some_requests_does_not_keep_the_view_from_advancing(workspace):
    request_payments(workspace, 3)
    with workspace.space() as space, workspace.space() as other:
        requests = iter_unexpired_requests(space.refresh_view(), 0)
        next(requests)
        workspace.json("task", "add", "One that another process applies to the view")
        other.refresh_view()
        other.append(Draft(body=TaskAdd(title="One that it does not")), Agent(name="ant"))
        titles = [task.body.title for task in list_tasks(space.refresh_view(), -1)]
    assert "One that it does not" in titles
