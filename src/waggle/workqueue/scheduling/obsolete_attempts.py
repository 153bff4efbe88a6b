"""Whether a running attempt has become pointless. Pure."""

from __future__ import annotations

from collections.abc import Collection

from waggle.workqueue.integration.model import AttemptPlan
from waggle.workqueue.scheduling.scheduler import get_dependency_candidates
from waggle.workqueue.scheduling.snapshot import Snapshot


def explain_obsolete_attempt(
    snapshot: Snapshot, plan: AttemptPlan, authors: Collection[str], replica: str
) -> str:
    """Return why the agents `authors` on the device `replica` should stop, or "" to go on."""
    scheduled = snapshot.tasks[plan.task]
    if scheduled.state == "dropped":
        return "the task was dropped or removed"
    if plan.revises:
        revised = snapshot.queue.candidates.get(plan.revises)
        is_closed = revised is None or revised.rejected or revised.id in snapshot.branch.landed
        return "its pull request was merged or closed" if is_closed else ""
    candidate = snapshot.queue.candidates.get(scheduled.candidate or "")
    # A blamed candidate may be back only to be retested, so its rebase continues.
    is_finished = candidate is not None and (candidate.id != plan.rebases or candidate.approved)
    if is_finished and candidate and candidate.author not in authors:
        is_local = candidate.author.startswith(f"{replica}/")
        return f"the task was finished {'by another agent' if is_local else 'on another device'}"
    task = snapshot.queue.tasks[plan.task]
    if get_dependency_candidates(snapshot.review_branch, task) != {*plan.based_on}:
        return "a change that it was based on is no longer on the branch"
    return ""
