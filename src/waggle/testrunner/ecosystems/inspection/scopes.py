"""What the readers of test files return: functions, and what each of them asserts or calls."""

from __future__ import annotations

from msgspec import Struct


class Use(Struct, frozen=True):
    """An assertion, or a mention of a name that may be a helper that asserts."""

    name: str
    """Empty for an assertion that is not a call."""
    position: int
    repeats: int
    """How often it runs, according to literal tables; never 0."""
    assertions: int
    """What one run counts if no function of that name is found."""


class Scope(Struct):
    """A named function, or the top level of a file, which has no name."""

    name: str
    position: int
    is_entry: bool
    """Whether the runner calls it: a test, a fixture, or the top level."""
    uses: list[Use] = []
