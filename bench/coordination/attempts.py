"""Agents' attempts at tasks, either recorded or drawn from `RATES`.

All attempts of a run are drawn before it starts, so that every protocol gets the same random inputs
and real workers can be given exactly the attempts that the model had.
"""

from __future__ import annotations

import csv
import gzip
import math
import random
from collections.abc import Sequence
from pathlib import Path

from msgspec import Struct

AGENTS = (
    "droid_gpt-5",
    "ob1",
    "chaterm_claude-4-sonnet",
    "goose_claude-4-opus",
    "openhands_claude-4-sonnet",
)
"""The recorded agents that form five different pairs of vendor and model."""
ATTEMPTS_PER_TASK = 16
"""The number of attempts drawn for each task. A run that needs more starts over with the first."""


class Difficulty(Struct, frozen=True):
    """One quintile of the tasks, by difficulty."""

    right: float
    """The share of attempts that are correct."""
    minutes: float
    """The median duration of an attempt."""


RATES = (
    Difficulty(0.0, 6.8),
    Difficulty(0.16, 5.7),
    Difficulty(0.55, 5.5),
    Difficulty(0.78, 4.8),
    Difficulty(0.97, 2.9),
)
"""The rates of the recorded attempts, by quintile."""
LOG_DURATION_STDEV = 0.7
"""The standard deviation of the logarithm of an attempt's duration."""
DURATION_MAX_S = 900.0


class Attempt(Struct, frozen=True):
    """One attempt at a task, with all the random numbers that decide its fate."""

    right: bool
    seconds: float
    test: float
    """A wrong attempt passes the tests if this is less than their miss rate."""
    votes: tuple[float, ...]
    """For each device: it misjudges the candidate if this is less than its error rate."""


AttemptPool = Sequence[Sequence[tuple[bool, float]]]
"""For each task, whether each attempt was correct and how long it took."""


def read_recorded_attempts(directory: Path) -> AttemptPool:
    """Read the attempts of five agents from `attempts.csv.gz`."""
    tasks: dict[str, list[tuple[bool, float]]] = {}
    with gzip.open(directory / "attempts.csv.gz", "rt", encoding="utf-8", newline="") as file:
        for row in csv.DictReader(file):
            if row["agent"] in AGENTS and row["seconds"]:
                duration = min(float(row["seconds"]), DURATION_MAX_S)
                tasks.setdefault(row["task"], []).append((row["right"] == "1", duration))
    if not tasks:
        raise ValueError(f"{directory}/attempts.csv.gz has no attempt of {', '.join(AGENTS)}")
    return [tasks[name] for name in sorted(tasks)]


def draw_attempt_pool(rng: random.Random, tasks: int = 80, per_task: int = 25) -> AttemptPool:
    """Draw as many attempts as were recorded, using only the rates."""
    return [
        [_draw_sample(rng, RATES[number * len(RATES) // tasks]) for _ in range(per_task)]
        for number in range(tasks)
    ]


def _draw_sample(rng: random.Random, kind: Difficulty) -> tuple[bool, float]:
    duration = 60 * kind.minutes * math.exp(rng.gauss(0, LOG_DURATION_STDEV))
    return rng.random() < kind.right, min(duration, DURATION_MAX_S)


def draw_run_attempts(
    rng: random.Random, pool: AttemptPool, tasks: int, devices: int
) -> list[list[Attempt]]:
    """Draw the attempts of one run: for each task, its attempts in order.

    Half of the test errors are specific to the task, and half of the voter errors to the candidate,
    so that other attempts or voters make the same error.
    """
    attempts = []
    for _ in range(tasks):
        samples = rng.choice(pool)
        blind = rng.random()
        attempts.append(
            [_draw_attempt(rng, samples, blind, devices) for _ in range(ATTEMPTS_PER_TASK)]
        )
    return attempts


def _draw_attempt(
    rng: random.Random, samples: Sequence[tuple[bool, float]], blind: float, devices: int
) -> Attempt:
    draw = rng.random
    right, seconds = samples[int(draw() * len(samples))]
    test = blind if draw() < 0.5 else draw()
    doubtful = draw()
    votes = tuple(doubtful if draw() < 0.5 else draw() for _ in range(devices))
    return Attempt(right, seconds, test, votes)
