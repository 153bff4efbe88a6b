"""The commit that the next attempt at a task starts from. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from waggle.workqueue.integration.bisection import find_base_index
from waggle.workqueue.integration.merge_order import list_prerequisites
from waggle.workqueue.integration.model import BranchPrefix
from waggle.workqueue.scheduling.scheduler import ScheduledTask
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.start_order import get_task_sort_key


class StartPoint(Struct, frozen=True):
    """A commit of `waggle/next` or `waggle/review`."""

    commit: str
    held_for: tuple[str, ...] = ()
    """Tasks in review that must be approved before a candidate made on this commit lands."""
    untested: BranchPrefix | None = None
    """The accepted candidates that it consists of, unless they have passed the tests together."""
    broken_tests: frozenset[str] = frozenset()
    """The tests whose earlier version was seen to fail with one of its candidates."""


def is_any_task_blocked(snapshot: Snapshot, ready: Iterable[ScheduledTask]) -> bool:
    """Return whether one of the tasks `ready` cannot start until more of the branch is tested."""
    if not snapshot.review_branch.commits:
        return False
    checked = set()
    for scheduled in ready:
        task = snapshot.queue.tasks[scheduled.task]
        # Where the first attempt at a question starts depends only on its dependencies.
        if task.wants_answer and not scheduled.is_retry:
            if task.depends in checked:
                continue
            checked.add(task.depends)
        if find_start_point(snapshot, scheduled) is None:
            return True
    return False


def find_start_point(snapshot: Snapshot, scheduled: ScheduledTask) -> StartPoint | None:
    """Return where an agent can start on `scheduled`; None until more of the branch is tested.

    A task starts on `waggle/review` only if it needs something there, or if it is retried: it may
    have failed for lack of a predecessor that nobody declared.
    """
    queue_state, task = snapshot.queue, snapshot.queue.tasks[scheduled.task]
    if scheduled.is_revision:  # on the same base, its pull request changes only as requested
        revised = queue_state.candidates[scheduled.candidate or ""]
        return StartPoint(revised.base, revised.held_for)
    is_retry = scheduled.is_retry
    old = queue_state.candidates.get(scheduled.candidate_to_rebase or "")
    needed = list_prerequisites(queue_state, old) if old else task.depends
    accepted, rebase_depths = snapshot.branch, snapshot.review_branch.rebase_depths
    conflicts_in_review = rebase_depths.get(task.id, 0) > len(accepted.commits)
    if (
        is_retry
        or conflicts_in_review
        or any(other not in accepted.candidate_by_task for other in needed)
    ):
        view = snapshot.for_review_branch()
    else:  # only the review branch knows where a candidate in review conflicts
        view = replace(snapshot, branch=replace(accepted, rebase_depths=rebase_depths))
    index = find_base_index(
        view.trees, view.branch, queue_state, replace(task, depends=tuple(needed))
    )
    if index is None:
        return None
    needs_test = view.trees[index] not in queue_state.passing and not task.wants_answer
    untested = view.get_prefix(index) if needs_test else None
    merged = [queue_state.candidates.get(commit.candidate or "") for commit in view.branch.commits]
    verdicts = (item.verdict for item in merged[:index] if item and item.verdict)
    broken = frozenset(test for verdict in verdicts for test in verdict.broken_tests)
    if not is_retry:
        return StartPoint(view.tips[index], old.held_for if old else (), untested, broken)
    later_tasks = (queue_state.tasks[candidate.task] for candidate in merged[index:] if candidate)
    if any(get_task_sort_key(other) < get_task_sort_key(task) for other in later_tasks):
        return None
    held_for = (
        candidate.task for candidate in merged[:index] if candidate and candidate.awaits_review
    )
    return StartPoint(view.tips[index], tuple(held_for), untested, broken)
