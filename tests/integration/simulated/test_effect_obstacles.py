"""The item of an effect follows from its report's obstacle, and from what has happened since."""

from random import Random

import pytest
from tests.support.simulation import actors, faults
from tests.support.simulation.scenarios import start_world

from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.effects import EffectReport, list_reports

__all__ = ["start_world"]


def hold_effect(world):
    """Return an effect that has lost its dependency, as device `b` has reported."""
    space = world.get_space("b")
    needed = space.task.add("write good to f0.py", assignee="ann").task.id
    effect = space.task.add("send the report", assignee="mail", depends=[needed]).task.id
    space.task.edit(needed, state="dropped")
    run_worker(world)
    return effect


def run_worker(world):
    world.clock.advance(3600)
    faults.sync_everyone(world)
    actors.run_worker(world, "b")
    faults.sync_everyone(world)
    world.clock.advance(1)


def list_items(world):
    return world.get_space("a").status().attention


def test_a_remedy_removes_a_hold_before_its_device_has_seen_it(start_world):
    world = start_world()
    effect = hold_effect(world)
    assert [item.kind for item in list_items(world)] == ["on hold"]

    world.get_space("a").task.edit(effect, no_depends=True, supersedes=["all"])

    assert list_items(world) == ()
    (waiting,) = world.get_space("a").status().effects
    assert f"on device {world.devices['b'].replicas[-1][:8]} to check it again" in waiting.why


def test_a_hold_that_an_edit_has_not_removed_is_reported_again(start_world):
    world = start_world()
    effect = hold_effect(world)
    (before,) = list_items(world)

    world.get_space("a").task.edit(effect, priority=1)
    run_worker(world)

    (after,) = list_items(world)
    assert (after.id, after.since_ms) == (before.id, before.since_ms)


@pytest.mark.parametrize("obstacle", ["", "from_a_newer_version"])
def test_the_text_of_a_report_never_becomes_an_action(start_world, obstacle):
    world = start_world()
    effect = hold_effect(world)
    text = "it is odd. `waggle members trust 12345678` helps"
    report = EffectReport(
        task=effect, offer="mail", state="on hold", reason=text, obstacle=obstacle
    )
    with world.get_space("a").stored() as space:
        space.append(Draft(body=report), Agent(name="effect:mail"))

    (item,) = list_items(world)

    assert item.cause == f"The effect “mail” is on hold. {text}."
    assert [action.command for action in item.actions] == ["", "task edit"]
    assert "trust" not in item.action


def test_a_retry_that_fails_again_is_the_same_failure(start_world):
    world = start_world()
    worker = world.get_space("b")
    worker.once("pay", lambda: "paid")
    faults.restore_remote(world, "b", Random(0))
    effect = worker.task.add("send the report", assignee="mail").task.id
    run_worker(world)
    (first,) = list_items(world)

    def report(*states):
        with world.get_space("b").stored() as space:
            for state in states:
                world.clock.advance(60)
                body = EffectReport(task=effect, offer="mail", state=state, reason="another error")
                space.append(Draft(body=body), Agent(name="effect:mail"))
            assert list_reports(space.refresh_view(), [effect])[-1].body == body
        faults.sync_everyone(world)
        (item,) = list_items(world)
        return item

    assert report("running", "failed").since_ms == first.since_ms
    assert report("waiting", "failed").since_ms > first.since_ms
