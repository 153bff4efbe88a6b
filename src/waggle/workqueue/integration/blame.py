"""Which branch failures still count against a candidate, and what else makes a tree fail.

All are pure functions of the log and the branch, so all devices agree on them.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from msgspec.structs import replace

from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import shorten_id, truncate_text
from waggle.core.votes.verdicts import NAMES_MAX
from waggle.workqueue.integration.branch import Branch
from waggle.workqueue.integration.model import GoalClaims, QueuedCandidate, QueueState

GOAL_FAILURE_CHARS_MAX = 140
"""A blame shows the whole reason in the place of one test's name."""


def mark_blamed_candidates(queue_state: QueueState, external_commit: str) -> QueueState:
    """Return `queue_state` with `breaks` set on each candidate whose failure still applies.

    A failure belongs to the tree that it was seen on. It expires when the operator approves the
    candidate, when a candidate that may have been in that tree is rejected, or when the target gets
    a commit from outside the queue; `external_commit` is the latest such commit. The branch is then
    tested with the candidate again.
    """
    rejected = [queued for queued in queue_state.candidates.values() if queued.rejected]

    def still_breaks(queued: QueuedCandidate) -> bool:
        blame = queued.blame
        if blame is None or queued.is_approved_after_blame:
            return False
        if blame.onto not in {None, external_commit}:
            return False
        return not any(
            other.at < blame.at and other.rejected_at > timestamp_to_millis(blame.at)
            for other in rejected
        )

    candidates = {
        candidate: replace(queued, breaks=True) if still_breaks(queued) else queued
        for candidate, queued in queue_state.candidates.items()
    }
    return replace(queue_state, candidates=candidates)


def list_unreviewed_skips(
    skipped: Collection[str], candidates: Collection[QueuedCandidate]
) -> list[str]:
    """Return the newly `skipped` tests that the review of none of `candidates` covers."""
    return sorted(
        name for name in skipped if not any(_covers_skip(queued, name) for queued in candidates)
    )


def _covers_skip(queued: QueuedCandidate, name: str) -> bool:
    """Return whether `queued` lands only after a review that is shown the test `name`."""
    verdict = queued.verdict
    if verdict is None or queued.is_approved_after_blame:
        return queued.approved
    if not (queued.approved or verdict.approved_by or verdict.kind == "needs_review"):
        return False
    # Imported lazily, because it loads every ecosystem, and `status` may rebuild the queue.
    from waggle.testrunner.ecosystems.inspection.runners import has_reported_tests_in_file

    return (
        name in verdict.changed_expectations
        or len(verdict.changed_expectations) == NAMES_MAX  # it could not list them all
        or any(has_reported_tests_in_file(path, name) for path in verdict.edited_tests)
    )


def judge_branch_trees(queue_state: QueueState, branch: Branch, trees: Sequence[str]) -> QueueState:
    """Return `queue_state` with the test results as they count for the `trees` of `branch`."""
    target = {trees[0]}  # its failures are not blamed on any candidate
    queue_state = replace(
        queue_state, passing=queue_state.passing | target, failing=queue_state.failing - target
    )
    queue_state = fail_trees_with_too_few_tests(queue_state, branch, trees)
    return _apply_goal_tests(queue_state, branch, trees)


def _apply_goal_tests(queue_state: QueueState, branch: Branch, trees: Sequence[str]) -> QueueState:
    """Return `queue_state` in which only the `trees` pass that also pass the tests of met goals."""
    if not any(goal.is_met for goal in queue_state.goals):
        return queue_state
    placed = [commit.candidate for commit in branch.commits]
    failures: dict[str, str] = {}
    due: dict[str, tuple[str, ...]] = {}
    for length, tree in enumerate(trees[1:], 1):
        goals = list_unpassed_goals(queue_state, branch, placed[:length], tree)
        if failed := next((goal for goal in goals if tree in goal.failures), None):
            failures[tree] = describe_goal_failure(failed.question, failed.failures[tree])
        elif goals:
            due[tree] = tuple(goal.question for goal in goals)
    return replace(
        queue_state,
        passing=queue_state.passing - failures.keys() - due.keys(),
        failing=queue_state.failing | failures.keys(),
        shortfalls={**failures, **queue_state.shortfalls},
        due_goals=due,
    )


