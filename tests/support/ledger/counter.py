"""A process that increments a key by compare-and-swap and may be killed at any moment.

    python counter.py REPOSITORY HISTORY TIMES ALIVE_S

Each call writes one row to HISTORY when it starts and another with its response.
"""

from __future__ import annotations

import os
import signal
import sys
import time

from waggle.base.errors import WaggleError
from waggle.base.git.locate import find_repository
from waggle.core.ledger import factory
from waggle.core.ledger.base import Ledger, WriteConflictError
from waggle.core.log.space import LocalSpace
from waggle.interfaces.registry import REGISTRY
from waggle.interfaces.system import create_runtime

KEY = "counter"


def parse_count(value: bytes | None) -> int:
    """Return the number in a value. The rest is random, so that no two writes are equal."""
    return int(value.split()[0]) if value else 0


def increment(ledger: Ledger, history_fd: int) -> bool:
    """Read the counter and add one. Return whether the write was acknowledged."""

    def record(*fields: object) -> None:
        os.write(history_fd, (" ".join(map(str, (time.monotonic_ns(), *fields))) + "\n").encode())

    record("read")
    try:
        current = ledger.fetch_value(KEY)
        value = parse_count(current)
        record("yes", value)
        record("swap", value, value + 1)
        ledger.put(KEY, b"%d %s" % (value + 1, os.urandom(8).hex().encode()), current)
    except WriteConflictError:
        record("no")
        return False
    except WaggleError as error:
        record("none", error.code)
        return False
    record("yes")
    return True


def main(directory: str, path: str, times: str, alive_s: str) -> None:
    history_fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    with LocalSpace(
        find_repository(directory, os.environ), "main", REGISTRY, create_runtime()
    ) as space:
        ledger, remaining = factory.open_ledger(space), int(times)
        signal.setitimer(
            signal.ITIMER_REAL, float(alive_s)
        )  # the signal kills the process immediately
        while remaining:
            remaining -= increment(ledger, history_fd)


if __name__ == "__main__":
    main(*sys.argv[1:])
