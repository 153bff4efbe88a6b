"""The working set: the tasks that a refresh has to load.

Each snapshot marks tasks as settled in the status cache: they are finished, and no rule about
other tasks reads them. The next refresh copies their states instead of loading them. A task
returns when an entry or a commit names it, or when another task needs it. All of them return after
any other change that could affect them, so the branches are always those of a full load.

A finished question is settled even if no snapshot has loaded it, because the log alone gives its
state. It also returns as soon as it is no longer finished, such as after an earlier answer changed.

A worker does not load the questions that it keeps in memory either; see question_cache.py.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from hashlib import blake2b
from itertools import chain

import msgspec

from waggle.agents.records.runs import PlannedRun, list_trusted_worker_runs
from waggle.base.git.removed_commits import load_removed_commits
from waggle.base.utils.clock import make_timestamp, timestamp_to_millis
from waggle.base.utils.grouping import group_by
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.mentions import get_mention_cursor
from waggle.core.state import task_lists
from waggle.core.state.claims import group_active_claims_by_task
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import list_tasks_by_id, read_task_fields
from waggle.core.votes import candidates, rulings
from waggle.core.winners.chosen_digests import read_mentioned_tasks
from waggle.core.winners.finished_questions import divide_questions
from waggle.workqueue.integration.branch import Branch
from waggle.workqueue.integration.history import list_candidates_named_since
from waggle.workqueue.integration.loader import list_flaky_tests
from waggle.workqueue.integration.model import Attempt, QueueState
from waggle.workqueue.integration.task_targets import load_targets
from waggle.workqueue.records.forge import read_issue_links
from waggle.workqueue.scheduling import joining, status_cache
from waggle.workqueue.scheduling.question_cache import QuestionCache
from waggle.workqueue.scheduling.status_cache import CachedStatus, CachedTask
from waggle.workqueue.scheduling.target_queue import TargetQueue

_FINISHED_QUESTION = CachedTask(state="done", is_from_decision=True, is_settled=True)


class WorkingSet:
    """Divides the tasks into those that are still settled and those to load."""

    def __init__(
        self,
        space: LocalSpace,
        onto: str = "",
        *,
        is_complete: bool = False,
        previous: CachedStatus | None = None,
        questions: QuestionCache | None = None,
    ) -> None:
        """Start from the last snapshot of the branch `onto`, or with all tasks if `is_complete`.

        A reader passes the status that it has derived since as `previous`, and a worker the
        `questions` of its last snapshot.
        """
        self._space = space
        self._db = db = space.refresh_view()
        self.cursor = get_mention_cursor(db)
        self.premises = _hash_premises(space)
        self.questions = questions or QuestionCache(space)
        self.settled: dict[str, CachedTask] = {}
        self.tasks: set[str] | None = None
        """The tasks to load, or None for all."""
        self.previous: CachedStatus | None = None
        self._continued: CachedStatus | None = None
        """The previous status, if any of its tasks are still settled."""
        self._unseen: set[str] = set()
        """The finished questions that are settled although no snapshot has loaded them."""
        if not is_complete:
            self.previous = previous or status_cache.find_status(space.store_dir, onto)
            self._settle_tasks()

    def _settle_tasks(self) -> None:
        db, status = self._db, self.previous
        questions = divide_questions(self._space)
        self._unseen = questions.finished
        for_kept = self.questions.begin_refresh(self.cursor, self.premises, questions.finished)
        kept = self.questions.kept
        needed = set(questions.unfinished)
        mentioned = None
        if status is not None and status.premises == self.premises:
            mentioned = read_mentioned_tasks(db, status.cursor, with_dependencies=True)
        if status is not None and mentioned is not None:
            self.settled = {task: item for task, item in status.tasks.items() if item.is_settled}
            self._continued = status if self.settled else None
            self._unseen = questions.finished.difference(status.tasks)
            needed.update(mentioned - self._unseen)
        if self._unseen:
            self.settled.update(dict.fromkeys(self._unseen, _FINISHED_QUESTION))
            needed.update(_iter_needed_questions(self._space, self._unseen))
        if self.settled or kept:
            self.tasks = set()
            for task in kept.intersection(self.settled):
                del self.settled[task]
            known = chain(task_lists.iter_task_ids(db), candidates.iter_task_ids(db))
            needed.update(task for task in known if task not in self.settled)
            self.include_tasks((needed - kept) | for_kept)

    def widen(self, loaded: TargetQueue) -> bool:
        """Add the tasks that `loaded` turns out to need, and return whether there were any."""
        if not self.settled:
            return False
        count, target, previous = len(self.settled), loaded.target, self._continued
        if previous is not None:
            queued = loaded.queue.candidates
            repository = self._space.repository
            named = list_candidates_named_since(repository, previous.base, target.commit)
            # A revert can take any later change with it.
            must_revert = any(queued[item].must_be_reverted for item in loaded.on_target)
            if named is None or must_revert or target.ref != previous.ref:
                self.settled, self.tasks = {}, None
                return True
            self.include_tasks(candidates.list_tasks_of(self._db, named))
        self.include_tasks(self._iter_tasks_affecting_candidates(loaded))
        # No entry names a finished task when its set gives way to another.
        duplicates = loaded.queue.duplicates.intersection(self.settled)
        self.include_tasks([task for task in duplicates if self.settled[task].state != "dropped"])
        targets = self._read_unseen_targets()
        self.include_tasks(task for task, onto in targets.items() if not onto)
        if len(self.settled) < count:
            return True
        # The snapshot has no state for the tasks of other targets.
        for task, onto in targets.items():
            if onto != target.name:
                self.settled.pop(task, None)
        return False

    def _read_unseen_targets(self) -> dict[str, str]:
        if not self._unseen:
            return {}
        by_task = load_targets(self._space, self._unseen).by_task
        return {task: onto for task, onto in by_task.items() if task in self._unseen}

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
    space: LocalSpace, queue: QueueState, branch: Branch, searched: Iterable[str], kept: set[str]
) -> set[str]:
    """Return the tasks of `queue` that the next refresh need not load.

    `searched` are the candidates that a later commit of the target may turn out to contain. The
    `kept` questions are unchanged since the last refresh, which has settled the finished ones.
    """
    if branch.reverted or branch.blocked_reason:
        return set()
    db = space.view.db
    unresolved = (*searched, *queue.absent, *queue.in_doubt)
    needed = {queue.candidates[item].task for item in unresolved}
    needed.update(queue.holders, queue.uncompared, queue.findings, _iter_samples(space, queue))
    ended = {task.id for task in queue.tasks.values() if task.dropped or task.answer}
    ended.update(queue.tasks.keys() & branch.candidate_by_task.keys())
    ended -= needed
    settled = ended & kept
    for stored in list_tasks_by_id(db, ended - kept):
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
    yield from iter_recently_attempted_tasks(queue, space.replica)


def iter_recently_attempted_tasks(queue: QueueState, replica: str) -> Iterator[str]:
    """Yield the tasks whose attempts stand for those of the whole `queue` on device `replica`."""
    return _iter_latest_of_each_group(
        sorted(queue.attempts, key=lambda item: item.ended_ms),
        lambda item: (item.command, item.replica == replica, item.outcome, item.at_limit),
    )


def _iter_needed_questions(space: LocalSpace, finished: set[str]) -> Iterator[str]:
    """Yield those of the `finished` questions that `find_settled_tasks` has to see first."""
    view = space.read_snapshot()
    yield min(finished)  # any one shows that the queue has answer tasks
    yield from finished.intersection(read_issue_links(view))
    claimed = group_active_claims_by_task(view.db, space.runtime.now_ms())
    for task in finished.intersection(claimed):
        if not all(claim.placeholder for claim in claimed[task]):
            yield task
    yield from _iter_latest_of_each_group(
        sorted(list_trusted_worker_runs(view, finished), key=lambda run: run.ended_at),
        lambda run: (run.command, run.replica == space.replica, run.status, bool(run.candidate)),
    )


def _iter_latest_of_each_group[A: (Attempt, PlannedRun)](
    attempts: Sequence[A], key: Callable[[A], object]
) -> Iterator[str]:
    """Yield the tasks of the last `attempts`, which show usage limits and usual durations."""
    for group in group_by(attempts, key).values():
        yield from (item.task for item in group[-joining.RECENT_ATTEMPTS :])
