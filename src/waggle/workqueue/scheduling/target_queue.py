"""Narrow the queue to one target, and withhold the tasks that only a person may put into it."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial

from msgspec import Struct
from msgspec.structs import replace

from waggle.base.actions import Reason, UserAction, format_reason
from waggle.base.errors import NotFoundError, WaggleError
from waggle.base.git.locate import Repository
from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import shorten_id
from waggle.core.log.format.entry import Body
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.task_actions import (
    TaskNotice,
    build_approve_action,
    build_drop_action,
    build_edit_action,
    build_remove_action,
)
from waggle.isolation.merge.tree_merge import MergeCache
from waggle.isolation.worktree.commits import open_common_git
from waggle.workqueue.integration import refs, target_discovery
from waggle.workqueue.integration.history import History, read_history
from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.integration.model import LandingDoubt, QueuedCandidate, QueuedTask, QueueState
from waggle.workqueue.integration.target import (
    Target,
    fetch_target_branch,
    find_default_branch,
    read_other_target,
    reread_target,
)
from waggle.workqueue.integration.task_targets import load_targets
from waggle.workqueue.records.branch import RECORDING_AGENT, LandingRecord
from waggle.workqueue.records.targets import Targets
from waggle.workqueue.scheduling import landings, lost_landings, status_cache
from waggle.workqueue.scheduling.landings import TargetLandings
from waggle.workqueue.scheduling.race_bases import find_races_outside_target
from waggle.workqueue.scheduling.reverted_races import explain_reverted_races
from waggle.workqueue.settings.ci_outcome import CiStepOutcome

_NO_OUTCOME_REASON = (
    "An earlier attempt to land it has no recorded result, and the branch does not have the "
    "change, so it may have landed and then been removed on purpose."
)
_UNREADABLE_REASON = (
    "waggle cannot tell, because git could not read all of the commits that may contain it."
)


class RemoteCheck(Struct, frozen=True):
    """Something in the log that only a later fetch of the target can confirm or explain."""

    subject: str
    needs_discovery: bool = False
    """Whether it also takes a look at the remote's other branches."""


class FetchedTarget(Struct, frozen=True):
    """The result of an earlier fetch, with which the queue is loaded without any remote."""

    target: Target
    checked: frozenset[RemoteCheck] = frozenset()
    """What was known before that fetch began."""


class TargetQueue(Struct, frozen=True, kw_only=True):
    """The queue as it applies to one target."""

    queue: QueueState
    target: Target
    on_target: list[str]
    """The candidates of its tasks that it contains, oldest first."""
    searched: tuple[str, ...]
    """The candidates whose change none of its commits introduces."""
    remote_checks: frozenset[RemoteCheck] = frozenset()
    unfetched: frozenset[str] = frozenset()
    """The candidates that have landed, perhaps after the target was last fetched."""


