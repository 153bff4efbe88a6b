"""Append benchmarks: single durable entries, batches, concurrent writers, commits and opening."""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean
from time import perf_counter

from bench.speed import child, fixtures
from bench.speed.sizes import Sizes
from bench.speed.table import Goal, Row, Section
from bench.speed.timing import Samples, make_timer, measure_alternately, report_progress
from waggle.log.entry import Agent
from waggle.log.line import prepend_timestamp
from waggle.ranking.votes import Vote
from waggle.space import Draft, LocalSpace
from waggle.store.journal import PendingLine
from waggle.utils.clock import AUTO_COMMIT_ENTRIES

_SETTING = (
    "Votes are appended to a store in a new repository. The baseline inserts the same bytes into "
    "a plain table in the same directory (SQLite, WAL, synchronous=FULL, no index). The two are "
    "measured alternately."
)


def measure(sizes: Sizes, directory: Path) -> Section:
    """Run all append benchmarks."""
    report_progress("appending")
    fixtures.create_repository(directory / "appending")
    rows = (
        *_measure_single_appends(sizes, directory),
        *_measure_batches(sizes, directory),
        _measure_two_processes(sizes, directory),
        _measure_concurrent_writers(sizes, directory),
    )
    return Section(
        title="Appending", setting=_SETTING, rows=(*rows, _measure_opening(sizes, directory))
    )


def _encode_lines(pending: list[PendingLine]) -> list[bytes]:
    """Return the lines that the journal would write, with a timestamp of typical length."""
    return [prepend_timestamp(1_767_225_600_000 << 16, item.encoded) for item in pending]


def _measure_single_appends(sizes: Sizes, directory: Path) -> tuple[Row, ...]:
    """Measure appends of one entry that is durable before the call returns."""
    bare = fixtures.PlainSqlite(directory / "single.db")
    with fixtures.open_space(directory / "appending") as space:
        poll = fixtures.create_poll(space, 1, sizes.candidates, sizes.voters, sizes.families)
        rng = random.Random(1)

        def make_vote() -> Vote:
            return Vote(candidate=rng.choice(poll.candidates[0]), score=fixtures.pick_score(rng))

        def time_append() -> float:
            draft, by = Draft(body=make_vote()), poll.get_voter(rng.randrange(poll.voters))
            return make_timer(lambda: space.append(draft, by))()

        def time_insert() -> float:
            by = poll.get_voter(rng.randrange(poll.voters))
            (item,) = _encode_lines([fixtures.encode_vote(by, make_vote())])
            return make_timer(lambda: bare.insert(item))()

        count = sizes.append_block * sizes.append_blocks
        measured, reference = measure_alternately(count, time_append, time_insert)
        assert space.journal.get_head("main")[0] == count + 1 + sizes.candidates
    bare.db.close()
    return (
        Row(
            label="one durable append through the library",
            measured=measured,
            baseline=reference,
            baseline_label="one plain SQLite insert",
            goals=(Goal(limit=1.6),),
        ),
        Row(
            label=(
                f"the same, mean of {sizes.append_block:,}, including a commit every "
                f"{AUTO_COMMIT_ENTRIES:,} entries"
            ),
            measured=_average_blocks(measured, sizes.append_block),
            baseline=_average_blocks(reference, sizes.append_block),
            baseline_label="the same mean",
        ),
    )


def _average_blocks(samples: Samples, block: int) -> Samples:
    starts = range(0, samples.n, block)
    return Samples(tuple(fmean(samples.values[start : start + block]) for start in starts))


@dataclass(frozen=True, slots=True, kw_only=True)
class _BatchTimes:
    """The seconds that one batch took, and that git and a plain table took for the same bytes."""

    append: float
    fold: float
    seal: float
    insert: float
    commit: float


