"""Rows, scripted agents and edits for the tests of tables."""

import asyncio
import csv
import os
import re
import time

QUESTION = "Which team? {{text}}"
TEAMS = {"enum": ["billing", "sales", "support"]}
REWORDED = "Who handles it? {{text}}"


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


class Labeller:
    """Runs one table on four rows, of which the agents agree on all but the last."""

    def __init__(self, space, top):
        self.space = space
        self.out = top / "out.csv"
        self.panel = Panel(lambda name, row: "sales" if (name, row) == ("b", 3) else "billing")

    def run(self, rows=None, names="ab", **options):
        options = {"schema": TEAMS, "out": "out.csv", **options}
        return decide(self.space, rows or build_rows(4), self.panel.get_agents(names), **options)

    def edit(self, **answers):
        edit_output(self.out, {int(row[1:]): {"answer": text} for row, text in answers.items()})
        # A file's time comes from a coarser clock than that of a decision.
        os.utime(self.out, ns=(time.time_ns(), time.time_ns()))


def read_labels(table):
    return {row.number - 1: row.value for row in table.rows if row.status == "approved"}
