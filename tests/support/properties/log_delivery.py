"""Deliver generated logs to stores as real log segments."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from tests.conftest import Forger, World
from tests.support.properties.worlds import Log, public

from waggle.core.log.format.sshsig import format_public_key
from waggle.core.log.journal import config

OPERATORS = tuple(format_public_key(public(number)) for number in (10, 11))
SETTINGS = config.Config(operators=OPERATORS)


class LogCourier:
    """Delivers logs to one store, split into segments at arbitrary points."""

    def __init__(self, world: World, name: str, settings: config.Config = SETTINGS) -> None:
        repository = world.create_store(name)
        config.save_config(repository.store_dir, settings)
        self.space = world.open_memory_space(repository)
        self._forgers: dict[int, Forger] = {}
        self._tips: dict[int, tuple[str, int]] = {}
        """Keyed by the `id` of a log, since a forked log has several histories."""

    def deliver(self, log: Log, count: int) -> None:
        """Deliver up to `count` more lines of a log as one segment."""
        tip, done = self._tips.get(id(log), ("", 0))
        lines = log.lines[done : done + count]
        if not lines:
            return
        forger = self._forgers.get(log.number)
        if forger is None:
            forger = Forger(self.space.objects, bytes([log.number + 1]) * 32)
            self._forgers[log.number] = forger
        assert forger.replica == log.replica
        before = log.ids[done - 1] if done else None
        parents = (tip,) if tip else ()
        oid = forger.write_segment(lines, first=done + 1, before=before, parents=parents)
        forger.set_ref(oid)
        self._tips[id(log)] = (oid, done + len(lines))
        assert {found.kind for found in self.space.discover_logs()} <= {"forked", "rewound"}

    def deliver_all(self, logs: Sequence[Log], random: Random) -> None:
        """Deliver all of the logs in random turns, with occasional reads."""
        while left := [log for log in logs if self._tips.get(id(log), ("", 0))[1] < len(log.ids)]:
            self.deliver(random.choice(left), random.randrange(1, 9))
            if random.random() < 0.5:
                self.space.updater.update_view()
