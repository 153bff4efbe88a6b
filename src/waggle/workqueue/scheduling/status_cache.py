"""The stored result of the last snapshot, so that `status` need not rebuild the branches.

It may be behind. Whatever shows a state therefore reads it through current_status.py. It describes
this clone only, so no ranking and no chosen answer may depend on it.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec import Struct

from waggle.base.utils import local_files
from waggle.base.utils.text import sanitize_line, shorten_id
from waggle.core.log.journal.wakeup import is_lock_held
from waggle.core.state.fields import WORKER_NAME_PREFIX
from waggle.core.task_actions import TaskNotice
from waggle.core.votes.doubts import Doubt
from waggle.core.votes.skipped_tests import SkippedTests
from waggle.workqueue.integration.target_files import get_target_dir, list_further_targets
from waggle.workqueue.scheduling.snapshot_basis import SnapshotBasis


class CachedTask(Struct, frozen=True, kw_only=True, gc=False, omit_defaults=True):
    """The state of a task in the last snapshot."""

    state: str
    why: str = ""
    result: str | None = None
    waits_for: tuple[str, ...] = ()
    notice: str = ""
    """What a person must do before it can start or land."""
    notice_parts: TaskNotice | None = None
    """What `notice` was rendered from. Older workers store only the text."""
    progress: str = ""
    """How many of its independent attempts have ended, if it asks for several."""
    is_from_decision: bool = False
    """Whether a chosen or held answer determined its state, which a later entry can change."""
    is_settled: bool = False
    """Whether the next refresh may copy this instead of loading it; see working_set.py."""
    landed: int = 0
    """How many of its candidates the target contains."""
    ready_ms: int = 0
    """The time before which the queue does not start it."""
    is_deferred_retry: bool = False
    """Whether it also waits for the earlier tasks; see start_order.py."""
    is_for_effect: bool = False
    """Whether agents leave it to an effect."""
    unknown: str = ""
    """Why `state` may differ from that on other devices, such as files that have not arrived."""
    is_approved: bool = False
    """Whether a person has approved `result`."""
    kept_both: tuple[str, ...] = ()
    """The files in which merging `result` kept two insertions at one place."""
    doubts: tuple[Doubt, ...] = ()
    """What keeps `result` from landing by itself."""


class CachedStatus(Struct, frozen=True, kw_only=True):
    """The state of the integration branch in the last snapshot."""

    at_ms: int
    onto: str
    base: str
    """The target's commit."""
    tips: tuple[str, ...]
    """The branch's commits on top of the target."""
    tested: bool
    tests_fail: bool = False
    results: tuple[str, ...] = ()
    """What would land, in order."""
    landed: int = 0
    excluded: Mapping[str, str] = msgspec.field(default={}, name="unfit")  # older workers read it
    stuck: str = ""
    already_failing: tuple[str, ...] = ()
    """Tests that fail on the branch and are excused because the target fails them too."""
    skipped_tests: SkippedTests | None = None
    """The tests that were skipped when the tip passed."""
    missing_ci_steps: Doubt | None = None
    """The steps of the project's CI that the tests leave out, and `[skipped]` does not name."""
    tested_on: tuple[str, ...] = ()
    """The devices on which the tip passed."""
    needs_local_test: bool = False
    """Whether all of them are invited workers."""
    flaky_tests: tuple[str, ...] = ()
    tasks: Mapping[str, CachedTask] = {}
    searched: tuple[str, ...] | None = None
    """The candidates that no commit up to `base` introduces. None from earlier versions."""
    is_stale: bool = False
    """Whether fetching the target had failed."""
    ref: str = ""
    """The local ref that held `base`."""
    cursor: tuple[int, int] = (0, 0)
    """The last batch of entries that the snapshot is known to include."""
    premises: str = ""
    """A hash of what else the settled tasks depend on."""
    basis: SnapshotBasis | None = None
    """What else it was built from. None from earlier versions."""
    awaits_fetch: bool = False
    """Whether it withholds tasks only because the target was not fetched after they landed."""
    other_targets: tuple[str, ...] = ()
    """The other branches that tasks have yet to land on."""
    local_results: tuple[str, ...] | None = None
    """What lands without a pull request, if `results` has tasks from a forge."""
    reverting: tuple[str, ...] = ()
    """The landed candidates that the next landing reverts."""
    revert_failure: str = ""
    """Why nothing can land, if the tests fail after that revert."""

    @property
    def landing_results(self) -> tuple[str, ...]:
        """The candidates that `waggle land` takes."""
        return self.results if self.local_results is None else self.local_results


