"""Rows, scripted agents and edits for the tests of tables."""

import asyncio
import csv
import re

QUESTION = "Which team? {{text}}"


class Panel:
    """Functions that answer with `reply(name, row)`, and remember what they were asked."""

    def __init__(self, reply):
        self.reply = reply
        self.asked = []

    def get_agents(self, names):
        return [self._build_agent(name) for name in names]

    def _build_agent(self, name):
        async def answer(prompt):
            row = read_row(prompt)
            self.asked.append((name, row))
            return self.reply(name, row)

        answer.__name__ = name
        return answer


def read_row(prompt):
    return int(re.search(r"ticket (\d+)", prompt)[1])


def build_rows(count, **known):
    return [{"text": f"ticket {row}", "team": known.get(f"r{row}")} for row in range(count)]


def decide(space, rows, agents, prompt=QUESTION, **options):
    return asyncio.run(space.decide_rows(prompt, rows, agents=agents, **options))


def list_statuses(table):
    return [row.status for row in table.rows]


def edit_output(path, changes):
    """Save the CSV file at `path` again, with `changes[index]` applied to the cells of that row."""
    with open(path, newline="", encoding="utf-8-sig") as file:
        rows = list(csv.DictReader(file))
    with open(path, "w", newline="", encoding="utf-8") as file:
        writer = csv.DictWriter(file, list(rows[0]))
        writer.writeheader()
        writer.writerows(row | changes.get(index, {}) for index, row in enumerate(rows))
