"""Which edits of its task reach a running agent."""

from __future__ import annotations

import os

import pytest
from tests.support.snapshots import force_trust

from waggle.agents.races.run_planning import build_next_run_plan
from waggle.agents.records.runs import list_runs
from waggle.agents.records.steering import AgentMessage
from waggle.agents.runs.steering import Steering
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.task_entries import TaskAdd, TaskEdit
from waggle.core.state.tasks import find_task


def test_message_is_marked_if_a_kill_may_have_repeated_it(space: LocalSpace) -> None:
    me = Agent(name="me")
    task = space.append(Draft(body=TaskAdd(title="paint")), me).id
    space.append(Draft(body=build_next_run_plan(space, task, "true")), me)
    (run,) = list_runs(space.refresh_view(), task, space.replica)
    os.makedirs(space.get_run_path(task))
    space.append(Draft(body=AgentMessage(task=task, text="add a coat")), me)
    for is_repeat in (False, True):
        steering = Steering(space, find_task(space.refresh_view(), task), run, me, None)
        briefing = steering.build_briefing("paint")
        assert "add a coat" in briefing.news
        assert ("do not act on it twice" in briefing.news) == is_repeat
        steering.record_offer(briefing, space.get_run_path(task, "log"))


def test_edit_from_an_untrusted_device_does_not_reach_the_agent(
    space: LocalSpace, monkeypatch: pytest.MonkeyPatch
) -> None:
    me = Agent(name="me")
    task = space.append(Draft(body=TaskAdd(title="paint it red")), me).id
    space.append(Draft(body=build_next_run_plan(space, task, "true")), me)
    (run,) = list_runs(space.refresh_view(), task, space.replica)
    os.makedirs(space.get_run_path(task))
    steering = Steering(space, find_task(space.refresh_view(), task), run, me, None)
    steering.record_delivery(steering.build_briefing("paint it red"))
    space.append(Draft(body=TaskEdit(task=task, over=(task,), title="paint it teal")), me)
    assert steering.has_news()
    assert "teal" in steering.build_briefing("paint it red").news

    force_trust(monkeypatch, ())
    assert not steering.has_news()
    briefing = steering.build_briefing("paint it red")
    assert (briefing.prompt, briefing.news) == ("paint it red", "")
