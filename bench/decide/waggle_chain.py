"""Run the chain with `space.decide`.

`python -m bench.decide.waggle_chain DIRECTORY STEPS [MODEL]`. A MODEL is asked at the server that
the environment names, in place of a function.
"""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import AsyncIterator
from functools import partial
from typing import Any

import waggle
from bench.decide import workload
from bench.decide.workload import ScriptedModel
from waggle.core.winners.step_result import DecidedStep
from waggle.interfaces.api.space import Space

ATTEMPTS_MAX = 100
"""The peers sample without a limit, so waggle gets the highest that it accepts."""


async def iter_steps(
    space: Space,
    model: ScriptedModel,
    steps: int,
    *,
    is_linked: bool = True,
    served_model: str = "",
) -> AsyncIterator[DecidedStep[int]]:
    """Decide `steps` questions. If `is_linked`, each depends on the one before."""

    async def ask(value: int, step: int, _prompt: str, sample: int) -> str:
        return str(model.answer(value, step, sample))

    value = workload.START_VALUE
    after: list[DecidedStep[int]] = []
    for step in range(steps):
        agent = f"openai:{served_model}" if served_model else partial(ask, value, step)
        decided = await space.decide(
            workload.QUESTION.format(step=step, value=value),
            agents=[agent],
            lead=workload.LEAD,
            attempts=ATTEMPTS_MAX,
            key=f"step-{step}",
            after=after,
            type=int,
        )
        value = decided.value
        if is_linked:
            after = [decided]
        yield decided


async def run_chain(directory: str, steps: int, served_model: str = "") -> dict[str, Any]:
    """Run the chain in the repository `directory`, and return the fields of a `ChainRun`."""
    model = ScriptedModel()
    with waggle.open(directory, init=True) as space:
        async for decided in iter_steps(space, model, steps, served_model=served_model):
            last = decided
        space.seal()  # the commit to git is owed for these steps, so it counts
    return {"value": last.value, "samples": model.samples, "last_task": last.task}


if __name__ == "__main__":
    print(json.dumps(asyncio.run(run_chain(sys.argv[1], int(sys.argv[2]), *sys.argv[3:]))))
