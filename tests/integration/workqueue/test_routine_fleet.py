"""A routine on three devices that die, lose their network and sleep, under a simulated clock."""

from __future__ import annotations

import random
from collections import Counter
from datetime import UTC, date, datetime, timedelta

import pytest
from tests.support.queue.routine_fleet import RoutineFleet
from tests.support.queue.team import Team
from tests.support.soak import IS_SOAK

HOUR_MS = 3_600_000
DAYS = 31
# Berlin has no 02:30 on 2026-03-29, and has it twice on 2025-10-26.
FIRST_DAYS = (date(2026, 3, 14), date(2025, 10, 11))


def to_ms(day, hour=0):
    return int(datetime(day.year, day.month, day.day, hour, tzinfo=UTC).timestamp() * 1000)


@pytest.fixture
def open_fleet(tmp_path, monkeypatch, capfd):
    fleets = []

    def open_fleet(first_day=FIRST_DAYS[0], seed=0):
        team = Team(tmp_path, monkeypatch, capfd)
        start_ms = to_ms(first_day) - 12 * HOUR_MS
        fleets.append(RoutineFleet(team, monkeypatch, start_ms, "30 2 * * *", seed))
        fleets[0].run_all()
        return fleets[0]

    yield open_fleet
    fleets[0].close()


def list_expected_times(first_day):
    """Return each period as `status` writes it, from the calendar and not from the library."""
    times = []
    for day in (first_day + timedelta(days=offset) for offset in range(DAYS)):
        is_summer = day <= date(2025, 10, 26) or day >= date(2026, 3, 29)
        clock = "03:00" if day == date(2026, 3, 29) else "02:30"
        times.append(f"{day:%a %Y-%m-%d} {clock} {'CEST' if is_summer else 'CET'}")
    return times


def live_one_day(fleet, rng, day, awake):
    """Run the `awake` devices around the period, with random partitions and kills."""
    for device in awake:
        device.set_online(is_online=rng.random() > 0.3)
        device.writes_until_kill = rng.randrange(6) if rng.random() < 0.3 else None
    # The first two times follow both readings of 02:30, and nobody has synced between the adds.
    for hour, steps in ((1, ("keep_routines",)), (2, ()), (9, ())):
        fleet.clock.now = to_ms(day, hour) + 35 * 60_000
        for device in rng.sample(awake, len(awake)):
            fleet.clock.advance_ms(1000)
            device.run(*(getattr(device, step) for step in steps))
        if awake and hour == 2:
            rng.choice(awake).set_online(is_online=True)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("seed", range(40 if IS_SOAK else 1))
def test_a_month_sends_each_period_at_most_once_and_reports_the_others(open_fleet, seed):
    rng, first_day = random.Random(seed), FIRST_DAYS[seed % 2]
    fleet = open_fleet(first_day, seed)
    laptop = fleet.devices[0]
    sleep_start, outage_start, silence_start = rng.randrange(8, 18), rng.randrange(2, 6), 24
    for number in range(DAYS):
        awake = [] if outage_start <= number < outage_start + 2 else list(fleet.devices)
        if sleep_start <= number < sleep_start + 6:
            awake.remove(laptop)
        for device in fleet.devices:  # no model answers, so a period stays unfinished
            device.has_agent = not silence_start <= number < silence_start + 2
        live_one_day(fleet, rng, first_day + timedelta(days=number), awake)
    for device in fleet.devices:
        device.set_online(is_online=True)
        device.writes_until_kill = None
    fleet.clock.advance_ms(HOUR_MS)
    fleet.run_all(3)

    sent = Counter(mail.text.partition(" by ")[0] for mail in fleet.mails)
    assert set(sent.values()) == {1}
    first, *others = (device.read_routine() for device in fleet.devices)
    assert others == [first, first]
    states = {period["time"]: period["state"] for period in reversed(first["periods"])}
    assert list(states) == list_expected_times(first_day)
    assert {time for time, state in states.items() if state == "done"} == sent.keys()
    assert set(states.values()) == {"done", "missed", "skipped"}
    assert len(sent) > DAYS // 2
    listed = laptop.list_tasks()
    assert {task.id for task in listed} == {
        task for period in first["periods"] for task in period["tasks"]
    }
    assert len(listed) == 2 * len(sent)
    assert fleet.kills
    assert fleet.team.entries("set.withdraw"), "no period was added twice"


def test_the_set_whose_mail_was_sent_stays_although_it_is_the_later_one(open_fleet):
    fleet = open_fleet()
    laptop, server, _ = fleet.devices
    laptop.set_online(is_online=False)
    fleet.clock.now = to_ms(FIRST_DAYS[0], 3)
    laptop.run()
    fleet.clock.advance_ms(60_000)
    server.run()
    laptop.set_online(is_online=True)
    fleet.run_all(2)
    fleet.clock.advance_ms(24 * HOUR_MS)
    laptop.run(laptop.keep_routines)

    (mail,) = fleet.mails
    (question,) = laptop.list_ready_questions()
    assert mail.text.endswith(server.directory.name)
    assert mail.text in question.prompt
    assert "The last completed period began at Sat 2026-03-14 02:30 CET" in question.prompt


@pytest.mark.parametrize("title", ["", "Write a shorter brief"])
def test_a_device_that_missed_a_change_of_the_schedule_does_not_run_the_old_one(open_fleet, title):
    fleet = open_fleet()
    laptop, offline, _ = fleet.devices
    offline.set_online(is_online=False)
    fleet.push_schedule(title)
    laptop.run()
    fleet.clock.now = to_ms(FIRST_DAYS[0], 3)
    offline.run()
    assert offline.read_routine()["periods"][0]["tasks"]
    offline.set_online(is_online=True)
    fleet.clock.advance_ms(HOUR_MS)
    offline.run(offline.send)
    assert not fleet.mails
    fleet.run_all(2)

    titles = {task.body.title for task in laptop.list_tasks()}
    assert titles == ({title, "Send it"} if title else set())
    assert len(fleet.mails) == bool(title)


def test_a_refusal_ends_its_period_before_an_offering_device_has_noticed(open_fleet):
    fleet = open_fleet()
    laptop, *servers = fleet.devices
    for server in servers:
        (server.directory / ".git/waggle/effects.toml").write_text('[mail]\nrun = ["true"]\n')
    fleet.clock.now = to_ms(FIRST_DAYS[0], 3)
    fleet.run_all(2)
    (effect,) = fleet.team.json("effects")["tasks"]
    assert fleet.team.json("effects", "approve", effect["request"], "--refuse")["needs_sync"]
    status = fleet.team.json("status")
    assert (status["routines"][0]["periods"][0]["state"], status["other_targets"]) == (
        "refused",
        {},
    )

    fleet.clock.advance_ms(24 * HOUR_MS)
    laptop.run(laptop.keep_routines)
    states = [period["state"] for period in laptop.read_routine()["periods"]]
    assert (states, fleet.mails) == (["unfinished", "dropped"], [])
