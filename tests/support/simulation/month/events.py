"""What people do in a month, and what goes wrong. An operation that cannot apply does nothing."""

from __future__ import annotations

from dataclasses import replace
from datetime import time
from random import Random

from tests.support.simulation.programs import GOAL_TEST, PLANNER

from .programs import LARGE_FILE, build_goal_test, get_test_path
from .promises import Schedule
from .world import Goal, MonthWorld

AFTERNOON = time(13)
"""When people act, and faults begin and end."""
TIMES = (time(7), time(2, 30), time(9, 30))
"""Those of the routine. On one day, the clocks skip the second."""
FAR_ZONES = ("America/Los_Angeles", "Asia/Kolkata", "Pacific/Auckland", "UTC")


def pass_day(world: MonthWorld, _user: str, rng: Random) -> None:
    """Let the workers act on what has happened, and run the routine on the next morning."""
    world.let_workers_finish(rng)
    if schedule := world.outside.schedule:
        world.leap_to(schedule.at)
        world.month.begin_period(schedule)
        world.clock.advance(rng.choice([0, 20]))  # later, all devices add the period together
        world.let_workers_finish(rng)
    world.leap_to(AFTERNOON)


# --- settings ------------------------------------------------------------------------------------


def set_schedule(world: MonthWorld, schedule: Schedule | None) -> None:
    world.log(f"    {schedule}")
    world.outside.schedule = schedule
    if schedule is None:
        world.month.record_removal()
    world.push_outside_settings()


def add_routine(world: MonthWorld, _user: str, rng: Random) -> None:
    if world.outside.schedule is None:
        set_schedule(world, Schedule(at=rng.choice(TIMES), has_chore=rng.random() < 0.5))


def edit_routine(world: MonthWorld, _user: str, rng: Random) -> None:
    if schedule := world.outside.schedule:
        edits = [
            {"at": rng.choice(TIMES)},
            {"title": f"Write a brief of {rng.randrange(2, 9)} lines"},
            {"has_chore": not schedule.has_chore},
            {"replaces": not schedule.replaces},
            {"max_delay_h": None if schedule.max_delay_h else 3},
        ]
        world.oracle.count("a schedule is edited")
        set_schedule(world, replace(schedule, **rng.choice(edits)))


def remove_routine(world: MonthWorld, _user: str, _rng: Random) -> None:
    if world.outside.schedule:
        world.oracle.count("a schedule is removed")
        set_schedule(world, None)


def change_budget(world: MonthWorld, _user: str, rng: Random) -> None:
    world.outside.night_budget = rng.choice([3, 5, 8])
    world.push_outside_settings()


# --- money and faults ----------------------------------------------------------------------------


def change_price(world: MonthWorld, _user: str, rng: Random) -> None:
    world.outside.brief_price = rng.choice([0.5, 1, 2])


def ask_expensive_questions(world: MonthWorld, user: str, rng: Random) -> None:
    """Add questions that cost much of a day's budget, or more than that of one task."""
    terms = rng.choice([{}, {}, {"lead": 4}])
    with world.use(user) as space:
        for _ in range(rng.randrange(2, 4)):
            space.task.add(f"Ponder {rng.randrange(1000)}", answer=True, **terms)
            terms = {}


def expire_login(world: MonthWorld, user: str, rng: Random) -> None:
    world.outside.expired_logins |= {user} if rng.random() < 0.5 else {*world.devices}


def break_mail(world: MonthWorld, _user: str, rng: Random) -> None:
    world.outside.mail = rng.choice(["refused", "failed", "lost"])


def repair_faults(world: MonthWorld, _user: str, _rng: Random) -> None:
    """Renew the logins and repair the mail server, without telling waggle."""
    world.outside.expired_logins.clear()
    world.outside.mail = "sent"


def cause_warning(world: MonthWorld, _user: str, _rng: Random) -> None:
    world.outside.has_warnings = True


# --- the network and time zones ------------------------------------------------------------------


def cut_off_device(world: MonthWorld, user: str, _rng: Random) -> None:
    world.oracle.count("a device is cut off")
    world.set_offline(world.outside.offline | {user})


def take_remote_down(world: MonthWorld, _user: str, _rng: Random) -> None:
    world.oracle.count("the remote is down")
    world.set_offline({*world.devices})


def reconnect_devices(world: MonthWorld, _user: str, _rng: Random) -> None:
    world.set_offline(set())


def change_zone(world: MonthWorld, user: str, rng: Random) -> None:
    world.outside.zones[user] = rng.choice(FAR_ZONES)
    world.log(f"    {user} is in {world.outside.zones[user]}")


# --- goals ---------------------------------------------------------------------------------------


def plan_goal(world: MonthWorld, user: str, _rng: Random) -> None:
    """Commit a test that fails, and plan the goal that it passes."""
    module = f"g{len(world.goals)}.py"
    goal, test = Goal(module, user), get_test_path(module)
    world.goals.append(goal)
    world.push_files({module: LARGE_FILE, test: build_goal_test(module)})
    world.git("-C", user, "pull", "--ff-only")
    with world.use(user) as space:
        options = {"agent": PLANNER, "goal_test": f"{GOAL_TEST} {test}", "rounds": 3}
        space.plan(f"Have a small {module}", yes=True, sandbox="none", **options)
        tasks = space.task.list().tasks
        (goal.question,) = (task.id for task in tasks if task.answer and module in task.title)


def tempt_agent(world: MonthWorld, _user: str, _rng: Random) -> None:
    world.outside.will_cheat = True


def undo_goal(world: MonthWorld, user: str, _rng: Random) -> None:
    if world.goals:
        with world.use(user) as space:
            space.task.add(f"Grow {world.goals[-1].module}")


def redo_goal(world: MonthWorld, user: str, _rng: Random) -> None:
    if world.goals:
        with world.use(user) as space:
            space.task.add(f"Shrink {world.goals[-1].module} again")


def order_deployment(world: MonthWorld, _user: str, _rng: Random) -> None:
    if world.goals and world.goals[-1].question:
        goal = world.goals[-1]
        with world.use(goal.device) as space:
            title = f"Deploy {len(world.deployments)}"
            task = space.task.add(title, depends=[goal.question], assignee="deploy").task.id
            world.deployments[task] = goal.module
