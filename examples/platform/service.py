"""A platform in 100 lines: it accepts requests, races agents on them and streams the progress.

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
REVIEWER = waggle.Agent(name="reviewer", model="house-rules")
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
    changed = await asyncio.to_thread(accept_winner, project, result)
    yield {"event": "accepted", "author": result.winner.author, "changed": changed}


def accept_winner(project: Path, result: waggle.RaceResult) -> list[str]:
    """Vote for the winner, apply it to the customer's files, and return the changed paths."""
    with waggle.open(project) as space:
        if result.winner:
            space.vote(result.winner, up=True, by=REVIEWER, reason="passes the tests and is short")
        try:
            return space.apply(result).paths
        except waggle.WouldLoseError:  # the customer has changed the same lines in the meantime
            return []


def create_project(directory: Path) -> Path:
    """Create a customer's repository."""
    directory.mkdir()
    for name, text in PROJECT.items():
        (directory / name).write_text(text)
    identity = ("-c", "user.name=customer", "-c", "user.email=customer@example.invalid")
    init = ["init", "-q", "--object-format=sha1"]
    for args in (init, ["add", "."], ["commit", "-q", "-m", "a shop"]):
        subprocess.run(["git", *identity, *args], cwd=directory, check=True)
    return directory


async def serve_customer(customer: str, project: Path) -> None:
    async for event in handle_request("fix the total", project):
        print(json.dumps({"customer": customer, **event}), flush=True)


async def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        names = ("ann", "bob")
        projects = [create_project(Path(directory, name)) for name in names]
        await asyncio.gather(*map(serve_customer, names, projects))


if __name__ == "__main__":
    asyncio.run(main())