class TargetQueueLoader(Struct, frozen=True):
    """Reads the log and a target, and records what the target shows that the log lacks."""

    space: LocalSpace
    merge_cache: MergeCache
    environ: Mapping[str, str]
    is_read_only: bool = False
    previous: status_cache.CachedStatus | None = None
    """A cached status that the caller has already read."""
    fetched: FetchedTarget | None = None
    """If given, no remote is contacted, and the result says what should be asked of it."""
    is_final: bool = False
    """Whether no fetch will follow `fetched`, so that what this clone has must answer instead."""
    ci_steps: Sequence[CiStepOutcome] | None = None
    """A worker's steps of CI. Other readers go by those that the last worker has saved."""

    def load_queue(
        self, onto: str, tests: Sequence[str], only: Collection[str] | None
    ) -> TargetQueue:
        """Return the queue of the branch `onto`, whose test commands are `tests`.

        It has `only` those tasks, unless that is None.
        """
        space = self.space
        is_first = self.previous is None or self.previous.searched is None
        if (only is None or is_first) and not self.is_read_only:
            landings.record_earlier_landings(space)
        queue = load_queue_state(space, tests, only)
        checks = set[RemoteCheck]()
        target, history, observed = self._observe_branch(queue, onto, checks)
        outside = find_races_outside_target(space, queue, target, observed.targets)
        derived = self._derive_missing_targets(queue, target, {*observed.targets, *outside}, checks)
        by_task = observed.targets | derived
        tasks = _place_tasks(space, queue, target, by_task)
        tasks |= {task: _withhold_race(queue, task, base, target) for task, base in outside.items()}
        on_target = []
        absent: dict[str, LandingRecord] = {}
        in_doubt = dict.fromkeys(observed.unreadable, LandingDoubt(_UNREADABLE_REASON))
        for item, landing in observed.by_candidate.items():
            task = tasks.get(queue.candidates[item].task)
            if task is not None and task.is_for_other_target:
                if landing.state == "present":  # so that its dependents here can start
                    tasks[task.id] = replace(task, done_manually=True)
            elif landing.state == "present":
                on_target.append(item)
            elif task is not None and landing.record is not None:
                candidate = queue.candidates[item]
                if landing.state == "in_doubt":
                    if not candidate.rejected:
                        start = landing.record
                        in_doubt[item] = LandingDoubt(_NO_OUTCOME_REASON, start.at, start.replica)
                    continue
                absent[item] = landing.record
        tasks |= _withhold_reverted_races(space, replace(queue, tasks=tasks), on_target)
        checks.update(map(_build_landing_check, absent.values()))
        unfetched = self._filter_unfetched_landings(absent, target)
        tasks |= self._withhold_absent_tasks(tasks, queue, absent, unfetched, target)
        named_order = {item: index for index, item in enumerate(history.landed_at)}
        on_target.sort(
            key=lambda item: (observed.by_candidate[item].position, named_order.get(item, 0))
        )
        return TargetQueue(
            queue=replace(queue, tasks=tasks, absent=frozenset(absent), in_doubt=in_doubt),
            target=target,
            on_target=on_target,
            searched=observed.searched,
            remote_checks=frozenset(checks),
            unfetched=frozenset(item for item in unfetched if not queue.candidates[item].rejected),
        )

    def _filter_unfetched_landings(
        self, absent: Mapping[str, LandingRecord], target: Target
    ) -> set[str]:
        """Return the candidates that `target` may lack only because it is behind its remote."""
        if target.remote is None:
            return set()
        records = {item: record for item, record in absent.items() if not record.is_local}
        unfetched = set(records)
        if self.is_final:
            return unfetched - lost_landings.filter_lost(self.space.repository, target, records)
        if target.is_stale:
            return unfetched
        lost = {
            item: record
            for item, record in records.items()
            if self.fetched is None or _build_landing_check(record) in self.fetched.checked
        }
        if not self.is_read_only:
            lost_landings.record_lost(self.space.store_dir, target, lost.values())
        return unfetched - lost.keys()

    def _observe_branch(
        self, queue: QueueState, onto: str, checks: set[RemoteCheck]
    ) -> tuple[Target, History, TargetLandings]:
        space, repository = self.space, self.space.repository
        # The log is read before the fetch. A recorded commit that the target lacks has therefore
        # been removed from it, and is not merely on its way.
        records = landings.load_landing_records(space, queue)
        target = self._fetch_or_reread_target(onto)
        tasks = {*queue.tasks, *(item.task for item in queue.candidates.values())}
        targets = load_targets(space, tasks)
        if targets.by_task and self._discover_renames(target, targets, checks):
            targets = load_targets(space, tasks)
        history = read_history(repository, target, queue, self.environ, may_fetch=not self.is_final)
        previous = self.previous
        if previous is None or previous.onto != target.name:
            previous = status_cache.find_status(space.store_dir, target.name)
        observed = landings.observe_landings(
            space, self.merge_cache, queue, records, targets, target, history, previous
        )
        self._record(observed.unrecorded)
        return target, history, observed

    def _fetch_or_reread_target(self, onto: str) -> Target:
        repository = self.space.repository
        if self.fetched is None:
            return fetch_target_branch(repository, onto, self.environ)
        target = reread_target(repository, self.fetched.target)
        if onto in {"", target.name, target.renamed_from}:
            return target
        if other := read_other_target(repository, target, onto):
            return other
        raise WaggleError(
            "not_found",
            f"waggle cannot read the queue for the branch {onto}, because this clone has never "
            "fetched that branch",
            "Run `git fetch`.",
        )

    def _discover_renames(self, target: Target, targets: Targets, checks: set[RemoteCheck]) -> bool:
        """Record what git shows about the names of `target`, and return whether it was news."""
        if self.fetched is not None and target.remote is not None:
            if target_discovery.needs_branch_listing(target, targets):
                checks.add(RemoteCheck(f"names of {target.commit}", needs_discovery=True))
            return False
        repository = self.space.repository
        return self._record(
            target_discovery.observe_target(repository, target, targets, self.environ)
        )

    def _derive_missing_targets(
        self, queue: QueueState, target: Target, skipped: Collection[str], checks: set[RemoteCheck]
    ) -> dict[str, str]:
        """Return the targets of the tasks that could land, other than the `skipped` ones."""
        repository = self.space.repository
        candidates = _list_candidates_without_target(queue, skipped)
        if not candidates:
            return {}
        derived = dict.fromkeys((candidate.task for candidate in candidates), "")
        if self.is_final:  # go by the branches that are here, as after a failed fetch
            target = replace(target, is_stale=True)
        if self.fetched is not None and target.remote is not None and not target.is_stale:
            checks.update(
                RemoteCheck(f"target of {task}", needs_discovery=True) for task in derived
            )
            return derived
        others = {find_default_branch(repository, target.remote)}
        if target.remote:
            others |= target_discovery.list_used_targets(repository.store_dir, target.remote)
        for name in sorted(others - {target.name}):  # an older store's work may have landed there
            with suppress(NotFoundError):  # that branch is gone
                _, _, observed = self._observe_branch(queue, name, checks)
                derived = {
                    task: derived[task] or observed.targets.get(task, "") for task in derived
                }
        candidates = [candidate for candidate in candidates if not derived[candidate.task]]
        entries = target_discovery.derive_targets(
            self.space, target, queue, candidates, self.environ
        )
        if not target.is_stale:
            self._record(entries)
        return derived | {entry.task: entry.onto for entry in entries}

    def _withhold_absent_tasks(
        self,
        tasks: Mapping[str, QueuedTask],
        queue: QueueState,
        absent: Mapping[str, LandingRecord],
        unfetched: Collection[str],
        target: Target,
    ) -> dict[str, QueuedTask]:
        """Return those of `tasks` that wait for a landed candidate that is `absent`."""
        withheld = {}
        for item, record in absent.items():
            candidate, is_unfetched = queue.candidates[item], item in unfetched
            # A reader leaves such a change on the branch, where the tasks after it need it.
            if candidate.rejected or (self.is_final and is_unfetched):
                continue
            withheld[candidate.task] = self._withhold_absent(
                tasks[candidate.task], item, record, target, is_unfetched=is_unfetched
            )
        return withheld

    def _withhold_absent(
        self,
        task: QueuedTask,
        candidate: str,
        record: LandingRecord,
        target: Target,
        *,
        is_unfetched: bool,
    ) -> QueuedTask:
        """Return `task` as it waits for its landed `candidate`, which `target` lacks."""
        name = shorten_id(candidate)
        offer = build_approve_action(candidate, "Land it again", "let the change land again")
        if task.is_from_forge:  # a merged pull request cannot be opened again
            offer = UserAction(label="To have the task done again, reopen its issue")
        is_own_branch = target.remote is None and record.replica == self.space.replica
        if record.is_local and not is_own_branch:
            cause = (
                f"Candidate {name} landed on a local copy of {target.name}, but the copy of "
                f"{target.name} that waggle builds on here does not have that commit. The task is "
                "on hold until the commit gets there."
            )
            return _withhold(task, Reason(cause, (offer,)))
        if target.is_stale:
            cause = (
                f"Candidate {name} has landed, but waggle could not fetch {target.name} to confirm "
                "that. The task is on hold until a fetch succeeds."
            )
            return _withhold(task, Reason(cause))
        if is_unfetched:
            cause = (
                f"Candidate {name} has landed, but this clone has not fetched {target.name} since "
                f"then. The task is on hold only until waggle fetches {target.name} again."
            )
            return _withhold(task, Reason(cause))
        cause = (
            f"Candidate {name} landed earlier, but {target.name} no longer has its commit, and "
            "waggle did not find its change there. It may have been removed on purpose, so waggle "
            "will not land it again unless you ask."
        )
        reason = Reason(
            cause,
            (
                offer,
                build_remove_action(task.id, "Dismiss", "leave the change out and remove the task"),
            ),
        )
        # No entry says when it was lost, but it can only be lost again after another landing.
        notice = TaskNotice(reason, since_ms=timestamp_to_millis(record.at), candidate=candidate)
        return _leave_to_person(task, notice)

    def _record(self, bodies: Iterable[Body]) -> bool:
        """Append `bodies` unless this is read-only, and return whether anything was appended."""
        drafts = [Draft(body=body) for body in bodies]
        if not drafts or self.is_read_only:
            return False
        self.space.append_all(drafts, RECORDING_AGENT)
        return True


