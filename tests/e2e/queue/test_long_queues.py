"""What a worker reads for an answer, or when idle, does not grow with the questions that wait."""

from __future__ import annotations

import asyncio
import sqlite3
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from statistics import median
from typing import Any

import pytest
from bench.workers.backlog import add_questions
from bench.workers.waiting import add_steps
from tests.support.race.workspace import InProcessWorkspace

import waggle
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.workers.worker import Worker

pytestmark = pytest.mark.usefixtures("without_sandbox")

WAITING = 150
ANSWERS = 3
IDLE_ROUNDS = 31
STEADY_ROUNDS = 5


@contextmanager
def count_costs() -> Iterator[Counter[str]]:
    """Yield the running totals of the queries and the processes that the block starts."""
    costs = Counter[str]()
    connect = sqlite3.connect
    start_process = subprocess.Popen.__init__

    def open_traced(*arguments: Any, **options: Any) -> sqlite3.Connection:
        db = connect(*arguments, **options)
        db.set_trace_callback(lambda text: costs.update(queries=int(text.startswith("SELECT"))))
        return db

    def start_counted(*arguments: Any, **options: Any) -> None:
        costs["processes"] += 1
        start_process(*arguments, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sqlite3, "connect", open_traced)
        patch.setattr(subprocess.Popen, "__init__", start_counted)
        yield costs


def count_statements(team: InProcessWorkspace, answers: int) -> int:
    """Return how many SQL statements a worker runs to answer so many urgent questions."""
    with waggle.open(team.repo_root) as space:
        add_questions(space, "urgent", answers)
    with count_costs() as costs:
        ran = team.waggle(
            "work", "--agent=echo yes", "--jobs=1", f"--max-tasks={answers}", "--json"
        )
    assert ran.result["started"] == 2 * answers
    return costs["queries"]


def count_statements_per_answer(team: InProcessWorkspace) -> float:
    """Return the cost of one more answer. A worker reads every question when it starts."""
    few = count_statements(team, 1)
    return (count_statements(team, 1 + ANSWERS) - few) / ANSWERS


@pytest.mark.usefixtures("without_remote")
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


def count_idle_round(team: InProcessWorkspace) -> Counter[str]:
    """Return the median costs of an idle worker's round, which leave out those of its start."""
    rounds = []
    run_round = Worker._run_round  # noqa: SLF001 - it is wrapped

    async def run_counted_round(worker: Worker, snapshot: Snapshot) -> Snapshot:
        before = costs.copy()
        await worker.transfers.sync_briefly()  # in place of the pause, in which that happens
        worker.wakeup.set()
        snapshot = await run_round(worker, snapshot)
        rounds.append(costs - before)
        return snapshot

    def has_settled(*_arguments: object) -> bool:
        # The work of the start goes on in the background, for more rounds on a busy machine.
        latest = {item["queries"] for item in rounds[-STEADY_ROUNDS:]}
        return len(rounds) >= IDLE_ROUNDS and len(latest) == 1

    with count_costs() as costs, pytest.MonkeyPatch.context() as patch:
        patch.setattr(Worker, "_run_round", run_counted_round)
        patch.setattr(Worker, "_may_exit", has_settled)
        team.waggle("work", "--agent=echo yes", "--notify=true")
    steady = rounds[-STEADY_ROUNDS:]
    return Counter({name: median(item[name] for item in steady) for name in costs})


@pytest.mark.parametrize("kind", ["untrusted", "person"])
def test_an_idle_round_starts_no_process_and_reads_no_task(
    team: InProcessWorkspace, kind: str
) -> None:
    device = team.repo_root
    if kind == "untrusted":
        device = team.colleague
        team.json("init", "--remote", "origin", cwd=device)

    def add_and_count(count: int) -> Counter[str]:
        with waggle.open(device) as space:
            asyncio.run(add_steps(space, kind, count))
        team.json("sync", cwd=device)
        return count_idle_round(team)

    few, many = add_and_count(1), add_and_count(WAITING)
    assert few["processes"] == many["processes"] == 0
    # A sync that is due may fall into any round.
    assert 0 < many["queries"] < few["queries"] + WAITING / 2
