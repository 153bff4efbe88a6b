"""Devices that race for the same locks."""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Barrier

from tests.support.ledger.effect_trial import open_space

from waggle.base.errors import WaggleError
from waggle.core.ledger import factory
from waggle.core.ledger.locks import Lock

LEASE_S = 600


def race_for_locks(devices: Sequence[Path], names: Sequence[str]) -> list[int]:
    """Have all devices try each lock concurrently, and return the number of winners of each."""
    barrier = Barrier(len(devices))

    def try_locks(device: Path) -> list[bool]:
        with open_space(device) as space:
            ledger, won = factory.open_ledger(space), []
            for name in names:
                lock = Lock(space, ledger, name, "racer")
                barrier.wait()
                try:
                    lock.acquire(LEASE_S)
                except WaggleError as error:
                    if error.code != "not_run":
                        barrier.abort()
                        raise
                    won.append(False)
                else:
                    won.append(True)
            return won

    with ThreadPoolExecutor(len(devices)) as pool:
        return [sum(winners) for winners in zip(*pool.map(try_locks, devices), strict=True)]
