"""Run a long chain, whose last steps alternate with the early steps of a new one.

`python -m bench.decide.paired_chain LONG_DIRECTORY NEW_DIRECTORY STEPS WINDOW`
"""

from __future__ import annotations

import asyncio
import sys
from array import array
from collections.abc import AsyncIterator

import msgspec

import waggle
from bench.decide import workload
from bench.decide.waggle_chain import iter_steps
from bench.decide.workload import EARLY_STEP, ScriptedModel
from waggle.core.winners.step_result import DecidedStep


class PairedRun(msgspec.Struct, frozen=True):
    """The CPU time of each step of both chains, and the memory of their process."""

    long_cpu_s: list[float]
    new_cpu_s: list[float]
    closing_cpu_s: float
    """The last commit of the long chain's journal."""
    early_peak_bytes: int
    peak_bytes: int


class TimedChain:
    """A chain that advances on request, and records what each step costs."""

    def __init__(self, steps: AsyncIterator[DecidedStep[int]]) -> None:
        self._steps = steps
        self.cpu_s = array("d")  # a list of floats would add to the memory that is measured
        self.value = 0

    async def advance(self, count: int) -> None:
        """Decide the next `count` steps."""
        for _ in range(count):
            started = workload.read_cpu_s()
            self.value = (await anext(self._steps)).value
            self.cpu_s.append(workload.read_cpu_s() - started)


async def run_chains(long_directory: str, new_directory: str, steps: int, window: int) -> PairedRun:
    """Run `steps` steps in `long_directory`, and pair the last `window` with early ones."""
    model = ScriptedModel()
    with waggle.open(long_directory, init=True) as space:
        long = TimedChain(iter_steps(space, model, steps))
        await long.advance(EARLY_STEP)
        early_peak_bytes = workload.read_peak_memory_bytes()
        await long.advance(steps - window - EARLY_STEP)
        with waggle.open(new_directory, init=True) as new_space:
            new = TimedChain(iter_steps(new_space, ScriptedModel(), steps))
            await new.advance(EARLY_STEP - 1)
            for _ in range(window):
                await long.advance(1)
                await new.advance(1)
        started = workload.read_cpu_s()
        space.seal()
        closing_cpu_s = workload.read_cpu_s() - started
    assert (long.value, model.samples) == workload.compute_expected_outcome(steps)
    peak_bytes = workload.read_peak_memory_bytes()
    return PairedRun(
        long.cpu_s.tolist(), new.cpu_s.tolist(), closing_cpu_s, early_peak_bytes, peak_bytes
    )


if __name__ == "__main__":
    run = asyncio.run(run_chains(sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4])))
    print(msgspec.json.encode(run).decode())
