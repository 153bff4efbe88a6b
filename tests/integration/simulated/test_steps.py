"""All tasks of one step have one decision, for `decide`, effects, lists and a person's word."""

import asyncio
import json
import subprocess
import sys
from random import Random

import pytest
from tests.support.simulation import actors, faults, live
from tests.support.simulation.scenarios import CountingChain, list_values, start_world

import waggle

__all__ = ["start_world"]


def decide_apart(world, first, second):
    """Run the chain on two devices, sync them, and return the steps that each was given."""
    chains = [CountingChain(world, "a").run(first), CountingChain(world, "b").run(second)]
    faults.sync_everyone(world)
    return chains


def read_stages(space, steps):
    tasks = [space.task.show(step.task).task for step in steps]
    assert all(task.stage == "dropped" for task in tasks if task.replaced)
    return ["replaced" if task.replaced else task.stage for task in tasks]


@pytest.mark.parametrize("owner", [0, 1])
def test_a_rejection_on_either_task_applies_to_the_step(start_world, owner):
    world = start_world()
    chains = decide_apart(world, [1, 100, 1], [1, 100, 1])
    space = world.get_space("a")
    space.reject(chains[owner][1].candidate, reason="wrong")
    program = CountingChain(world, "a")
    assert list_values(program.run([1, 1, 1])) == [1, 2, 3]
    assert program.calls == 4
    assert read_stages(space, [chains[0][2], chains[1][2]]) == ["replaced", "replaced"]
    assert not space.task.list().tasks


def test_a_rejection_outlasts_the_removal_of_its_task(start_world):
    world = start_world()
    (rejected,), _ = decide_apart(world, [100], [100])
    world.get_space("a").reject(rejected.candidate, reason="wrong")
    world.get_space("a").task.remove(rejected.task)
    assert list_values(CountingChain(world, "a").run([1])) == [1]


def test_the_steps_after_a_dropped_one_stand_until_it_is_decided_otherwise(start_world):
    world = start_world()
    program = CountingChain(world, "a")
    first, second, third = program.run([1, 1, 1])
    space = world.get_space("a")
    space.approve(first.candidate)
    space.task.edit(first.task, state="dropped")
    for premise in (first, second, third):
        with pytest.raises(waggle.FailedError, match=f"{first.task[:8]}.* was dropped"):
            program.run([1], after=premise)
    assert read_stages(space, [first, second, third]) == ["dropped", "answered", "answered"]

    assert list_values(program.run([5, 1])) == [5, 6]
    assert read_stages(space, [first, second, third]) == ["dropped", "replaced", "replaced"]
    with pytest.raises(waggle.FailedError, match="that answer has changed"):
        program.run([1], after=third)

    space.task.edit(first.task, state="open")
    assert (list_values(program.run([9, 9, 9])), program.calls) == ([1, 2, 3], 0)


def test_an_answer_of_a_removed_twin_can_be_approved_once_that_is_reopened(start_world):
    world = start_world()
    (kept,), (removed,) = decide_apart(world, [1], [2])
    space = world.get_space("a")
    space.task.remove(removed.task)
    with pytest.raises(waggle.WaggleError, match="dropped or removed") as refusal:
        space.approve(removed.candidate)
    assert f"task.edit('{removed.task[:8]}', state='open')" in refusal.value.next_step
    with pytest.raises(waggle.WaggleError, match="dropped or removed"):
        space.ruling(kept.task, removed.candidate)
    space.task.edit(removed.task, state="open")
    space.approve(removed.candidate)
    assert list_values(CountingChain(world, "a").run([9])) == [2]


def test_an_approval_undoes_a_rejection_on_a_dropped_twin(start_world):
    world = start_world()
    _, (dropped,) = decide_apart(world, [100], [100])
    space = world.get_space("a")
    space.reject(dropped.candidate, reason="wrong")
    space.task.edit(dropped.task, state="dropped")
    space.approve(dropped.candidate)
    assert list_values(CountingChain(world, "a").run([1])) == [100]


def test_a_rejection_reaches_the_steps_after_a_dropped_twin(start_world):
    world = start_world()
    kept, duplicate = decide_apart(world, [1, 1], [1, 1])
    space = world.get_space("a")
    space.task.edit(duplicate[0].task, state="dropped")
    assert read_stages(space, duplicate) == ["dropped", "answered"]
    space.reject(kept[0].candidate, reason="wrong")
    assert read_stages(space, duplicate) == ["dropped", "waiting"]


