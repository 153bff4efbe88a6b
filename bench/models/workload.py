"""The task: a running total between 10 and 99 that changes ten times by 2 to 9."""

from __future__ import annotations

import random

from msgspec import Struct

FIRST_SEED = 68_000
"""The prompts were chosen on seeds below 10, which are not measured."""
CHAINS = 30
STEPS = 10


class Step(Struct, frozen=True):
    """One change of the total."""

    before: int
    change: int

    @property
    def total(self) -> int:
        """The right answer."""
        return self.before + self.change

    @property
    def question(self) -> str:
        sign = "+" if self.change > 0 else "-"
        return f"{self.before} {sign} {abs(self.change)} ="

    @property
    def working(self) -> str:
        """The reasoning of a solved example, which first changes the units."""
        units = Step(self.before % 10, self.change)
        if units.total < 0:  # borrow a ten
            units = Step(units.before + 10, self.change)
        tens = self.before - units.before
        parts = f"{self.before}={tens}+{units.before}"
        changed = f"{units.before}{self.change:+}={units.total}"
        return f"{parts},{changed},{tens}+{units.total}={self.total}"


EXAMPLES = (Step(52, -7), Step(45, 8), Step(53, 9), Step(62, -4), Step(58, -6))
"""A solved chain with which every chat starts."""


def build_chain(seed: int) -> list[Step]:
    """Return the steps of the chain `seed`."""
    rng = random.Random(seed)
    total = rng.randint(10, 99)
    steps = []
    for _ in range(STEPS):
        reachable = [value for value in range(10, 100) if 2 <= abs(value - total) <= 9]
        steps.append(Step(total, rng.choice(reachable) - total))
        total = steps[-1].total
    return steps