def list_unpassed_goals(
    queue_state: QueueState, branch: Branch, included: Collection[str | None], tree: str
) -> list[GoalClaims]:
    """Return the met goals whose tests `tree`, which has the `included` candidates, has to pass.

    Those are the goals of which it has every change that is still waiting on `branch`.
    """
    unpassed = []
    for goal in queue_state.goals:
        if not goal.is_met or goal.failures.get(tree) == "":
            continue
        placed = (commit.candidate for commit in branch.commits if commit.candidate)
        tasks = goal.tasks | goal.borrowed
        changes = [item for item in placed if queue_state.candidates[item].task in tasks]
        if changes and all(item in included for item in changes):
            unpassed.append(goal)
    return unpassed


def describe_goal_failure(question: str, failure: str) -> str:
    """Return why a tree fails that only the test of the goal with `question` objects to.

    A blame stores this clause, and the prompt of the agent that rebases the candidate quotes it.
    """
    reason = truncate_text(failure, GOAL_FAILURE_CHARS_MAX)
    return f"the test of the met goal {shorten_id(question)} fails ({reason})"


def fail_trees_with_too_few_tests(
    queue_state: QueueState, branch: Branch, trees: Sequence[str]
) -> QueueState:
    """Return `queue_state` with the trees of `branch` that run too few tests marked as failing.

    Each tree must run at least the target's tests plus those that its candidates added. Otherwise
    two candidates could shadow each other's tests, for example by using the same name. `trees` are
    the target's tree and the tree after each commit.
    """
    reference, expected_change = trees[0], 0
    shortfalls: dict[str, str] = {}
    for placed, tree in zip(branch.commits, trees[1:], strict=True):
        candidates = [placed.candidate] if placed.candidate else branch.reverted
        changes = [
            _get_promised_test_count_change(queue_state.candidates[candidate])
            for candidate in candidates
        ]
        # Reverting a candidate without a verdict may remove tests that nobody has counted.
        is_uncounted = not placed.candidate and not all(
            queue_state.candidates[candidate].verdict for candidate in candidates
        )
        if None in changes or is_uncounted or reference not in queue_state.test_counts:
            reference, expected_change = tree, 0  # restart the count at the next tested tree
            continue
        expected_change += sum(filter(None, changes)) * (1 if placed.candidate else -1)
        if shortfall := _describe_shortfall(queue_state, reference, tree, expected_change):
            shortfalls[tree] = shortfall
    return replace(
        queue_state,
        passing=queue_state.passing - shortfalls.keys(),
        failing=queue_state.failing | shortfalls.keys(),
        shortfalls=shortfalls,
    )


def explain_test_count_shortfall(
    queue_state: QueueState, target_tree: str, tree: str, candidates: Sequence[str]
) -> str:
    """Describe how `tree`, the target plus `candidates`, runs too few tests; "" if it does not."""
    changes = [
        _get_promised_test_count_change(queue_state.candidates[candidate])
        for candidate in candidates
    ]
    if None in changes:
        return ""
    return _describe_shortfall(queue_state, target_tree, tree, sum(filter(None, changes)))


def _describe_shortfall(
    queue_state: QueueState, target_tree: str, tree: str, expected_change: int
) -> str:
    # Devices may skip different tests, so only counts of the same device are compared.
    target_counts = queue_state.test_counts.get(target_tree, {}) if tree != target_tree else {}
    for replica, count in sorted(queue_state.test_counts.get(tree, {}).items()):
        if replica in target_counts and count < target_counts[replica] + expected_change:
            return f"only {count} of {target_counts[replica] + expected_change} tests run"
    return ""


def _get_promised_test_count_change(queued: QueuedCandidate) -> int | None:
    """Return how many tests a candidate promises to add; None if it promises nothing."""
    return None if queued.is_approved_after_blame else queued.promised_tests