def _measure_batches(sizes: Sizes, directory: Path) -> tuple[Row, ...]:
    """Measure appending, folding and committing batches of one voter's votes."""
    fixtures.create_repository(directory / "batches")
    bare, rng = fixtures.PlainSqlite(directory / "batches.db"), random.Random(2)
    commits = _GitCommitter(directory / "commits")
    tasks = max(1, sizes.batch // sizes.candidates)
    with fixtures.open_space(directory / "batches") as space:
        poll = fixtures.create_poll(space, tasks, sizes.candidates, sizes.voters, sizes.families)
        candidates = [item for task_candidates in poll.candidates for item in task_candidates]
        space.commit_journal()

        def time_batch(by: Agent) -> _BatchTimes:
            votes = [Vote(candidate=item, score=fixtures.pick_score(rng)) for item in candidates]
            drafts = [Draft(body=vote) for vote in votes]
            same = _encode_lines([fixtures.encode_vote(by, vote) for vote in votes])
            return _BatchTimes(
                append=make_timer(lambda: space.append_all(drafts, by))(),
                fold=make_timer(space.updater.update_view)(),
                seal=make_timer(space.commit_journal)(),
                insert=make_timer(lambda: bare.insert_all(same))(),
                commit=make_timer(lambda: commits.commit(b"\n".join(same)))(),
            )

        batches = [time_batch(poll.get_voter(number)) for number in range(sizes.batches)]
        (cast,) = space.refresh_view().execute("SELECT count(*) FROM vote").fetchone()
        assert cast == sizes.batches * len(candidates)
    bare.db.close()
    return _build_batch_rows(batches, len(candidates))


def _build_batch_rows(batches: Sequence[_BatchTimes], count: int) -> tuple[Row, ...]:
    def sum_seconds(*parts: str) -> Samples:
        return Samples(tuple(sum(getattr(item, part) for part in parts) for item in batches))

    inserts = sum_seconds("insert").to_rate(count)

    def build_row(label: str, *parts: str, goals: tuple[Goal, ...] = ()) -> Row:
        return Row(
            label=f"batches of {count:,} votes {label}",
            measured=sum_seconds(*parts).to_rate(count),
            baseline=inserts,
            baseline_label="plain inserts in one transaction",
            goals=goals,
        )

    goal = Goal(limit=60_000, of="figure", at_least=True)
    return (
        build_row("appended and folded", "append", "fold", goals=(goal,)),
        build_row("appended", "append"),
        build_row("appended, folded and committed", "append", "fold", "seal"),
        Row(
            label=f"committing {count:,} entries",
            measured=sum_seconds("seal"),
            baseline=sum_seconds("commit"),
            baseline_label="`git add` and `git commit` of the same bytes, with fsync",
        ),
    )


def _measure_two_processes(sizes: Sizes, directory: Path) -> Row:
    """Measure one process appending batches while another folds them, on two cores.

    The time runs from the first append until the last vote is in the view, and includes any commits
    that fall due.
    """
    repo_dir = directory / "two"
    fixtures.create_repository(repo_dir)
    size = sizes.batch
    with fixtures.open_space(repo_dir) as space:
        poll = fixtures.create_poll(space, 1, size, sizes.voters, sizes.families)

        def time_round(first: int) -> float:
            end = space.journal.get_head("main")[0] + sizes.batches * size
            numbers = map(str, (sizes.batches, size, first))
            process = child.start_child("batches", str(repo_dir), poll.tasks[0], *numbers)
            child.read_child_line(process)  # Wait until it is ready.
            started_at = perf_counter()
            child.release_writer(process)
            folded = 0
            while folded < end:
                space.updater.update_view()
                folded = space.view.get_accepted_heads()[space.replica].seq
            elapsed = perf_counter() - started_at
            child.read_child_line(process)
            child.wait_for_success(process)
            return elapsed

        rounds = range(sizes.writer_rounds)
        samples = Samples(tuple(time_round(number * sizes.batches) for number in rounds))
    return Row(
        label=(
            f"batches of {size:,} votes appended by one process, folded by another, and committed"
        ),
        measured=samples.to_rate(sizes.batches * size),
    )


class _GitCommitter:
    """Stores bytes durably with plain git."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        fixtures.run_git(directory, "init", "--quiet")
        self._directory = directory

    def commit(self, data: bytes) -> None:
        """Commit the bytes as one file."""
        (self._directory / "entries.jsonl").write_bytes(data)
        fixtures.run_git(self._directory, "add", "entries.jsonl")
        fixtures.run_git(
            self._directory, "-c", "core.fsync=all", "commit", "--quiet", "--message", "frame"
        )


def _measure_concurrent_writers(sizes: Sizes, directory: Path) -> Row:
    """Measure concurrent processes that append single entries, from first start to last end."""
    fixtures.create_repository(directory / "writers")
    with fixtures.open_space(directory / "writers") as space:
        poll = fixtures.create_poll(space, 1, 1, sizes.voters, sizes.families)
        before = space.journal.get_head("main")[0]
    candidate, count = poll.candidates[0][0], sizes.writers * sizes.writer_appends
    appends_each = str(sizes.writer_appends)

    def time_writers(*arguments: str) -> float:
        started = [
            child.start_child(*arguments, appends_each, str(number))
            for number in range(sizes.writers)
        ]
        for process in started:
            child.read_child_line(process)  # Wait until it is ready.
        started_at = perf_counter()
        for process in started:
            child.release_writer(process)
        for process in started:
            child.read_child_line(process)
        elapsed = perf_counter() - started_at
        for process in started:
            child.wait_for_success(process)
        return elapsed

    # Only one process can switch a database to write-ahead logging.
    fixtures.PlainSqlite(directory / "writers.db").db.close()
    measured, reference = measure_alternately(
        sizes.writer_rounds,
        lambda: time_writers("append", str(directory / "writers"), candidate),
        lambda: time_writers("insert", str(directory / "writers.db"), candidate),
    )
    with fixtures.open_space(directory / "writers") as space:
        head = space.journal.get_head("main")[0]
    assert head == before + count * sizes.writer_rounds, "an entry is missing"
    return Row(
        label=(
            f"{sizes.writers} concurrent processes append {sizes.writer_appends} single entries "
            "each"
        ),
        measured=measured.to_rate(count),
        baseline=reference.to_rate(count),
        baseline_label="the same number of plain inserts and processes",
    )


def _measure_opening(sizes: Sizes, directory: Path) -> Row:
    repo_dir = directory / "appending"

    def time_open_space() -> float:
        opened: list[LocalSpace] = []
        elapsed = make_timer(lambda: opened.append(fixtures.open_space(repo_dir)))()
        opened.pop().close()
        return elapsed

    def time_open_sqlite() -> float:
        opened: list[fixtures.PlainSqlite] = []
        elapsed = make_timer(
            lambda: opened.extend(
                fixtures.PlainSqlite(directory / f"{name}.db") for name in ("single", "batches")
            )
        )()
        for item in opened:
            item.db.close()
        return elapsed

    measured, reference = measure_alternately(sizes.opens, time_open_space, time_open_sqlite)
    return Row(
        label="opening a space with the library already loaded",
        measured=measured,
        baseline=reference,
        baseline_label="opening two plain SQLite files",
    )
