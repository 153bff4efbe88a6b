"""The workers of a month, and how the days pass for them.

A worker polls several times a second, so nobody can wait for a month of its rounds. The clock leaps
from one moment at which something can happen to the next, and the workers run until they rest.
"""

from __future__ import annotations

import os
import time as system_time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime, time, timedelta
from pathlib import Path
from random import Random
from unittest import mock

from tests.support.simulation.faults import trust_everyone
from tests.support.simulation.history import Operation, open_world
from tests.support.simulation.runtime import Process
from tests.support.simulation.world import SETTINGS, World

from .programs import CLIENT, MonthPrograms
from .promises import ZONE, MonthOracle, Outside, Schedule, read_local_time

IDLE_S = 1.0
"""A worker is idle if nothing has happened for this long, which is more than a program takes."""
TIMERS_S = 60.0
"""Longer than a worker waits between two polls of its remote, or for a rate limit."""
ROUNDS_MAX = 600
PASSES_MAX = 20
"""Workers that need more rounds to become idle, or more passes to come to rest, are stuck."""
RETRY_WAITS_S = (30, 360, 1900)
"""How long a missing message is waited for: another device's turn, a login's and a send's retry."""
OFFERS = """
mail = { run = ["echo", "mail"], approve = false }
deploy = { run = ["echo", "deploy"], approve = false }
"""


@dataclass
class Goal:
    """The goal that `module` is small."""

    module: str
    device: str
    """Where it was planned. The other device may not have heard of it yet."""
    question: str = ""


