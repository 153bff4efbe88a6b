"""What programs, agents and people do. An operation that cannot apply does nothing."""

from __future__ import annotations

import warnings
from contextlib import suppress
from itertools import takewhile
from random import Random

from waggle import Space, WaggleError
from waggle.core.ledger import locks
from waggle.core.ledger.factory import open_ledger

from . import programs
from .acts import WORK
from .chains import Chain
from .invoices import Invoice
from .ledgers import follow_ledger_advice
from .programs import Mood, is_goal_met
from .promises import FORGED_TEXT, LONG_PADDING, PROMPT_END, read_answer
from .world import ROUNDS_MAX, SETTINGS, World

SUBJECTS_MAX = 2
"""With few tasks of each kind, the acts of different devices collide."""
CHANGES_MAX = 3
WORKER_ENTRIES_MAX = 150
FACT_KEY = ("door", "color")
LEASE_S = 600
"""Twice this is longer than a lease and the allowed difference between clocks."""
SCHEDULE = '''
[schedules.brief]
cron = "30 2 * * *"
timezone = "Europe/Berlin"
tasks = """
[seq:1] [answer] {title}
[seq:2] [depends:1] [agent:mail] Send it
"""
'''


def pick_task(world: World, user: str, rng: Random, *kinds: str) -> str | None:
    """Return a task of one of `kinds` that `user` knows, most likely a recent one."""
    oracle = world.oracle
    tasks = [task for task in oracle.memories[user].tasks if oracle.kinds[task] in kinds]
    if not tasks:
        return None
    return tasks[-1 - int(rng.random() ** 2 * len(tasks))]


def _count_tasks(world: World, kind: str) -> int:
    return list(world.oracle.kinds.values()).count(kind)


def _add_task(world, user, space, kind, title, parent, **terms) -> str:
    oracle = world.oracle
    task = space.task.add(title, depends=[parent] if parent else [], **terms).task.id
    oracle.kinds[task] = kind
    oracle.parents[task] = parent
    oracle.memories[user].tasks[task] = task
    world.log(f"    {task[:8]} {title} {terms!s:.80} after {parent and parent[:8]}")
    is_listed = any(item.id == task for item in space.task.list(all=True).tasks)
    oracle.require("read-own-writes", is_listed, f"{user} cannot see its task {task[:8]}")
    return task


# --- questions -----------------------------------------------------------------------------------


def ask_question(world: World, user: str, space: Space, rng: Random) -> None:
    terms = rng.choice([{}, {}, {"lead": 2}, {"review": True}])
    if world.has_live_sync:
        terms["prompt"] = LONG_PADDING + PROMPT_END
    parent = pick_task(world, user, rng, "question") if rng.random() < 0.4 else None
    if _count_tasks(world, "question") < SUBJECTS_MAX:
        title = f"question {len(world.oracle.kinds)}"
        _add_task(world, user, space, "question", title, parent, answer=True, **terms)


def answer_question(world: World, user: str, space: Space, rng: Random) -> None:
    task = pick_task(world, user, rng, "question")
    agent = rng.choice(["ann", "bob"])
    text = rng.choice("12")
    if task and space.task.take(task, by=agent).claimed:
        world.log(f"    {agent} answers {task[:8]} with {text}")
        space.publish(task, text=text, by=agent)
        space.task.done(task, by=agent)


def edit_question(world: World, user: str, space: Space, rng: Random) -> None:
    if task := pick_task(world, user, rng, "question"):
        try:
            space.task.edit(task, prompt=f"wording {rng.randrange(2)}")
        finally:  # a killed command may have written its entry
            _record_act(world, user, "edit", task)


def approve_candidate(world: World, user: str, space: Space, rng: Random) -> None:
    _decide_on_candidate(world, user, space, rng, "approve")


def reject_candidate(world: World, user: str, space: Space, rng: Random) -> None:
    _decide_on_candidate(world, user, space, rng, "reject")


