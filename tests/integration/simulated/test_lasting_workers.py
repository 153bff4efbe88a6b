"""What a worker does when only the clock, or something outside its repository, has changed."""

import logging
from contextlib import ExitStack
from datetime import time
from random import Random

import pytest
from tests.support.simulation import programs
from tests.support.simulation.month import events
from tests.support.simulation.month.world import open_month

from waggle import WaggleError
from waggle.workqueue.workers import task_runner
from waggle.workqueue.workers.delivery import Delivery
from waggle.workqueue.workers.worker import POLICY_RETRY_MS


@pytest.fixture
def start_month(caplog):
    """Return a function that starts a worker with some options. All promises must hold."""
    caplog.set_level(logging.INFO, "waggle")
    with ExitStack() as stack:
        worlds = []

        def start(**options):
            worlds.append(stack.enter_context(open_month(**options)))
            return worlds[-1]

        yield start
    for world in worlds:
        assert not world.oracle.broken, world.oracle.broken


def work(world):
    """Let the worker finish, and return how many runs have been paid for so far."""
    world.run_until_rest(Random(0))
    return len(world.month.charges)


def add_questions(world, count):
    for number in range(count):
        world.get_space("a").task.add(f"Ponder {number}", answer=True)


def count_messages(caplog, text):
    return sum(text in message for message in caplog.messages)


def test_each_window_has_its_budget_and_says_when_that_is_used_up(start_month, caplog):
    world = start_month(budget=2)
    add_questions(world, 3)
    assert work(world) == 1
    world.leap_to(time(11, 58))
    assert work(world) == 1
    world.leap_to(time(12))
    assert work(world) == 2
    stages = sorted(task.stage for task in world.get_space("a").task.list(all=True).tasks)
    assert stages == ["answered", "answered", "ready"]
    assert count_messages(caplog, "The budget starts again at 12:00") == 2
    assert not count_messages(caplog, "before the worker ends")


def test_goal_that_has_stopped_at_the_budget_goes_on_at_noon(start_month):
    world = start_month(budget=1.25)
    world.outside.will_fall_short = True
    events.plan_goal(world, "a", Random(0))
    work(world)
    world.leap_to(time(11, 58))  # its snapshot is then too new to expire by noon
    work(world)
    assert [goal.limit for goal in world.get_space("a").status().goals] == ["budget"]
    world.leap_to(time(12))
    work(world)
    assert [goal.state for goal in world.get_space("a").status().goals] == ["met"]


def test_answer_that_uses_up_the_budget_of_its_task_is_chosen(start_month):
    world = start_month()
    world.outside.task_budget = 1
    world.push_outside_settings()
    add_questions(world, 1)
    assert work(world) == 1
    assert [task.stage for task in world.get_space("a").task.list(all=True).tasks] == ["answered"]


@pytest.mark.parametrize(("until", "warnings"), [("11:00", 0), ("12:30", 1)])
def test_worker_whose_end_is_after_noon_says_that_it_has_two_budgets(
    start_month, caplog, until, warnings
):
    work(start_month(until=until))
    assert count_messages(caplog, "The daily budget starts again at 12:00") == warnings
    assert count_messages(caplog, "it can then spend another $5.00") == warnings


def test_policy_is_loaded_again_once_its_missing_program_is_back(start_month):
    world = start_month(reviewer=programs.AGENT, budget=1)
    work(world)
    reviewer = world.root / "bin" / programs.AGENT
    reviewer.unlink()
    events.change_budget(world, "a", Random(1))
    world.get_space("a").task.add("Ponder", answer=True, lead=1)
    assert work(world) == 0
    reviewer.touch(0o755)
    world.clock.advance(POLICY_RETRY_MS / 1000)
    assert work(world) == 1


def test_work_that_could_not_be_judged_lands_later_without_another_run(start_month, monkeypatch):
    async def fail(*_):
        raise WaggleError("environment", "the disk is full", "Free some space.")

    world = start_month()
    world.outside.has_warnings = True
    world.get_space("a").task.add("Fix any new warnings")
    with monkeypatch.context() as patch:
        patch.setattr(task_runner, "JUDGE_RETRY_DELAYS_S", ())
        patch.setattr(Delivery, "publish", fail)
        assert work(world) == 1
    assert work(world) == 1
    assert not world.read_target_files()
    world.clock.advance(600)
    work(world)
    assert list(world.read_target_files()) == ["tidy.py"]
    assert world.oracle.situations["the client does a task"] == 1
