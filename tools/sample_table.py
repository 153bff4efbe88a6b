"""A table of support tickets that scripted agents label, for screenshots and measurements.

python -m tools.sample_table DIRECTORY [ROWS]
"""

from __future__ import annotations

import asyncio
import csv
import random
import sys
from collections.abc import Callable
from pathlib import Path

import waggle

QUESTION = "Which team handles this ticket? {{text}}"
TICKETS = {
    "I was charged twice after I changed my plan. Can you move me back?": "billing",
    "We need 40 more seats before Friday, but the upgrade page shows an error.": "sales",
    "The export has been stuck at 99 % since this morning.": "support",
    "Our invoice lacks the VAT number, so our accountant cannot pay it.": "billing",
    "Is there a discount for schools? We would start with two classes.": "sales",
    "Since my card expired I cannot sign in, and the reset email never arrives.": "support",
}
TEAMS = sorted(set(TICKETS.values()))
ACCURACIES = {"large": 0.92, "medium": 0.8, "small": 0.76, "tiny": 0.5}
KNOWN_ROWS = 60
REASONS = {
    "billing": "The cause is a payment or an invoice, which only billing can correct.",
    "sales": "The customer wants to buy or change a plan, so this is a chance for sales.",
    "support": "Something in the product does not work, and that has to be fixed first.",
}
CUSTOMERS = ("Hartwell Ltd", "Okafor & Sons", "Lindqvist AB", "Northside School", "Café Aurora")


def create_agent(name: str) -> Callable[[str], str]:
    """Return an agent that is right as often as ACCURACIES says, and always on the same rows."""

    def answer_row(prompt: str) -> str:
        ticket = next(line for line in prompt.splitlines() if "(#" in line)
        chance = random.Random(f"{name} {ticket}")  # noqa: S311 - nothing here is secret
        team = next(team for text, team in TICKETS.items() if text in ticket)
        if chance.random() < ACCURACIES[name]:
            return f"{REASONS[team]}\nANSWER: {team}\nCONFIDENCE: {chance.randint(70, 98)}"
        wrong_team = chance.choice([other for other in TEAMS if other != team])
        return f"{REASONS[wrong_team]}\nANSWER: {wrong_team}\nCONFIDENCE: {chance.randint(45, 80)}"

    answer_row.__name__ = name
    return answer_row


async def decide_tickets(project: Path, count: int) -> str:
    """Label `count` tickets in the initialized `project`, and return the name of their table."""
    rows = []
    for index in range(count):
        text = list(TICKETS)[index % len(TICKETS)]
        known = TICKETS[text] if index < KNOWN_ROWS else ""
        rows.append(
            {
                "received": f"2026-03-{1 + index % 28:02}",
                "customer": CUSTOMERS[index % len(CUSTOMERS)],
                "text": f"{text} (#{4100 + index})",
                "team": known,
            }
        )
    path = project / "tickets.csv"
    with path.open("w", newline="") as file:
        writer = csv.DictWriter(file, list(rows[0]))
        writer.writeheader()
        writer.writerows(rows)
    agents = [create_agent(name) for name in ACCURACIES]
    with waggle.open(project) as space:
        table = await space.decide_rows(
            QUESTION,
            path.resolve(),
            agents=agents,
            schema={"enum": TEAMS},
            known="team",
            explain=True,
        )
    return table.name


if __name__ == "__main__":
    row_count = int(sys.argv[2]) if len(sys.argv) > 2 else 400
    asyncio.run(decide_tickets(Path(sys.argv[1]), row_count))
