"""Trust covers a range of a log, so a restore or a cut leaves earlier decisions in force."""

from random import Random

import pytest
from tests.support.simulation import faults, live
from tests.support.simulation.promises import read_accepted, read_answer
from tests.support.simulation.scenarios import CountingChain, list_values, start_world

import waggle

__all__ = ["start_world"]


def restore(world, name):
    faults.restore_clone(world, name, Random(0))
    return world.get_space(name)


@pytest.mark.parametrize("setting", ["", 'trust = "listed"\n'])
def test_a_restored_clone_continues_its_own_chain(start_world, setting):
    world = start_world(is_trusting=False)
    config = world.root / "a/.git/waggle/config.toml"
    lines = [
        line
        for line in config.read_text().splitlines(keepends=True)
        if not line.startswith("trust =")
    ]
    config.write_text(setting + "".join(lines))
    program = CountingChain(world, "a")
    program.run([1, 1])
    world.get_space("a").sync()
    program.run([1, 1, 1])  # only its journal has the last step
    for _ in range(2):
        restore(world, "a")
        assert (list_values(program.run([9, 9, 9])), program.calls) == ([1, 2, 3], 0)


def test_an_old_backup_trusts_only_what_it_had_and_says_so_before_it_pays(start_world):
    world = start_world(is_trusting=False)
    program = CountingChain(world, "a")
    program.run([1])
    world.get_space("a").sync()
    faults.back_up_clone(world, "a", Random(0))
    program.run([1, 1])
    world.get_space("a").sync()
    restore(world, "a").sync()
    former = world.devices["a"].replicas[0]
    with pytest.warns(UserWarning, match=f"waggle members trust {former}"):
        kept, asked = program.run([9, 9])
    assert (kept.value, asked.value, program.calls) == (1, 10, 2)
    assert former in asked.conflict

    result = world.get_space("a").members.trust(former, reason="mine")
    assert [item.task for item in result.reopened] == [asked.task]
    assert list_values(program.run([9, 9])) == [1, 2]


def test_a_cut_keeps_the_answers_and_rejections_before_it(start_world):
    world = start_world()
    stolen = world.devices["b"].replicas[0]
    (wrong,) = CountingChain(world, "b").run([100])
    world.get_space("b").reject(wrong.candidate, reason="wrong")
    CountingChain(world, "b").run([1])
    last = read_accepted(world.get_space("b"))[stolen]
    _, later = CountingChain(world, "b").run([1, 1])
    faults.sync_everyone(world)

    result = world.get_space("a").members.distrust(stolen, after=last, reason="stolen")
    assert [item.task for item in result.reopened] == [later.task]
    program = CountingChain(world, "a")
    assert (list_values(program.run([9])), program.calls) == ([1], 0)


def test_distrust_lists_the_rejections_whose_answers_it_takes_away(start_world):
    world = start_world()
    (lost,) = CountingChain(world, "b").run([100])
    (twin,) = CountingChain(world, "a").run([100])
    (own,) = CountingChain(world, "a").run([5], after=twin)
    faults.sync_everyone(world)
    space = world.get_space("a")
    for step in (own, lost):
        space.reject(step.candidate, reason="wrong")

    result = space.members.distrust(world.devices["b"].replicas[0], reason="faulty")
    assert [item.task for item in result.lapsed_rejections] == [lost.task]
    (again,) = CountingChain(world, "a").run([1])
    assert again.value == 100
    space.reject(again.candidate, reason="still wrong")
    assert list_values(CountingChain(world, "a").run([1])) == [1]


def test_distrust_lists_a_ruling_for_no_answer_that_it_ends(start_world):
    world = start_world()
    (step,) = CountingChain(world, "a").run([100])
    faults.sync_everyone(world)
    world.get_space("b").ruling(step.task, "none", reason="all wrong")
    faults.sync_everyone(world)

    result = world.get_space("a").members.distrust(world.devices["b"].replicas[0], reason="faulty")
    assert [item.task for item in result.lapsed_rejections] == [step.task]
    assert list_values(CountingChain(world, "a").run([1])) == [100]