def _decide_on_candidate(world, user, space, rng, kind) -> None:
    task = pick_task(world, user, rng, "question", "step", "change")
    if task is None:
        return
    choice = space.choose(task)
    options = [(place.candidate.id, "a change") for place in choice.places]
    if choice.answers:
        options = [(item.candidate, item.conclusion) for item in choice.answers.ranked]
    options = [option for option in options if option[1] != FORGED_TEXT]
    if kind == "approve" and not choice.answers:  # a person may overrule tests, but this one won't
        options = [option for option in options if world.oracle.titles[task].split()[1] == "good"]
    if options:
        candidate, value = rng.choice(options)
        subject = world.oracle.memories[user].tasks[task]
        world.log(f"    {value} of {task[:8]} ({subject[:24]})")
        getattr(space, kind)(candidate, reason="I looked")
        _record_act(world, user, kind, subject, value=value, candidate=candidate, task=task)


def reject_all_answers(world: World, user: str, space: Space, rng: Random) -> None:
    """Rule that none of the answers so far is good enough."""
    task = pick_task(world, user, rng, "question", "step")
    answers = space.choose(task).answers if task else None
    if answers and answers.ranked:
        subject = world.oracle.memories[user].tasks[task]
        world.log(f"    all of {task[:8]} ({subject[:24]})")
        space.ruling(task, "none", reason="I looked")
        for answer in answers.ranked:
            _record_act(world, user, "reject_all", subject, candidate=answer.candidate, task=task)


def drop_step(world: World, user: str, space: Space, rng: Random) -> None:
    """Drop one task of a step. It may then be asked again, but its rejections stay."""
    if task := pick_task(world, user, rng, "step"):
        subject = world.oracle.memories[user].tasks[task]
        world.log(f"    {task[:8]} ({subject})")
        space.task.edit(task, state="dropped")
        _record_act(world, user, "drop", subject, task=task)


def pause_work(world: World, user: str, space: Space, _rng: Random) -> None:
    space.pause(reason="wait")
    _record_act(world, user, "pause", WORK)


def resume_work(world: World, user: str, space: Space, _rng: Random | None = None) -> None:
    space.resume()
    _record_act(world, user, "resume", WORK)


def _record_act(world, user, kind, subject, **details) -> None:
    world.oracle.record_act(user, world.devices[user].space, kind, subject, **details)


def write_fact(world: World, user: str, space: Space, _rng: Random) -> None:
    """Give a fact its first value, unless this device has seen one, and pass on a token."""
    if any(world.oracle.knows(space, mark) for mark in world.oracle.facts.values()):
        return
    value = f"{user} {len(world.oracle.facts)}"
    space.fact.add(*FACT_KEY, value)
    world.oracle.facts[value] = world.oracle.mark(user, space)
    token = space.token()
    for other in world.devices:
        with world.use(other) as reader, suppress(WaggleError):
            reader.wait_for(token, seconds=0)
            has_it = world.oracle.knows(reader, world.oracle.facts[value])
            world.oracle.require("session", has_it, f"{other} reads before {user}'s write")


# --- the queue -----------------------------------------------------------------------------------


def add_change(world: World, user: str, space: Space, rng: Random) -> None:
    word = rng.choice(["good", "good", "bad", "clash", "clash"])
    title = f"write {word} to f{rng.randrange(3)}.py"
    parent = None
    if rng.random() < 0.4:
        parent = pick_task(world, user, rng, "question", "step", "change")
    if _count_tasks(world, "change") < CHANGES_MAX:
        task = _add_task(world, user, space, "change", title, parent, review=rng.random() < 0.2)
        world.oracle.titles[task] = title


def plan_goal(world: World, user: str, space: Space, rng: Random) -> None:
    if _count_tasks(world, "goal"):
        return
    world.mood.plan = rng.choice(["good", "fair"])
    options = {"agent": programs.PLANNER, "goal_test": programs.GOAL_TEST, "rounds": 2}
    space.plan("have good in f0.py", yes=True, sandbox="none", **options)
    for goal in space.status().goals:
        world.oracle.kinds[goal.task] = "goal"
        world.oracle.memories[user].tasks[goal.task] = goal.task


