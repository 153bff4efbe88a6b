"""A platform in 100 lines: it races agents on requests, streams the progress and asks to apply.

    python examples/platform/service.py

It needs no account: its agents are Python functions, and it creates its two customers' projects
itself. Each JSON line that it prints is what a web framework would send to a browser.
"""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import waggle

PROJECT = {
    "prices.py": "def total(prices):\n    return prices[0] + prices[1]\n",
    "test_prices.py": (
        "import unittest\n\nfrom prices import total\n\n\n"
        "class TestTotal(unittest.TestCase):\n"
        "    def test_total(self):\n        self.assertEqual(total([1, 2, 3]), 6)\n\n"
        "    def test_nothing(self):\n        self.assertEqual(total([]), 0)\n"
    ),
}
TEST = f"{sys.executable} -m unittest"

FORWARDED_EVENTS = {"started", "ended", "check", "warning"}


# Each agent runs in its own process, with its copy of the project as the current directory. These
# two know the answer; yours would ask a model. The return value is the agent's summary.


def hasty(prompt: str) -> str:
    Path("prices.py").write_text("def total(prices):\n    return prices[0] + sum(prices[1:])\n")
    return f"added the remaining prices, as requested: {prompt}"


async def careful(prompt: str) -> str:
    Path("prices.py").write_text("def total(prices):\n    return sum(prices)\n")
    return f"an empty list now has a total of 0: {prompt}"


async def handle_request(request: str, project: Path) -> AsyncIterator[dict[str, Any]]:
    """Run a customer's request and yield the events to report."""
    race = waggle.start_race(request, agents=[hasty, careful], path=project, test=TEST, timeout=300)
    async for event in race:
        if event.event in FORWARDED_EVENTS:
            yield event.to_dict()
    result = await race
    if result.winner is None:
        yield {"event": "nothing", "why": result.why}
        return
    with waggle.open(project) as space:
        question = f"Apply change {result.winner.id} by {result.winner.author}?"
        try:
            await space.decide(question, type=bool, person=True, wait=0)
        except waggle.OpenQuestionError as waiting:
            yield {"event": "question", "text": question}
            space.approve(waiting.task, text="yes")  # your page does this when a person clicks
        approval = await space.decide(question, type=bool, person=True)
        if approval.value:
            applied = await asyncio.to_thread(space.apply, result)
            yield {"event": "accepted", "author": result.winner.author, "changed": applied.paths}


def create_project(directory: Path) -> Path:
    """Create a customer's repository."""
    directory.mkdir()
    for name, text in PROJECT.items():
        (directory / name).write_text(text)
    identity = ("-c", "user.name=customer", "-c", "user.email=customer@example.invalid")
    init = ["init", "-q", "--object-format=sha1"]
    for args in (init, ["add", "."], ["commit", "-q", "-m", "a shop"]):
        subprocess.run(["git", *identity, *args], cwd=directory, check=True)
    waggle.open(directory, init=True).close()  # this makes you the person who may answer
    return directory


async def serve_customer(customer: str, project: Path) -> None:
    async for event in handle_request("fix the total", project):
        print(json.dumps({"customer": customer, **event}), flush=True)


async def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        names = ("ann", "bob")
        projects = [create_project(Path(directory, name)) for name in names]
        await asyncio.gather(*map(serve_customer, names, projects, strict=True))


if __name__ == "__main__":
    asyncio.run(main())
