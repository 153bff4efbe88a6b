"""The questions that a worker takes from its last snapshot instead of loading them again.

A question is waiting if it is open, has no chosen answer, and nobody has claimed it. What the
loader and the scheduler make of it then stays the same until an entry names it, a task that it
needs changes, or its round ends. The finished questions that it needs are kept with it. If a new
rule makes a question's state depend on anything else, this cache must stop keeping the question.

Nothing is derived here. A question that may have changed is loaded like any other task. As with a
settled task, a snapshot lacks the attempts of a kept question if all have succeeded long ago. They
return with the claim that precedes any further work on it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from itertools import chain
from operator import attrgetter

from msgspec import Struct
from msgspec.structs import replace

from waggle.core.ledger.requests import list_offered_names
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.mentions import MentionCursor
from waggle.core.state.answers import is_used
from waggle.core.state.claims import list_tasks_of_claims
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import read_task_fields
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.winners.chosen_digests import read_mentioned_tasks
from waggle.workqueue.integration.branch import Branch
from waggle.workqueue.integration.goal_chains import list_goals
from waggle.workqueue.integration.model import Attempt, QueuedTask, QueueState
from waggle.workqueue.records.forge import read_issue_links
from waggle.workqueue.scheduling.scheduler import ScheduledTask

_NO_ANSWERS = frozenset[str]()


class DerivedQueue(Struct, frozen=True):
    """The parts of a snapshot that its questions are taken from."""

    target: str
    queue: QueueState
    branch: Branch
    """`waggle/review`, by which the states were derived."""
    states: Mapping[str, ScheduledTask]


class _Inputs(Struct, frozen=True, kw_only=True):
    """What was read before a snapshot's tasks were loaded."""

    cursor: MentionCursor
    at_ms: int
    premises: object
    """What can change any question without naming it."""
    finished: set[str]
    goal_tasks: set[str]


class _StoredQuestions(Struct, frozen=True, kw_only=True):
    """A snapshot, and which of its questions the next one may take."""

    inputs: _Inputs
    derived: DerivedQueue
    needs: dict[str, tuple[str, ...]]
    """The dependencies and the parent of each waiting question."""
    answered: set[str]
    """The finished questions that are settled with their chosen answers."""
    attempts: list[Attempt]
    """The attempts that a rule may read while their question is kept."""