def set_routine(world: World, title: str) -> None:
    """Give the routine's question this `title` on the target, or remove the routine."""
    world.push_settings(SETTINGS + (SCHEDULE.format(title=title) if title else ""))


def has_routine(world: World) -> bool:
    return "schedules" in world.git("-C", "hub.git", "show", "main:.waggle.toml")


def change_routine(world: World, user: str, rng: Random) -> None:
    if not has_routine(world):
        set_routine(world, "Write the brief")
    elif rng.random() < 0.3:
        set_routine(world, rng.choice(["", "Write a shorter brief"]))
    run_worker(world, user)


def _draw_mood(rng: Random) -> Mood:
    mail = rng.choice(["sent"] * 6 + ["refused", "lost", "killed"])
    return Mood(answer=rng.choice("12"), mail=mail, do_tests_die=rng.random() < 0.2)


def run_worker(world: World, user: str, rng: Random | None = None, rounds: int = ROUNDS_MAX):
    """Let the worker of `user` do so many `rounds`. Without `rng`, its programs are healthy."""
    if rng is None:
        world.start_worker(user, Mood(), lands=True)
    else:
        world.start_worker(user, _draw_mood(rng), lands=rng.random() < 0.7)
    before = _count_own_entries(world, user)
    world.step_worker(user, rounds + 1)
    written = _count_own_entries(world, user) - before
    world.oracle.require("no-spin", written < WORKER_ENTRIES_MAX, f"{user} wrote {written} entries")


def step_worker(world: World, user: str, rng: Random) -> None:
    """Let a worker do a few rounds, and leave it in the middle of its work."""
    run_worker(world, user, rng, rng.randrange(6))


def _count_own_entries(world: World, user: str) -> int:
    with world.use(user) as space:
        return world.oracle.mark(user, space).places[0][1]
    return 0


# --- effects -------------------------------------------------------------------------------------


def order_mail(world: World, user: str, space: Space, rng: Random) -> None:
    parent = pick_task(world, user, rng, "question", "step", "change", "goal")
    if parent and _count_tasks(world, "effect") < SUBJECTS_MAX:
        title = f"send {len(world.oracle.kinds)}"
        task = _add_task(world, user, space, "effect", title, parent, assignee="mail")
        world.oracle.subjects[task] = world.oracle.memories[user].tasks[parent]


def check_mail(world: World, user: str, key: str, text: str, files: dict[str, str]) -> None:
    """Check a mail that is being sent, from a checkout with `files`."""
    oracle = world.oracle
    space = world.devices[user].space
    world.log(f"    {user} sends {text!r} for {key}")
    oracle.check_effect(user, space, key)
    oracle.check_not_paused(user, space, key)
    oracle.check_not_refused(user, space, key)
    if text.startswith("brief"):  # the tasks of one period must share a key
        oracle.check_effect(user, space, text)
    task = next((task for task in oracle.subjects if task[:16] in key), None)
    if task is None:
        return
    parent = oracle.parents[task]
    subject = oracle.subjects[task]
    kind = oracle.kinds[parent]
    if kind == "goal":
        is_met = is_goal_met(files) or oracle.has_changed_file("f0.py")
        oracle.require("goal-holds", is_met, f"{user} acts on a goal that is not met")
    if kind in {"step", "question"}:
        if kind == "step":
            values = _read_steps(world, user, space, subject)
        else:
            values = {subject: read_answer(space, parent)[0]}
        current = values.get(subject)
        oracle.require(f"current-{kind}", text == current, f"{user} sends {text}, not {current}")
        oracle.require("authentic", text != FORGED_TEXT, f"{user} sends a forged text")
        mark = oracle.mark(user, space)
        oracle.sent[subject].append((text, mark))
        # A mail that sends a step has also acted on the steps before it.
        for premise in takewhile(lambda other: other != subject, values):
            oracle.sent[premise].append((values[premise], mark))


