"""Fixtures and helpers for tests that play one chosen history in the simulated world."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack

import pytest

from waggle import DecidedStep, Space

from .faults import trust_everyone
from .history import open_world
from .world import World


@pytest.fixture
def start_world():
    """Return a function that opens a world, whose promises must hold at the end of the test."""
    worlds = []
    with ExitStack() as stack:

        def start(names="ab", *, is_trusting=True):
            connect = trust_everyone if is_trusting else None
            worlds.append(stack.enter_context(open_world(names, connect=connect)))
            return worlds[-1]

        yield start
    for world in worlds:
        assert not world.oracle.broken, world.oracle.broken


class CountingChain:
    """A program that adds the given numbers, one in each step, and counts what it pays for."""

    def __init__(self, world: World, name: str) -> None:
        self.calls = 0
        self._world = world
        self._name = name

    def run(self, numbers: Sequence[int], after: DecidedStep | None = None) -> list[DecidedStep]:
        """Return the steps. The model answers with the total so far plus the step's number."""
        self.calls = 0
        self._world.clock.advance(1)
        return asyncio.run(self._decide(self._world.get_space(self._name), numbers, after))

    async def _decide(self, space: Space, numbers, step):
        steps = []
        for number in numbers:
            total = step.value if step else 0

            async def model(_prompt, answer=total + number):
                self.calls += 1
                return answer

            step = await space.decide(f"Add to {total}", agents=[model], type=int, after=step)
            steps.append(step)
        return steps


def list_values(steps: Sequence[DecidedStep]) -> list[int]:
    return [step.value for step in steps]
