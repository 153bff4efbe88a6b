"""What a worker reads for an answer does not grow with the questions that wait."""

from __future__ import annotations

import itertools
import sqlite3
from typing import Any

import pytest
from bench.workers.backlog import add_questions
from tests.support.race.workspace import InProcessWorkspace

import waggle

pytestmark = pytest.mark.usefixtures("without_sandbox", "without_remote")

WAITING = 150
ANSWERS = 3


def count_statements(team: InProcessWorkspace, answers: int) -> int:
    """Return how many SQL statements a worker runs to answer so many urgent questions."""
    with waggle.open(team.repo_root) as space:
        add_questions(space, "urgent", answers)
    statements = itertools.count()

    connect = sqlite3.connect

    def open_traced(*arguments: Any, **options: Any) -> sqlite3.Connection:
        db = connect(*arguments, **options)
        db.set_trace_callback(lambda text: text.startswith("SELECT") and next(statements))
        return db

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sqlite3, "connect", open_traced)
        ran = team.waggle(
            "work", "--agent=echo yes", "--jobs=1", f"--max-tasks={answers}", "--json"
        )
    assert ran.result["started"] == 2 * answers
    return next(statements)


def count_statements_per_answer(team: InProcessWorkspace) -> float:
    """Return the cost of one more answer. A worker reads every question when it starts."""
    few = count_statements(team, 1)
    return (count_statements(team, 1 + ANSWERS) - few) / ANSWERS


@pytest.mark.parametrize("kind", ["new", "sampled", "held", "chained"])
def test_queries_for_an_answer_do_not_grow_with_the_queue(
    team: InProcessWorkspace, kind: str
) -> None:
    alone = count_statements_per_answer(team)
    with waggle.open(team.repo_root) as space:
        add_questions(space, kind, WAITING)
    count_statements(team, 1)  # this stores the digests of the new questions
    crowded = count_statements_per_answer(team)
    # The number of snapshots varies a little. One query for each question in each would double it.
    assert 0 < crowded < 1.5 * alone