def _build_landing_check(record: LandingRecord) -> RemoteCheck:
    return RemoteCheck(f"landing of {record.commit} at {record.at}")


def _list_candidates_without_target(
    queue: QueueState, skipped: Collection[str]
) -> list[QueuedCandidate]:
    return [
        candidate
        for candidate in queue.candidates.values()
        if candidate.task not in skipped and (candidate.is_acceptable or candidate.awaits_choice)
        if candidate.task in queue.tasks and not queue.tasks[candidate.task].dropped
    ]


def _place_tasks(
    space: LocalSpace, queue: QueueState, target: Target, by_task: Mapping[str, str]
) -> dict[str, QueuedTask]:
    """Return the tasks of `queue` with their targets, and withheld if `target` cannot take them."""
    cleared = load_targets(space, queue.tasks).moved | {attempt.task for attempt in queue.attempts}
    cleared.update(item.task for item in queue.candidates.values() if item.approved)
    can_honor = cache(partial(_can_honor_base, space.repository, target))
    tasks = {}
    for task in queue.tasks.values():
        onto = by_task.get(task.id)
        tasks[task.id] = placed = replace(task, onto=onto or "")
        if onto and onto != target.name:
            tasks[task.id] = replace(placed, is_for_other_target=True, is_withheld=True)
            continue
        if onto == "":
            reason = (
                "This task is on hold, because waggle cannot tell which branch its change was "
                "made for."
            )
        elif task.id in cleared or task.dropped or task.done_manually:
            continue
        elif task.parent in queue.tasks and queue.tasks[task.parent].parent:
            reason = (
                "This task is on hold until you confirm it, so that agents cannot keep creating "
                "work for each other. An agent added it while working on a task that an agent had "
                "added too."
            )
        elif task.pinned_base and not can_honor(task.pinned_base, is_named=bool(onto)):
            reason = (
                "This task is on hold, because it asks agents to start from commit "
                f"{task.pinned_base[:12]}, but the queue builds on the latest commit of "
                f"{target.name}."
            )
        else:
            continue
        notice = TaskNotice(_offer_target(task.id, reason, target))
        tasks[task.id] = _leave_to_person(placed, notice)
    return tasks


