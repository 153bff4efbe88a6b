"""Decide what may land: build the commits, and check that they are accepted and tested.

No ref of the user's moves here; landing.py does that.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.text import format_truncated_list, sanitize_line, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.votes.skipped_tests import SkippedTests
from waggle.isolation.merge.tree_merge import MergeCache, MergeConflict, NewCommit, write_commits
from waggle.isolation.worktree import commits
from waggle.testrunner.verdicts.verdict import format_failing
from waggle.workqueue.integration.blame import explain_test_count_shortfall, list_unpassed_goals
from waggle.workqueue.integration.branch import build_candidate_commit
from waggle.workqueue.integration.landing_rules import LandingRules
from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.integration.model import BranchPrefix, QueueState
from waggle.workqueue.integration.work_settings import WorkSettings
from waggle.workqueue.landing.landing_holds import UNBLOCK_STEP
from waggle.workqueue.records.branch import TreeCheck
from waggle.workqueue.scheduling.snapshot import Snapshot

_FIND_CULPRIT_HINT = "`waggle work` finds the candidate at fault; `waggle reject ID` removes one."

RunTests = Callable[[WorkSettings, BranchPrefix], TreeCheck]
"""Tests the tip of some commits with the given settings, and logs the run."""


class LandingPlan(Struct, frozen=True, kw_only=True):
    """Tested commits on top of the target, ready to be pushed."""

    tip: str
    candidates: list[str]
    already_failing: tuple[str, ...]
    """Tests that fail on `tip` and are excused because the target failed them too."""
    skipped_tests: SkippedTests | None = None
    """The tests that were skipped when `tip` passed."""


def take_tested_snapshot(
    *,
    refresh: Callable[[], Snapshot],
    load_settings: Callable[[], WorkSettings],
    run_tests: RunTests,
    sync: Callable[[], object],
    may_be_behind: Callable[[str, str], bool],
) -> Snapshot:
    """Return a snapshot whose branch may land, testing it first if necessary.

    `refresh` takes a snapshot, which may add tests to the settings. Raise `failed` if the branch
    may not land, and `busy` if it changed while the tests ran. `may_be_behind` says whether
    the branch is still of use after the target has moved from one commit to another.
    """
    snapshot = refresh()
    _require_unblocked_branch(snapshot)
    settings = load_settings()
    if not snapshot.branch.commits or snapshot.is_cleared_to_land:
        return snapshot
    prefix = snapshot.get_prefix(len(snapshot.branch.commits))
    if not (settings.branch_tests or prefix.due_goals):
        return snapshot
    _require_tests_passed(run_tests(settings, prefix))
    # A passing run is not enough: the snapshot also compares the number of tests.
    sync()
    fresh = refresh()
    _require_unblocked_branch(fresh)
    if fresh.is_cleared_to_land:
        return fresh
    if fresh.target.commit != snapshot.target.commit:
        earlier = fresh.with_earlier_target(snapshot)
        if (
            earlier
            and earlier.is_cleared_to_land
            and may_be_behind(earlier.target.commit, fresh.target.commit)
        ):
            return earlier
        name = fresh.target.name
        raise WaggleError(
            "busy",
            f"nothing landed: {name} moved to {fresh.target.commit[:12]} while the tests ran",
            f"Run the command again. {explain_moving_target(name)}",
        )
    if fresh.tip != snapshot.tip:
        raise WaggleError(
            "busy",
            "nothing landed: the queue changed while the tests ran",
            "Run the command again to test the current branch.",
        )
    raise WaggleError(
        "failed",
        "nothing landed: the branch runs fewer tests than expected from the target and its "
        "candidates",
        _FIND_CULPRIT_HINT,
    )


def explain_moving_target(name: str) -> str:
    """Return what a landing waits for while others push to the target `name`."""
    return (
        f"Only a tested tree lands, so landing waits until {name} stays unchanged for two test "
        "runs: its own and that of the branch. `waggle land --as NAME` pushes a branch for a pull "
        "request without waiting for that."
    )


def plan_and_test_candidate_landing(
    space: LocalSpace,
    repository: Repository,
    snapshot: Snapshot,
    candidate: str,
    settings: WorkSettings,
    run_tests: RunTests,
) -> LandingPlan:
    """Merge `candidate` and its dependencies onto the target, and test that tree if necessary."""
    base = snapshot.target.commit
    candidates = [*_list_unlanded_dependencies(snapshot.for_review_branch(), candidate), candidate]
    _refuse_forge_candidates(snapshot.queue, candidates)
    tip = _merge_candidates_onto(snapshot.queue, repository, base, candidates)
    tree = commits.get_tree_id(repository, tip)
    goals = list_unpassed_goals(snapshot.queue, snapshot.branch, candidates, tree)
    if goals or (settings.branch_tests and not snapshot.queue.is_cleared_to_land(tree)):
        prefix = BranchPrefix(
            onto=base,
            tip=tip,
            candidates=tuple(snapshot.queue.candidates[item] for item in candidates),
            has_failed=tree in snapshot.queue.failing,
            due_goals=tuple(goal.question for goal in goals),
        )
        _require_tests_passed(run_tests(settings, prefix))
    queue = load_queue_state(space, settings.branch_tests)
    if shortfall := explain_test_count_shortfall(queue, snapshot.trees[0], tree, candidates):
        raise WaggleError(
            "failed",
            f"nothing was pushed: {shortfall} with {shorten_id(candidate)} on "
            f"{snapshot.target.name}",
            "A test may shadow another of the same name. Run `waggle work` to have an agent "
            "rebase it.",
        )
    return LandingPlan(
        tip=tip,
        candidates=candidates,
        already_failing=queue.excused.get(tree, ()),
        skipped_tests=queue.skipped_tests.get(tree),
    )


def merge_race_candidate(
    space: LocalSpace,
    repository: Repository,
    candidate: str,
    *,
    race_base: str | None,
    head: str,
    settings: WorkSettings,
    run_tests: RunTests,
) -> str:
    """Merge a race's `candidate` onto `head` and return the tip.

    The tip is tested if `head` has moved, or if there are slow tests, which a race does not run.
    """
    queue = load_queue_state(space, settings.branch_tests)
    tip = _merge_candidates_onto(queue, repository, head, [candidate])
    winner = queue.candidates[candidate]
    paths = MergeCache(repository).get_changed_paths(head, tip)
    reason = LandingRules(repository, queue, head).explain_required_review(winner, paths)
    if reason and not winner.approved:
        name = shorten_id(candidate)
        raise WaggleError(
            "failed",
            f"candidate {name} needs a review: {sanitize_line(reason, 300)}",
            f"Read `waggle diff {name}`, then run `waggle apply {name}`.",
        )
    if settings.slow_tests or (head != race_base and settings.tests):
        prefix = BranchPrefix(onto=head, tip=tip, candidates=(winner,))
        _require_tests_passed(run_tests(settings, prefix))
    return tip


def count_awaiting_review(snapshot: Snapshot, included: Sequence[str] = ()) -> int:
    """Count the open tasks with a candidate in review, apart from those of `included`."""
    queue = snapshot.queue
    tasks = {candidate.task for candidate in queue.candidates.values() if candidate.awaits_review}
    tasks -= {
        *snapshot.branch.candidate_by_task,
        *(queue.candidates[candidate].task for candidate in included),
    }
    return sum(task in snapshot.tasks and not queue.tasks[task].dropped for task in tasks)


def _require_tests_passed(check: TreeCheck) -> None:
    if check.exit:
        raise WaggleError(
            "failed",
            f"nothing landed: {format_failing(check.failing)} on the branch",
            _FIND_CULPRIT_HINT,
        )


def _require_unblocked_branch(snapshot: Snapshot) -> None:
    if snapshot.branch.blocked_reason:
        raise WaggleError(
            "failed",
            f"nothing landed: {snapshot.branch.blocked_reason}",
            UNBLOCK_STEP,
        )


def _refuse_forge_candidates(queue: QueueState, candidates: Sequence[str]) -> None:
    """Raise `not_allowed` if one of `candidates` may land only through its issue's pull request."""
    for candidate in filter(None, map(queue.candidates.get, candidates)):
        if queue.tasks[candidate.task].is_from_forge:
            task = shorten_id(candidate.task)
            raise WaggleError(
                "not_allowed",
                f"nothing was pushed: the branch would contain the change of task {task}, which "
                "comes from an issue and lands only through its own pull request",
                f"Merge that pull request first. `waggle show {task}` shows its state, and "
                "`waggle forge sync` opens it once the change is ready.",
            )


