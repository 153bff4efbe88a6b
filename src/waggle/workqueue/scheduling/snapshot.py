"""A snapshot of the queue: the log's state, the target, and the branches built from them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from waggle.log.entry import Agent
from waggle.merge.tree_merge import MergeCache
from waggle.space import Draft, LocalSpace
from waggle.state.branch import LANDED_MAX, ResultLanded, list_landed_candidates
from waggle.view.trust import get_trusted_replicas
from waggle.workqueue.integration import refs, target
from waggle.workqueue.integration.blame import fail_trees_with_too_few_tests, mark_blamed_candidates
from waggle.workqueue.integration.branch import Branch, parse_landed_candidates
from waggle.workqueue.integration.invited_review import build_checked_branches
from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.integration.model import BranchPrefix, QueueState
from waggle.workqueue.integration.target import Target
from waggle.workqueue.scheduling import status_cache
from waggle.workqueue.scheduling.rivals import hold_disputed_candidates
from waggle.workqueue.scheduling.scheduler import ScheduledTask, compute_task_states
from waggle.worktree import commits

_RECORDING_AGENT = Agent(name="waggle-branch")
"""The author of the entries that record which candidates reached the target."""


class Snapshot(Struct, frozen=True, kw_only=True):
    """One device's view of the log, the target and the integration branch at one moment."""

    queue: QueueState
    target: Target
    branch: Branch
    tasks: Mapping[str, ScheduledTask]
    """The state of each task."""
    tips: tuple[str, ...]
    """The target's commit, followed by the integration branch's commits."""
    trees: tuple[str, ...]
    """The tree of each commit in `tips`."""
    review_branch: Branch
    """`waggle/review`: the same commits, then the candidates in review and what needs them."""
    review_tips: tuple[str, ...]
    review_trees: tuple[str, ...]
    already_failing: tuple[str, ...] = ()
    """Tests that fail on the tip of `waggle/next` and are excused because the target fails them."""
    local: Snapshot | None = None
    """The branch without the tasks from a forge, if `waggle/next` contains any."""

    def for_landing(self) -> Snapshot:
        """Return this snapshot with only what may land without a pull request."""
        return self.local or self

    def for_review_branch(self) -> Snapshot:
        """Return this snapshot with `waggle/review` in place of `waggle/next`."""
        return replace(
            self, branch=self.review_branch, tips=self.review_tips, trees=self.review_trees
        )

    @property
    def tip(self) -> str:
        """The integration branch's last commit."""
        return self.tips[-1]

    @property
    def has_passing_tip(self) -> bool:
        """Whether the tip of the branch has passed the tests."""
        return self.trees[-1] in self.queue.passing

    @property
    def is_cleared_to_land(self) -> bool:
        """Whether the tip of the branch may land from this device without another test run."""
        return self.queue.is_cleared_to_land(self.trees[-1])

    def get_prefix(self, length: int) -> BranchPrefix:
        """Return the first `length` commits of the branch."""
        placed = [commit.candidate for commit in self.branch.commits[:length]]
        return BranchPrefix(
            onto=self.target.commit,
            tip=self.tips[length],
            candidates=tuple(self.queue.candidates[item] for item in placed if item),
            revert=self.tips[1] if None in placed else None,
            has_failed=self.trees[length] in self.queue.failing,
        )


def take_snapshot(
    space: LocalSpace,
    merge_cache: MergeCache,
    onto: str,
    tests: Sequence[str],
    environ: Mapping[str, str],
    *,
    is_read_only: bool = False,
) -> Snapshot:
    """Read the log, fetch the target, and rebuild `waggle/next` from the accepted candidates.

    With `is_read_only`, the log, the queue's refs and the status cache stay as they are.
    """
    repository = space.repository
    target_branch = target.fetch_target_branch(repository, onto, environ)
    if not is_read_only:
        _record_squashed_landings(space, merge_cache, target_branch)
    queue_state = load_queue_state(space, tests)
    recorded = target.filter_still_landed(
        repository, target_branch.commit, _list_recorded_landings(space, queue_state, target_branch)
    )
    on_target = target.list_landed_candidates(
        repository, target_branch.commit, queue_state, recorded
    )
    # Neither an edit nor a push to a pull request has an effect on what has landed.
    landed = {
        item: replace(queued, outdated_text="", base=base, commit=commit, published_change=None)
        for item in on_target
        if (queued := queue_state.candidates.get(item))
        and (queued.is_outdated or queued.published_change)
        for base, commit in [queued.published_change or (queued.base, queued.commit)]
    }
    queue_state = replace(queue_state, candidates={**queue_state.candidates, **landed})
    if any(candidate.blame for candidate in queue_state.candidates.values()):
        queue_state = mark_blamed_candidates(
            queue_state, refs.find_latest_non_queue_commit(repository, target_branch.commit)
        )
    queue_state = hold_disputed_candidates(space, queue_state, on_target)
    snapshot = _build_snapshot(space, merge_cache, queue_state, target_branch, on_target)
    from_forge = {task.id for task in queue_state.tasks.values() if task.is_from_forge}
    if any(queue_state.candidates[item].task in from_forge for item in snapshot.branch.candidates):
        from_forge &= {candidate.task for candidate in queue_state.candidates.values()}
        tasks = {
            task.id: replace(task, dropped=True) if task.id in from_forge else task
            for task in queue_state.tasks.values()
        }
        local = _build_snapshot(
            space, merge_cache, replace(queue_state, tasks=tasks), target_branch, on_target
        )
        snapshot = replace(snapshot, local=local)
    if not is_read_only:
        refs.update_queue_refs(repository, snapshot.tip, snapshot.review_tips[-1])
        _save_status_cache(space, snapshot)
    return snapshot


