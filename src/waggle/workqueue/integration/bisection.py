"""Which tree of the branch to test next, and which one agents may start from. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from msgspec import Struct

from waggle.workqueue.integration.branch import Branch
from waggle.workqueue.integration.model import QueuedTask, QueueState


class TreeToTest(Struct, frozen=True):
    """The index of the branch's tree to test next. 0 is the target's tree."""

    index: int


class Culprit(Struct, frozen=True):
    """The index of the first commit at which the branch's tests fail. 1 is the first commit."""

    index: int


def find_next_bisect_step(
    trees: Sequence[str],
    queue_state: QueueState,
    busy: Collection[str] = (),
    suspects: Collection[int] = (),
) -> TreeToTest | Culprit | None:
    """Return the next tree to test or the culprit, or None if the tip passes.

    `trees` are the target's tree and the tree after each commit. `busy` are the trees that other
    devices are testing, so the most informative other tree is chosen. A failing prefix is bisected
    before the tip is tested, because candidates arrive faster than tests run and the tip would
    always be new. The trees at the indexes `suspects` are tried first.
    """
    last = len(trees) - 1
    low = max((n for n in range(last + 1) if trees[n] in queue_state.passing), default=-1)
    if low == last:
        return None
    high = min(
        (n for n in range(low + 1, last + 1) if trees[n] in queue_state.failing), default=None
    )
    for suspect in suspects:
        index = suspect - 1 if suspect == high else suspect
        if 0 <= low < index < (high or last) and trees[index] not in busy:
            return TreeToTest(index)
    if high is None:
        return TreeToTest(last)
    if low < 0:
        return TreeToTest(0) if high else Culprit(0)
    if high - low == 1:
        return Culprit(high)
    anchors = [low, high, *(n for n in range(low + 1, high) if trees[n] in busy)]
    return TreeToTest(
        max(range(low + 1, high), key=lambda n: min(abs(n - anchor) for anchor in anchors))
    )


def confirm_step(
    step: TreeToTest | Culprit, trees: Sequence[str], failed_locally: Mapping[str, bool]
) -> TreeToTest | Culprit | None:
    """Return `step`, or the test that this device must run first, or None if there is no step.

    `failed_locally` has this device's results by tree. A blame relies only on those.
    """
    if isinstance(step, TreeToTest):
        was_tested_since_snapshot = trees[step.index] in failed_locally
        return None if was_tested_since_snapshot else step
    for index in (step.index - 1, step.index):
        if index and trees[index] not in failed_locally:
            return TreeToTest(index)
    if failed_locally[trees[step.index]] and not failed_locally.get(trees[step.index - 1]):
        return step
    return None  # the local results do not confirm it, so other devices must decide


def list_suspects(branch: Branch, queue_state: QueueState) -> list[int]:
    """Return the prefixes that repeat a failed one, with a rival in place of the blamed candidate.

    A rival with the same base usually clashes in the same way.
    """
    merged = {
        index: queue_state.candidates[commit.candidate]
        for index, commit in enumerate(branch.commits, 1)
        if commit.candidate and commit.candidate in queue_state.candidates
    }
    positions = {(item.task, item.base): index for index, item in merged.items()}
    suspects = []
    for blamed in queue_state.candidates.values():
        if blamed.breaks and (stand_in := positions.get((blamed.task, blamed.base))):
            older = [index for index, item in merged.items() if item.at < blamed.at]
            suspects.append(max([stand_in, *older]))
    return sorted(suspects, reverse=True)


def find_base_index(
    trees: Sequence[str], branch: Branch, queue_state: QueueState, task: QueuedTask | None
) -> int | None:
    """Return the length of the longest usable prefix that contains the task's dependencies.

    Return None if more of the branch must be tested first. The prefix never contains a change that
    is being reverted. If an earlier candidate of the task conflicted, it includes the conflicting
    commit, because the next candidate would otherwise conflict too.
    """
    required = {
        branch.candidate_by_task[item]
        for item in (task.depends if task else ())
        if branch.candidate_by_task.get(item)
    }
    lowest = max(1 if branch.reverted else 0, branch.rebase_depths.get(task.id, 0) if task else 0)
    candidates = [item.candidate for item in branch.commits]
    required &= {*candidates}  # the others are already in the target
    index = _measure_usable_prefix(trees, branch, queue_state)
    if index < lowest or not required <= {*candidates[:index]}:
        return None
    return index


def _measure_usable_prefix(trees: Sequence[str], branch: Branch, queue_state: QueueState) -> int:
    """Return the length of the longest prefix that has passed, or that nothing puts in doubt.

    In doubt are a revert, which has no verdict, a formerly blamed candidate, and a stand-in.
    """
    passed = max((n for n, tree in enumerate(trees) if tree in queue_state.passing), default=0)
    if not queue_state.failing.isdisjoint(trees[passed + 1 :]):
        return passed  # any of the later commits may be the culprit
    suspects = list_suspects(branch, queue_state)
    for index, commit in enumerate(branch.commits[passed:], passed):
        candidate = queue_state.candidates.get(commit.candidate or "")
        if candidate is None or candidate.blame or index + 1 in suspects:
            return index
    return len(branch.commits)
