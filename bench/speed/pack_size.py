"""The size of a vote in a packed git repository."""

from __future__ import annotations

import random
import zlib
from pathlib import Path
from time import time_ns

from bench.speed import fixtures
from bench.speed.sizes import Sizes
from bench.speed.table import Goal, Row, Section
from bench.speed.timing import Samples, report_progress
from waggle import system
from waggle.ranking.votes import Vote
from waggle.space import Draft, Runtime

_PAUSE_MS_MAX = 5000
"""The longest gap between votes. A constant clock would compress better than a real one."""
_SETTING = (
    "Random voters append votes on one task's candidates, one at a time and a few seconds apart. "
    "After `git gc`, all files under `objects/pack` are counted, including indexes. The baseline "
    "is all lines concatenated and compressed by zlib at its highest level."
)


class _Clock:
    """A clock that advances randomly and stays in the past."""

    def __init__(self, votes: int, rng: random.Random) -> None:
        self.now = time_ns() // 1_000_000 - votes * _PAUSE_MS_MAX
        self._rng = rng

    def advance(self) -> None:
        """Advance the clock by a few seconds."""
        self.now += self._rng.randrange(_PAUSE_MS_MAX)

    def __call__(self) -> int:
        return self.now


def measure(sizes: Sizes, directory: Path) -> Section:
    """Measure each segment size."""
    rows = tuple(
        _measure_segment_size(sizes, segment_size, directory / f"frames-{segment_size}")
        for segment_size in sizes.segment_sizes
    )
    return Section(title="Packed size", setting=_SETTING, rows=rows)


def _measure_segment_size(sizes: Sizes, segment_size: int, directory: Path) -> Row:
    report_progress(f"packing segments of {segment_size:,}")
    rng = random.Random(segment_size)
    clock = _Clock(sizes.pack_votes, rng)
    runtime = Runtime(now_ms=clock, entropy=system.create_runtime().entropy)
    fixtures.create_repository(directory, runtime)
    with fixtures.open_space(directory, runtime) as space:
        poll = fixtures.create_poll(space, 1, sizes.candidates, sizes.voters, sizes.families)
        space.commit_journal()
        segments = 0
        lines: list[bytes] = []
        for number in range(1, sizes.pack_votes + 1):
            clock.advance()
            vote = Vote(candidate=rng.choice(poll.candidates[0]), score=fixtures.pick_score(rng))
            space.append(Draft(body=vote), poll.get_voter(rng.randrange(poll.voters)))
            if number % segment_size == 0:
                (segment,) = space.commit_journal()
                assert segment.last - segment.first + 1 == segment_size
                rows = space.journal.read_entries("main", segment.first - 1, segment_size)
                lines += [line for _, _, line in rows]
                segments += 1
    assert len(lines) == sizes.pack_votes
    fixtures.run_git(directory, "gc", "--quiet", "--prune=now")
    loose = fixtures.run_git(directory, "count-objects").split(" ", 1)[0]
    assert loose == "0", "something was not packed"
    packed = sum(path.stat().st_size for path in (directory / ".git/objects/pack").iterdir())
    concatenated = b"\n".join(lines)
    return Row(
        label=(
            f"a vote in segments of {segment_size:,} ({segments:,} segments; a line has "
            f"{len(concatenated) / len(lines):.0f} bytes)"
        ),
        measured=Samples((packed / len(lines),), "bytes"),
        baseline=Samples((len(zlib.compress(concatenated, 9)) / len(lines),), "bytes"),
        baseline_label="zlib",
        goals=(Goal(limit=60, of="figure"),),
    )
