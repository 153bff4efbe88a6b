"""What the merge queue offers for each branch, and what it can say about an open pull request."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from waggle.base.utils.text import format_count, sanitize_line
from waggle.core.votes.doubts import count_ci_steps
from waggle.core.votes.skipped_tests import append_skipped_count
from waggle.forge import pull_notices
from waggle.forge.model import STATUS_DESCRIPTION_CHARS_MAX, CheckState, CommitStatus
from waggle.forge.pull_commits import PullCommits
from waggle.forge.pull_model import STATUS_NAME, BranchChange, Lane, Notice, Offer
from waggle.workqueue.integration.merge_order import list_prerequisites
from waggle.workqueue.integration.model import QueuedCandidate
from waggle.workqueue.records.forge import TaskIssueLink
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.settings.ci_files import filter_ci_paths

OUTDATED_STATUS = CommitStatus(
    name=STATUS_NAME, state="pending", description="made for an earlier text of its task"
)
WAITING_STATUS = CommitStatus(
    name=STATUS_NAME, state="pending", description="not yet tested with the latest commits"
)
UNTESTED_BATCH_STATUS = CommitStatus(
    name=STATUS_NAME, state="pending", description="tested without the changes that others pushed"
)


def add_task_offer(lane: Lane, link: TaskIssueLink, snapshot: Snapshot, git: PullCommits) -> Lane:
    """Return `lane` with what the queue offers for the task of `link`."""
    task = snapshot.queue.tasks.get(link.task)
    lane = replace(lane, rejections=task.closed_pulls if task else 0)
    withdrawal = _explain_withdrawal(snapshot, link.task)
    if withdrawal or link.hold:
        return replace(lane, withdrawal=withdrawal)
    for candidate in _rank_candidates(snapshot, link.task):
        if candidate.lacks_agent_review or not _are_prerequisites_merged(snapshot, candidate):
            continue
        changed = git.count_merged_changes(candidate.id)
        if changed is None:
            continue
        if not changed:
            notice = pull_notices.describe_empty_change(candidate.id, snapshot.target.name)
            withdrawal = f"{snapshot.target.name} needs no change for it"
            return replace(lane, withdrawal=withdrawal, notice=notice)
        if ci_notice := _find_unapproved_ci_change(candidate, lane, git):
            return replace(lane, notice=ci_notice)
        change = BranchChange(link.task, candidate.id)
        return replace(lane, offer=Offer(changes=(change,), is_draft=candidate.awaits_review))
    return lane


def _explain_withdrawal(snapshot: Snapshot, task: str) -> str:
    branch = snapshot.review_branch
    queued, chosen = snapshot.queue.tasks.get(task), branch.candidate_by_task.get(task)
    if chosen in branch.landed:
        return f"its change is already in {snapshot.target.name}"
    if queued is None or queued.dropped:
        return "its task was dropped"
    return "its task was marked as done" if chosen == "" else ""


def _find_unapproved_ci_change(
    candidate: QueuedCandidate, lane: Lane, git: PullCommits
) -> Notice | None:
    """Explain the changes to CI files that nobody has approved, or pushed to the branch."""
    if candidate.approved and not (candidate.published_change and candidate.is_from_invited):
        return None
    paths = set(filter_ci_paths(git.list_changed_paths(candidate.id)))
    if paths and lane.open_pull and lane.remote_head:
        paths &= git.list_differing_paths(lane.remote_head.commit, candidate.commit)
    return pull_notices.describe_ci_change(candidate.task, candidate.id, paths) if paths else None


def _rank_candidates(snapshot: Snapshot, task: str) -> list[QueuedCandidate]:
    """Return the queue's candidate for `task`, then those that conflict with other changes there.

    One of the latter may still merge into the target, and people then choose between the changes.
    One that others have broken stays too, so that it can be revised.
    """
    branch, candidates = snapshot.review_branch, snapshot.queue.candidates
    excluded = sorted(
        (item for item in map(candidates.__getitem__, branch.excluded) if item.task == task),
        key=lambda item: (not item.is_eligible_for_branch, not item.chosen, item.at),
    )
    chosen = (
        [candidates[branch.candidate_by_task[task]]] if task in branch.candidate_by_task else []
    )
    usable = [
        item
        for item in excluded
        if item.published_change or not (item.breaks or item.merge_objection)
    ]
    return [*chosen, *usable]


def _are_prerequisites_merged(snapshot: Snapshot, candidate: QueuedCandidate) -> bool:
    branch = snapshot.review_branch
    unmerged = branch.candidates
    return all(
        task in branch.candidate_by_task and branch.candidate_by_task[task] not in unmerged
        for task in list_prerequisites(snapshot.queue, candidate)
    )


def add_batch_offer(lane: Lane, snapshot: Snapshot, git: PullCommits, *, has_tests: bool) -> Lane:
    """Return `lane` with the longest tested prefix of `waggle/next`."""
    branch, candidates = snapshot.branch, snapshot.queue.candidates
    if not branch.candidates:
        is_retrying = any(
            snapshot.tasks[record.task].state not in {"done", "failed"}
            and not snapshot.queue.tasks[record.task].dropped
            for record in lane.records
            if record.state == "open" and record.task in snapshot.tasks
        )
        return lane if is_retrying else replace(lane, withdrawal="waggle/next has nothing to land")
    length = _count_passing_commits(snapshot) if has_tests else len(branch.commits)
    tested = [item.candidate for item in branch.commits[:length] if item.candidate]
    for index, candidate in enumerate(tested):
        if notice := _find_unapproved_ci_change(candidates[candidate], lane, git):
            lane, tested = replace(lane, notice=notice), tested[:index]
            break
    current = lane.open_pull.head.changes if lane.open_pull else ()
    pushed = {change.candidate for change in current}
    if branch.blocked_reason or not tested or set(tested) < pushed <= set(branch.candidates):
        return lane  # the rest is being tested again, for example because the target moved
    has_revert = branch.commits[0].candidate is None
    offer = Offer(
        changes=tuple(BranchChange(candidates[item].task, item) for item in tested),
        reverted=branch.reverted if has_revert else (),
    )
    return replace(lane, offer=offer)


def _count_passing_commits(snapshot: Snapshot) -> int:
    """Return the length of the branch's longest prefix that has passed the tests."""
    return max(index for index, tree in enumerate(snapshot.trees) if tree in snapshot.queue.passing)


