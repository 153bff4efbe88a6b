"""Ledger writes are linearizable even if processes are killed, according to an oracle."""

from __future__ import annotations

import random
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.crash.harness import make_seeded_random
from tests.support.ledger import counter
from tests.support.ledger.fixtures import Devices
from tests.support.ledger.ledger_hosts import create_hub
from tests.support.ledger.linearizability_oracle import RegisterOperation, is_linearizable

from waggle.core.ledger.linearizability import KeyAccess, find_violations

LINEARIZABLE = {
    "in turn": [
        RegisterOperation(1, 2, 0, 1),
        RegisterOperation(3, 4, 1),
        RegisterOperation(5, 6, 1, 2),
    ],
    "at the same time, in either order": [
        RegisterOperation(1, 9, 1, 2),
        RegisterOperation(2, 8, 0, 1),
        RegisterOperation(3, 7, 0),
    ],
    "beaten by what came first": [
        RegisterOperation(1, 9, 0, 1),
        RegisterOperation(2, 8, 0, 5, "no"),
    ],
    "no answer, and written late": [
        RegisterOperation(1, 2, 0, 1, "none"),
        RegisterOperation(3, 4, 0),
        RegisterOperation(5, 6, 1),
    ],
    "no answer, and never written": [
        RegisterOperation(1, 2, 0, 1, "none"),
        RegisterOperation(3, 4, 0, 5),
        RegisterOperation(5, 6, 5),
    ],
}
NOT_LINEARIZABLE = {
    "an update is lost": [RegisterOperation(1, 9, 0, 1), RegisterOperation(2, 8, 0, 1)],
    "an old value is read": [RegisterOperation(1, 2, 0, 1), RegisterOperation(3, 4, 0)],
    "beaten by nobody": [RegisterOperation(1, 2, 0, 1, "no"), RegisterOperation(3, 4, 0)],
    "written after it was refused": [
        RegisterOperation(1, 2, 0, 1, "no"),
        RegisterOperation(3, 4, 1),
    ],
    "time goes back": [
        RegisterOperation(1, 2, 0, 1, "none"),
        RegisterOperation(3, 4, 1),
        RegisterOperation(5, 6, 0),
    ],
}


@pytest.mark.parametrize("operations", LINEARIZABLE.values(), ids=LINEARIZABLE)
def test_oracle_accepts_linearizable_histories(operations: list[RegisterOperation]) -> None:
    assert is_linearizable(operations)


@pytest.mark.parametrize("operations", NOT_LINEARIZABLE.values(), ids=NOT_LINEARIZABLE)
def test_oracle_rejects_other_histories(operations: list[RegisterOperation]) -> None:
    assert not is_linearizable(operations)


TIMEOUT_S = 60


def read_operations(path: Path) -> Iterator[RegisterOperation]:
    """Read a process's history. Its last operation may have no response."""
    rows = [row.split() for row in path.read_text().splitlines()]
    for index, (began, kind, *values) in enumerate(rows):
        if kind not in {"read", "swap"}:
            continue
        ended, answer, *results = rows[index + 1] if index + 1 < len(rows) else (began, "none")
        if kind == "swap":
            old, new = map(int, values)
            assert answer in {"yes", "no", "none"}
            yield RegisterOperation(int(began), int(ended), old, new, answer)  # type: ignore[arg-type]
        elif answer == "yes":
            yield RegisterOperation(int(began), int(ended), int(results[0]))


def convert_to_accesses(operations: list[RegisterOperation]) -> Iterator[KeyAccess]:
    """Yield the operations for `find_violations`, which are all except the refused swaps."""
    for index, operation in enumerate(operations):
        if operation.new is None:
            yield KeyAccess(
                by=str(index), start=operation.start, end=operation.end, version=operation.old
            )
        elif operation.response != "no":
            end = operation.end if operation.response == "yes" else None
            yield KeyAccess(
                by=str(index), start=operation.start, end=end, does="write", version=operation.new
            )


def check_concurrent_increments(
    devices: Devices, rng: random.Random, times: int, alive_s: float
) -> None:
    """Have three devices increment a counter, kill some of them, and check their histories."""
    directories = [devices.add().directory for _ in range(3)]
    histories = list[Path]()
    for dies in (True, False):
        running = []
        for directory in directories:
            history = devices.directory / f"history-{len(histories)}"
            histories.append(history)
            alive = rng.uniform(0.01, alive_s) if dies else 0
            arguments = (directory, history, times, alive)
            argv = [sys.executable, counter.__file__, *map(str, arguments)]
            running.append(subprocess.Popen(argv))
        try:
            exit_codes = [process.wait(TIMEOUT_S) for process in running]
        finally:
            for process in running:
                process.kill()
        assert dies or exit_codes == [0, 0, 0]
    operations = [operation for history in histories for operation in read_operations(history)]
    swaps = [operation.response for operation in operations if operation.new is not None]
    value = counter.parse_count(devices.all[0].ledger.fetch_value(counter.KEY))
    confirmed, unanswered = swaps.count("yes"), swaps.count("none")
    assert 3 * times <= confirmed <= value <= confirmed + unanswered
    assert find_violations(convert_to_accesses(operations)) == []
    assert is_linearizable(operations), "the history is not linearizable"


SLOW = "sleep 0.0$(($$ % 9)); [ $(($$ % 7)) -gt 0 ] || kill -9 $PPID"
LOSES_ANSWERS = '[ "$1" != committed ] || [ $(($$ % 4)) -gt 0 ] || kill -9 $PPID'
"""The ref has moved, but the host dies before it responds."""


def test_no_write_is_lost_on_a_slow_crashing_git_host(
    devices: Devices, request: pytest.FixtureRequest
) -> None:
    create_hub(devices.directory / "hub.git", update=SLOW, reference_transaction=LOSES_ANSWERS)
    check_concurrent_increments(devices, make_seeded_random(request), times=3, alive_s=1.5)


def test_no_write_is_lost_on_etcd(
    devices: Devices, member: str, request: pytest.FixtureRequest
) -> None:
    devices.ledger_address = member
    check_concurrent_increments(devices, make_seeded_random(request), times=15, alive_s=0.1)
