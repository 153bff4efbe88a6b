"""Decide one step for each row, and print a report: `python batch.py ROWS AT_A_TIME MODEL...`."""

from __future__ import annotations

import asyncio
import json
import sys
import time

import waggle

SCHEMA = {
    "type": "object",
    "properties": {"label": {"enum": ["even", "odd"]}},
    "required": ["label"],
    "additionalProperties": False,
}


async def decide_rows(rows: int, at_a_time: int, models: list[str]) -> dict[str, float]:
    """Return how many of `rows` steps failed, and the CPU time of all of them."""
    agents = [f"openai:{model}" for model in models]
    places = asyncio.Semaphore(at_a_time)
    with waggle.open(init=True) as space:

        async def decide_row(row: int) -> bool:
            async with places:
                try:
                    step = await space.decide(f"Label row #{row}.", agents=agents, schema=SCHEMA)
                except waggle.WaggleError:
                    return False
            assert step.value == {"label": ("even", "odd")[row % 2]}, step
            return True

        began_cpu_s = time.process_time()
        decided = await asyncio.gather(*map(decide_row, range(rows)))
    return {"failed": decided.count(False), "cpu_s": time.process_time() - began_cpu_s}


if __name__ == "__main__":
    print(json.dumps(asyncio.run(decide_rows(int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:]))))
