"""The simulated clock, and what the replay needs from a device of any system."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Self

EPOCH_S = 4_102_444_800
"""The year 2100. A simulated read must be later than the real times of files that waggle writes."""
IDLE_S = 2
"""The alternatives replace a file only after it was unchanged for this long, as waggle does."""


class SimulatedClock:
    """A clock that the replay sets."""

    def __init__(self) -> None:
        self.elapsed_s = 0.0

    def get_time_s(self) -> float:
        """Return the time in seconds since 1970."""
        return EPOCH_S + self.elapsed_s

    def get_time_ms(self) -> int:
        """Return the time in milliseconds since 1970."""
        return int(self.get_time_s() * 1000)


class Device(ABC):
    """One copy of the file, and the program that synchronizes it."""

    @abstractmethod
    def peek(self) -> str:
        """Return the file's text without leaving a sign of a read."""

    def read(self) -> str:
        """Return the file's text to a writer."""
        return self.peek()

    @abstractmethod
    def write(self, text: str, *, by_rename: bool) -> None:
        """Overwrite the file in place, or replace it `by_rename`."""

    @abstractmethod
    def scan(self) -> None:
        """Notice a change to the file."""

    @abstractmethod
    def synchronize(self) -> None:
        """Publish what was noticed, and write what has arrived to the file."""

    @abstractmethod
    def pull(self, other: Self) -> None:
        """Receive what `other` has published."""

    def list_reported_lines(self) -> Sequence[str]:
        """Return the lines that the user is told may have been removed by mistake."""
        return ()
