"""The summary of a queue, as every interface returns it."""

from __future__ import annotations

import msgspec

from waggle.agents.runs.paused_agents import ClientBackoff
from waggle.base.shared_types import OfferedAnswer
from waggle.base.utils.model import Model
from waggle.core.votes.briefings import Briefing
from waggle.core.votes.doubts import Doubt
from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.skipped_tests import SkippedTests
from waggle.core.votes.verdicts import Verdict
from waggle.workqueue.attention.unreviewed_changes import (
    UnreviewedChange,
)


class WaitingTask(Model, frozen=True, kw_only=True):
    """A task that is waiting for a person, for other tasks, or to land."""

    task: str
    """The id of the task."""
    title: str
    """The title of the task."""
    why: str
    """What it is waiting for."""
    result: str | None = None
    """The id of the task's candidate, if it has one."""
    holds_up: int = 0
    """The number of tasks that it blocks."""
    verdict: Verdict | None = None
    """The verdict on `result`."""
    waits_for: tuple[str, ...] = ()
    """The tasks that have to be done or approved first."""
    finding: RankingFinding = RankingFinding()
    """What the task's candidates show about each other."""
    briefing: Briefing = Briefing()
    """What the author and the reviewer wrote about `result`."""
    offered_answers: tuple[OfferedAnswer, ...] = ()
    """What its agents answered instead of changing files, if that is what it waits with."""
    is_approved: bool = False
    """Whether a person has approved `result`."""
    flags: tuple[str, ...] = ()
    """The warnings that `result` was published with, such as work that it lacks."""
    kept_both: tuple[str, ...] = ()
    """The files in which merging `result` kept both its lines and those of another change."""
    doubts: tuple[Doubt, ...] = ()
    """What keeps `result` from landing by itself."""


class DeniedAccess(Model, frozen=True, kw_only=True):
    """What the network allow-list has denied to the agents, reviewers and setups of workers."""

    hosts: tuple[str, ...]
    """The hosts that were denied, and that `.waggle.toml` does not allow yet."""
    settings: tuple[str, ...]
    """The lines of `.waggle.toml` that allow them, together with what it allows already."""


class QueueSummary(Model, frozen=True, kw_only=True):
    """A summary of the task queue."""

    seen: str
    """When the integration branch was last refreshed."""
    onto: str
    """The name of the target branch."""
    to_land: int
    """The number of commits to land: one per candidate, plus one if any are reverted."""
    tested: bool
    """Whether what would land passed its tests together."""
    stuck: str
    """Why the integration branch is blocked, or empty if it is not."""
    counts: dict[str, int]
    """The number of tasks in each state."""
    failed: list[WaitingTask]
    """The tasks that have failed."""
    for_you: list[WaitingTask]
    """Tasks whose candidates need `approve` or `reject`, the riskiest first."""
    resting: list[ClientBackoff]
    """The clients that are backing off, and start no runs."""
    cost_microusd: int | None
    """The cost of the last 24 hours, as far as it is known."""
    unpriced: int = 0
    """How many runs and queries that cost leaves out, because their own is not known."""
    results: list[WaitingTask] = msgspec.field(default_factory=list)
    """What would land, in order."""
    verdicts: dict[str, int] = msgspec.field(default_factory=dict)
    """What would land, counted by verdict."""
    already_failing: tuple[str, ...] = ()
    """Tests that fail on the branch and are excused because the target fails them too."""
    held: list[WaitingTask] = msgspec.field(default_factory=list)
    """Finished tasks that are held until those in `waits_for` are approved."""
    questions: list[WaitingTask] = msgspec.field(default_factory=list)
    """Tasks whose agents asked something, or have `offered_answers`; `why` is the question."""
    via_pull_requests: int = 0
    """How many of the commits in `to_land` reach the target only through pull requests."""
    race_counts: dict[str, int] = msgspec.field(default_factory=dict)
    """How many of the tasks in `counts` belong to races and not to the queue."""
    tested_here: bool = False
    """Whether what would land passed its tests on this device."""
    tested_by: tuple[str, ...] = ()
    """The other devices on which it passed."""
    needs_local_test: bool = False
    """Whether only invited workers have tested it, so that `land` tests it first."""
    flaky_tests: tuple[str, ...] = ()
    """The tests that verdicts or tests of the branch reported as flaky in the last week."""
    stopped: list[WaitingTask] = msgspec.field(default_factory=list)
    """Tasks that a person has stopped; `why` says how to continue them."""
    attempting: list[WaitingTask] = msgspec.field(default_factory=list)
    """Tasks with several attempts that are not decided yet; `why` says how many were made."""
    unjudged: tuple[str, ...] = ()
    """The ready tasks whose agent had finished when its worker stopped."""
    deferred_retries: tuple[str, ...] = ()
    """The ready tasks that have failed before, and wait for the earlier tasks."""
    tests_fail: bool = False
    """Whether what would land was tested, and tests fail that do not fail on the target."""
    unreviewed: tuple[UnreviewedChange, ...] = ()
    """The changes without an agent's review that would land, or landed in the last 24 hours."""
    landing_results: tuple[str, ...] = ()
    """The candidates that `waggle land` takes. It leaves out what needs a pull request."""
    stages: dict[str, int] = msgspec.field(default_factory=dict)
    """The queue's tasks without those of races, counted by the state that every view shows."""
    skipped_tests: SkippedTests | None = None
    """The tests that were skipped when the branch passed."""
    missing_ci_steps: Doubt | None = None
    """The steps of the project's CI that the tests leave out, and `[skipped]` does not name."""
    revert_failure: str = ""
    """Why nothing can land, if the tests fail after the revert of a rejected change."""
    denied: DeniedAccess | None = None
    """The hosts that were denied in the last 24 hours, if any."""


Morning = QueueSummary  # the released name