def select_races_outside_queue(
    races: Iterable[str], states: Mapping[str, str], tasks_to_land: Collection[str]
) -> list[str]:
    """Return the tasks among `races` that the queue has nothing to do with.

    A race claims its task, which then looks like a running one. The task enters the queue only if
    that claim ends while it is open, or if one of its candidates is approved.
    """
    outside = {"running", "done", "dropped"}
    return sorted(
        task for task in races if states.get(task) in outside and task not in tasks_to_land
    )


def save_status(store_dir: str, status: CachedStatus, selector: str = "") -> None:
    """Store `status` until the next refresh of the target with this `selector`."""
    local_files.QUEUE_STATUS.save(get_target_dir(store_dir, selector), status)
    with suppress(OSError):  # usually there is none
        os.remove(local_files.QUEUE_STATUS.get_path(_get_reader_dir(store_dir, selector)))


def save_reader_status(store_dir: str, status: CachedStatus, selector: str) -> None:
    """Store the `status` that a reader has derived, for the next reader."""
    local_files.QUEUE_STATUS.save(_get_reader_dir(store_dir, selector), status)


def load_reader_status(store_dir: str, selector: str) -> CachedStatus | None:
    """Return what a reader has derived since the last snapshot of a target, if anything."""
    return local_files.QUEUE_STATUS.load(_get_reader_dir(store_dir, selector), CachedStatus)


def _get_reader_dir(store_dir: str, selector: str) -> str:
    # It is apart from the target's files, which show that a command has worked on that target.
    # A reader has neither moved the branches nor recorded a landing, so no worker continues here.
    return get_target_dir(local_files.READER_STATUSES.get_path(store_dir), selector)


def load_status(store_dir: str, selector: str = "") -> CachedStatus | None:
    """Return the cached status of a target, by default the primary one; None if there is none."""
    return local_files.QUEUE_STATUS.load(get_target_dir(store_dir, selector), CachedStatus)


def list_statuses(store_dir: str) -> list[CachedStatus]:
    """Return the cached statuses of all targets, newest first."""
    statuses = (load_status(store_dir, name) for name in ("", *list_further_targets(store_dir)))
    return sorted(filter(None, statuses), key=lambda status: -status.at_ms)


def find_status(store_dir: str, onto: str) -> CachedStatus | None:
    """Return the latest cached status of the branch `onto`, or of the primary one if ""."""
    if not onto:
        return load_status(store_dir)
    return next((status for status in list_statuses(store_dir) if status.onto == onto), None)


def is_worker_running(store_dir: str) -> bool:
    """Return whether `waggle work` is running in this clone, which holds its name's lock."""
    locks = Path(store_dir).glob(local_files.LOCKS.pattern.format(f"{WORKER_NAME_PREFIX}*"))
    return any(is_lock_held(store_dir, lock.stem) for lock in locks)


def read_change_token(store_dir: str, selector: str = "") -> int:
    """Return a number that changes whenever a snapshot is stored."""
    path = local_files.QUEUE_STATUS.get_path(get_target_dir(store_dir, selector))
    try:
        return os.stat(path).st_mtime_ns
    except FileNotFoundError:
        return 0


def describe_other_candidate_on_branch(
    statuses: Iterable[CachedStatus], task: str, leader: str
) -> str:
    """Return a note if this clone's branch has another candidate of `task` than `leader`, or "".

    Only git can tell that a candidate conflicts, so a ranking does not know that another stands in.
    """
    status = next((item for item in statuses if task in item.tasks), None)
    if status is None:
        return ""
    merged = status.tasks[task].result
    if merged is None or merged == leader or merged not in status.results:
        return ""
    name = shorten_id(leader)
    note = (
        f"In this clone, the merge queue for {sanitize_line(status.onto)} has candidate "
        f"{shorten_id(merged)} instead of {name}, so {shorten_id(merged)} is the one that would "
        "land."
    )
    if reason := status.excluded.get(leader):
        note += f" waggle could not use {name}. {sanitize_line(reason, len(reason))}"
    return note
