"""Timing helpers. Compared operations alternate (A B A B), because machines are noisy and drift."""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import dataclass
from statistics import median
from time import perf_counter

_TIME_UNITS = ((1.0, "s"), (1e-3, "ms"), (1e-6, "µs"), (1e-9, "ns"))


def _format_three_digits(value: float) -> str:
    if value == 0:
        return "0"
    digits = 0 if abs(value) >= 100 else 1 if abs(value) >= 10 else 2
    return f"{value:,.{digits}f}"


def _choose_unit(value: float, unit: str) -> tuple[float, str]:
    """Return the scale and name of the most readable unit for `value`."""
    if unit != "s":
        return 1.0, unit
    return next(((scale, name) for scale, name in _TIME_UNITS if value >= scale), _TIME_UNITS[-1])


def format_quantity(value: float, unit: str) -> str:
    """Format a value in a readable unit. Seconds may become ms, µs or ns."""
    scale, name = _choose_unit(value, unit)
    return f"{_format_three_digits(value / scale)} {name}"


@dataclass(frozen=True, slots=True)
class Samples:
    """The results of repeated measurements in one unit, by default seconds."""

    values: tuple[float, ...]
    unit: str = "s"

    def __post_init__(self) -> None:
        if not self.values:
            raise ValueError("nothing was measured")

    @property
    def n(self) -> int:
        """The number of repetitions."""
        return len(self.values)

    @property
    def median(self) -> float:
        """The median, which is the reported figure."""
        return median(self.values)

    def convert(self, function: Callable[[float], float], unit: str) -> Samples:
        """Return the same samples converted to another unit."""
        return Samples(tuple(function(value) for value in self.values), unit)

    def __str__(self) -> str:
        if self.n == 1:
            return format_quantity(self.median, self.unit)
        scale, name = _choose_unit(self.median, self.unit)
        low, high = (
            _format_three_digits(end / scale) for end in (min(self.values), max(self.values))
        )
        return f"{_format_three_digits(self.median / scale)} {name} ({low} to {high})"


Timer = Callable[[], float]
"""Performs one repetition and returns the seconds that count, excluding any preparation."""


def make_timer(work: Callable[[], object]) -> Timer:
    """Return a timer that measures all of `work`."""

    def run() -> float:
        started_at = perf_counter()
        work()
        return perf_counter() - started_at

    return run


def measure_alternately(repetitions: int, *timers: Timer) -> tuple[Samples, ...]:
    """Run the timers in turn `repetitions` times, and return each one's samples."""
    rounds = [[timer() for timer in timers] for _ in range(repetitions)]
    return tuple(Samples(tuple(column)) for column in zip(*rounds, strict=True))


def report_progress(text: str) -> None:
    """Print a progress message to stderr."""
    print(text, file=sys.stderr, flush=True)