def test_a_lost_chain_is_replaced_and_returns_unpaid_if_a_person_prefers_it(start_world):
    world = start_world()
    won, lost = decide_apart(world, [1, 1, 1], [1, 100, 1])
    space = world.get_space("b")
    assert read_stages(space, lost) == ["answered", "conflict", "replaced"]
    assert "no longer in use" in space.choose(lost[2].task).answers.why
    program = CountingChain(world, "b")
    with pytest.raises(waggle.FailedError, match="that answer has changed"):
        program.run([1], after=lost[2])
    steps = program.run([9, 9, 9])
    assert [(step.value, bool(step.conflict)) for step in steps] == [
        (1, False),
        (2, True),
        (3, False),
    ]
    space.sync()
    assert list(world.get_space("a").sync().spaces[0].conflicts) == [won[1].task]

    world.get_space("b").approve(lost[1].candidate)
    assert read_stages(space, [won[2], lost[2]]) == ["replaced", "answered"]
    assert (list_values(program.run([9, 9, 9])), program.calls) == ([1, 101, 102], 0)


def test_a_step_that_was_reopened_elsewhere_is_replaced_and_not_withdrawn(start_world):
    world = start_world()
    first, second = CountingChain(world, "a").run([1, 1])
    faults.sync_everyone(world)
    world.get_space("b").reject(second.candidate, reason="wrong")
    world.clock.advance(1)
    world.get_space("a").reject(first.candidate, reason="wrong")
    CountingChain(world, "a").run([2, 1])
    faults.sync_everyone(world)
    space = world.get_space("b")
    assert read_stages(space, [second]) == ["replaced"]
    assert second.task not in json.dumps(space.status().to_dict())


def test_an_effect_does_not_start_on_a_lost_chain_and_names_the_cause(start_world):
    world = start_world()
    _, lost = decide_apart(world, [1, 1, 1], [1, 100, 1])
    space = world.get_space("b")
    space.task.add("send", depends=[lost[2].task], assignee="mail")
    actors.run_worker(world, "b")
    (effect,) = space.effects().tasks
    assert (effect.state, dict(world.oracle.runs)) == ("on hold", {})
    assert lost[2].task[:8] in effect.why


def test_the_answer_that_an_effect_has_sent_stands_against_an_earlier_choice(start_world):
    world = start_world()
    CountingChain(world, "a").run([1])
    (sent,) = CountingChain(world, "b").run([2])
    world.get_space("b").task.add("send", depends=[sent.task], assignee="mail")
    actors.run_worker(world, "b")
    faults.sync_everyone(world)
    (step,) = CountingChain(world, "a").run([9])
    assert step.value == 2
    assert "has already used it" in step.conflict


def test_an_ordinary_question_names_the_choice_that_has_lost(start_world):
    world = start_world()
    task = world.get_space("a").task.add("Which port?", answer=True).task.id
    faults.sync_everyone(world)
    answers = []
    for name, port in (("a", "8001"), ("b", "8002")):
        space = world.get_space(name)
        answers.append(space.publish(task, text=port, by="ann").candidate.id)
        space.task.done(task, by="ann")
        world.clock.advance(1)
    faults.sync_everyone(world)
    shown = world.get_space("b").choose(task).answers
    assert [shown.chosen.candidate, *shown.overruled] == answers


def test_an_edit_of_one_task_asks_the_step_again(start_world):
    world = start_world()
    _, (edited,) = decide_apart(world, [1], [1])
    world.get_space("a").task.edit(edited.task, prompt="Add two to 0")
    (step,) = CountingChain(world, "a").run([2])
    assert (step.value, step.task) == (2, edited.task)


def test_twins_with_several_premises_share_their_samples(start_world):
    world = start_world()

    async def join_answers(name, total):
        space = world.get_space(name)
        # These are more premises than are tried in every order.
        parts = [await space.decide(f"Part {n}", agents=lambda _, n=n: n) for n in range(6)]
        return await space.decide("Sum", agents=lambda _: total, after=parts)

    first = asyncio.run(join_answers("a", 15))
    world.clock.advance(1)
    second = asyncio.run(join_answers("b", 99))
    faults.sync_everyone(world)
    chosen = [world.get_space("b").choose(step.task).answers.chosen for step in (first, second)]
    assert [answer.conclusion for answer in chosen] == ["15", "15"]


