"""The commit that the next attempt at a task starts from. Pure."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from waggle.work.merge_order import list_prerequisites
from waggle.work.picture import Picture
from waggle.work.schedule import ScheduledTask, ground, rank_task


class StartPoint(Struct, frozen=True):
    """A tested commit of `waggle/next` or `waggle/review`."""

    commit: str
    held_for: tuple[str, ...] = ()
    """Tasks in review that must be approved before a candidate made on this commit lands."""


def find_start_point(picture: Picture, scheduled: ScheduledTask) -> StartPoint | None:
    """Return where an agent can start on `scheduled`; None until more of the branch is tested.

    A task starts on `waggle/review` only if it needs something there, or if it is retried: it may
    have failed for lack of a predecessor that nobody declared.
    """
    work, task = picture.work, picture.work.tasks[scheduled.task]
    is_retry = scheduled.is_retry
    old = work.results.get(scheduled.refit or "")
    needed = list_prerequisites(work, old) if old else task.depends
    accepted, beside = picture.branch, picture.review_branch.beside
    conflicts_in_review = beside.get(task.id, 0) > len(accepted.placed)
    if is_retry or conflicts_in_review or any(other not in accepted.taken for other in needed):
        view = picture.with_review()
    else:  # only the review branch knows where a candidate in review conflicts
        view = replace(picture, branch=replace(accepted, beside=beside))
    index = ground(view.trees, view.branch, work, replace(task, depends=tuple(needed)))
    if index is None:
        return None
    if not is_retry:
        return StartPoint(view.tips[index], old.held_for if old else ())
    placed = [work.results.get(commit.result or "") for commit in view.branch.placed]
    later_tasks = (work.tasks[result.task] for result in placed[index:] if result)
    if any(rank_task(other) < rank_task(task) for other in later_tasks):
        return None
    held_for = (result.task for result in placed[:index] if result and result.awaits_review)
    return StartPoint(view.tips[index], tuple(held_for))
