"""The working set: the tasks that a refresh has to load.

Each snapshot marks tasks as settled in the status cache: they are finished, and no rule about
other tasks reads them. The next refresh copies their states instead of loading them. A task
returns when an entry or a commit names it, or when another task needs it. All of them return after
any other change that could affect them, so the branches are always those of a full load.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from hashlib import blake2b
from itertools import chain

import msgspec

from waggle.base.git.removed_commits import load_removed_commits
from waggle.base.utils.clock import make_timestamp, timestamp_to_millis
from waggle.base.utils.grouping import group_by
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.mentions import get_mention_cursor, read_mentions_since
from waggle.core.state import task_lists
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import list_tasks_by_id, read_task_fields
from waggle.core.votes import candidates, rulings
from waggle.workqueue.integration.branch import Branch
from waggle.workqueue.integration.history import list_candidates_named_since
from waggle.workqueue.integration.loader import list_flaky_tests
from waggle.workqueue.integration.model import QueueState
from waggle.workqueue.integration.task_targets import load_targets
from waggle.workqueue.scheduling import joining, status_cache
from waggle.workqueue.scheduling.status_cache import CachedTask
from waggle.workqueue.scheduling.target_queue import TargetQueue


class WorkingSet:
    """Divides the tasks into those that are still settled and those to load."""

    def __init__(self, space: LocalSpace, onto: str = "", *, is_complete: bool = False) -> None:
        """Start from the last snapshot of the branch `onto`, or with all tasks if `is_complete`."""
        self._space = space
        self._db = db = space.refresh_view()
        self.cursor = get_mention_cursor(db)
        self.premises = _hash_premises(space)
        self.settled: dict[str, CachedTask] = {}
        self.tasks: set[str] | None = None
        """The tasks to load, or None for all."""
        status = None if is_complete else status_cache.find_status(space.store_dir, onto)
        self.previous = status
        if status is None or status.premises != self.premises:
            return
        mentioned = read_mentions_since(db, status.cursor)
        if mentioned is None:
            return
        self.settled = {task: item for task, item in status.tasks.items() if item.is_settled}
        if self.settled:
            self.tasks = set()
            known = chain(task_lists.iter_task_ids(db), candidates.iter_task_ids(db))
            self.include_tasks(task for task in known if task not in self.settled)
            mentioned |= candidates.list_tasks_of(db, mentioned)
            self.include_tasks(task_lists.add_dependent_answer_tasks(db, mentioned))

    def widen(self, loaded: TargetQueue) -> bool:
        """Add the tasks that `loaded` turns out to need, and return whether there were any."""
        previous = self.previous
        if previous is None or not self.settled:
            return False
        target, queued = loaded.target, loaded.queue.candidates
        named = list_candidates_named_since(self._space.repository, previous.base, target.commit)
        # A revert can take any later change with it.
        must_revert = any(queued[item].must_be_reverted for item in loaded.on_target)
        if named is None or must_revert or target.ref != previous.ref:
            self.settled, self.tasks = {}, None
            return True
        count = len(self.settled)
        self.include_tasks(candidates.list_tasks_of(self._db, named))
        self.include_tasks(self._iter_tasks_affecting_candidates(loaded))
        return len(self.settled) < count

    def include_tasks(self, tasks: Iterable[str]) -> None:
        """Load `tasks` and what they need, even if they are settled."""
        if self.tasks is None:
            return
        needed = task_lists.add_dependencies_and_parents(self._db, tasks)
        self.tasks = needed | self.tasks
        for task in needed:
            self.settled.pop(task, None)

    def _iter_tasks_affecting_candidates(self, loaded: TargetQueue) -> Iterator[str]:
        """Yield the tasks that decide whether and where the unlanded candidates are merged."""
        queue = loaded.queue
        closed = {queue.candidates[item].task for item in loaded.on_target}
        closed.update(task.id for task in queue.tasks.values() if task.dropped)
        unlanded = [item for item in queue.candidates.values() if item.task not in closed]
        for candidate in unlanded:
            yield from candidate.held_for
        # A later rejection ends a blame; see blame.py.
        if blamed := [item.blame.at for item in unlanded if item.blame]:
            yield from rulings.list_tasks_rejected_since(self._db, timestamp_to_millis(min(blamed)))
        # What was accepted between two approvals decides their order; see merge_order.py.
        approved = sorted(item.approved_at for item in unlanded if item.approved)
        if len(approved) > 1:
            period = make_timestamp(approved[0]), make_timestamp(approved[-1] + 1)
            yield from candidates.list_tasks_published_between(self._db, *period)


def _hash_premises(space: LocalSpace) -> str:
    """Return a hash of what can change a settled task without naming it."""
    view = space.read_snapshot()
    premises = (
        space.replica,
        view.trust_digest,
        sorted(load_removed_commits(space.store_dir)),
        load_targets(space, ()).renames,
    )
    return blake2b(msgspec.json.encode(premises), digest_size=16).hexdigest()


def find_settled_tasks(
    space: LocalSpace, queue: QueueState, branch: Branch, searched: Iterable[str]
) -> set[str]:
    """Return the tasks of `queue` that the next refresh need not load.

    `searched` are the candidates that a later commit of the target may turn out to contain.
    """
    if branch.reverted or branch.blocked_reason:
        return set()
    db = space.view.db
    unresolved = (*searched, *queue.absent, *queue.in_doubt)
    needed = {queue.candidates[item].task for item in unresolved}
    needed.update(queue.holders, queue.uncompared, queue.findings, _iter_samples(space, queue))
    settled = set()
    for stored in list_tasks_by_id(db, queue.tasks.keys() - needed):
        task, result = queue.tasks[stored.id], branch.candidate_by_task.get(stored.id)
        if task.is_withheld or task.is_from_forge:
            continue
        if task.dropped:  # a duplicate is open in the log, and can stop being one
            is_final = stored.state == "dropped" or not stored.visible
        elif task.answer:
            is_final = get_task_state_candidate(read_task_fields(db, task.id)) == task.answer
        else:
            is_final = stored.state == "done" and (result == "" or result in branch.landed)
        if is_final:
            settled.add(task.id)
    return settled


def _iter_samples(space: LocalSpace, queue: QueueState) -> Iterator[str]:
    """Yield the tasks from which facts about the whole queue are derived."""
    # Whether the queue has answer tasks, and whether it has others.
    yield from {task.wants_answer: task.id for task in queue.tasks.values()}.values()
    if queue.candidates:  # the target's history is read from the oldest base
        yield min(queue.candidates.values(), key=lambda item: item.at).task
    now_ms = space.runtime.now_ms()
    for item in queue.candidates.values():
        if item.is_approved_after_blame or item.is_declined or list_flaky_tests((), [item], now_ms):
            yield item.task
    # Usage limits and usual durations.
    groups = group_by(
        sorted(queue.attempts, key=lambda item: item.ended_ms),
        lambda item: (item.command, item.replica == space.replica, item.outcome, item.at_limit),
    )
    for attempts in groups.values():
        yield from (item.task for item in attempts[-joining.RECENT_ATTEMPTS :])
