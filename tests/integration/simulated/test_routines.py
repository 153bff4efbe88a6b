"""A routine on devices that lose their network and sleep, with real workers on simulated time."""

import pytest
from tests.support.simulation import actors, faults
from tests.support.simulation.programs import Mood
from tests.support.simulation.scenarios import start_world

__all__ = ["start_world"]

FIRST_BRIEF = "brief of Fri 2026-03-27 02:30 CET"


@pytest.fixture
def world(start_world):
    """Return a world in which both devices know a daily routine, before its first period."""
    world = start_world()
    actors.set_routine(world, "Write the brief")
    actors.run_worker(world, "a")
    actors.run_worker(world, "b")
    return world


def list_period_states(world, name):
    (routine,) = world.get_space(name).status().routines
    return [period.state for period in routine.periods]


def test_each_period_is_sent_once_or_reported_although_the_clocks_change(world):
    for days, name in ((1, "a"), (2, "b")):
        world.clock.advance(days * faults.DAY_S)
        actors.run_worker(world, name)
    faults.sync_everyone(world)
    assert world.oracle.list_briefs() == [FIRST_BRIEF, "brief of Sun 2026-03-29 03:00 CEST"]
    assert list_period_states(world, "a") == ["done", "missed", "done"]


def test_the_set_whose_mail_was_sent_stays_although_it_is_the_later_one(world):
    world.clock.advance(faults.DAY_S)
    world.devices["a"].is_online = False
    actors.run_worker(world, "a")
    actors.run_worker(world, "b")
    (sent,) = world.get_space("b").status().routines[0].periods
    world.devices["a"].is_online = True
    actors.run_worker(world, "a")
    assert world.oracle.list_briefs() == [FIRST_BRIEF]
    assert {
        task.id
        for task in world.get_space("a").task.list(all=True).tasks
        if task.stage != "removed"
    } == set(sent.tasks)


def add_period_on_both(world):
    """Let both devices write the first brief while they are apart, and return each one's tasks."""
    world.clock.advance(faults.DAY_S)
    tasks = {}
    for name in "ab":
        world.devices[name].is_online = False
        actors.run_worker(world, name)
        tasks[name] = world.get_space(name).status().routines[0].periods[0].tasks
    return tasks


def reunite(world):
    for name in "ab":
        world.devices[name].is_online = True
    faults.sync_everyone(world)
    for name in "aba":
        actors.run_worker(world, name)


DECISIONS = {
    "reject": lambda space, question, _mail: space.reject(question, reason="It names a customer"),
    "correct": lambda space, question, _mail: space.approve(question, text="My own brief"),
    "review": lambda space, _question, mail: space.task.edit(mail, review=True),
    "reword": lambda space, question, _mail: space.task.edit(question, note="Be short"),
    "stop": lambda space, _question, mail: space.stop(mail),
    "comment": lambda space, question, _mail: space.remark(question, "Be short"),
}


@pytest.mark.parametrize("decide", DECISIONS.values(), ids=DECISIONS)
def test_the_set_on_which_a_person_has_decided_stays_although_it_is_the_later_one(world, decide):
    tasks = add_period_on_both(world)
    decide(world.get_space("b"), *tasks["b"])
    reunite(world)
    (period,) = world.get_space("a").status().routines[0].periods
    assert period.tasks == tasks["b"]


def test_a_send_waits_for_approval_if_a_decision_was_removed_with_the_other_set(world):
    tasks = add_period_on_both(world)
    world.get_space("a").task.edit(tasks["a"][1], note="Send it today")
    world.get_space("b").task.edit(tasks["b"][1], review=True)
    reunite(world)
    assert not world.oracle.list_briefs()
    (effect,) = world.get_space("a").effects().tasks
    assert effect.state == "needs approval"
    assert f"({tasks['b'][1][:8]}). That decision does not carry over" in effect.why
    world.get_space("a").effects.approve(effect.request)
    actors.run_worker(world, "a")
    assert world.oracle.list_briefs() == [FIRST_BRIEF]


def test_status_says_that_a_correction_came_after_the_other_set_was_sent(world):
    tasks = add_period_on_both(world)
    world.devices["a"].is_online = True
    actors.run_worker(world, "a")
    world.get_space("b").approve(tasks["b"][0], text="My own brief")
    reunite(world)
    (period,) = world.get_space("b").status().routines[0].periods
    assert (period.state, "does not carry over" in period.reason) == ("done", True)


def test_a_refusal_keeps_its_set_against_an_earlier_one(world):
    world.offer_mail("b", needs_approval=True)
    world.clock.advance(faults.DAY_S)
    world.devices["a"].is_online = False
    actors.run_worker(world, "a")
    actors.run_worker(world, "b")
    (effect,) = world.get_space("b").effects().tasks
    world.get_space("b").effects.approve(effect.request, refuse=True)
    reunite(world)
    assert list_period_states(world, "a") == ["refused"]


def test_a_cancelled_period_of_an_old_time_makes_only_the_next_send_ask(world):
    schedule = actors.SCHEDULE.format(title="Write the brief")
    world.push_settings(actors.SETTINGS + schedule.replace("30 2 ", "45 2 "))
    actors.run_worker(world, "a")
    world.clock.advance(faults.DAY_S)
    world.devices["b"].is_online = False
    actors.run_worker(world, "b")
    _, mail = world.get_space("b").status().routines[0].periods[0].tasks
    world.get_space("b").task.edit(mail, state="dropped")
    reunite(world)
    assert not world.oracle.list_briefs()
    (effect,) = world.get_space("a").effects().tasks
    world.get_space("a").effects.approve(effect.request, refuse=True)
    world.clock.advance(faults.DAY_S)
    actors.run_worker(world, "a")
    assert world.oracle.list_briefs() == ["brief of Sat 2026-03-28 02:45 CET"]


