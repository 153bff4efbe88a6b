"""A user's program for the recorded stores: `service.py invoices` or `service.py trips`.

It adds a line to $CALLS for each call of a model and each effect, and prints what became of each
invoice or trip. It fails where $FAULTS, a list of such lines, says so.
"""

import asyncio
import json
import os
import sys

import waggle

INVOICES = {"A-1": 20, "A-2": 30, "A-3": 40}
TRIPS = ("rome", "oslo", "bern")
FAULTS = json.loads(os.environ.get("FAULTS", "{}"))


def call(line: str) -> str:
    """Count a call of another system, unless the program fails before it."""
    fault = FAULTS.get(line)
    if fault == "refused":
        raise waggle.NothingHappenedError(line)
    with open(os.environ["CALLS"], "a", encoding="utf-8") as file:
        file.write(f"{line}\n")
    if fault == "no reply":
        raise ConnectionResetError(line)
    return f"receipt for {line}"


def read_total(prompt: str) -> int:
    invoice = next(name for name in INVOICES if name in prompt)
    call(f"read {invoice}")
    return INVOICES[invoice]


def pay(invoice: str, amount: int) -> str:
    return call(f"pay {amount} for {invoice}")


async def settle(space: waggle.Space, invoice: str) -> object:
    total = await space.decide(f"Total of {invoice}?", agents=[read_total], type=int)
    question = f"Pay {total.value} for {invoice}?"
    approval = await space.decide(question, type=bool, after=total, person=True, wait=0)
    return space.after(approval).once(f"pay-{invoice}", pay, invoice, total.value)


async def book(space: waggle.Space, city: str) -> object:
    with space.saga(f"trip-{city}") as saga:
        flight = saga.step(
            "flight", lambda: call(f"fly to {city}"), undo=lambda _: call(f"cancel {city} flight")
        )
        if FAULTS.get(f"sleep in {city}") == "killed":
            os._exit(9)
        saga.step(
            "hotel", lambda: call(f"sleep in {city}"), undo=lambda _: call(f"cancel {city} hotel")
        )
        saga.step("car", lambda: call(f"drive in {city}"))
    return flight


async def main(job: str) -> None:
    run, names = {"invoices": (settle, INVOICES), "trips": (book, TRIPS)}[job]
    outcomes = {}
    async with waggle.open() as space:
        for name in names:
            try:
                outcomes[name] = await run(space, name)
            except (waggle.WaggleError, waggle.NothingHappenedError, ConnectionError) as error:
                outcomes[name] = type(error).__name__
    sys.stdout.write(json.dumps(outcomes))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