def _build_snapshot(
    space: LocalSpace,
    merge_cache: MergeCache,
    queue_state: QueueState,
    target_branch: Target,
    on_target: Sequence[str],
) -> Snapshot:
    """Build both branches on the target, which contains the candidates `on_target`."""
    repository = space.repository
    queue_state, accepted, with_review = build_checked_branches(
        repository, merge_cache, queue_state, target_branch.commit, on_target
    )
    written = merge_cache.write_chain(
        repository, target_branch.commit, [item.new_commit for item in with_review.commits]
    )
    target_tree = commits.get_tree_id(repository, target_branch.commit)
    tips = (target_branch.commit, *(item.commit for item in written))
    trees = (target_tree, *(item.tree for item in written))
    next_index = len(accepted.commits)
    # Failures on the target itself are not blamed on any candidate.
    queue_state = replace(
        queue_state,
        passing=queue_state.passing | {target_tree},
        failing=queue_state.failing - {target_tree},
    )
    queue_state = fail_trees_with_too_few_tests(queue_state, with_review, trees)
    return Snapshot(
        queue=queue_state,
        target=target_branch,
        branch=accepted,
        tasks=compute_task_states(queue_state, accepted, space.runtime.now_ms(), with_review),
        tips=tips[: next_index + 1],
        trees=trees[: next_index + 1],
        review_branch=with_review,
        review_tips=tips,
        review_trees=trees,
        already_failing=queue_state.excused.get(trees[next_index], ()),
    )


def _list_recorded_landings(
    space: LocalSpace, queue_state: QueueState, current_target: Target
) -> list[tuple[str, str]]:
    """Return the candidates that were squashed or merged on the forge, each with its commit."""
    merged = sorted(
        (item for item in queue_state.candidates.values() if item.merged_as is not None),
        key=lambda item: (max(item.approved_at, item.merged_at), item.at),
    )
    return [
        *list_landed_candidates(space.view.db, get_trusted_replicas(space.view.db, space.replica)),
        *((item.id, item.merged_as or current_target.commit) for item in merged),
    ]


def _record_squashed_landings(
    space: LocalSpace, merge_cache: MergeCache, current_target: Target
) -> None:
    """Record the candidates that reached the target without their trailers, as in a squash merge.

    Prefixes of the branch are checked as a whole, because a single candidate may no longer be
    recognizable after later ones changed the same lines.
    """
    previous = status_cache.load_status(space.store_dir)
    if (
        previous is None
        or previous.onto != current_target.name
        or previous.base == current_target.commit
    ):
        return
    tips = previous.tips[len(previous.tips) - len(previous.results) :]  # the first may be a revert
    for length in range(len(tips), 0, -1):
        if not space.objects.is_object_readable(tips[length - 1]):
            return
        if (
            merge_cache.create_memory_tree(current_target.commit).merge(
                previous.base, tips[length - 1]
            )
            == ()
        ):
            git = commits.open_common_git(space.repository)
            in_history = parse_landed_candidates(
                [git.run_text("log", "--format=%B", f"{previous.base}..{current_target.commit}")]
            )
            unrecorded = [item for item in previous.results[:length] if item not in in_history]
            if unrecorded:
                body = ResultLanded(
                    candidates=tuple(unrecorded[:LANDED_MAX]), commit=current_target.commit
                )
                space.append(Draft(body=body), _RECORDING_AGENT)
            return


def _save_status_cache(space: LocalSpace, snapshot: Snapshot) -> None:
    branch = snapshot.branch
    status = status_cache.CachedStatus(
        at_ms=space.runtime.now_ms(),
        onto=snapshot.target.name,
        base=snapshot.target.commit,
        tips=snapshot.tips[1:],
        tested=snapshot.has_passing_tip,
        results=branch.candidates,
        landed=len(branch.landed),
        unfit=snapshot.review_branch.excluded,
        stuck=branch.blocked_reason,
        already_failing=snapshot.already_failing,
        tested_on=snapshot.queue.passed_on.get(snapshot.trees[-1], ()),
        needs_local_test=snapshot.trees[-1] in snapshot.queue.unconfirmed,
        flaky_tests=snapshot.queue.flaky_tests,
        tasks={
            task: status_cache.CachedTask(
                state=scheduled.state,
                why=scheduled.reason,
                result=scheduled.candidate,
                waits_for=scheduled.waits_for,
            )
            for task, scheduled in snapshot.tasks.items()
        },
    )
    status_cache.save_status(space.store_dir, status)