class QuestionCache:
    """The questions of one worker's last snapshot. A refresh calls the methods in their order."""

    def __init__(self, space: LocalSpace) -> None:
        self._space = space
        self._stored: _StoredQuestions | None = None
        self._inputs: _Inputs | None = None
        self._has_discarded = False
        self.kept: set[str] = set()
        """The questions that the current refresh does not load."""

    def begin_refresh(self, cursor: MentionCursor, premises: str, finished: set[str]) -> set[str]:
        """Choose the questions to keep, and return the tasks that must be loaded for them.

        The arguments are the working set's position in the log, its premises, and the questions
        that are finished now.
        """
        space, stored = self._space, self._stored
        links = read_issue_links(space.read_snapshot())
        originals = {task: link.duplicate_of for task, link in links.items() if link.duplicate_of}
        inputs = _Inputs(
            cursor=cursor,
            at_ms=space.runtime.now_ms(),
            premises=(premises, list_offered_names(space), originals),
            finished=finished,
            goal_tasks=_list_goal_tasks(space),
        )
        self._inputs = inputs
        self._has_discarded = False
        self.kept = set()
        if stored is None:
            return set()
        self.kept = self._select_unchanged(stored, inputs)
        tasks = stored.derived.queue.tasks
        # The loader looks for a renamed branch among the targets of the tasks that it loads.
        one_per_target = {tasks[task].onto: task for task in self.kept if tasks[task].onto}
        return (_list_needs(stored, self.kept) - self.kept).union(one_per_target.values())

    def _select_unchanged(self, stored: _StoredQuestions, inputs: _Inputs) -> set[str]:
        earlier = stored.inputs
        if inputs.premises != earlier.premises or inputs.at_ms < earlier.at_ms:
            return set()
        mentioned = read_mentioned_tasks(self._space.view.db, earlier.cursor)
        if mentioned is None:
            return set()
        # An entry that renews or releases a claim or a fence names only that.
        mentioned |= list_tasks_of_claims(self._space.view.db, mentioned)
        # A goal holds its tasks, and those that depend on it, by the state of all its other tasks.
        goal_tasks = earlier.goal_tasks | inputs.goal_tasks
        changed = mentioned | goal_tasks
        waiting = stored.needs.keys() - changed
        waiting -= _filter_ended_rounds(stored.derived.states, waiting, inputs.at_ms)
        needs = _list_needs(stored, waiting)
        finished = needs & earlier.finished & inputs.finished
        # Such an answer may be part of a cycle, which an edit of any other member opens or closes.
        unstable = _filter_decided(stored.derived.queue, needs - finished)
        waiting -= _filter_dependents(stored, waiting, unstable | (needs & goal_tasks))
        return waiting | ((finished & stored.answered) - changed)

    def add_kept_questions(self, loaded: QueueState) -> QueueState:
        """Return `loaded` with the kept questions, in the order of a full load."""
        if self._stored is None or not self.kept:
            return loaded
        kept, earlier = self.kept, self._stored.derived.queue
        # A kept question may also have been loaded for another task, but without what it needs.
        tasks = [task for task in earlier.tasks.values() if task.id in kept]
        tasks += [task for task in loaded.tasks.values() if task.id not in kept]
        tasks.sort(key=attrgetter("priority", "at", "id"))
        attempts = [attempt for attempt in self._stored.attempts if attempt.task in kept]
        attempts += [attempt for attempt in loaded.attempts if attempt.task not in kept]
        attempts.sort(key=attrgetter("at", "replica"))
        answers = {**loaded.answers, **{task: earlier.answers[task] for task in kept}}
        return replace(
            loaded,
            tasks={task.id: task for task in tasks},
            answers={task.id: answers[task.id] for task in tasks if task.wants_answer},
            attempts=tuple(attempts),
        )

    def get_kept_states(self) -> dict[str, ScheduledTask]:
        """Return the states of the kept questions."""
        if self._stored is None:
            return {}
        states = self._stored.derived.states
        return {task: state for task, state in states.items() if task in self.kept}

    def discard_affected(self, derived: DerivedQueue) -> set[str]:
        """Stop keeping the questions that `derived` shows to be out of date, and return them."""
        stored = self._stored
        if stored is None or not self.kept:
            return set()
        changed = {
            task
            for task in _list_needs(stored, self.kept) - self.kept
            if _get_outcome(derived, task) != _get_outcome(stored.derived, task)
        }
        affected = _filter_dependents(stored, self.kept, changed)
        affected |= self.kept & derived.queue.duplicates
        # A change that runs along a chain would otherwise cost one load for each of its questions.
        is_spreading = affected and self._has_discarded
        if is_spreading or derived.target != stored.derived.target:
            affected = set(self.kept)
        self._has_discarded = bool(affected)
        self.kept -= affected
        return affected

    def store(
        self, derived: DerivedQueue, settled: set[str], recent: set[str]
    ) -> dict[str, AnswerDecision]:
        """Keep `derived`, and return the decisions on its waiting questions.

        Its `settled` tasks are finished, and the `recent` ones have the latest attempts.
        """
        stored, inputs, queue = self._stored, self._inputs, derived.queue
        assert inputs is not None  # noqa: S101 - `begin_refresh` has set it
        needs = {}
        if stored is not None:
            needs = {task: item for task, item in stored.needs.items() if task in self.kept}
        answered = self.kept - needs.keys()
        loaded = queue.answers.keys() - self.kept - _list_goal_tasks(self._space)
        with self._space.hold_snapshot():
            self._space.refresh_view()
            for task in self._filter_keepable(queue, loaded):
                if task.answer and task.id in settled:
                    answered.add(task.id)
                elif self._is_waiting(queue, task):
                    needs[task.id] = tuple(filter(None, (*task.depends, task.parent)))
        relevant = recent.union(item.task for item in queue.attempts if _may_be_read(item))
        attempts = [item for item in queue.attempts if item.task in relevant]
        self._stored = _StoredQuestions(
            inputs=inputs, derived=derived, needs=needs, answered=answered, attempts=attempts
        )
        return {task: queue.answers[task] for task in needs}

    def _filter_keepable(self, queue: QueueState, questions: Iterable[str]) -> list[QueuedTask]:
        """Return those of `questions` that depend on no entry which names something else."""
        # A claim expires without any entry, and the reply to an agent does not name its task.
        excluded = {*queue.holders, *queue.failed_reviews}
        excluded.update(attempt.task for attempt in queue.attempts if attempt.question)
        keepable = []
        for question in questions:
            task = queue.tasks[question]
            if question in excluded or task.dropped or task.is_for_effect or task.is_from_forge:
                continue
            if task.pinned_base or queue.answers[question].lacks_prompt:
                continue  # git decides what becomes of it
            keepable.append(task)
        return keepable

    def _is_waiting(self, queue: QueueState, task: QueuedTask) -> bool:
        """Return whether the question `task` has no chosen answer, and is open on every device."""
        db, decision = self._space.view.db, queue.answers[task.id]
        if decision.chosen or task.done_manually:
            return False
        # A change that has used one of its held choices decides between them when it lands.
        if decision.has_choice and any(is_used(db, answer.id) for answer in decision.answers):
            return False
        fields = read_task_fields(db, task.id, "state")
        return not fields["state"].has_conflict and get_task_state_candidate(fields) is None


