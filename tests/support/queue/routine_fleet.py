"""Devices that keep a routine under a simulated clock, with real stores, git and a git ledger.

The services of routines and effects are the real ones. Only two things are simulated, because they
would run in processes with the real clock: the agent, and the process of `once` that sends a mail.
"""

from __future__ import annotations

import contextlib
import random
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace
from tests.conftest import FakeClock
from tests.support.queue.answering import answer_question
from tests.support.queue.team import Team

from waggle.base.errors import WaggleError
from waggle.core.ledger import effects, factory
from waggle.core.ledger.base import WriteConflictError
from waggle.core.log.space import LocalSpace
from waggle.core.state.task_lists import list_ready_tasks
from waggle.core.state.tasks import list_visible_tasks
from waggle.core.winners.answer_states import record_answer_states
from waggle.interfaces import system
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.effects.service import build_effect_context
from waggle.interfaces.commands.landing.background_sync import build_background_sync
from waggle.workqueue.effects import service
from waggle.workqueue.effects.launcher import Launcher
from waggle.workqueue.integration.duplicate_tasks import find_duplicate_tasks
from waggle.workqueue.routines.service import RoutineContext, RoutineService

BRIEF = '''
[schedules.brief]
cron = "{cron}"
timezone = "Europe/Berlin"
tasks = """
[seq:1] [answer] {title}
[seq:2] [depends:1] [agent:mail] Send it
"""
'''
_EFFECT_ROUNDS = 4
"""Enough to request an effect, start it and report it."""


class Killed(BaseException):
    """The simulated process has died. Nothing may catch this."""


@dataclass(frozen=True)
class Mail:
    key: str
    text: str


class SimulatedDevice:
    """The process of one clone, which forgets everything when it is killed."""

    def __init__(self, fleet: RoutineFleet, directory: Path) -> None:
        self.fleet, self.directory = fleet, directory
        self.has_agent = True
        self.writes_until_kill: int | None = None
        self.messages: list[str] = []
        self._start()

    def _start(self):
        env = self.fleet.team.env
        self.context = Context(cwd=str(self.directory), environ=env, runtime=self.fleet.runtime)
        self.space = self.context.space
        self._sync = build_background_sync(self.context)
        effect_context = build_effect_context(self.context)
        log = self.messages.append
        routines = RoutineContext(environ=env, sync=effect_context.sync, notify=log, warn=log)
        self.routines = RoutineService(self.space, routines)
        self.effects = service.EffectService(self.space, effect_context)

    def close(self):
        self.space.close()

    def count_write(self):
        """Die if this is the write at which the scenario kills the process."""
        if self.writes_until_kill is not None:
            self.writes_until_kill -= 1
            if self.writes_until_kill < 0:
                self.writes_until_kill = None
                raise Killed

    def run(self, *steps):
        """Do these `steps`, or all, and restart if the process is killed."""
        self.fleet.active = self
        try:
            for step in steps or (self.keep_routines, self.answer, self.send, self.sync):
                step()
        except Killed:
            self.fleet.kills += 1
            self.close()
            self._start()
        finally:
            self.fleet.active = None

    def sync(self):
        self._sync.sync_logs()

    def keep_routines(self):
        self.routines.poll()

    def answer(self):
        record_answer_states(self.space)
        if not self.has_agent:
            return
        duplicates = find_duplicate_tasks(self.space)
        for task in self.list_ready_questions():
            if task.id not in duplicates:
                period = task.prompt.split("the period that began at ")[1].partition(".")[0]
                answer_question(self.space, task.id, f"{period} by {self.directory.name}")

    def list_tasks(self):
        return list_visible_tasks(self.space.refresh_view())

    def list_ready_questions(self):
        ready = list_ready_tasks(self.space.refresh_view(), self.fleet.clock(), 100)
        return [task for task in ready if task.body.wants_answer]

    def send(self):
        for _ in range(_EFFECT_ROUNDS):
            if not self.effects.poll(force=True):
                break

    def set_online(self, *, is_online):
        self.fleet.team.set_online(self.directory, is_online=is_online)

    def read_routine(self):
        (routine,) = self.fleet.team.json("status", cwd=self.directory)["routines"]
        return routine


class RoutineFleet:
    """Three devices that trust each other. All but the first offer the effect `mail`."""

    def __init__(self, team: Team, monkeypatch, start_ms: int, cron: str, seed: int = 0) -> None:
        self.team, self.cron = team, cron
        self.clock = FakeClock(start_ms)
        self.runtime = replace(
            system.create_runtime(), now_ms=self.clock, entropy=random.Random(seed).randbytes
        )
        self.mails: list[Mail] = []
        self.kills = 0
        self.active: SimulatedDevice | None = None
        monkeypatch.setattr(system, "create_runtime", lambda: self.runtime)
        self._simulate_kills_and_mail(monkeypatch)
        team.create_remote()
        self.push_schedule("Write the brief")
        team.add_device()
        team.add_device()
        team.json("ledger", "init")
        for directory in list(team.devices)[1:]:
            offer = '[mail]\nrun = ["true"]\napprove = false\n'
            (directory / ".git/waggle/effects.toml").write_text(offer)
        team.sync_all()
        self.devices = [SimulatedDevice(self, directory) for directory in team.devices]

    def close(self):
        for device in self.devices:
            device.close()

    def push_schedule(self, title):
        """Change the routine's question on the remote's target, or remove the routine."""
        text = BRIEF.format(cron=self.cron, title=title) if title else "\n"
        self.team.commit({".waggle.toml": text})
        self.team.git("push", "-q", "origin", "main")

    def run_all(self, rounds=1):
        for device in self.devices * rounds:
            self.clock.advance_ms(20_000)
            device.run()

    def _simulate_kills_and_mail(self, monkeypatch):
        fleet, write = self, LocalSpace.write

        def write_or_die(space, pending):
            if pending and fleet.active:
                fleet.active.count_write()
            return write(space, pending)

        class MailLauncher(Launcher):
            def check_out(self, _key, _commit):
                return ""

            def remove_checkout(self, tree):
                pass

            def start(self, key, _offer, _commit, _tree, _lock, answers):
                fleet.send_once(self._space, key, answers[0].text.strip())

        monkeypatch.setattr(LocalSpace, "write", write_or_die)
        monkeypatch.setattr(service, "Launcher", MailLauncher)

    def send_once(self, space, key, text):
        """Send unless the ledger has `key`. The tests of `once` cover a kill within that."""
        ledger, path = factory.open_ledger(space), effects.PREFIX + key
        attempt = effects.build_next_attempt(
            None,
            command_digest="mail",
            run=self.runtime.entropy(8).hex(),
            runner=space.replica,
            by=f"{space.replica}/effect:mail",
            now_ms=self.clock(),
            limit_s=0,
        )
        with contextlib.suppress(WriteConflictError, WaggleError):  # another device came first
            ledger.put(path, effects.encode_effect(replace(attempt, state="done")), None)
            self.mails.append(Mail(key, text))
        self.active.count_write()
