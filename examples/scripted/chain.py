"""The demo's chain: a running total, by an unreliable agent alone and by a vote among its replies.

Usage: chain.py REPOSITORY SEED. It prints one JSON object. To use a model instead of the script,
pass `agents=["claude"]` or `agents=["ollama:qwen3"]` to `decide`.
"""

from __future__ import annotations

import asyncio
import json
import random
import re
import sys

import waggle

START = 62
CHANGES = (17, -4, 9, 26, -13, 38, -21, 15)
SLIP_PERCENT = 30
LEAD = 3
ATTEMPTS = 30
QUESTION = re.compile(r"What is (-?\d+) ([+-] \d+)\?")


class Adder:
    """A scripted agent that adds two numbers, and sometimes slips by up to 9."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.replies: dict[int, int] = {}

    def add(self, prompt: str, sample: int) -> int:
        """Answer the question in `prompt`. The same `sample` of a step always slips alike."""
        total, change = QUESTION.findall(prompt)[0]
        reply = int(total) + int(change.replace(" ", ""))
        dice = random.Random(f"{self.seed} {change} {sample}")  # noqa: S311 - for repeatability
        if dice.randrange(100) < SLIP_PERCENT:
            reply += dice.choice((-1, 1)) * dice.randint(1, 9)
        self.replies[sample] = reply
        return reply


def build_question(total: int, change: int) -> str:
    """Return the prompt of one step."""
    return f"What is {total} {'-' if change < 0 else '+'} {abs(change)}?"


async def run_chain(repository: str, seed: int) -> list[dict[str, object]]:
    """Take every step twice, from the agent's own total and from the voted one."""
    rows: list[dict[str, object]] = []
    alone, voted, step = START, START, None
    with waggle.open(repository) as space:
        for change in CHANGES:
            # Alone, the agent has the same luck as in its first reply to the vote.
            alone = Adder(seed).add(build_question(alone, change), sample=0)
            agent = Adder(seed)
            question = build_question(voted, change)
            step = await space.decide(
                question, agents=[agent.add], type=int, lead=LEAD, attempts=ATTEMPTS, after=step
            )
            voted = step.value
            replies = [reply for _, reply in sorted(agent.replies.items())]
            rows.append({"change": change, "alone": alone, "voted": voted, "replies": replies})
    return rows


if __name__ == "__main__":
    steps = asyncio.run(run_chain(sys.argv[1], int(sys.argv[2])))
    print(json.dumps({"start": START, "slip_percent": SLIP_PERCENT, "lead": LEAD, "steps": steps}))
