"""Builds large views without a log, and compares reads that should cost the same at any size.

Appending and committing a million entries would take several times as long, and reads of the view
never touch the log.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Mapping
from functools import partial
from hashlib import blake2b
from itertools import islice
from pathlib import Path

from bench.speed import fixtures
from bench.speed.table import Goal, Row
from bench.speed.timing import Timer, make_timer, measure_alternately
from waggle.log.entry import Body, Entry
from waggle.state.registry import FOLDS
from waggle.view.view import View

BATCH = 4096
"""The number of entries folded per transaction, as when a log is read."""
START_MS = 1_767_225_600_000
"""The time of the first entry. Each later one is a millisecond after the previous."""
_REPLICA = "ab" * 16
_VOCABULARY = 5000


def make_phrase(rng: random.Random, length: int) -> str:
    """Return `length` random words from a vocabulary of 5,000."""
    return " ".join(f"w{rng.randrange(_VOCABULARY)}" for _ in range(length))


def make_entry_id(number: int) -> str:
    """Return the id of entry `number` (from 0). Like real ids, these are unordered."""
    return blake2b(number.to_bytes(8, "big"), digest_size=32).hexdigest()


def make_timestamp(number: int) -> int:
    """Return the timestamp of entry `number`."""
    return (START_MS + number) << 16


def build_view(directory: Path, bodies: Iterable[Body]) -> tuple[View, float]:
    """Fold `bodies` into a new view; return it and the seconds spent on folding alone."""
    view, elapsed = View(str(directory), "main", FOLDS, frozenset()), 0.0
    entries = (
        Entry(
            id=make_entry_id(n),
            replica=_REPLICA,
            seq=n + 1,
            at=make_timestamp(n),
            by=fixtures.ANN,
            body=body,
        )
        for n, body in enumerate(bodies)
    )
    while batch := list(islice(entries, BATCH)):
        with view.transaction():
            elapsed += make_timer(partial(view.fold_entries, batch))()
    return view, elapsed


def compare_sizes(
    label: str, repetitions: int, reads: Mapping[int, Timer], max_ratio: float | None
) -> Row:
    """Measure the same read alternately on the largest and the smallest view.

    `label` has a placeholder for the number of entries, and `reads` maps each size to its read.
    `max_ratio` is the goal for the ratio of their costs, if there is one.
    """
    smallest, largest = min(reads), max(reads)
    measured, reference = measure_alternately(repetitions, reads[largest], reads[smallest])
    return Row(
        label=label.format(f"{largest:,}"),
        measured=measured,
        baseline=reference,
        baseline_label=f"the same with {smallest:,}",
        goals=() if max_ratio is None else (Goal(limit=max_ratio),),
    )