def _list_unlanded_dependencies(snapshot: Snapshot, candidate_id: str) -> list[str]:
    """Return the candidates that a candidate depends on and the target lacks, in branch order."""
    queue, branch = snapshot.queue, snapshot.branch
    required = set[str]()
    pending = [queue.candidates[candidate_id].task] if candidate_id in queue.candidates else []
    while pending:
        task = queue.tasks.get(pending.pop())
        for item in task.depends if task else ():
            if item not in required:
                required.add(item)
                pending.append(item)
    return [item for item in branch.candidates if queue.candidates[item].task in required]


def _merge_candidates_onto(
    queue: QueueState, repository: Repository, onto: str, candidates: Sequence[str]
) -> str:
    """Merge `candidates` onto a commit and return the new tip."""
    tree = MergeCache(repository).create_memory_tree(onto)
    new_commits: list[NewCommit] = []
    for candidate_id in candidates:
        candidate = queue.candidates.get(candidate_id)
        if candidate is None:
            raise WaggleError(
                "not_found",
                f"{shorten_id(candidate_id)} is not a commit, or comes from a device that you do "
                "not trust",
                "Inspect it with `waggle show`. To accept a device's candidates, run "
                "`waggle members trust`.",
            )
        if candidate.lacks_agent_review:
            name = shorten_id(candidate_id)
            raise WaggleError(
                "failed",
                f"nothing was changed: the reviewer has not seen {name}, or reached no decision",
                f"`waggle work` has only a task's leading candidate reviewed. Read `waggle diff "
                f"{name}`, run `waggle approve {name}`, and repeat this command.",
            )
        changes = tree.merge(candidate.base, candidate.commit)
        if isinstance(changes, MergeConflict):
            raise WaggleError(
                "failed",
                f"{shorten_id(candidate_id)} now conflicts with the target: "
                f"{format_truncated_list(changes.paths, 5)}",
                "Nothing was changed. Run `waggle work` to have an agent rebase it.",
            )
        if changes:
            new_commits.append(
                build_candidate_commit(queue.tasks[candidate.task], candidate, changes)
            )
    written = write_commits(repository, onto, new_commits)
    return written[-1].commit if written else onto
