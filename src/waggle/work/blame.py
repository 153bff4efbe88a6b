"""Which branch failures still count against a candidate, and which trees run too few tests.

Both are pure functions of the log and the branch, so all devices agree on them.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from waggle.base.clock import millis
from waggle.work.branch import Branch
from waggle.work.model import TaskResult, Work


def resolve_blame(work: Work, external_commit: str) -> Work:
    """Return `work` with `breaks` set on each candidate whose recorded failure still applies.

    A failure belongs to the tree that it was seen on. It stops counting when the operator approves
    the candidate, when a candidate that may have been in that tree is rejected, or when the target
    gets a commit from outside the queue; `external_commit` is the latest such commit. The branch is
    then tested with the candidate again.
    """
    rejected = [result for result in work.results.values() if result.rejected]

    def still_breaks(result: TaskResult) -> bool:
        blame = result.blame
        if blame is None or result.approved_after_blame or blame.onto != external_commit:
            return False
        return not any(
            other.at < blame.at and other.rejected_at > millis(blame.at) for other in rejected
        )

    results = {
        candidate: replace(result, breaks=True) if still_breaks(result) else result
        for candidate, result in work.results.items()
    }
    return replace(work, results=results)


def apply_test_count_guard(work: Work, branch: Branch, trees: Sequence[str]) -> Work:
    """Return `work` with the trees of `branch` marked as failing that run too few tests.

    Each tree must run at least the target's tests plus those that its candidates added. Otherwise
    two candidates could shadow each other's tests, for example by using the same name. `trees` are
    the target's tree and the tree after each commit.
    """
    reference, expected_change = trees[0], 0
    shortfalls: dict[str, str] = {}
    for placed, tree in zip(branch.placed, trees[1:], strict=True):
        candidates = [placed.result] if placed.result else branch.taken_back
        changes = [_get_count_change(work.results[candidate]) for candidate in candidates]
        # Reverting a candidate without a verdict may remove tests that nobody has counted.
        is_uncounted = not placed.result and not all(
            work.results[one].verdict for one in candidates
        )
        if None in changes or is_uncounted or reference not in work.test_counts:
            reference, expected_change = tree, 0  # count on from the next tree that was tested
            continue
        expected_change += sum(filter(None, changes)) * (1 if placed.result else -1)
        if shortfall := _describe_shortfall(work, reference, tree, expected_change):
            shortfalls[tree] = shortfall
    return replace(
        work,
        passing=work.passing - shortfalls.keys(),
        failing=work.failing | shortfalls.keys(),
        shortfalls=shortfalls,
    )


def find_shortfall(work: Work, target_tree: str, tree: str, candidates: Sequence[str]) -> str:
    """Describe how `tree`, the target plus `candidates`, runs too few tests; "" if it does not."""
    changes = [_get_count_change(work.results[candidate]) for candidate in candidates]
    if None in changes:
        return ""
    return _describe_shortfall(work, target_tree, tree, sum(filter(None, changes)))


def _describe_shortfall(work: Work, target_tree: str, tree: str, expected_change: int) -> str:
    # Devices may skip different tests, so only counts of the same device are compared.
    target_counts = work.test_counts.get(target_tree, {}) if tree != target_tree else {}
    for replica, count in sorted(work.test_counts.get(tree, {}).items()):
        if replica in target_counts and count < target_counts[replica] + expected_change:
            return f"only {count} of {target_counts[replica] + expected_change} tests run"
    return ""


def _get_count_change(result: TaskResult) -> int | None:
    """Return how many tests a candidate promises to add; None if it promises nothing."""
    return None if result.approved_after_blame else result.promised_tests
