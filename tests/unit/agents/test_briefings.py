"""What a conversation that a later run resumes is told."""

from __future__ import annotations

import os

from waggle.agents.records.runs import RunPlan, list_runs
from waggle.agents.records.steering import AgentMessage
from waggle.agents.runs.sessions import EarlierWork, get_session_dir
from waggle.agents.runs.steering import Steering
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import find_task

ME = Agent(name="me")


def test_revision_gets_only_the_messages_that_its_conversation_missed(space: LocalSpace) -> None:
    task_id = space.append(Draft(body=TaskAdd(title="paint")), ME).id
    task = find_task(space.refresh_view(), task_id)
    os.makedirs(space.get_run_path(task_id), exist_ok=True)

    def start(slot: int, earlier: EarlierWork | None = None) -> str:
        space.append(Draft(body=RunPlan(task=task_id, slot=slot, name=f"a{slot}", command="a")), ME)
        steering = Steering(space, task, list_runs(space.refresh_view(), task_id)[-1], ME, earlier)
        briefing = steering.build_briefing("paint")
        steering.record_delivery(briefing)
        return briefing.news

    for slot, text in ((1, "use red"), (2, "use blue")):
        space.append(Draft(body=AgentMessage(task=task_id, text=text)), ME)
        start(slot)
    first = get_session_dir(space, task_id, list_runs(space.refresh_view(), task_id)[0])
    news = start(3, EarlierWork(message="again", session_dir=first))
    assert ("use red" in news, "use blue" in news) == (False, True)
