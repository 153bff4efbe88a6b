"""The cost of appending and folding each kind of shared entry, in batches and singly."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from bench.speed import fixtures
from bench.speed.sizes import Sizes
from bench.speed.synthetic_views import make_phrase
from bench.speed.table import Row, Section
from bench.speed.timing import Samples, make_timer, report_progress
from waggle.log.entry import Body
from waggle.space import Draft, LocalSpace
from waggle.state.claims import TaskClaim, TaskRelease, TaskRenew
from waggle.state.facts import FactAssert, FactRetract
from waggle.state.members import Join, Leave
from waggle.state.task_entries import TaskAdd, TaskEdit, TaskRemove
from waggle.utils.clock import AUTO_COMMIT_ENTRIES

_LEASE_S = 1800
_SETTING = (
    "One agent writes to a store in a new repository. It adds tasks, edits them, claims them and "
    "so on down the table, so that every entry has something to act on. Periodic commits are not "
    "counted. A batch, like a single entry, is appended in one transaction and folded in "
    "another, after which others can read it. The baseline inserts the journal's exact bytes "
    "into a plain table in the same directory (SQLite, WAL, synchronous=FULL, no index). The two "
    "are measured alternately."
)


@dataclass(slots=True)
class _Round:
    """One round, which writes `count` entries of each kind in turn."""

    count: int
    rng: random.Random
    ids: dict[str, list[str]] = field(default_factory=dict)
    """The ids written so far in this round, by kind."""

    def make_text(self) -> str:
        """Return a random title or value."""
        return make_phrase(self.rng, 6)

    def get_ids(self, kind: type[Body]) -> list[str]:
        """Return the ids of the entries of `kind` written in this round."""
        return self.ids[kind.KIND]


def _build_task_adds(current_round: _Round) -> list[Body]:
    return [
        TaskAdd(title=current_round.make_text(), labels=("ui",)) for _ in range(current_round.count)
    ]


def _build_task_edits(current_round: _Round) -> list[Body]:
    return [
        TaskEdit(task=item, over=(item,), title=current_round.make_text())
        for item in current_round.get_ids(TaskAdd)
    ]


def _build_claims(current_round: _Round) -> list[Body]:
    return [TaskClaim(task=item, lease_s=_LEASE_S) for item in current_round.get_ids(TaskAdd)]


def _build_renewals(current_round: _Round) -> list[Body]:
    return [TaskRenew(claim=item, lease_s=_LEASE_S) for item in current_round.get_ids(TaskClaim)]


def _build_releases(current_round: _Round) -> list[Body]:
    return [TaskRelease(claims=(item,)) for item in current_round.get_ids(TaskClaim)]


def _build_removals(current_round: _Round) -> list[Body]:
    pairs = zip(current_round.get_ids(TaskAdd), current_round.get_ids(TaskEdit), strict=True)
    return [TaskRemove(task=task, over=(edit,)) for task, edit in pairs]


def _build_facts(current_round: _Round) -> list[Body]:
    return [
        FactAssert(
            entity=f"service-{n}",
            attribute="host",
            value=current_round.make_text(),
            source="README.md",
        )
        for n in range(current_round.count)
    ]


def _build_retractions(current_round: _Round) -> list[Body]:
    return [
        FactRetract(entity=f"service-{n}", attribute="host", supersedes=(item,))
        for n, item in enumerate(current_round.get_ids(FactAssert))
    ]


def _build_joins(current_round: _Round) -> list[Body]:
    return [Join(roles=("build",), lease=_LEASE_S) for _ in range(current_round.count)]


def _build_leaves(current_round: _Round) -> list[Body]:
    return [Leave(reason=current_round.make_text()) for _ in range(current_round.count)]


_BODY_BUILDERS: dict[type[Body], Callable[[_Round], list[Body]]] = {
    TaskAdd: _build_task_adds,
    TaskEdit: _build_task_edits,
    TaskClaim: _build_claims,
    TaskRenew: _build_renewals,
    TaskRelease: _build_releases,
    TaskRemove: _build_removals,
    FactAssert: _build_facts,
    FactRetract: _build_retractions,
    Join: _build_joins,
    Leave: _build_leaves,
}
"""The kinds that a round writes, in order."""


@dataclass(slots=True)
class _Timings:
    """The seconds to append and fold one kind, and to insert the same bytes."""

    appends: list[float] = field(default_factory=list)
    inserts: list[float] = field(default_factory=list)


def measure(sizes: Sizes, directory: Path) -> Section:
    """Measure every kind."""
    report_progress("each kind of shared entry")
    fixtures.create_repository(directory / "kinds")
    bare = fixtures.PlainSqlite(directory / "kinds.db")
    with fixtures.open_space(directory / "kinds") as space:
        batches = _run_rounds(space, bare, sizes.shared_rounds, sizes.batch)
        singles = _run_rounds(space, bare, sizes.shared_singles, 1)
    bare.db.close()
    rows = (*_build_batch_rows(batches, sizes.batch), *_build_single_rows(singles))
    return Section(title="Shared state", setting=_SETTING, rows=rows)


def _run_rounds(
    space: LocalSpace, bare: fixtures.PlainSqlite, rounds: int, count: int
) -> dict[str, _Timings]:
    """Write `rounds` rounds and return the timings for each kind."""
    timings = {kind.KIND: _Timings() for kind in _BODY_BUILDERS}
    rng, before = random.Random(count), space.journal.get_head("main")[0]
    for _ in range(rounds):
        current_round = _Round(count, rng)
        for kind, make in _BODY_BUILDERS.items():
            drafts = [Draft(body=body) for body in make(current_round)]
            _time_write(
                space, bare, drafts, current_round.ids.setdefault(kind.KIND, []), timings[kind.KIND]
            )
    written = space.journal.get_head("main")[0] - before
    assert written == rounds * count * len(_BODY_BUILDERS), "an entry is missing"
    return timings


def _time_write(
    space: LocalSpace,
    bare: fixtures.PlainSqlite,
    drafts: list[Draft],
    ids: list[str],
    timings: _Timings,
) -> None:
    def append_and_fold() -> None:
        ids.extend(item.id for item in space.append_all(drafts, fixtures.ANN))
        space.refresh_view()  # folds

    before = space.journal.get_head("main")[0]
    if before + len(drafts) - space.journal.get_committed_seq("main") >= AUTO_COMMIT_ENTRIES:
        space.commit_journal()  # Otherwise the commit would fall inside the timing.
    timings.appends.append(make_timer(append_and_fold)())
    assert space.view.get_accepted_heads()[space.replica].seq == before + len(drafts), (
        "not all entries were folded"
    )
    lines = [line for _, _, line in space.journal.read_entries("main", before)]
    assert len(lines) == len(drafts), "the baseline would insert different bytes"
    # Like the journal, use a transaction even for one entry.
    timings.inserts.append(make_timer(lambda: bare.insert_all(lines))())


def _build_batch_rows(timings: dict[str, _Timings], count: int) -> list[Row]:
    return [
        Row(
            label=f"batches of {count:,} `{kind}`",
            measured=Samples(tuple(item.appends)).to_rate(count),
            baseline=Samples(tuple(item.inserts)).to_rate(count),
            baseline_label="plain inserts in one transaction",
        )
        for kind, item in timings.items()
    ]


def _build_single_rows(timings: dict[str, _Timings]) -> list[Row]:
    return [
        Row(
            label=f"one `{kind}`",
            measured=Samples(tuple(item.appends)),
            baseline=Samples(tuple(item.inserts)),
            baseline_label="one plain insert",
        )
        for kind, item in timings.items()
    ]
