"""Calls of `decide` that wait cost no query, and whatever ends a wait wakes its call."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager
from unittest.mock import patch

import pytest
from tests.support.race.devices import Devices

import waggle
from waggle.agents.steps import step_waits
from waggle.agents.steps.step_turns import StepTurn
from waggle.agents.steps.step_waits import LogWatcher
from waggle.core.log.space import Draft
from waggle.core.state.claims import TaskClaim, TaskRelease
from waggle.interfaces.api.fork_safe_sqlite import ForkSafeConnection

HANG_S = 20


@pytest.fixture(autouse=True)
def counts(monkeypatch):
    """Count the looks, reads and statements. No review hides a wake-up that was lost."""
    monkeypatch.setattr(step_waits, "REVIEW_INTERVAL_MS", 2**62)
    counted = Counter()

    def count_calls(owner, name):
        original = getattr(owner, name)

        def count(*arguments):
            counted[name] += 1
            return original(*arguments)

        monkeypatch.setattr(owner, name, count)

    count_calls(LogWatcher, "_look")
    count_calls(StepTurn, "try_to_take")  # a call does that before each read
    count_calls(ForkSafeConnection, "execute")
    return counted


async def pass_looks(counts, looks):
    end = counts["_look"] + looks
    async with asyncio.timeout(HANG_S):
        while counts["_look"] < end:  # noqa: ASYNC110 - it must return right after that look
            await asyncio.sleep(0)


@asynccontextmanager
async def keep_waiting(counts, *calls):
    """Yield the jobs of `calls` once they wait. They may be woken once before that."""
    jobs = [asyncio.create_task(call) for call in calls]
    await pass_looks(counts, 4)
    assert not any(job.done() for job in jobs)
    try:
        yield jobs
    finally:
        for job in jobs:
            job.cancel()
        await asyncio.wait(jobs)


def end_wait(counts, call, change):
    """Return the result of `call`, which the first look after `change` must wake."""

    async def run():
        async with keep_waiting(counts, call) as [job]:
            change()
            reads = counts["try_to_take"]
            await pass_looks(counts, 1)
            for _ in range(3):  # the call resumes
                await asyncio.sleep(0)
            assert counts["try_to_take"] > reads
            return await asyncio.wait_for(job, HANG_S)

    return asyncio.run(run())


def say_yes(_prompt):
    return "yes"


def find_open_task(space):
    [task] = space.task.list().tasks
    return task.id


def test_waiting_calls_add_no_statement_to_a_look_and_are_not_woken_by_other_steps(space, counts):
    async def count_statements(waiting):
        policy = await space.decide("Policy?", agents=say_yes)
        calls = [space.decide(f"Post {n}?", person=True, after=policy) for n in range(waiting)]
        async with keep_waiting(counts, *calls):
            counts.clear()
            await pass_looks(counts, 3)
            statements = counts["execute"]
            await space.decide(f"Beside {waiting}?", agents=say_yes, after=policy)
            space.publish(policy.task, text="yes", by="late")  # it names their premise
            reads = counts["try_to_take"]
            await pass_looks(counts, 2)
            assert counts["try_to_take"] == reads
        return statements

    assert 0 < asyncio.run(count_statements(2)) == asyncio.run(count_statements(40))


def test_an_answer_wakes_its_call(space, counts):
    call = space.decide("Delete it?", person=True)
    step = end_wait(counts, call, lambda: space.approve(find_open_task(space), text="no"))
    assert step.value == "no"


@pytest.mark.parametrize("change", ["correct", "drop", "remove", "close"])
def test_what_makes_the_question_void_wakes_its_call(space, counts, change):
    first = asyncio.run(space.decide("First?", agents=say_yes))
    second = asyncio.run(space.decide("Second?", agents=say_yes, after=first))
    changes = {
        "correct": lambda: space.approve(first.task, text="no"),
        "drop": lambda: space.task.edit(find_open_task(space), state="dropped"),
        "remove": lambda: space.task.remove(find_open_task(space)),
        "close": space.close,
    }
    call = space.decide("Third?", person=True, after=second)
    # A correction also marks the later steps as replaced, but one from another version may not.
    with (
        patch("waggle.core.winners.answer_states._record_changed_states"),
        pytest.raises(waggle.WaggleError),
    ):
        end_wait(counts, call, changes[change])


@pytest.mark.parametrize("end", ["release", "expiry"])
def test_the_end_of_a_claim_wakes_the_call_that_waits_for_its_place(space, counts, end):
    worker = waggle.Agent(name="other")

    async def add_question():
        async with keep_waiting(counts, space.decide("Which?", shared=True, lead=1)):
            return find_open_task(space)

    claim = TaskClaim(task=asyncio.run(add_question()), lease_s=30, is_place=True)
    with space.stored() as stored:
        claim_id = stored.append(Draft(body=claim), worker).id

    def end_claim():
        with space.stored() as stored:
            if end == "release":
                stored.append(Draft(body=TaskRelease(claims=(claim_id,))), worker)
            else:
                now_ms = stored.runtime.now_ms
                stored.runtime.now_ms = lambda: now_ms() + 31_000

    call = space.decide("Which?", agents=say_yes, shared=True, lead=1)
    assert end_wait(counts, call, end_claim).value == "yes"


@pytest.mark.parametrize("last", ["sync", "trust"])
def test_an_answer_from_another_device_wakes_the_call_once_it_counts(workspace, counts, last):
    devices = Devices(workspace, [], "service", "laptop")

    def trust(name, other):
        devices.json(name, "members", "trust", devices.ids[other], "--operator")

    trust("laptop", "service")
    with waggle.open(workspace.directory / "service") as space:
        with pytest.raises(waggle.OpenQuestionError) as waiting:
            asyncio.run(space.decide("Delete it?", person=True, wait=0))
        devices.sync()
        devices.json("laptop", "approve", waiting.value.task, "--text", "no")
        events = {"sync": devices.sync, "trust": lambda: trust("service", "laptop")}
        change = events.pop(last)
        [earlier] = events.values()
        earlier()
        assert end_wait(counts, space.decide("Delete it?", person=True), change).value == "no"


def test_a_call_takes_over_when_an_identical_one_gives_up(space, counts):
    async def run():
        async def hang(_prompt):
            await asyncio.Event().wait()

        calls = space.decide("Which?", agents=hang), space.decide("Which?", agents=say_yes)
        async with keep_waiting(counts, *calls) as [first, second]:
            first.cancel()
            return await asyncio.wait_for(second, HANG_S)

    assert asyncio.run(run()).value == "yes"