def _may_be_read(attempt: Attempt) -> bool:
    """Return whether `attempt` matters even while nobody works on its question."""
    return attempt.outcome != "done" or bool(attempt.checkpoint or attempt.edits_checkpoint)


def _list_goal_tasks(space: LocalSpace) -> set[str]:
    goals = list_goals(space.read_snapshot())
    return {task for goal in goals for task in (*goal.tasks, *goal.questions)}


def _list_needs(stored: _StoredQuestions, questions: Collection[str]) -> set[str]:
    """Return the tasks that the waiting ones among `questions` need."""
    needs = [item for task, item in stored.needs.items() if item and task in questions]
    return set(chain.from_iterable(needs))


def _filter_dependents(
    stored: _StoredQuestions, questions: Iterable[str], needed: set[str]
) -> set[str]:
    """Return those of `questions` that wait, and need one of the tasks `needed`."""
    if not needed:
        return set()
    return {task for task in questions if not needed.isdisjoint(stored.needs.get(task, ()))}


def _filter_ended_rounds(
    states: Mapping[str, ScheduledTask], questions: Collection[str], now_ms: int
) -> set[str]:
    """Return those of `questions` whose round has reached its deadline since it was derived."""
    rounds = [state.round for state in states.values() if state.round and state.round.deadline_ms]
    ended = (item for item in rounds if item.deadline_ms <= now_ms and not item.is_complete)
    return {item.task for item in ended if item.task in questions}


def _filter_decided(queue: QueueState, tasks: set[str]) -> set[str]:
    """Return the questions among `tasks` that pass on an answer, or that they were replaced."""
    answers = queue.answers
    questions = tasks & answers.keys()
    return {task for task in questions if answers[task].chosen or answers[task].replacement}


def _get_outcome(derived: DerivedQueue, task: str) -> object:
    """Return all that the tasks which need `task` can depend on."""
    queued = derived.queue.tasks.get(task)
    if queued is None:
        return None
    decision = derived.queue.answers.get(task)
    return (
        replace(queued, given_answers=_NO_ANSWERS),  # these concern only its own attempts
        derived.branch.candidate_by_task.get(task),
        decision.chosen.result if decision and decision.chosen else None,
        decision.replacement if decision else None,
    )
