"""Decide what may land: build the commits, and check that they are accepted and tested.

No ref of the user's moves here; landing.py does that.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.text import (
    end_sentence,
    format_truncated_list,
    quote_title,
    sanitize_line,
    shorten_id,
)
from waggle.core.log.space import LocalSpace
from waggle.core.votes.doubts import Doubt, describe_doubt
from waggle.core.votes.skipped_tests import SkippedTests
from waggle.core.votes.stored_reasons import describe_failing_tests, explain_reason
from waggle.isolation.merge.kept_insertions import find_kept_both
from waggle.isolation.merge.tree_merge import (
    MergeCache,
    MergeConflict,
    NewCommit,
    write_commits,
)
from waggle.isolation.worktree import commits
from waggle.workqueue.integration.blame import explain_test_count_shortfall, list_unpassed_goals
from waggle.workqueue.integration.branch import build_candidate_commit
from waggle.workqueue.integration.change_doubts import map_branch_doubts
from waggle.workqueue.integration.landing_rules import LandingRules
from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.integration.model import BranchPrefix, PendingMerge, QueueState
from waggle.workqueue.integration.work_settings import WorkSettings
from waggle.workqueue.landing.landing_holds import UNBLOCK_STEP
from waggle.workqueue.records.branch import TreeCheck
from waggle.workqueue.scheduling.snapshot import Snapshot

_FIND_CULPRIT_HINT = (
    "To find the change that is at fault, run `waggle work`. If you know which one it is, leave "
    "it out with `waggle reject ID`."
)
_KEEP_OR_CORRECT_HINT = (
    "The revert of a rejected change fails the tests by itself. Keep that change by approving it, "
    "or else revert or correct what needs it."
)

RunTests = Callable[[WorkSettings, BranchPrefix], TreeCheck]
"""Tests the tip of some commits with the given settings, and logs the run."""


class LandingPlan(Struct, frozen=True, kw_only=True):
    """Tested commits on top of the target, ready to be pushed."""

    tip: str
    candidates: list[str]
    kept_both: Mapping[str, tuple[str, ...]]
    """As in `Branch`."""
    doubts: Mapping[str, tuple[Doubt, ...]]
    """The doubts about each of `candidates` that has any."""
    unreviewed_merges: tuple[PendingMerge, ...] = ()
    already_failing: tuple[str, ...] = ()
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
    next_step = _KEEP_OR_CORRECT_HINT if snapshot.revert_failure else _FIND_CULPRIT_HINT
    _require_tests_passed(run_tests(settings, prefix), next_step)
    # A passing run is not enough: the snapshot also compares the number of tests.
    sync()
    fresh = refresh()
    _require_unblocked_branch(fresh)
    if fresh.is_cleared_to_land:
        _require_no_new_changes(snapshot, fresh)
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
            f"nothing landed, because {name} moved to {fresh.target.commit[:12]} while the tests "
            "ran. The changes have not been tested on top of that commit",
            f"Run the command again. {explain_moving_target(name)}",
        )
    if fresh.tip != snapshot.tip:
        raise WaggleError(
            "busy",
            "nothing landed, because the set of accepted changes changed while the tests ran",
            "To test and land the changes that are accepted now, run the command again.",
        )
    raise WaggleError(
        "failed",
        "nothing landed, because some tests no longer run when the changes are merged. Fewer "
        f"tests ran than {fresh.target.name} and the changes have between them",
        _FIND_CULPRIT_HINT,
    )


def _require_no_new_changes(before: Snapshot, after: Snapshot) -> None:
    """Raise `busy` if a worker has added changes, which the person who lands cannot have read."""
    known = set(before.branch.candidates)
    added = [item for item in after.branch.candidates if item not in known]
    if not added:
        return
    queue = after.queue
    titles = [quote_title(queue.tasks[queue.candidates[item].task].title) for item in added]
    raise WaggleError(
        "busy",
        "nothing landed, because more changes were accepted while the tests ran: "
        f"{format_truncated_list(titles, 3)}",
        "To see what would land now, run `waggle next`. To land it, run the command again.",
    )


def explain_moving_target(name: str) -> str:
    """Return what a landing waits for while others push to the target `name`."""
    return (
        f"waggle lands only what it has tested, so {name} must stay unchanged for two test runs: "
        "one without the changes and one with them. To avoid that wait, run `waggle land --as "
        "NAME`, which pushes the changes to a new branch for a pull request."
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
    plan = _merge_candidates_onto(snapshot.queue, repository, base, candidates)
    tip = plan.tip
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
            "nothing was pushed, because some tests no longer run when the change "
            f"{shorten_id(candidate)} is merged into {snapshot.target.name}: {shortfall}",
            "One test may be hiding another that has the same name. To have an agent rebase the "
            "change, run `waggle work`.",
        )
    return replace(
        plan,
        already_failing=queue.excused.get(tree, ()),
        skipped_tests=queue.skipped_tests.get(tree),
    )


def list_unreviewed_merges(space: LocalSpace, head: str, candidate: str) -> Sequence[PendingMerge]:
    """Return the merge of `candidate` onto `head`, if a reviewer has to see it before it lands."""
    queue = load_queue_state(space, ())
    return _merge_candidates_onto(queue, space.repository, head, [candidate]).unreviewed_merges


def merge_race_candidate(
    space: LocalSpace,
    repository: Repository,
    candidate: str,
    *,
    race_base: str | None,
    head: str,
    settings: WorkSettings,
    run_tests: RunTests,
) -> LandingPlan:
    """Merge a race's `candidate` onto `head`.

    The tip is tested if `head` has moved, or if there are slow tests, which a race does not run.
    """
    queue = load_queue_state(space, settings.branch_tests)
    plan = _merge_candidates_onto(queue, repository, head, [candidate])
    tip = plan.tip
    winner = queue.candidates[candidate]
    paths = MergeCache(repository).get_changed_paths(head, tip)
    reason = LandingRules(repository, queue, head).explain_required_review(winner, paths)
    if reason and not winner.approved:
        name = shorten_id(candidate)
        reason = explain_reason(reason)
        raise WaggleError(
            "failed",
            f"the change {name} needs your review before it can land. "
            f"{end_sentence(sanitize_line(reason, len(reason)))} Your branch was not changed",
            f"To read the change, run `waggle diff {name}`. If it is right, run `waggle apply "
            f"{name}` to copy it into your working tree.",
        )
    _require_no_doubts(candidate, plan.doubts.get(candidate, ()))
    if settings.slow_tests or (head != race_base and settings.tests):
        prefix = BranchPrefix(onto=head, tip=tip, candidates=(winner,))
        _require_tests_passed(run_tests(settings, prefix))
    return plan


def _require_no_doubts(candidate: str, doubts: Sequence[Doubt]) -> None:
    """Raise `failed` if there are `doubts` about the winner of a race."""
    if not doubts:
        return
    name, sentences = shorten_id(candidate), " ".join(map(describe_doubt, doubts))
    raise WaggleError(
        "failed",
        f"the change {name} does not land by itself. {sanitize_line(sentences, len(sentences))} "
        "Your branch was not changed",
        f"To read the change, run `waggle diff {name}`. If it is right, run `waggle apply {name}` "
        "to copy it into your working tree.",
    )


def count_awaiting_review(snapshot: Snapshot, included: Sequence[str] = ()) -> int:
    """Count the open tasks with a candidate in review, apart from those of `included`."""
    queue = snapshot.queue
    tasks = {candidate.task for candidate in queue.candidates.values() if candidate.awaits_review}
    tasks -= {
        *snapshot.branch.candidate_by_task,
        *(queue.candidates[candidate].task for candidate in included),
    }
    return sum(
        snapshot.tasks[task].state != "failed"
        for task in tasks
        if task in snapshot.tasks and not queue.tasks[task].dropped
    )


def _require_tests_passed(check: TreeCheck, next_step: str = _FIND_CULPRIT_HINT) -> None:
    if check.exit:
        raise WaggleError(
            "failed",
            "nothing landed, because the changes do not pass the tests when they are merged. "
            f"{describe_failing_tests(check.failing)} Your branch was not changed",
            next_step,
        )


def _require_unblocked_branch(snapshot: Snapshot) -> None:
    if snapshot.branch.blocked_reason:
        raise WaggleError(
            "failed",
            f"nothing landed. {end_sentence(snapshot.branch.blocked_reason)} No change can land "
            "until you resolve that",
            UNBLOCK_STEP,
        )


def _refuse_forge_candidates(queue: QueueState, candidates: Sequence[str]) -> None:
    """Raise `not_allowed` if one of `candidates` may land only through its issue's pull request."""
    for candidate in filter(None, map(queue.candidates.get, candidates)):
        if queue.tasks[candidate.task].is_from_forge:
            task = shorten_id(candidate.task)
            raise WaggleError(
                "not_allowed",
                "nothing was pushed, because the branch would contain the change for "
                f"{quote_title(queue.tasks[candidate.task].title)} (task {task}). That task comes "
                "from an issue, so its change lands only through its own pull request",
                f"Merge that pull request first. To see its state, run `waggle show {task}`. If "
                "it does not exist yet, `waggle forge sync` opens it once the change is ready.",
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
) -> LandingPlan:
    """Merge `candidates` onto a commit, without testing the result."""
    tree = MergeCache(repository).create_memory_tree(onto)
    new_commits: dict[str, NewCommit] = {}
    merges = {}
    for candidate_id in candidates:
        candidate = queue.candidates.get(candidate_id)
        if candidate is None:
            raise WaggleError(
                "not_found",
                f"nothing was changed, because the candidate {shorten_id(candidate_id)} cannot "
                "land. Either it is not a code change, or it comes from a device that you do not "
                "trust",
                f"To see which is the case, run `waggle show {shorten_id(candidate_id)}`. To "
                "accept the candidates of a device, trust it with `waggle members trust`.",
            )
        if candidate.lacks_agent_review:
            name = shorten_id(candidate_id)
            raise WaggleError(
                "failed",
                f"nothing was changed, because the candidate {name} has not passed review. The "
                "reviewer has not seen it, or reached no decision",
                "`waggle work` sends only the best candidate of each task to the reviewer. To "
                f"review this one yourself, run `waggle diff {name}`. If it is right, run `waggle "
                f"approve {name}`, and then repeat this command.",
            )
        changes = tree.merge(candidate.base, candidate.commit)
        if isinstance(changes, MergeConflict):
            raise WaggleError(
                "failed",
                f"nothing was changed, because the change {shorten_id(candidate_id)} now "
                "conflicts with the branch that it would land on, in "
                f"{format_truncated_list(changes.paths, 5)}",
                "To have an agent rebase the change, run `waggle work`.",
            )
        merges[candidate_id] = find_kept_both(changes)
        if changes:
            task = queue.tasks[candidate.task]
            new_commits[candidate_id] = build_candidate_commit(task, candidate, changes)
    written = write_commits(repository, onto, list(new_commits.values()))
    tip = written[-1].commit if written else onto
    merged = zip(new_commits.items(), written, strict=True)
    return LandingPlan(
        tip=tip,
        candidates=list(candidates),
        kept_both={candidate: merge.paths for candidate, merge in merges.items()},
        doubts=map_branch_doubts(queue, merges),
        unreviewed_merges=queue.list_unreviewed_merges(
            (candidate, item.commit, new.changes) for (candidate, new), item in merged
        ),
    )
