"""Add questions to the store in the current directory: `python backlog.py KIND COUNT`."""

import sys

import waggle

SAMPLES = {"urgent": (), "new": (), "sampled": ("yes",), "held": ("yes", "no"), "chained": ()}
"""The samples of each kind of question. A worker takes the urgent ones first."""


def add_questions(space: waggle.Space, kind: str, count: int) -> None:
    """Add `count` questions of `kind`, each of which needs a lead of two."""
    depends: list[str] = []
    for number in range(count):
        task = space.task.add(
            f"Is {kind} row {number} fine?",
            answer=True,
            lead=2,
            attempts=2 if kind == "held" else 5,
            priority=1 if kind == "urgent" else 5,
            depends=depends,
        )
        for index, text in enumerate(SAMPLES[kind]):
            space.publish(task, text=text, by=f"ann{index}")
        if kind == "chained":
            depends = [task.task.id]


if __name__ == "__main__":
    with waggle.open() as opened:
        add_questions(opened, sys.argv[1], int(sys.argv[2]))