@pytest.mark.parametrize("title", ["", "Write a shorter brief"])
def test_a_device_that_missed_a_change_of_the_schedule_does_not_run_the_old_one(world, title):
    actors.set_routine(world, title)
    actors.run_worker(world, "a")
    world.clock.advance(faults.DAY_S)
    world.devices["b"].is_online = False
    actors.run_worker(world, "b")
    assert world.get_space("b").status().routines[0].periods[0].tasks
    world.devices["b"].is_online = True
    actors.run_worker(world, "b")

    tasks = world.get_space("b").task.list(all=True).tasks
    titles = {task.title for task in tasks if task.stage != "removed"}
    assert titles == ({title, "Send it"} if title else set())
    assert len(world.oracle.list_briefs()) == bool(title)


def test_a_refusal_ends_its_period_before_an_offering_device_has_noticed(world):
    (world.root / "a/.git/waggle/effects.toml").unlink()
    world.offer_mail("b", needs_approval=True)
    world.clock.advance(faults.DAY_S)
    actors.run_worker(world, "b")
    space = world.get_space("a")
    space.sync()
    (effect,) = space.effects().tasks
    space.effects.approve(effect.request, refuse=True)
    assert list_period_states(world, "a") == ["refused"]

    world.clock.advance(faults.DAY_S)
    actors.run_worker(world, "a")
    assert list_period_states(world, "a") == ["unfinished", "dropped"]
    assert not world.oracle.list_briefs()


def test_an_approval_that_its_device_gets_after_the_next_period_sends_only_the_new_brief(world):
    settings = actors.SETTINGS + actors.SCHEDULE.format(title="Write the brief")
    world.push_settings(settings + 'overlap = "replace"\n')
    (world.root / "a/.git/waggle/effects.toml").unlink()
    world.offer_mail("b", needs_approval=True)
    for day in range(2):
        world.clock.advance(faults.DAY_S)
        actors.run_worker(world, "b")
        space = world.get_space("a")
        space.sync()
        (effect,) = space.effects().tasks
        space.effects.approve(effect.request)
        space.sync()
        assert world.oracle.list_briefs() == [], day
    actors.run_worker(world, "b")
    assert world.oracle.list_briefs() == ["brief of Sat 2026-03-28 02:30 CET"]
    assert list_period_states(world, "b") == ["done", "dropped"]


def list_held_effects(world, name):
    return [item for item in world.get_space(name).effects().tasks if item.state == "on hold"]


def test_after_three_days_without_the_remote_only_the_newest_brief_is_sent(world):
    for device in world.devices.values():
        device.is_online = False
    for names in ("a", "b", "ab"):
        world.clock.advance(faults.DAY_S)
        for name in names:
            actors.run_worker(world, name)
    for name in "ab":
        world.devices[name].is_online = True
        world.get_space(name).sync()
    for name in "bab":
        actors.run_worker(world, name)
    assert world.oracle.list_briefs() == ["brief of Sun 2026-03-29 03:00 CEST"]

    held = list_held_effects(world, "b")
    assert len(held) == 2
    assert all("has since started a newer run" in item.why for item in held)
    assert (
        "may then run the effect"
        in world.get_space("b").remark(held[0].task, "Send it anyway.").waiting
    )
    actors.run_worker(world, "b")
    assert len(world.oracle.list_briefs()) == 2


def test_a_send_that_never_failed_is_held_beside_the_routine_until_it_is_approved(world):
    for name in "ab":
        world.offer_mail(name, needs_approval=True)
    world.devices["b"].is_online = False
    for name in "ab":  # b does not know that the first brief is unfinished
        world.clock.advance(faults.DAY_S)
        actors.run_worker(world, name)
    world.devices["b"].is_online = True
    actors.run_worker(world, "b")
    space = world.get_space("b")
    (old,) = list_held_effects(world, "b")
    (new,) = (item for item in space.effects().tasks if item.state == "needs approval")
    space.effects.approve(new.request, refuse=True)
    world.clock.advance(faults.DAY_S)
    actors.run_worker(world, "b")
    assert list_period_states(world, "b") == ["unfinished", "failed", "unfinished"]

    space.effects.approve(old.request)
    actors.run_worker(world, "b")
    assert world.oracle.list_briefs() == [FIRST_BRIEF]


def test_an_approved_mail_that_fails_is_news_after_a_skipped_day(world):
    world.offer_mail("a", needs_approval=True)
    for _ in range(2):  # the first mail waits for its approval, so the second day is skipped
        world.clock.advance(faults.DAY_S)
        actors.run_worker(world, "a")
    space = world.get_space("a")
    earlier = {item.notice_id or item.id for item in space.status().attention if item.routine}
    assert earlier
    for _ in range(2):  # the old mail gives way to today's, which then asks
        for effect in space.effects().tasks:
            if effect.state == "needs approval":
                space.effects.approve(effect.request)
        world.start_worker("a", Mood(mail="refused"), lands=True)
        world.step_worker("a", 20)
    (failure,) = (item for item in space.status().attention if item.kind == "failed")
    assert failure.notice_id not in earlier
