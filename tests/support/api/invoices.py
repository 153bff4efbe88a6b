"""A program that decides the steps of several invoices, and a bank that records its payments."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

from waggle import DecidedStep, Space


@dataclass
class Record:
    total: int
    payee: str


class Clerk:
    """Asks `space` with a model that gives the reply that each call names."""

    def __init__(self, space: Space) -> None:
        self.space = space
        self.prompts: list[str] = []
        self.paid: list[object] = []

    def decide(self, prompt: str, reply: object, *after: DecidedStep, **options) -> DecidedStep:
        async def model(text: str) -> object:
            self.prompts.append(text)
            return reply

        options = {"after": after, "lead": 1, "type": type(reply)} | options
        return asyncio.run(self.space.decide(prompt, agents=[model], **options))

    def check_invoice(self, name: str, *, verdict: bool = True) -> list[DecidedStep]:
        """Return three steps, of which only the first has a prompt that names the invoice."""
        total = self.decide(f"Total of {name}?", 100)
        payee = self.decide("Who is the payee?", "ann", total)
        return [total, payee, self.decide("Pay it?", verdict, payee)]

    def pay(self, amount: object) -> object:
        self.paid.append(amount)
        return amount
