"""Random fleet scenarios, and planted bugs that they must find and shrink.

A failing scenario is printed as a few steps. Replay them with `FLEET="device1 write 7, device1 sync
2" pytest tests/integration/fleet -k given`. Setting FLEET_LIVES runs that many scenarios, and also
shrinks those that expose the planted bugs.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.fleet.actions import ACTIONS, CRASHES, generate_scenario
from tests.support.fleet.backends import DiskBackend
from tests.support.fleet.fleet import parse_step
from tests.support.fleet.scenarios import ScenarioResult, run_scenario, shrink
from tests.support.soak import IS_SOAK

from waggle.base.utils.ids import compute_next_hash
from waggle.core.log.format.chain import Head, Link, Refusal
from waggle.core.log.format.entry import Entry
from waggle.core.log.format.segment import SegmentStatement, validate_segment
from waggle.core.log.storage import segments
from waggle.core.log.storage.commit import JournalCommitter
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.log.view.view import Tables, View
from waggle.core.sync.receive import _MirrorVerifier
from waggle.core.sync.sync_round import LocalTips, Push, SyncRound
from waggle.core.votes import candidates, outcome
from waggle.core.votes.candidates import NumberedCandidate
from waggle.core.votes.projection import RankingFold

STEPS = 60
SAMPLED_SCENARIOS = 12
"""Enough to take every kind of step and to find every planted bug."""
SCENARIOS = int(os.environ.get("FLEET_LIVES", 4000 if IS_SOAK else SAMPLED_SCENARIOS))
LONG = "FLEET_LIVES" in os.environ
SCENARIOS_PER_TEST = 100
"""The number of scenarios per test, so that tests can run in parallel."""
SHRUNK_STEPS_MAX = 10


def describe_failure(seed: int, result: ScenarioResult, directory: Path) -> str:
    """Return the shortest script that violates the same invariant as a failed scenario."""
    short = shrink(result, lambda steps: run_scenario(steps, directory))
    return f"seed {seed}, {STEPS} steps, of which these are left:\n{short.script()}"


@pytest.mark.parametrize("first", range(0, SCENARIOS, SCENARIOS_PER_TEST))
def test_replicas_agree_and_lose_nothing(first: int, tmpfs_path: Path) -> None:
    total: Counter[str] = Counter()
    for seed in range(first, min(first + SCENARIOS_PER_TEST, SCENARIOS)):
        result = run_scenario(generate_scenario(seed, STEPS), tmpfs_path)
        assert not result.law, describe_failure(seed, result, tmpfs_path)
        total.update(result.count)
    wanted = [*ACTIONS, *(f"crash: {phase}" for phase in CRASHES if LONG or IS_SOAK)]
    assert not [item for item in wanted if not total[item]], total


REGRESSIONS = {
    "what a clock ahead wrote, and then a damaged line": """
device1 write 540
device1 twin 1           # is copied as device3
device1 jump 1           # has a clock that is 3600000 ms off
device1 write 2029
device1 write 4262
device1 flip 3332        # has a disk that changes entry 3 of the journal""",
    "a clock that was ahead when a new replica began, and is right again": """
device0 jump 5459        # has a clock that is 8000000 ms off
device3 write 2234       # writes task.add
device0 write 6558       # writes task.remove
device3 flip 275         # has a disk that changes entry 2 of the journal
device3 sync 5825        # is told of the damage, and goes on as another replica""",
    "a clock that was ahead by more and by less": """
device0 jump 3090        # has a clock that is 3600000 ms off
device3 write 8738       # writes task.add
device3 jump 5238        # has a clock that is 8000000 ms off
device0 write 2691       # writes task.release
device3 jump 4252        # has a clock that is 3600000 ms off
device0 write 9413       # writes candidate.publish""",
    "an overwritten log of a device that has another name now": """
device0 write 4060
device0 sync 6860        # syncs with remote0 and remote1
device0 overwrite 594    # (somebody's commit takes the place of device0's log at remote0)
device0 jump 0           # has a clock that is -3600000 ms off
device0 write 4324""",
    "no room for the log of a device that has another name now": """
device0 write 8722       # writes task.add
device0 jump 3163        # has a clock that is 3600000 ms off
device3 write 1822       # writes candidate.publish
device3 occupy 3353      # (somebody's ref lies below device0's log at remote0)""",
}
"""Scenarios that once violated an invariant."""


