"""What one device does with the periods of a routine, on a store without agents."""

from __future__ import annotations

import pytest
from tests.support.queue.answering import answer_question
from tests.support.queue.routine_life import HOUR_MS, Routine

from waggle.core.state.pauses import WorkPause
from waggle.interfaces.commands.output.routine_text import format_routines
from waggle.workqueue.routines.routine_status import list_routine_statuses


@pytest.fixture
def routine(world):
    return Routine(world)


def test_it_starts_with_its_next_period_and_after_downtime_runs_only_the_latest(routine):
    assert routine.list_states() == []
    routine.wait(3)
    assert routine.list_states() == ["missed", "missed", "unfinished"]
    assert len(routine.list_open()) == 2
    assert "02:30 UTC. It missed 2 earlier runs" in routine.messages[-1]
    assert "missed 2 runs" in "".join(format_routines(list_routine_statuses(routine.space)))


def test_a_period_behind_an_unfinished_one_is_skipped_for_good_and_notifies_once(routine):
    for _ in range(3):
        routine.wait(1)
    assert len(routine.send_notices()) == 1
    routine.wait(1)
    assert routine.send_notices() == []
    routine.finish()
    routine.wait(0)
    assert routine.list_states() == ["done", "skipped", "skipped", "skipped"]
    routine.wait(1)
    first, second = routine.list_open()
    assert "began at Thu 2026-01-01 00:30 UTC" in first.prompt
    assert "the answer to Check it" in first.prompt
    assert second.prompt == "Check it"


def test_the_next_period_gets_an_explained_answer_without_its_reasoning(routine):
    tasks = "[answer] [explain] Which city?"
    routine.set_schedule(text=f'[schedules.brief]\ncron = "30 * * * *"\ntasks = "{tasks}"\n')
    routine.wait(1)
    [question] = routine.list_open()
    answer_question(routine.space, question.id, "Lyon is smaller.\n\nANSWER: Paris")
    routine.wait(1)
    [question] = routine.list_open()
    assert question.body.wants_reasoning
    assert "Paris" in question.prompt
    assert "Lyon" not in question.prompt


def test_a_failing_routine_goes_on_without_piling_up_and_notifies_once_until_it_succeeds(routine):
    notices = []
    for ending in (routine.fail, routine.fail, routine.finish, routine.fail):
        routine.wait(1)
        assert len(routine.list_open()) == 2
        ending()
        notices.append(len(routine.send_notices()))
    assert routine.list_states() == ["failed", "failed", "done", "failed"]
    assert notices == [1, 0, 0, 1]


def test_a_pause_adds_nothing_and_only_the_latest_period_follows_it(routine):
    routine.decide(WorkPause)
    routine.wait(2)
    assert (routine.list_states(), routine.list_open()) == (["missed", "due"], [])
    routine.decide(WorkPause, over=True)
    routine.wait(0)
    assert routine.list_states() == ["missed", "unfinished"]


def test_a_new_timing_starts_with_its_next_period_but_new_tasks_keep_the_due_one(routine):
    routine.world.clock.advance_ms(HOUR_MS)
    routine.set_schedule(title="Write less")
    assert routine.list_open()[0].body.title == "Write less"
    routine.finish()
    routine.set_schedule(cron="45 * * * *")
    assert routine.list_open() == []
    routine.wait(1)
    assert routine.list_states() == ["done", "unfinished"]


def test_a_schedule_that_comes_back_is_new(routine):
    routine.set_schedule(text="")
    routine.world.clock.advance_ms(5 * HOUR_MS)
    routine.set_schedule()
    assert routine.list_states() == []


def test_a_broken_file_or_schedule_does_not_end_the_routine(routine):
    routine.set_schedule(text="[schedules")
    routine.set_schedule(cron="never")
    notice = routine.send_notices()[0]
    assert "[schedules.brief] does not run" in notice
    assert "cron = 'never'" in notice
    routine.wait(1)
    routine.set_schedule()
    assert routine.list_states() == ["unfinished"]


def test_tasks_that_the_log_refuses_are_named_and_not_tried_in_every_round(routine):
    routine.set_schedule(title="Use the key AKIA" + "Q7RT4WXZ2LMN5PBC")
    routine.wait(1)
    assert routine.list_open() == []
    schedules = routine.keeper.load_schedules(routine.refresh().target)
    assert schedules.problems["brief"].startswith("tasks: ")
