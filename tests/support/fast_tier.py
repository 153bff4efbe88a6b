"""What keeps `make test` quick: a limit on processes, and a way to leave seeds to the slow tier."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

FAST_DIRECTORIES = {"unit", "property"}
PROCESSES_PER_TEST_MAX = 100
"""Enough to work with a few repositories, but not to run a worker, a race or several rounds."""


def is_in_fast_tier(item: pytest.Item) -> bool:
    """Return whether `make test` runs `item`."""
    marks = {mark.name for mark in item.iter_markers()}
    return bool(marks & FAST_DIRECTORIES) and "slow" not in marks


def mark_slow_seeds(count: int, *, fast: int) -> list[object]:
    """Return `count` seeds for `parametrize`, with all but the first `fast` marked as slow."""
    slow_seeds = [pytest.param(seed, marks=pytest.mark.slow) for seed in range(fast, count)]
    return [*range(fast), *slow_seeds]


@contextmanager
def limit_processes(limit: int) -> Iterator[None]:
    """Fail the test if the block starts more than `limit` processes through `subprocess`.

    Unlike a duration, this number does not depend on the machine or its load.
    """
    started = 0
    start_process = subprocess.Popen.__init__

    def count_and_start(*args, **kwargs) -> None:
        nonlocal started
        started += 1
        start_process(*args, **kwargs)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(subprocess.Popen, "__init__", count_and_start)
        yield
    if started > limit:
        pytest.fail(
            f"This test started {started} processes, but `make test` allows {limit}. "
            "Move it to tests/integration, or mark it with @pytest.mark.slow.",
            pytrace=False,
        )