def test_a_cut_does_not_make_a_stranger_trusted(start_world):
    world = start_world(is_trusting=False)
    (step,) = CountingChain(world, "b").run([1])
    faults.sync_everyone(world)
    space = world.get_space("a")
    (stranger,) = (member for member in space.members().members if not member.own)
    space.members.distrust(stranger.id, after=stranger.entries, reason="noisy")
    assert read_answer(space, step.task) == (None, "")


def test_a_distrusted_device_refuses_to_write_until_its_advice_is_followed(start_world):
    world = start_world()
    replica = world.devices["b"].replicas[0]
    world.get_space("a").members.distrust(replica, reason="sold")
    faults.sync_everyone(world)
    space = world.get_space("b")
    with pytest.raises(waggle.NotAllowedError, match=r"is distrusted.*reason: sold") as refusal:
        space.task.add("lost")
    assert replica in refusal.value.next_step
    with pytest.raises(waggle.NotRunError, match="distrusted"):
        space.once("pay", pytest.fail)

    world.get_space("a").members.trust(replica, reason="kept")
    faults.sync_everyone(world)
    assert [task.title for task in (space.task.add("seen").task, *space.task.list().tasks)] == [
        "seen",
        "seen",
    ]


def test_devices_that_have_distrusted_each_other_are_told_the_way_back(start_world):
    world = start_world()
    ids = {name: device.replicas[0] for name, device in world.devices.items()}
    for name, other in ("ab", "ba"):
        world.get_space(name).members.distrust(ids[other], reason="lost")
        world.clock.advance(1)
    for name in ids:
        live.send_entries(world, name, world.get_space(name), Random(0))
    faults.trust_everyone(world)  # each now obeys the other's distrust, and sends nothing
    for name in ids:
        with pytest.raises(waggle.NotAllowedError, match="distrusted"):
            world.get_space(name).task.add("refused")

    space = world.get_space("a")
    (note,) = space.members.trust(ids["b"], reason="found").notes
    assert "will not get this decision" in note
    assert ids["a"] in note
    assert not space.members.trust(ids["a"], reason="found").notes
    faults.sync_everyone(world)
    for name in ids:
        world.get_space(name).task.add(name)
    faults.sync_everyone(world)
    for name in ids:
        assert {task.title for task in world.get_space(name).task.list().tasks} == {"a", "b"}


def test_a_cut_past_the_end_of_a_log_keeps_no_trust_and_its_advice_does(start_world):
    world = start_world()
    (step,) = CountingChain(world, "b").run([1])
    faults.sync_everyone(world)
    space = world.get_space("a")
    stolen = world.devices["b"].replicas[0]
    result = space.members.distrust(stolen, after=1000, reason="stolen")
    assert (result.member.decree.last, result.member.held_back) == (1000, None)
    assert [item.task for item in result.reopened] == [step.task]
    (note,) = result.notes
    assert note.endswith(f"--after {result.member.entries}.")
    space.members.trust(stolen, reason="until it was stolen")
    space.members.distrust(stolen, after=result.member.entries, reason="stolen")
    assert read_answer(space, step.task) == ("1", "")


def test_an_untrusted_copy_stands_for_no_answer(start_world):
    world = start_world()
    (step,) = CountingChain(world, "a").run([1])
    copied = restore(world, "a")
    faults.forge_answers(world, "a", copied, Random(0))
    faults.sync_everyone(world)
    assert read_answer(copied, step.task) == ("1", "")
    other = world.get_space("b")
    assert read_answer(other, step.task) == (None, "")
    other.members.trust(world.devices["a"].replicas[-1], reason="restored")
    assert read_answer(other, step.task) == ("1", "")
