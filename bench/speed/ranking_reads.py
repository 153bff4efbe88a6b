"""The cost of reading a ranking, which should not depend on the number of votes."""

from __future__ import annotations

import random
import sqlite3
from collections.abc import Sequence
from pathlib import Path

from bench.speed import fixtures
from bench.speed.sizes import Sizes
from bench.speed.table import Goal, Row, Section
from bench.speed.timing import Samples, Timer, make_timer, measure_alternately, report_progress
from bench.speed.vote_logs import VoteLog
from waggle.log.entry import Agent
from waggle.ranking.ballot import Ballot
from waggle.ranking.checks import Check
from waggle.ranking.rules import DEFAULT_RULE
from waggle.space import Draft, LocalSpace
from waggle.workqueue.scheduling.leaderboard import load_ballot, rank_candidates

CHECKER = Agent(name="checker")
_SCAN = """SELECT v.candidate, count(*), sum(v.score) FROM candidate c
  JOIN vote v ON v.candidate = c.n AND v.counted WHERE c.task = ? GROUP BY v.candidate"""


class RankingReader:
    """Reads one task's ranking, after appending a check that changes track records."""

    def __init__(self, space: LocalSpace, task: str, checked: Sequence[str]) -> None:
        self.space = space
        self.task = task
        # Each candidate first passes one command and then fails another. Both change its evidence,
        # and with it the track record of everyone who voted on it.
        commands = (("make test", 0), ("make lint", 1))
        self._checks = [
            Check(candidate=item, command=command, environment="linux", exit=code, exam=True)
            for command, code in commands
            for item in checked
        ]
        self._last_ballot = self._load_ballot()
        self.folds: list[float] = []
        self.first_reads: list[float] = []
        """The first read after each check recomputes all weights. Later reads only load the votes.
        """

    def _load_ballot(self) -> Ballot:
        return load_ballot(self.space, self.task)

    def time_read(self) -> float:
        """Append and fold a check, recompute the weights, and time a read of the ranking."""
        self.space.append(Draft(body=self._checks.pop(0)), CHECKER)
        self.folds.append(make_timer(self.space.updater.update_view)())
        read = make_timer(lambda: rank_candidates(self.space, self.task))
        self.first_reads.append(read())
        elapsed = read()
        previous, self._last_ballot = self._last_ballot, self._load_ballot()
        assert previous != self._last_ballot, "the check changed nothing"
        return elapsed

    def time_scan(self) -> float:
        """Time a plain count of the task's votes, without weights or track records."""
        db = self.space.refresh_view()
        return make_timer(lambda: _count_votes(db, self.task))()


def _count_votes(db: sqlite3.Connection, task: str) -> list[tuple[int, int, int]]:
    return db.execute(_SCAN, (task,)).fetchall()


def measure(sizes: Sizes, steps: Sequence[VoteLog], directory: Path) -> tuple[Section, list[Row]]:
    """Return the section, and the plot's rows, one for each number of votes."""
    report_progress(f"ranking {sizes.candidates} candidates")
    readers = [_open_reader(step) for step in steps]
    works: list[Timer] = [
        work for reader in readers for work in (reader.time_read, reader.time_scan)
    ]
    samples = measure_alternately(sizes.reads, *works)
    reads, scans = samples[::2], samples[1::2]
    rows = [
        Row(
            label=f"reading a ranking, {step.votes:,} votes",
            measured=measured,
            baseline=reference,
            baseline_label="a plain count of the task's votes, without weights",
            goals=(Goal(limit=2e-3, of="figure"),),
        )
        for step, measured, reference in zip(steps, reads, scans, strict=True)
    ]
    slowest, fastest = (pick(reads, key=lambda item: item.median) for pick in (max, min))
    flat = Row(
        label="constant time: the slowest of these sizes",
        measured=slowest,
        baseline=fastest,
        baseline_label="the fastest",
        goals=(Goal(limit=2),),
    )
    folds = [
        row
        for step, reader in zip(steps, readers, strict=True)
        for row in _build_update_rows(reader, f", {step.votes:,} votes")
    ]
    for reader in readers:
        reader.space.close()
    setting = (
        f"`waggle.choose` with the default rule (`{DEFAULT_RULE}`), {sizes.candidates} "
        f"candidates, and {sizes.voters:,} voters in {sizes.families} families. Every vote has a "
        "different voter or candidate, over as many tasks as that takes. Before each read, a "
        "check changes one candidate's evidence, and so the track records of its voters. Folding "
        "that check and the first read after it are timed separately, because a process reloads "
        "the votes on every read, and everything else only after an entry that is not a vote. "
        "Logs of all sizes are measured alternately."
    )
    rows_all = (*rows, flat, *folds, *_measure_small_ranking(sizes, directory))
    title = "Reading a ranking"
    return Section(title=title, setting=setting, rows=rows_all, plot="speed-ranking.svg"), rows


def _build_update_rows(reader: RankingReader, suffix: str = "") -> tuple[Row, ...]:
    """Return rows for the cost of new evidence."""
    return (
        Row(label=f"folding that check{suffix}", measured=Samples(tuple(reader.folds))),
        Row(label=f"the first read after it{suffix}", measured=Samples(tuple(reader.first_reads))),
    )


def _open_reader(step: VoteLog) -> RankingReader:
    return RankingReader(
        fixtures.open_space(step.directory), step.poll.tasks[0], step.poll.candidates[0]
    )


def _measure_small_ranking(sizes: Sizes, directory: Path) -> tuple[Row, ...]:
    """Measure a small ranking: five candidates and five voters from different families."""
    fixtures.create_repository(directory / "small")
    with fixtures.open_space(directory / "small") as space:
        poll = fixtures.create_poll(space, sizes.small_tasks, 5, 5, 5)
        for cast in poll.iter_rounds(random.Random(5)):
            space.write(cast)
        reader = RankingReader(
            space, poll.tasks[0], [item for measured in poll.candidates for item in measured]
        )
        measured, reference = measure_alternately(
            2 * sizes.reads, reader.time_read, reader.time_scan
        )
    return (
        Row(
            label="reading a ranking, 5 candidates, 5 voters",
            measured=measured,
            baseline=reference,
            baseline_label="a plain count of the task's votes, without weights",
            goals=(Goal(limit=200e-6, of="figure"),),
        ),
        *_build_update_rows(reader),
    )
