"""What is missing or unreadable never counts as permission to act."""

import threading
from random import Random

import pytest
from tests.support.simulation import actors, faults, programs
from tests.support.simulation.runtime import Killed
from tests.support.simulation.scenarios import start_world

import waggle
from waggle.core.ledger.locks import Lock

__all__ = ["start_world"]


@pytest.mark.parametrize("is_killed", [False, True])
def test_an_attempt_that_only_a_log_knows_is_in_doubt(start_world, is_killed):
    world = start_world()

    def pay():
        world.devices["a"].process.is_dead = is_killed
        raise ConnectionError

    with pytest.raises(Killed if is_killed else ConnectionError):
        world.get_space("a").once("pay", pay)
    world.shut_down("a")
    faults.sync_everyone(world)
    faults.restore_remote(world, "a", Random(0))
    space = world.get_space("b")
    with pytest.raises(waggle.UndecidedError, match="ledger has no record of it") as doubt:
        space.once("pay", pytest.fail)
    assert ("asleep" in doubt.value.next_step) == is_killed

    def decline():
        raise waggle.NothingHappenedError

    space.effects.resolve("pay", not_done=True)
    with pytest.raises(waggle.NothingHappenedError):
        space.once("pay", decline)
    assert space.once("pay", lambda: "paid") == "paid"


def test_a_rollback_that_only_a_log_knows_keeps_its_saga_from_going_forward(start_world):
    world = start_world()
    calls = []

    def book_trip(name, book_flight):
        with world.get_space(name).saga("trip") as saga:
            saga.step("hotel", lambda: calls.append("book"), undo=lambda _: calls.append("cancel"))
            saga.step("flight", book_flight)

    def decline():
        raise waggle.NothingHappenedError

    with pytest.raises(waggle.NothingHappenedError):
        book_trip("a", decline)
    faults.sync_everyone(world)
    faults.restore_remote(world, "a", Random(0))
    with pytest.raises(waggle.FailedError, match="were undone"):
        book_trip("b", lambda: calls.append("fly"))
    assert calls == ["book", "cancel"]


def test_a_doubt_that_only_a_log_knows_is_listed_until_any_device_resolves_it(start_world):
    world = start_world()

    def pay():
        raise ConnectionError

    with pytest.raises(ConnectionError):
        world.get_space("a").once("pay", pay)
    faults.sync_everyone(world)
    faults.restore_remote(world, "a", Random(0))
    assert [item.kind for item in world.get_space("b").status().attention] == ["in doubt"]
    world.get_space("b").effects.resolve("pay", not_done=True)
    faults.sync_everyone(world)
    assert [world.get_space(name).status().attention for name in "ab"] == [(), ()]
    assert world.get_space("b").once("pay", lambda: "paid") == "paid"


@pytest.mark.parametrize("finding", ["done", "not_done"])
def test_a_resolution_reaches_a_task_of_which_its_device_had_not_heard(start_world, finding):
    world = start_world()
    task = world.get_space("a").task.add("send the report", assignee="mail").task
    world.start_worker("a", programs.Mood(mail="lost"), lands=False)
    world.step_worker("a", 10)
    world.kill_worker("a")
    (effect,) = world.get_space("b").effects().effects
    world.get_space("b").effects.resolve(effect.key, **{finding: True})
    faults.sync_everyone(world)
    space = world.get_space("a")
    assert [item.kind for item in space.status().attention] == ["in doubt"]

    space.effects.resolve(effect.key, **{finding: True})

    assert space.status().attention == ()
    assert (space.task.show(task.id).task.state == "done") == (finding == "done")


def test_a_key_that_comes_back_with_other_arguments_gets_a_warning(start_world):
    world = start_world()

    def pay(_client, amount):
        return amount

    assert world.get_space("a").once("pay", pay, object(), amount=8) == 8
    assert world.get_space("b").once("pay", pay, object(), amount=8) == 8
    with pytest.warns(UserWarning, match="other arguments") as warned:
        assert world.get_space("b").once("pay", pay, object(), amount=108) == 8
    assert warned[0].filename == __file__


def test_a_lock_is_renewed_while_its_block_runs(start_world, monkeypatch):
    world = start_world()
    renewed = threading.Event()
    renew = Lock.renew

    def renew_an_hour_later(lock, _lease_s):
        world.clock.advance(3600)
        delay_s = renew(lock, 3600)
        renewed.set()
        return delay_s

    monkeypatch.setattr(Lock, "renew", renew_an_hour_later)
    space = world.get_space("a")
    world.devices["a"].process.runtime.start_timer = None  # a real thread renews it
    with space.lock("door", lease=0.01):
        assert renewed.wait(60)
        with pytest.raises(waggle.NotRunError), world.get_space("b").lock("door"):
            pytest.fail("both devices are inside")


def test_a_holder_that_slept_past_its_lease_is_told(start_world):
    world = start_world()

    def sleep_in_lock():
        with world.get_space("a").lock("door"):
            world.clock.advance(3600)
            with world.get_space("b").lock("door"):
                pass

    with pytest.raises(waggle.UndecidedError, match="another holder may have run"):
        sleep_in_lock()


def test_an_entry_that_must_be_understood_stops_effects_and_landings(start_world):
    world = start_world()
    space = world.get_space("b")
    space.task.add("write good to f0.py")
    world.start_worker("b", world.mood, lands=False)
    actors.run_worker(world, "b")
    faults.write_unknown_entry(world, "a", world.get_space("a"), Random(0))
    faults.sync_everyone(world)
    target = world.read_target()
    with pytest.raises(waggle.NotRunError, match=r"future\.hold") as refusal:
        space.once("pay", pytest.fail)
    assert "upgrade waggle" in refusal.value.next_step.lower()
    with pytest.raises(waggle.WaggleError, match=r"future\.hold"):
        space.land()
    space.task.add("write good to f1.py")
    with pytest.raises(waggle.NotAllowedError, match=r"worker has stopped.*future\.hold"):
        space.work(agent=programs.AGENT, no_box=True, land=True)
    assert world.read_target() == target


def test_a_worker_also_stops_at_such_an_entry_in_the_only_log(start_world):
    world = start_world(is_trusting=False)
    space = world.get_space("a")
    space.task.add("write good to f0.py")
    faults.write_unknown_entry(world, "a", space, Random(0))
    actors.run_worker(world, "a")
    assert world.oracle.situations["a worker does a round"] == 0


def test_a_stranger_cannot_stop_a_device_with_such_an_entry(start_world):
    world = start_world(is_trusting=False)
    faults.write_unknown_entry(world, "a", world.get_space("a"), Random(0))
    faults.sync_everyone(world)
    assert world.get_space("b").once("pay", lambda: "paid") == "paid"


def test_the_advice_of_a_failed_effect_names_the_device_that_can_follow_it(start_world):
    world = start_world()
    worker = world.get_space("b")
    worker.once("pay", lambda: "paid")
    faults.restore_remote(world, "b", Random(0))
    worker.task.add("send the report", assignee="mail")
    actors.run_worker(world, "b")
    faults.sync_everyone(world)

    (item,) = world.get_space("a").status().attention

    assert "`waggle ledger restore`" in item.cause
    assert f"this problem on device {world.devices['b'].replicas[-1][:8]}" in item.action