@pytest.mark.parametrize("name", REGRESSIONS)
def test_past_failures_stay_fixed(name: str, tmpfs_path: Path) -> None:
    result = run_scenario(
        [parse_step(row) for row in REGRESSIONS[name].strip().split("\n")], tmpfs_path
    )
    assert not result.law, result.script()


if "FLEET" in os.environ:

    def test_given_steps(tmpfs_path: Path) -> None:
        result = run_scenario(
            [parse_step(row) for row in os.environ["FLEET"].split(",")], tmpfs_path
        )
        assert not result.law, result.script()


OCCUPIED = """
device0 write 1
device0 sync 0           # syncs with remote1
device0 occupy 0         # (somebody's ref lies below device0's log at remote1)
device0 sync 3           # syncs with remote0 and remote1
device1 write 8
device1 occupy 1         # (somebody's ref shuts all logs out of remote1)
device1 sync 14          # syncs with remote1 and remote0"""


@pytest.mark.parametrize("scenario", ["drawn", OCCUPIED], ids=["drawn", "occupied"])
def test_scenario_behaves_the_same_on_real_git(scenario: str, tmpfs_path: Path) -> None:
    drawn = scenario == "drawn"
    steps = (
        generate_scenario(5, STEPS)
        if drawn
        else [parse_step(row) for row in scenario.strip().split("\n")]
    )
    assert (
        run_scenario(steps, tmpfs_path).script()
        == run_scenario(steps, tmpfs_path, DiskBackend()).script()
    )


def test_scenario_depends_only_on_its_seed(tmpfs_path: Path) -> None:
    """Sets have a different order in another process."""
    program = (
        "import sys, pathlib; from tests.support.fleet.actions import generate_scenario\n"
        "from tests.support.fleet.scenarios import run_scenario\n"
        f"scenario = generate_scenario(9, {STEPS})\n"
        "print(run_scenario(scenario, pathlib.Path(sys.argv[1])).script())"
    )
    printed = {
        subprocess.run(
            [sys.executable, "-c", program, str(tmpfs_path)],
            env={**os.environ, "PYTHONHASHSEED": seed},
            cwd=Path(__file__).parents[3],
            capture_output=True,
            check=True,
        ).stdout
        for seed in ("1", "2")
    }
    assert len(printed) == 1


# --- planted bugs, each of which the same scenarios must find ------------------------------------


def keep_overwritten_log(patch: pytest.MonkeyPatch) -> None:
    """Leave someone else's commit in place of the device's own log."""
    patch.setattr(_MirrorVerifier, "_handle_unverified_copy", lambda *_: "kept")


def sign_unchecked(patch: pytest.MonkeyPatch) -> None:
    """Sign journal lines without checking that they are unchanged."""

    def unchecked(
        self: JournalCommitter, space: str, after: int
    ) -> tuple[list[tuple[int, bytes]], bool]:
        return [(seq, line) for seq, _, line in self.journal.read_entries(space, after, 256)], True

    patch.setattr(JournalCommitter, "_read_next_entries", unchecked)


def stop_at_a_filtered_clone(patch: pytest.MonkeyPatch) -> None:
    """Mistake a commit that a history filter rewrote for a segment from a copy of this device."""
    patch.setattr(JournalCommitter, "_is_own_segment", lambda *_: True)
    patch.setattr(_MirrorVerifier, "follow_local_filter", lambda *_: None)


def hide_the_future(patch: pytest.MonkeyPatch) -> None:
    """Keep entries from a clock that ran ahead hidden until their time comes."""
    patch.setattr(segments, "collect_future_entries", lambda *_: [])


