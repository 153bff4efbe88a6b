"""The commit that the next attempt at a task starts from. Pure."""

from __future__ import annotations

from msgspec import Struct

from waggle.work.model import WorkTask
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
    view = picture.with_review() if is_retry or _needs_review_branch(picture, task) else picture
    index = ground(view.trees, view.branch, work, task)
    if index is None:
        return None
    if not is_retry:
        return StartPoint(view.tips[index])
    placed = [work.results.get(commit.result or "") for commit in view.branch.placed]
    later_tasks = (work.tasks[result.task] for result in placed[index:] if result)
    if any(rank_task(other) < rank_task(task) for other in later_tasks):
        return None
    held_for = (result.task for result in placed[:index] if result and result.awaits_review)
    return StartPoint(view.tips[index], tuple(held_for))


def _needs_review_branch(picture: Picture, task: WorkTask) -> bool:
    accepted = picture.branch
    conflicts_there = picture.review_branch.beside.get(task.id, 0) > len(accepted.placed)
    return conflicts_there or any(needed not in accepted.taken for needed in task.depends)