class MonthWorld(World):
    """One or two devices, whose workers are started once."""

    def __init__(self, root: Path, names: str, log: Callable[[str], None]) -> None:
        super().__init__(root, names, log)
        self.outside = Outside()
        self.month = MonthOracle(self.oracle, self.clock, self.outside, names)
        self.goals: list[Goal] = []
        self.deployments: dict[str, str] = {}
        """The module whose goal each deployment depends on, by the deployment's task."""
        self.postponed: list[Operation] = []
        self.programs_started = 0
        self._was_healthy = True

    def attach_programs(self, name: str, process: Process, _mood) -> None:
        programs = MonthPrograms(self, name, process)
        process.run_program = programs.run_program
        process.runtime.spawn_effect = programs.spawn_effect

    def get_space(self, name: str):
        """Also switch to the time zone of `name`, since all devices share this process."""
        os.environ["TZ"] = self.outside.zones.get(name, ZONE.key)
        system_time.tzset()
        return super().get_space(name)

    def set_offline(self, names: set[str]) -> None:
        """Let all devices but `names` reach the remote."""
        self.outside.offline = names
        for name, device in self.devices.items():
            device.is_online = name not in names
        if names:
            self.month.record_partition()

    def start_workers(self, **options) -> None:
        """Give each device a worker that stays, unless the `options` of `work` say otherwise."""
        client = self.root / "bin" / CLIENT
        client.write_text("#!/bin/sh\n")  # waggle may ask it for its version
        client.chmod(0o755)
        self.push_outside_settings()
        for name in self.devices:
            (self.root / name / ".git/waggle/effects.toml").write_text(OFFERS)
            self.launch_worker(
                name, None, agent=CLIENT, land=True, **{"until": "stopped", **options}
            )

    def push_outside_settings(self) -> None:
        """Commit the budgets and the schedule as they are in `outside`."""
        outside = self.outside
        budgets = f"[budget]\nnight = {outside.night_budget}\ntask = {outside.task_budget}\n"
        routine = _format_schedule(outside.schedule) if outside.schedule else ""
        self.push_settings(SETTINGS + budgets + routine)

    def leap_to(self, clock: time) -> None:
        """Move on to when the local clock next shows `clock`, or has just jumped over it."""
        today = read_local_time(self.clock.now_ms).date()
        moments = (datetime.combine(today + timedelta(days), clock, ZONE) for days in (0, 1))
        instants = (int(moment.timestamp() * 1000) for moment in moments)
        self.clock.now_ms = next(instant for instant in instants if instant > self.clock.now_ms)
        self.log(f"  {read_local_time(self.clock.now_ms):%a %Y-%m-%d %H:%M}")

    def let_workers_finish(self, rng: Random) -> None:
        """Let the workers do all that they can by now, and check the result."""
        month = self.month
        self.run_until_rest(rng)
        if month.apart_since_ms and not self.outside.offline:
            month.record_reunion()
        for wait_s in RETRY_WAITS_S:
            # After a fault, older tasks may wait for a retry, which no missing message shows.
            is_recovering = month.is_behind and month.is_healthy() and not self._was_healthy
            if not (month.find_missing_message() or is_recovering):
                break
            self.clock.advance(wait_s)
            self.run_until_rest(rng)
        month.check_rest()
        self._was_healthy = month.is_healthy()

    def run_until_rest(self, rng: Random) -> None:
        """Run the workers until not even their timers make them do anything."""
        for _ in range(PASSES_MAX):
            traces = self._read_traces()
            for process in self._map_processes().values():
                process.uptime_s += TIMERS_S
            self._run_until_idle(rng)
            if traces == self._read_traces():
                return
        self.oracle.require("no-spin", holds=False, text="the workers do not come to rest")

    def _run_until_idle(self, rng: Random) -> None:
        """Let the workers take turns at random, for one round each."""
        traces, idle_s = None, {}
        for _ in range(ROUNDS_MAX):
            processes = self._map_processes()
            if traces != (traces := self._read_traces()):
                idle_s = {name: process.uptime_s + IDLE_S for name, process in processes.items()}
            busy = [name for name, process in processes.items() if process.uptime_s < idle_s[name]]
            if not busy:
                return
            self._step(rng.choice(busy))
        self.oracle.require("no-spin", holds=False, text="the workers are never idle")

    def _map_processes(self) -> dict[str, Process]:
        """Return the process of each device's worker."""
        return {name: item.worker.process for name, item in self.devices.items() if item.worker}

    def _step(self, name: str) -> None:
        device = self.devices[name]
        worker = device.worker
        with self.use(name):
            worker.call.step()
        self.month.record_round(name)
        for error in worker.process.loop_errors:
            self.oracle.require("no-crash", holds=False, text=f"{name}: {error}")
        if worker.call.has_ended:
            device.worker = None
            self.oracle.require("worker-lives", holds=False, text=f"{name}'s worker has exited")

    def _read_traces(self) -> object:
        """Return a value that changes when a program starts or a device pushes."""
        refs = (path for path in (self.root / "hub.git/refs").rglob("*") if path.is_file())
        return self.programs_started, {path: path.read_text() for path in refs}


def _format_schedule(schedule: Schedule) -> str:
    lines = [
        "[schedules.brief]",
        f'cron = "{schedule.at.minute} {schedule.at.hour} * * *"',
        f'timezone = "{ZONE.key}"',
    ]
    if schedule.replaces:
        lines.append('overlap = "replace"')
    if schedule.max_delay_h:
        lines.append(f'max_delay = "{schedule.max_delay_h}h"')
    tasks = [f"[seq:1] [answer] {schedule.title}", "[seq:2] [depends:1] [agent:mail] Send it"]
    if schedule.has_chore:
        tasks.append("[seq:3] Fix any new warnings")
    return "\n".join([*lines, 'tasks = """', *tasks, '"""', ""])


@contextmanager
def open_month(
    names: str = "a", log: Callable[[str], None] = lambda _text: None, **options
) -> Iterator[MonthWorld]:
    """Yield a world with the devices `names`, whose workers have been started with `options`."""
    connect = trust_everyone if len(names) > 1 else None
    try:
        with (
            open_world(names, connect=connect, log=log, world_type=MonthWorld) as world,
            mock.patch.dict(os.environ, TZ=ZONE.key),
        ):
            system_time.tzset()
            world.start_workers(**options)
            yield world
    finally:
        system_time.tzset()