def drop_interrupted_segment(patch: pytest.MonkeyPatch) -> None:
    """Treat a segment that a crash interrupted as complete."""
    plan = JournalCommitter._plan_segment  # noqa: SLF001 - a bug is planted inside

    def done(self: JournalCommitter, space: str) -> Any:
        begun = any(row[3] is None for row in self.journal.list_segments(space))
        return None if begun else plan(self, space)

    patch.setattr(JournalCommitter, "_plan_segment", done)


def adopt_any_hash(patch: pytest.MonkeyPatch) -> None:
    """Accept a segment whose lines do not match its stated running hash."""

    def lenient(head: Head, stated: SegmentStatement, lines: list[bytes]) -> list[Link] | Refusal:
        last = head.id
        for line in lines:
            last = compute_next_hash(last, line)
        return validate_segment(head, replace(stated, hash=last), lines)

    patch.setattr(segments, "validate_segment", lenient)


def fold_twice(patch: pytest.MonkeyPatch) -> None:
    """Count votes again when entries arrive in batches of three or more."""
    apply = RankingFold.apply

    def twice(self: RankingFold, tables: Tables, entries: Sequence[Entry]) -> None:
        apply(self, tables, entries)
        if len(entries) > 2:
            tables.db.execute("UPDATE tally SET n = n + 1, ups = ups + 1 WHERE n > 0")

    patch.setattr(RankingFold, "apply", twice)


def lose_a_gap(patch: pytest.MonkeyPatch) -> None:
    """Skip the first entry of a batch, but record the whole batch as folded."""
    fold = View.fold_entries

    def without_first(self: View, entries: Sequence[Entry]) -> None:
        fold(self, entries[1:] if len(entries) > 2 else entries)

    patch.setattr(View, "fold_entries", without_first)


def skip_a_sync(patch: pytest.MonkeyPatch) -> None:
    """Push nothing for logs that the remote already has, and report success."""
    lacking = SyncRound._compute_ref_updates  # noqa: SLF001 - a bug is planted inside

    def nothing_new(self: SyncRound, tips: LocalTips) -> Push:
        push = lacking(self, tips)
        return Push(
            {name: oid for name, oid in push.refs.items() if name not in self.remote_tips}, {}
        )

    patch.setattr(SyncRound, "_compute_ref_updates", nothing_new)


def break_ties_by_arrival(patch: pytest.MonkeyPatch) -> None:
    """Break ties by fold order instead of deterministically."""
    list_for_task = candidates.list_for_task

    def in_arrival_order(view: ViewSnapshot, task: str) -> list[NumberedCandidate]:
        return sorted(list_for_task(view, task), key=lambda row: row.number)

    patch.setattr(candidates, "list_for_task", in_arrival_order)
    patch.setattr(outcome, "sorted", lambda items, **_: list(items), raising=False)


PLANTED: Mapping[str, Callable[[pytest.MonkeyPatch], None]] = {
    "an overwritten log is left": keep_overwritten_log,
    "a damaged line is signed": sign_unchecked,
    "a filtered clone blocks every commit": stop_at_a_filtered_clone,
    "a clock ahead hides work": hide_the_future,
    "an interrupted segment is dropped": drop_interrupted_segment,
    "any running hash is adopted": adopt_any_hash,
    "a skipped sync": skip_a_sync,
    "a lost gap": lose_a_gap,
    "a double fold": fold_twice,
    "a wrong tie-break": break_ties_by_arrival,
}


@pytest.mark.parametrize("bug", PLANTED)
def test_planted_bug_is_found_and_shrunk(
    bug: str, tmpfs_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    PLANTED[bug](monkeypatch)
    for seed in range(SAMPLED_SCENARIOS):
        result = run_scenario(generate_scenario(seed, STEPS), tmpfs_path)
        if result.law and not LONG:
            return
        if result.law:
            short = shrink(result, lambda steps: run_scenario(steps, tmpfs_path))
            print(f"{bug}, seed {seed}:\n{short.script()}")  # noqa: T201 - for `pytest -rP`
            assert len(short.steps) <= SHRUNK_STEPS_MAX, short.script()
            assert run_scenario(short.steps, tmpfs_path).script() == short.script()
            return
    pytest.fail(f"{bug} went unnoticed in {SAMPLED_SCENARIOS} lives")