def _offer_target(task: str, cause: str, target: Target) -> Reason:
    """Return `cause` with the commands that put `task` into the queue of `target`, or drop it."""
    outcome = f"put the task in the queue for {target.name}"
    label = f"Queue it for {target.name}"
    place = build_edit_action(task, label, ("onto", target.name), outcome=outcome)
    return Reason(cause, (place, build_drop_action(task)))


def _withhold_race(queue: QueueState, task_id: str, base: str, target: Target) -> QueuedTask:
    """Return the task of a race as it stays out of the queue of `target`, which lacks `base`."""
    task = queue.tasks[task_id]
    if task.done_manually:
        return replace(task, is_withheld=True)
    branch = f"{target.remote}/{target.name}" if target.remote else target.name
    cause = (
        f"This task stays out of the queue for {target.name}, because its race started from "
        f"commit {base[:12]}, which waggle did not find on {branch}."
    )
    is_approved = any(item.approved for item in queue.candidates.values() if item.task == task_id)
    if task_id in queue.holders and not is_approved:
        # The race is running, or its person is still choosing.
        cause += " To land one of its candidates, you also have to pick it with `waggle approve`."
        return _withhold(task, _offer_target(task_id, cause, target))
    return _leave_to_person(task, TaskNotice(_offer_target(task_id, cause, target)))


def _withhold_reverted_races(
    space: LocalSpace, queue: QueueState, on_target: Collection[str]
) -> dict[str, QueuedTask]:
    """Return the tasks of `queue` that wait because a person has reverted their race's change."""
    notices = explain_reverted_races(space.read_snapshot(), queue, on_target)
    return {
        task: _leave_to_person(queue.tasks[task], notice)
        for task, notice in notices.items()
        if not queue.tasks[task].is_for_other_target
    }


def _can_honor_base(repository: Repository, target: Target, base: str, *, is_named: bool) -> bool:
    """Return whether starting from `target` is what the author of a task with `base` asked for.

    Unless the task `is_named` for that branch, only the queue may have added commits since.
    """
    git = open_common_git(repository)
    if not git.is_ancestor(base, target.commit):
        return False
    return is_named or git.is_ancestor(
        refs.find_latest_non_queue_commit(repository, target.commit), base
    )


def _withhold(task: QueuedTask, reason: Reason) -> QueuedTask:
    hold = format_reason(reason)
    return replace(task, is_withheld=True, hold=hold, notice=None, done_manually=False)


def _leave_to_person(task: QueuedTask, notice: TaskNotice) -> QueuedTask:
    return replace(_withhold(task, notice.reason), notice=notice)
