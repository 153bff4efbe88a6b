"""Whatever agents, workers and older versions write, only an approval decides a person's step."""

import asyncio
from itertools import combinations

import pytest
from tests.support.simulation import faults
from tests.support.simulation.scenarios import start_world

import waggle
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.tasks import find_task, read_task_fields
from waggle.core.votes.choices import ResultChosen
from waggle.core.votes.question_records import COUNTER_NAME
from waggle.core.votes.votes import Vote
from waggle.core.winners.publishing import Claims, publish_answer

__all__ = ["start_world"]

AGENT = Agent(name="eager")
WRITES = ("vote", "count", "choice", "no review", "done")


def ask(space, key):
    """Return the answer to the question `key`, or else the error that names its task."""
    try:
        return asyncio.run(space.decide("Delete it?", type=bool, person=True, wait=0, key=key))
    except waggle.OpenQuestionError as error:
        return error


def meddle(space, task_id, writes):
    """Publish a yes and make the `writes` for it, past the refusals of this version's commands."""
    with space.stored() as stored:
        task = find_task(stored.refresh_view(), task_id)
        answer = publish_answer(stored, task, AGENT, "true", claims=Claims()).id
        heads = read_task_fields(stored.refresh_view(), task_id, "state")["state"].heads
        over = tuple(head.id for head in heads)
        entries = {
            "vote": (Vote(candidate=answer, score=100), Agent(name="judge")),
            "count": (Vote(candidate=answer, score=100, raced=True), Agent(name=COUNTER_NAME)),
            "choice": (ResultChosen(candidate=answer), AGENT),
            "no review": (TaskEdit(task=task_id, over=(task_id,), review=False), AGENT),
            "done": (TaskEdit(task=task_id, over=over, state="done", result=answer), AGENT),
        }
        for body, by in map(entries.get, writes):
            stored.append(Draft(body=body), by)


@pytest.mark.parametrize("count", range(len(WRITES) + 1))
def test_no_set_of_writes_gives_or_replaces_a_persons_answer(start_world, count):
    world = start_world()
    service, laptop = world.get_space("a"), world.get_space("b")
    tasks = {writes: ask(service, str(writes)).task for writes in combinations(WRITES, count)}

    def meddle_everywhere():
        world.clock.advance(1)
        faults.sync_everyone(world)
        for writes, task in tasks.items():
            meddle(laptop, task, writes)
        faults.sync_everyone(world)

    meddle_everywhere()
    for writes, task in tasks.items():
        assert isinstance(ask(service, str(writes)), waggle.OpenQuestionError), writes
        assert task in {item.task for item in service.status().attention}, writes
        service.approve(task, text="false")
    meddle_everywhere()
    for writes in tasks:
        for space in (service, laptop):
            step = ask(space, str(writes))
            assert (step.value, step.by_person) == (False, True), writes
