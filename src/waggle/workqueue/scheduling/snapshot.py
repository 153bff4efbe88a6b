"""A snapshot of the queue: the log's state, the target, and the branches built from them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from sys import intern

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.actions import Reason, UserAction, format_reason
from waggle.base.errors import InvalidError
from waggle.base.git.locate import Repository
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import join_sentences, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.task_lists import add_all_dependents
from waggle.core.task_actions import TaskNotice
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.doubts import Doubt
from waggle.core.votes.skipped_tests import SkippedTests
from waggle.core.votes.stored_reasons import describe_failing_tests
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.isolation.worktree import commits
from waggle.workqueue.integration import refs
from waggle.workqueue.integration.blame import (
    judge_branch_trees,
    list_unpassed_goals,
    mark_blamed_candidates,
)
from waggle.workqueue.integration.branch import Branch
from waggle.workqueue.integration.change_doubts import list_change_doubts, map_branch_doubts
from waggle.workqueue.integration.landing_rules import build_checked_branches
from waggle.workqueue.integration.loader import add_test_results
from waggle.workqueue.integration.model import BranchPrefix, LandingDoubt, PendingMerge, QueueState
from waggle.workqueue.integration.target import Target
from waggle.workqueue.integration.task_targets import map_tasks_to_landings
from waggle.workqueue.integration.work_settings import WorkSettings, load_settings
from waggle.workqueue.scheduling import status_cache
from waggle.workqueue.scheduling.question_cache import DerivedQueue, QuestionCache
from waggle.workqueue.scheduling.rivals import hold_disputed_candidates
from waggle.workqueue.scheduling.scheduler import ScheduledTask, compute_task_states
from waggle.workqueue.scheduling.snapshot_basis import SnapshotBasis, read_basis
from waggle.workqueue.scheduling.start_order import describe_deferred_retry, find_deferred_retries
from waggle.workqueue.scheduling.status_cache import CachedStatus, CachedTask
from waggle.workqueue.scheduling.target_queue import (
    FetchedTarget,
    RemoteCheck,
    TargetQueue,
    TargetQueueLoader,
)
from waggle.workqueue.scheduling.working_set import (
    WorkingSet,
    find_settled_tasks,
    iter_recently_attempted_tasks,
)
from waggle.workqueue.settings.ci_outcome import CiStepOutcome, find_missing_steps
from waggle.workqueue.settings.policy import read_policy

STATUS_LIFE_MS_MAX = 24 * 3600 * 1000
"""A status is rebuilt after this long, because reports of flaky tests expire."""


class Snapshot(Struct, frozen=True, kw_only=True):
    """One device's view of the log, the target and the integration branch at one moment."""

    queue: QueueState
    target: Target
    branch: Branch
    tasks: Mapping[str, ScheduledTask]
    """The state of each task that is not meant for another target."""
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
    unattended: Snapshot | None = None
    """That branch without the candidates that only a person lands, if there are any."""
    left_to_person: Mapping[str, tuple[Doubt, ...]] = {}
    """The candidates that `unattended` lacks because of doubts about them, with those doubts."""
    held_merges: tuple[PendingMerge, ...] = ()
    """The first unreviewed merges that were met while leaving those candidates out."""
    settled: Mapping[str, str] = {}
    """The state of each finished task that was not loaded, and that all other fields lack."""
    waiting_questions: Mapping[str, AnswerDecision] = {}
    """The decisions on questions that need no new stored state. Only a worker lists any."""
    remote_checks: frozenset[RemoteCheck] = frozenset()
    """What in it holds only if the target was fetched after that had reached the log."""
    basis: SnapshotBasis | None = None
    """What it was built from, unless it is read-only."""

    def list_states(self) -> dict[str, str]:
        """Return the state of every task of this target, including the settled ones."""
        return {**self.settled, **{task: item.state for task, item in self.tasks.items()}}

    def for_landing(self) -> Snapshot:
        """Return this snapshot with only what may land without a pull request."""
        return self.local or self

    def for_unattended_landing(self) -> Snapshot:
        """Return this snapshot with only what a worker may land by itself."""
        return self.unattended or self.for_landing()

    @property
    def change_doubts(self) -> dict[str, tuple[Doubt, ...]]:
        """The doubts about each candidate on the branch that has any."""
        return map_branch_doubts(self.queue, self.branch.merges)

    def list_change_doubts(self, candidate: str | None) -> tuple[Doubt, ...]:
        """Return the doubts about `candidate`, wherever it is; none if it has landed."""
        queued = self.queue.candidates.get(candidate or "")
        if queued is None or queued.id in self.branch.landed:
            return ()
        if queued.id in self.left_to_person:
            return self.left_to_person[queued.id]
        return list_change_doubts(self.queue, queued, self.review_branch.merges.get(queued.id))

    def list_unreviewed_merges(self) -> tuple[PendingMerge, ...]:
        """Return the merges on the branch that kept two insertions, and that lack a review."""
        return self.queue.list_unreviewed_merges(
            (item.candidate, tip, item.new_commit.changes)
            for item, tip in zip(self.branch.commits, self.tips[1:], strict=True)
        )

    def list_merges_to_review(self, *, needs_pass: bool) -> tuple[PendingMerge, ...]:
        """Return the next batch of merges for a reviewer. All of them are on one branch.

        If a batch `needs_pass`, it waits for the tests, which may still take changes out of it.
        """
        for view in (self.for_review_branch(), self):
            if needs_pass and not view.has_passing_tip:
                continue
            return view.list_unreviewed_merges() or self.held_merges
        return ()

    def list_landing_doubts(self) -> dict[str, LandingDoubt]:
        """Return the tasks on the branch whose change may have landed before, with the reason."""
        candidates = self.queue.candidates
        merged = {candidates[item].task: item for item in self.branch.candidates}
        doubts = {}
        for item, doubt in self.queue.in_doubt.items():
            task = candidates[item].task
            # A started landing also holds back a rebased version of its candidate.
            if task in merged and (merged[task] == item or doubt.started_at):
                doubts[task] = doubt
        return doubts

    def list_tasks_awaiting_reviewer(self) -> list[str]:
        """Return the tasks that wait for the comparison of their candidates, or for a review."""
        return list(dict.fromkeys((*self.review_branch.due_reviews, *self.queue.uncompared)))

    def list_notices(self) -> dict[str, TaskNotice]:
        """Return why tasks wait for a person, other than for an approval or an answer, by task."""
        tasks = self.queue.tasks.values()
        notices = {task.id: task.notice for task in tasks if task.notice and not task.dropped}
        for task in self.list_tasks_awaiting_reviewer():
            scheduled = self.tasks[task]
            if scheduled.state == "waiting" and not scheduled.waits_for:
                other_hold = TaskNotice(Reason(scheduled.reason))
                notices.setdefault(task, scheduled.owed_review or other_hold)
        for task, doubt in self.list_landing_doubts().items():
            notices[task] = self._explain_doubt(doubt)
        return notices

    def _explain_doubt(self, doubt: LandingDoubt) -> TaskNotice:
        cause = join_sentences(
            "No worker will land this change automatically, because it may have been on "
            f"{self.target.name} before.",
            doubt.reason,
        )
        land = UserAction(
            label="Land", command="land", outcome="land the change if you still want it"
        )
        if self.target.selector:
            land = replace(land, options=(("onto", self.target.selector),))
        return TaskNotice(
            Reason(cause, (land,)),
            since_ms=timestamp_to_millis(doubt.started_at),
            landing_device=doubt.started_on,
        )

    def for_review_branch(self) -> Snapshot:
        """Return this snapshot with `waggle/review` in place of `waggle/next`."""
        return replace(
            self, branch=self.review_branch, tips=self.review_tips, trees=self.review_trees
        )

    def with_earlier_target(self, earlier: Snapshot) -> Snapshot | None:
        """Return the branches of `earlier` with today's results; None if their changes differ."""
        if (
            earlier.branch.candidates != self.branch.candidates
            or earlier.review_branch.candidates != self.review_branch.candidates
            or earlier.branch.reverted != self.branch.reverted
        ):
            return None
        queue = judge_branch_trees(self.queue, earlier.review_branch, earlier.review_trees)
        return replace(
            earlier, queue=queue, already_failing=queue.excused.get(earlier.trees[-1], ())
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
    def revert_failure(self) -> str:
        """What to say if the tip fails the tests, and so does the revert that starts the branch."""
        commits, failing = self.branch.commits, self.queue.failing
        if not commits or commits[0].candidate is not None:
            return ""
        if self.trees[1] not in failing or self.trees[-1] not in failing:
            return ""
        names = self.queue.failed_tests.get(self.trees[1], ())
        return join_sentences(
            "The tests fail after the revert of a rejected change, and no worker will repair that.",
            describe_failing_tests(names) if names else "",
            f"Something on {self.target.name} may still need that change. Keep the change by "
            f"approving it, or else revert or correct on {self.target.name} what needs it.",
        )

    @property
    def skipped_tests(self) -> SkippedTests | None:
        """The tests that were skipped when the tip of the branch passed."""
        return self.queue.skipped_tests.get(self.trees[-1])

    @property
    def is_cleared_to_land(self) -> bool:
        """Whether the tip of the branch may land from this device without another test run."""
        return self.queue.is_cleared_to_land(self.trees[-1])

    def get_prefix(self, length: int) -> BranchPrefix:
        """Return the first `length` commits of the branch."""
        placed = [commit.candidate for commit in self.branch.commits[:length]]
        goals = list_unpassed_goals(self.queue, self.branch, placed, self.trees[length])
        return BranchPrefix(
            onto=self.target.commit,
            tip=self.tips[length],
            candidates=tuple(self.queue.candidates[item] for item in placed if item),
            revert=self.tips[1] if None in placed else None,
            has_failed=self.trees[length] in self.queue.failing,
            due_goals=tuple(goal.question for goal in goals),
        )


def take_snapshot(  # noqa: PLR0913 - the options are keywords
    space: LocalSpace,
    merge_cache: MergeCache,
    onto: str,
    tests: Sequence[str],
    environ: Mapping[str, str],
    *,
    is_read_only: bool = False,
    is_complete: bool = True,
    including: Collection[str] = (),
    fetched: FetchedTarget | None = None,
    questions: QuestionCache | None = None,
    ci_steps: Sequence[CiStepOutcome] | None = None,
) -> Snapshot:
    """Read the log, fetch the target, and rebuild `waggle/next` from the accepted candidates.

    With `is_read_only`, the log, the queue's refs and the status cache stay as they are. Unless
    it `is_complete`, the snapshot has only the working set of tasks, and those of `including`.
    A target that is already `fetched` is not fetched again. A caller that takes one snapshot of
    the working set after another passes the same `questions` each time.
    """
    basis = None if is_read_only else read_basis(space)
    working_set = WorkingSet(space, onto, is_complete=is_complete, questions=questions)
    working_set.include_tasks(including)
    loader = TargetQueueLoader(
        space, merge_cache, environ, is_read_only, working_set.previous, fetched, ci_steps=ci_steps
    )
    snapshot, loaded = derive_snapshot(loader, working_set, onto, tests)
    if basis is not None:
        selector = snapshot.target.selector
        refs.update_queue_refs(space.repository, selector, snapshot.tip, snapshot.review_tips[-1])
        status = build_status(space, snapshot, loaded, working_set, basis)
        status_cache.save_status(space.store_dir, status, selector)
        snapshot = replace(snapshot, basis=status.basis)
        if questions is not None:
            settled = {task for task in snapshot.tasks if status.tasks[task].is_settled}
            recent = set(iter_recently_attempted_tasks(snapshot.queue, space.replica))
            waiting = questions.store(_get_derived_queue(snapshot), settled, recent)
            snapshot = replace(snapshot, waiting_questions=waiting)
    return snapshot


def derive_snapshot(
    loader: TargetQueueLoader, working_set: WorkingSet, onto: str, tests: Sequence[str]
) -> tuple[Snapshot, TargetQueue]:
    """Return the snapshot of the branch `onto`, and the queue that `loader` has read for it."""
    loaded = loader.load_queue(onto, tests, working_set.tasks)
    renamed_from = loaded.target.renamed_from  # only the first fetch notices a rename
    while True:
        if not working_set.widen(loaded):
            snapshot = _derive_from_loaded(loader, working_set, loaded, tests)
            # Only the branches show what has become of the tasks that kept questions need.
            affected = working_set.questions.discard_affected(_get_derived_queue(snapshot))
            if not affected:
                return snapshot, loaded
            working_set.include_tasks(affected)
        loaded = loader.load_queue(onto, tests, working_set.tasks)
        loaded = replace(loaded, target=replace(loaded.target, renamed_from=renamed_from))


def _get_derived_queue(snapshot: Snapshot) -> DerivedQueue:
    target = snapshot.target.name
    return DerivedQueue(target, snapshot.queue, snapshot.review_branch, snapshot.tasks)


def _derive_from_loaded(
    loader: TargetQueueLoader, working_set: WorkingSet, loaded: TargetQueue, tests: Sequence[str]
) -> Snapshot:
    space, merge_cache, repository = loader.space, loader.merge_cache, loader.space.repository
    unread_tests = None if working_set.tasks is None else tests
    target_branch, on_target = loaded.target, loaded.on_target
    queue_state = working_set.questions.add_kept_questions(loaded.queue)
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
    with space.hold_snapshot():
        queue_state = hold_disputed_candidates(space, queue_state, on_target)
    kept_states = working_set.questions.get_kept_states()
    ci_steps = _load_ci_steps(loader, target_branch)
    queue_state = replace(
        queue_state, missing_ci_steps=_find_ci_doubt(repository, target_branch, ci_steps)
    )
    snapshot = _build_snapshot(space, merge_cache, queue_state, loaded, unread_tests, kept_states)
    if not (snapshot.has_passing_tip or all(step.is_tried for step in ci_steps)):
        # Other devices may have run every step, and this one tries them before it tests.
        queue_state = replace(queue_state, missing_ci_steps=None)
        snapshot = replace(snapshot, queue=replace(snapshot.queue, missing_ci_steps=None))

    def build_without(left_out: Collection[str]) -> Snapshot:
        tasks = {task: replace(queue_state.tasks[task], dropped=True) for task in left_out}
        narrowed = replace(queue_state, tasks={**queue_state.tasks, **tasks})
        return _build_snapshot(space, merge_cache, narrowed, loaded, unread_tests, {})

    merged = [queue_state.candidates[item] for item in snapshot.branch.candidates]
    from_forge = {task.id for task in queue_state.tasks.values() if task.is_from_forge}
    from_forge &= {candidate.task for candidate in queue_state.candidates.values()}
    if any(candidate.task in from_forge for candidate in merged):
        snapshot = replace(snapshot, local=build_without(from_forge))
    snapshot = _add_unattended_branch(snapshot, lambda tasks: build_without(from_forge | tasks))
    # A worker holds several snapshots at a time, which share these strings.
    settled = {intern(task): intern(item.state) for task, item in working_set.settled.items()}
    return replace(snapshot, settled=settled, remote_checks=loaded.remote_checks)


def _load_ci_steps(loader: TargetQueueLoader, target: Target) -> Sequence[CiStepOutcome]:
    if loader.ci_steps is not None:
        return loader.ci_steps
    store_dir = loader.space.store_dir
    saved = load_settings(store_dir, target.name) or load_settings(store_dir) or WorkSettings()
    return saved.ci_steps or ()


def _find_ci_doubt(
    repository: Repository, target: Target, steps: Sequence[CiStepOutcome]
) -> Doubt | None:
    """Return the doubt about `steps` under the target's settings as they are now."""
    if not any(step.problem for step in steps):
        return None
    try:
        required = read_policy(repository, target.commit)
    except InvalidError:  # the queue then holds every change
        return None
    return None if required.tests else find_missing_steps(steps, required.skipped)


def _add_unattended_branch(
    snapshot: Snapshot, build_without: Callable[[set[str]], Snapshot]
) -> Snapshot:
    """Return `snapshot` with the branch that a worker may land: the changes without doubts."""
    left_out = set(snapshot.list_landing_doubts())
    landable = build_without(left_out) if left_out else snapshot.for_landing()
    held: dict[str, tuple[Doubt, ...]] = {}
    merges: tuple[PendingMerge, ...] = ()
    # Without one change, the others merge differently, so their doubts are worked out again.
    while doubts := landable.change_doubts:
        held |= doubts
        merges = merges or landable.list_unreviewed_merges()
        left_out |= {landable.queue.candidates[candidate].task for candidate in doubts}
        landable = build_without(left_out)
    if not left_out:
        return snapshot
    return replace(snapshot, unattended=landable, left_to_person=held, held_merges=merges)


def _build_snapshot(
    space: LocalSpace,
    merge_cache: MergeCache,
    queue_state: QueueState,
    loaded: TargetQueue,
    unread_tests: Sequence[str] | None,
    known_states: Mapping[str, ScheduledTask],
) -> Snapshot:
    """Build both branches of `queue_state` on the target that was `loaded`.

    `unread_tests` are the test commands, if `queue_state` lacks their results.
    """
    repository, target_branch = space.repository, loaded.target
    queue_state, accepted, with_review = build_checked_branches(
        repository, merge_cache, queue_state, target_branch.commit, loaded.on_target
    )
    written = merge_cache.write_chain(
        repository, target_branch.commit, [item.new_commit for item in with_review.commits]
    )
    target_tree = commits.get_tree_id(repository, target_branch.commit)
    tips = (target_branch.commit, *(item.commit for item in written))
    trees = (target_tree, *(item.tree for item in written))
    next_index = len(accepted.commits)
    if unread_tests is not None:
        queue_state = add_test_results(space, queue_state, unread_tests, trees)
    queue_state = judge_branch_trees(queue_state, with_review, trees)
    now_ms = space.runtime.now_ms()
    return Snapshot(
        queue=queue_state,
        target=target_branch,
        branch=accepted,
        tasks=compute_task_states(queue_state, accepted, now_ms, with_review, known_states),
        tips=tips[: next_index + 1],
        trees=trees[: next_index + 1],
        review_branch=with_review,
        review_tips=tips,
        review_trees=trees,
        already_failing=queue_state.excused.get(trees[next_index], ()),
    )


# --- the status that is stored for readers --------------------------------------------------------


def build_status(
    space: LocalSpace,
    snapshot: Snapshot,
    loaded: TargetQueue,
    working_set: WorkingSet,
    basis: SnapshotBasis,
) -> CachedStatus:
    """Return the status of `snapshot`. `basis` was read before anything else."""
    branch = snapshot.branch
    return CachedStatus(
        at_ms=space.runtime.now_ms(),
        onto=snapshot.target.name,
        base=snapshot.target.commit,
        tips=snapshot.tips[1:],
        tested=snapshot.has_passing_tip,
        tests_fail=snapshot.trees[-1] in snapshot.queue.failing,
        results=branch.candidates,
        local_results=snapshot.local.branch.candidates if snapshot.local else None,
        landed=len(branch.landed) + sum(item.landed for item in working_set.settled.values()),
        excluded=snapshot.review_branch.excluded,
        stuck=branch.blocked_reason,
        reverting=tuple(item for item in branch.reverted if item not in branch.candidates),
        revert_failure=snapshot.for_landing().revert_failure,
        already_failing=snapshot.already_failing,
        skipped_tests=snapshot.skipped_tests,
        missing_ci_steps=snapshot.queue.missing_ci_steps,
        tested_on=snapshot.queue.passed_on.get(snapshot.trees[-1], ()),
        needs_local_test=snapshot.trees[-1] in snapshot.queue.unconfirmed,
        flaky_tests=snapshot.queue.flaky_tests,
        searched=loaded.searched,
        ref=snapshot.target.ref,
        is_stale=snapshot.target.is_stale,
        cursor=working_set.cursor,
        premises=working_set.premises,
        basis=_narrow_basis(basis, snapshot),
        awaits_fetch=bool(loaded.unfetched),
        other_targets=_list_other_targets(space, snapshot),
        tasks=working_set.settled | _build_tasks(space, snapshot, loaded, working_set),
    )


def _build_tasks(
    space: LocalSpace, snapshot: Snapshot, loaded: TargetQueue, working_set: WorkingSet
) -> dict[str, CachedTask]:
    queue, branch = snapshot.queue, snapshot.branch
    notices = snapshot.list_notices()
    unknown = _explain_unknown_states(space, snapshot)
    decided = {task for task, item in queue.answers.items() if item.chosen or item.hold}
    settled = find_settled_tasks(space, queue, branch, loaded.searched, working_set.questions.kept)
    landed = Counter(queue.candidates[item].task for item in branch.landed)
    deferred = find_deferred_retries(queue, snapshot.tasks)
    approved = {item.id for item in queue.candidates.values() if item.approved}
    kept_both = snapshot.review_branch.kept_both
    return {
        task: CachedTask(
            state=scheduled.state,
            why=describe_deferred_retry(scheduled) if task in deferred else scheduled.reason,
            result=scheduled.candidate,
            waits_for=scheduled.waits_for,
            notice=format_reason(notices[task].reason) if task in notices else "",
            notice_parts=notices.get(task),
            progress=scheduled.progress,
            is_from_decision=task in decided,
            is_settled=task in settled,
            landed=landed[task],
            ready_ms=scheduled.ready_ms,
            is_deferred_retry=task in deferred,
            is_for_effect=queue.tasks[task].is_for_effect,
            unknown=unknown.get(task, ""),
            is_approved=scheduled.candidate in approved,
            kept_both=kept_both.get(scheduled.candidate or "", ()),
            doubts=snapshot.list_change_doubts(scheduled.candidate),
        )
        for task, scheduled in snapshot.tasks.items()
    }


def _explain_unknown_states(space: LocalSpace, snapshot: Snapshot) -> dict[str, str]:
    """Return why tasks may have another state on a device that has all files, by task."""
    queue, branch = snapshot.queue, snapshot.review_branch
    # Once a worker has had a candidate redone, the log shows what became of its task.
    redone = {attempt.rebases for attempt in queue.attempts}
    missing = {
        queue.candidates[item].task: (
            f"The files of candidate {shorten_id(item)} have not reached this device, or are "
            "damaged."
        )
        for item in sorted(branch.unreadable - redone)
    }
    for task, decision in queue.answers.items():
        if decision.lacks_prompt:
            missing[task] = f"The prompt of task {shorten_id(task)} has not reached this device."
    reasons = {}
    for task, problem in missing.items():
        if task in branch.candidate_by_task or queue.tasks[task].dropped:
            continue
        reasons[task] = (
            f"{problem} To get what is missing, run `waggle sync` on the device that created it, "
            "and then on this one."
        )
        for dependent in add_all_dependents(space.view.db, [task]):
            if dependent in snapshot.tasks and snapshot.tasks[dependent].waits_for:
                reasons.setdefault(dependent, reasons[task])
    return reasons


def _narrow_basis(basis: SnapshotBasis, snapshot: Snapshot) -> SnapshotBasis:
    """Return `basis` with only the deadlines and the objects that matter to `snapshot`."""
    branch = snapshot.review_branch
    deadlines = [basis.at_ms + STATUS_LIFE_MS_MAX]
    for task in snapshot.tasks.values():
        deadlines.append(task.ready_ms)
        if task.round:
            deadlines.append(task.round.deadline_ms)
    if branch.unreadable:  # the cause may be a full disk, which nothing reports the end of
        deadlines.append(basis.expires_ms)
    lacks_prompt = any(decision.lacks_prompt for decision in snapshot.queue.answers.values())
    may_lack_objects = (
        branch.excluded or branch.blocked_reason or lacks_prompt or snapshot.list_notices()
    )
    return replace(
        basis,
        objects_token=basis.objects_token if may_lack_objects else None,
        expires_ms=min(deadline for deadline in deadlines if deadline > basis.at_ms),
    )


def _list_other_targets(space: LocalSpace, snapshot: Snapshot) -> tuple[str, ...]:
    tasks = snapshot.queue.tasks.values()
    others = [task for task in tasks if task.is_for_other_target and not task.dropped]
    if not others:
        return ()
    landings = map_tasks_to_landings(space)
    unlanded = (task for task in others if not (task.done_manually or landings.get(task.id)))
    return tuple(sorted({task.onto for task in unlanded}))