def _read_steps(world: World, user: str, space: Space, subject: str) -> dict[str, str]:
    """Return the values that the program which has the step `subject` now gets, in order."""
    program = Chain(world, user, space)
    if subject in world.oracle.invoice_steps:
        item, _ = world.oracle.invoice_steps[subject]
        program = Invoice(world, user, space, item)
    return program.read() or {}


def pay_once(world: World, user: str, space: Space, rng: Random) -> None:
    key = f"pay-{rng.randrange(2)}"
    outcome = rng.choice(["paid", "paid", "lost", "killed"])
    amount = rng.choice([5, 5, 7])

    def pay(amount):
        world.log(f"    {user}: {key} is {outcome}")
        world.oracle.amounts[key].add(amount)
        world.oracle.check_effect(user, space, key)
        if outcome == "killed":
            world.devices[user].process.is_dead = True
        if outcome == "lost":
            raise ConnectionError

    with suppress(ConnectionError), warnings.catch_warnings(record=True) as warned:
        warnings.simplefilter("always")
        follow_ledger_advice(world, user, space, lambda: space.once(key, pay, amount))
        was_warned = any("other arguments" in str(item.message) for item in warned)
        world.oracle.check_amount(user, key, amount, was_warned=was_warned)


def resolve_effects(world: World, _user: str, space: Space, _rng: Random) -> None:
    """Tell waggle the truth about each effect that is in doubt."""
    for effect in space.effects().effects:
        if effect.state == "in doubt":
            world.oracle.count("an effect is resolved")
            has_run = bool(world.oracle.runs[effect.key])
            space.effects.resolve(effect.key, done=has_run, not_done=not has_run, reason="seen")


def require_approval(world: World, user: str, _rng: Random) -> None:
    world.oracle.needs_approval = True
    world.offer_mail(user, needs_approval=True)


def approve_requests(world: World, user: str, space: Space, rng: Random) -> None:
    for request in space.effects().requests:
        is_refused = rng.random() < 0.2
        space.effects.approve(request.id, refuse=is_refused)
        _record_act(world, user, "refuse" if is_refused else "permit", request.key)


def hold_lock(world: World, user: str, space: Space, rng: Random) -> None:
    """Hold a lock, perhaps for longer than its lease, while another device asks for it."""
    oracle = world.oracle
    rival = rng.choice([name for name in world.devices if name != user])
    holder = rng.choice(["quick", "asleep", "awake", "of a later version"])
    if holder == "of a later version":
        _hold_lock_in_unknown_format(world, space, rival)
        return
    entered = []
    with space.lock("door", lease=LEASE_S):
        if holder == "asleep":
            world.clock.advance(2 * LEASE_S)
        if holder == "awake":
            world.devices[user].process.stay_awake(2 * LEASE_S)
        with world.use(rival) as other, other.lock("door", lease=LEASE_S):
            entered.append(rival)
            oracle.count("a lock changes hands")
            is_fine = holder == "asleep" or oracle.rollbacks
            oracle.require("lock-kept", is_fine, f"{rival} has taken the lock from {user}")
    is_fine = not entered or oracle.rollbacks
    oracle.require("lock", is_fine, f"{rival} was inside, and {user} was not told")


def _hold_lock_in_unknown_format(world: World, space: Space, rival: str) -> None:
    key = f"{locks.PREFIX}gate"
    with space.stored() as local:
        ledger = open_ledger(local)
        ledger.put(key, b'{"holders": ["later"]}', ledger.fetch_value(key))
    with world.use(rival) as other, other.lock("gate", lease=LEASE_S):
        is_fine = world.oracle.rollbacks
        world.oracle.require("lock-kept", is_fine, f"{rival} takes a lock that it cannot read")
