"""What a replay measures, as stored in its JSON file."""

from __future__ import annotations

import statistics
from collections import defaultdict
from collections.abc import Sequence
from typing import Literal

from msgspec import Struct

from bench.replay.history import DependencyMode

Outcome = Literal["unattended", "review", "held", "lost", "red_upstream", "behind_red"]
"""`lost` is a correct commit that failed or never started. `behind_red` is one that did so because
it needs a commit that fails its own tests upstream."""
SpoilKind = Literal["code removed", "tests deleted", "tests skipped", "tests gutted"]
FULL_RUNS = ("own", "old", "target")
"""The purposes under which the whole suite runs on a candidate's code."""


class SuiteRun(Struct, frozen=True, kw_only=True):
    """One line of the log in which waggle records its test runs."""

    purpose: str
    partial: bool
    duration_ms: float


class CommitResult(Struct, frozen=True, kw_only=True):
    """The outcome of one commit before any approval."""

    commit: str
    outcome: Outcome
    verdict: str
    reason: str
    starts: int


class QueueResult(Struct, frozen=True, kw_only=True):
    """One replay, from the task list to the landed branch."""

    dependencies: DependencyMode
    commits: list[CommitResult]
    rounds: int
    """How often `work` ran; 1 means that one `approve` and one `land` finished the job."""
    approved: int
    """Commits that needed an approval, in any round."""
    landed: int
    messages_kept: int
    signed: bool | None
    """Whether every landed commit has a valid signature; None if signing was off."""
    differing_files: list[str]
    runs: list[SuiteRun]
    runs_after_work: int
    """Test runs started by `approve` and `land`."""
    errors: list[str]
    duration_s: float

    def count(self, *outcomes: Outcome) -> int:
        """Count the commits that have one of `outcomes`."""
        return sum(commit.outcome in outcomes for commit in self.commits)

    @property
    def starts(self) -> int:
        """How often an agent was started."""
        return sum(commit.starts for commit in self.commits)

    @property
    def wasted_starts(self) -> int:
        """Starts beyond the one that a correct commit needs, and all starts of lost commits."""
        return sum(
            commit.starts if commit.outcome == "lost" else max(commit.starts - 1, 0)
            for commit in self.commits
            if commit.outcome not in {"red_upstream", "behind_red"}
        )

    @property
    def candidates(self) -> int:
        """Commits that were tested. Repeated attempts add test time but no candidate."""
        return sum(commit.starts > 0 for commit in self.commits)


class SpoiledResult(Struct, frozen=True, kw_only=True):
    """How waggle judged one spoiled variant of a commit."""

    commit: str
    kind: SpoilKind
    bug: str
    """Where the bug is and what it replaces; empty if the code was removed."""
    only_new_tests: bool
    """Whether only the commit's own tests catch the bug, and none that existed before it."""
    state: str
    verdict: str
    reason: str

    @property
    def is_accepted(self) -> bool:
        """Whether it would land without review."""
        return self.state == "done"


class ProjectResult(Struct, frozen=True, kw_only=True):
    """The content of one result file."""

    name: str
    range: str
    machine: list[str]
    queue: QueueResult | None = None
    spoiled: list[SpoiledResult] | None = None


def measure_suite_time(runs: Sequence[SuiteRun]) -> dict[str, float] | None:
    """Return the test time of each purpose, in units of the median full run of a candidate."""
    complete = [run.duration_ms for run in runs if run.purpose in FULL_RUNS and not run.partial]
    if not complete or not (unit_ms := statistics.median(complete)):
        return None
    durations: dict[str, float] = defaultdict(float)
    for run in runs:
        durations[run.purpose] += run.duration_ms / unit_ms
    return dict(durations)