def test_ten_concurrent_calls_pay_once(start_world):
    space = start_world().get_space("a")
    calls = []

    async def model(prompt):
        calls.append(prompt)
        await asyncio.sleep(0)
        return 7

    async def call_ten_times():
        return await asyncio.gather(*(space.decide("Seven?", agents=[model]) for _ in range(10)))

    assert {step.value for step in asyncio.run(call_ten_times())} == {"7"}
    assert (len(calls), len(space.task.list(all=True).tasks)) == (2, 1)


def test_a_call_waits_for_another_process_and_takes_over_when_that_dies(tmp_path):
    subprocess.run(["git", "init", "-q", str(tmp_path)], check=True)
    program = (
        "import asyncio, sys, waggle\n"
        "def model(prompt):\n"
        "    print('asked', flush=True)\n"
        "    sys.stdin.read()\n"
        "asyncio.run(waggle.open(sys.argv[1]).decide('Seven?', agents=[model], lead=1))"
    )
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}

    async def decide_beside(space, other):
        call = asyncio.create_task(
            space.decide("Seven?", agents=[lambda _prompt: other.poll()], lead=1)
        )
        await asyncio.sleep(0)  # the call finds the step taken
        other.kill()
        other.wait()
        return await call

    with (
        waggle.open(tmp_path, init=True) as space,
        subprocess.Popen([sys.executable, "-c", program, str(tmp_path)], **pipes) as other,
    ):
        assert other.stdout.readline() == b"asked\n"
        assert asyncio.run(decide_beside(space, other)).value == "-9"


def test_no_agent_gets_the_start_of_a_prompt_whose_file_has_not_arrived(start_world):
    world = start_world()
    prompt = "word " * 20_000
    first = asyncio.run(world.get_space("a").decide(prompt, agents=lambda _: 1))
    question = world.get_space("a").task.add("Long", prompt=prompt, answer=True).task.id
    live.send_entries(world, "a", world.get_space("a"), Random(0))
    space = world.get_space("b")
    assert asyncio.run(space.decide(prompt, agents=lambda _: 2)).candidate == first.candidate
    with pytest.raises(waggle.BehindError, match="only the start of its prompt"):
        space.task.take(question, by="ann")
    assert not space.task.ready().tasks
    assert space.task.show(question).task.stage == "waiting"
    actors.run_worker(world, "b")
    assert not world.oracle.situations["an agent runs"]
    faults.sync_everyone(world)
    assert space.task.take(by="ann").task.id == question


def test_a_step_waits_as_soon_as_a_rejection_of_its_premise_arrives(start_world):
    world = start_world()
    (twin,) = CountingChain(world, "a").run([1])
    _, second = CountingChain(world, "b").run([1, 1])
    world.get_space("a").reject(twin.candidate, reason="wrong")
    faults.sync_everyone(world)
    for name in world.devices:
        stages = {task.id: task.stage for task in world.get_space(name).task.list(all=True).tasks}
        assert stages[second.task] == "waiting"


def test_a_change_waits_as_soon_as_a_rejection_of_its_premise_arrives(start_world):
    world = start_world()
    (twin,) = CountingChain(world, "a").run([1])
    (step,) = CountingChain(world, "b").run([1])
    change = world.get_space("b").task.add("Use the total", depends=[step.task]).task
    assert change.stage == "ready"
    world.get_space("a").reject(twin.candidate, reason="wrong")
    faults.sync_everyone(world)
    for name in world.devices:
        space = world.get_space(name)
        stages = {task.id: task.stage for task in space.task.list(all=True).tasks}
        assert stages[change.id] == "waiting"
        assert space.task.show(change.id).task.stage == "waiting"


def test_a_ruling_for_no_answer_outlasts_the_twin_that_it_names(start_world):
    world = start_world()
    CountingChain(world, "b").run([100])
    (twin,) = CountingChain(world, "a").run([100])
    faults.sync_everyone(world)
    space = world.get_space("a")
    space.ruling(twin.task, "none", reason="all wrong")
    space.task.edit(twin.task, state="dropped")
    faults.sync_everyone(world)
    assert list_values(CountingChain(world, "b").run([1])) == [1]