def _list_tested_candidates(snapshot: Snapshot) -> list[str]:
    """Return the candidates that have passed the tests together on the current target."""
    review = snapshot.for_review_branch()
    tested = review.branch.commits[: _count_passing_commits(review)]
    return [item.candidate for item in tested if item.candidate]


def build_status(
    candidates: Sequence[str],
    pull_by_candidate: Mapping[str, int],
    snapshot: Snapshot,
    git: PullCommits,
    *,
    has_tests: bool,
) -> CommitStatus | None:
    """Return the status for a pull request with `candidates`, or None if nothing is known yet.

    `pull_by_candidate` has the candidates of the other open pull requests.
    """
    if any(item.is_outdated for item in map(snapshot.queue.candidates.get, candidates) if item):
        return OUTDATED_STATUS
    on_branch = set(snapshot.review_branch.candidates)
    for candidate in candidates:
        if candidate not in on_branch:
            reason = _explain_exclusion(candidate, pull_by_candidate, snapshot, git)
            return _make_status("failure", reason) if reason else None
    tested = _list_tested_candidates(snapshot)
    if not has_tests or not set(candidates) <= set(tested):
        return None
    others = {pull_by_candidate[item] for item in tested if item in pull_by_candidate}
    if others:
        claim = f"tested together with {format_count(len(others), 'other pull request')}"
    elif unoffered := len(tested) - len(candidates):
        claim = f"tested together with {format_count(unoffered, 'queued change')}"
    else:
        claim = f"tested on top of {snapshot.target.name}"
    if snapshot.queue.missing_ci_steps:
        claim += f"; {count_ci_steps(snapshot.queue.missing_ci_steps)}"
    review = snapshot.for_review_branch()
    skipped = snapshot.queue.skipped_tests.get(review.trees[_count_passing_commits(review)])
    return _make_status("success", append_skipped_count(claim, skipped))


def _explain_exclusion(
    candidate: str, pull_by_candidate: Mapping[str, int], snapshot: Snapshot, git: PullCommits
) -> str:
    queued = snapshot.queue.candidates.get(candidate)
    if queued is None or candidate in snapshot.review_branch.landed:
        return ""
    if queued.rejected:
        return "its candidate was rejected in waggle"
    if queued.breaks:
        return "the tests fail with it in the merge queue"
    if queued.merge_objection:
        return "a reviewer objected to how it merges with another change"
    return _explain_conflict(candidate, pull_by_candidate, snapshot, git)


def _explain_conflict(
    candidate: str, pull_by_candidate: Mapping[str, int], snapshot: Snapshot, git: PullCommits
) -> str:
    if git.count_merged_changes(candidate) is None:
        return f"conflicts with {snapshot.target.name}"
    conflicting = sorted(
        {
            number
            for other, number in pull_by_candidate.items()
            if other in snapshot.queue.candidates
            and git.count_merged_changes(other) is not None
            and git.count_merged_changes(other, candidate) is None
        }
    )
    if not conflicting:
        return ""
    noun = "pull request" if len(conflicting) == 1 else "pull requests"
    return f"conflicts with {noun} {', '.join(map(str, conflicting))}"


def _make_status(state: CheckState, description: str) -> CommitStatus:
    text = sanitize_line(description, STATUS_DESCRIPTION_CHARS_MAX)
    return CommitStatus(name=STATUS_NAME, state=state, description=text)
