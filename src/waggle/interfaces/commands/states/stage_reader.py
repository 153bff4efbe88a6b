"""Gathers the facts for `decide_stage` from the log, the queue and the running races.

Lists of tasks must start quickly, and must work with the core alone. Whatever else is needed is
therefore imported only when the log has an entry that calls for it.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Literal

from waggle.core.log.space import LocalSpace
from waggle.core.state import claims, task_lists
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.task_stage import (
    ENDED_STAGES,
    QueueFacts,
    StageFacts,
    TaskStage,
    decide_stage,
)
from waggle.core.state.tasks import Task, list_tasks_by_id, read_task_fields
from waggle.core.votes import candidates
from waggle.interfaces.commands.states.queue_state import (
    Queues,
    explain_unknown_states,
    read_queues,
)

if TYPE_CHECKING:
    from waggle.core.votes.answer_choice import AnswerDecision
    from waggle.core.votes.outcome import Outcome
    from waggle.core.winners.chosen_answers import AnswerReader
    from waggle.core.winners.finished_questions import QuestionState
    from waggle.workqueue.scheduling.status_cache import CachedTask


def read_stages(space: LocalSpace, tasks: Sequence[Task]) -> dict[str, TaskStage]:
    """Return the stage of each of `tasks`, by id."""
    if not tasks:
        return {}
    return _StageReader(space, tasks, read_queues(space)).read_stages()


def read_stage(space: LocalSpace, task: str) -> TaskStage:
    """Return the current stage of the task with the full id `task`."""
    return read_stages(space, list_tasks_by_id(space.refresh_view(), [task]))[task]


def read_stage_after_write(space: LocalSpace, task: Task) -> TaskStage:
    """Return the stage of `task`, without the queue if that has nothing to add to the log.

    The write has put the queue's cache behind, and a rebuild takes longer the more tasks there are.
    """
    queues = read_queues(space) if _may_depend_on_queue(space, task) else Queues()
    return _StageReader(space, [task], queues).read_stages()[task.id]


def _may_depend_on_queue(space: LocalSpace, task: Task) -> bool:
    """Return False only if no rule of the queue can hold, fail or finish `task`."""
    view = space.read_snapshot()
    if task.body.parent or task.body.pins_base or view.has_entries("forge"):
        return True
    if candidates.list_landable(view, [task.id, *task.body.depends]):
        return True
    if view.has_entries("goals"):
        from waggle.workqueue.records.task_sets import filter_set_members

        if task.body.wants_answer or task.body.depends or filter_set_members(view, [task.id]):
            return True
    if view.has_entries("steering"):
        from waggle.agents.records.steering import list_stops

        if list_stops(view, task.id):
            return True
    if not view.has_entries("runs"):
        return False
    from waggle.agents.records.runs import filter_worker_tasks

    return bool(filter_worker_tasks(view.db, [task.id]))


def read_queue_stages(
    space: LocalSpace,
    states: Mapping[str, str],
    decisions: Mapping[str, AnswerDecision] | None = None,
) -> dict[str, TaskStage]:
    """Return the stages of a whole queue, given the queue's `states` by task.

    In time nearly all of its tasks have landed or were answered, so those are not loaded. Nor are
    the `decisions` that the caller has just read.
    """
    queues = read_queues(space)
    queued = queues.merge_tasks()
    to_land = _list_candidates_to_land(queues)
    stages: dict[str, TaskStage] = {}
    for task, state in states.items():
        cached = queued.get(task)
        if state == "done" and cached and cached.is_settled:
            answered: TaskStage | None = "answered" if cached.is_from_decision else None
            facts = StageFacts(queue=_describe_queued_task(cached, to_land), candidates=answered)
            stages[task] = decide_stage(facts)
    others = list_tasks_by_id(space.refresh_view(), (task for task in states if task not in stages))
    return stages | _StageReader(space, others, queues, decisions).read_stages()


def map_unfinished_tasks(
    space: LocalSpace, queues: Queues, questions: Mapping[str, QuestionState]
) -> dict[str, tuple[str, ...]]:
    """Return each task whose stage has not ended, with those of them that it waits for."""
    db = space.refresh_view()
    waits = task_lists.map_open_tasks_to_blockers(db)
    queued = queues.merge_tasks()
    # A backlog is large, so a task is loaded only if its stage may differ from its stored state.
    doubtful = set(_iter_overruled_tasks(waits, queued, questions))
    if queues.failures:
        doubtful.update(candidates.iter_task_ids(db))
    tasks = list_tasks_by_id(db, sorted(doubtful))
    stages = _StageReader(space, tasks, queues).read_stages()
    for task in tasks:
        if stages[task.id] in ENDED_STAGES:
            waits.pop(task.id, None)
        else:
            waits.setdefault(task.id, task.body.depends)
    for task_id in waits.keys() & queued.keys():
        waits[task_id] = queued[task_id].waits_for
    return {
        task_id: tuple([other for other in needed if other in waits])
        for task_id, needed in waits.items()
    }


def _iter_overruled_tasks(
    open_tasks: Container[str],
    queued: Mapping[str, CachedTask],
    questions: Mapping[str, QuestionState],
) -> Iterator[str]:
    """Yield the tasks whose stored state the queue or their answers do not confirm."""
    for task, cached in queued.items():
        is_open = cached.state not in {"done", "dropped"}
        if cached.unknown or is_open != (task in open_tasks):
            yield task
    for task, question in questions.items():
        is_open = not (question.is_done or question.is_replaced)
        if is_open != (task in open_tasks):
            yield task


def _list_candidates_to_land(queues: Queues) -> set[str]:
    return {candidate for status in queues.statuses.values() for candidate in status.results}


def _describe_queued_task(cached: CachedTask, to_land: Container[str | None]) -> QueueFacts:
    # Only the device that offers an effect knows that it does, until it has reported on the task.
    is_left_to_effect = cached.is_for_effect and not (cached.waits_for or cached.notice)
    return QueueFacts(
        state="ready" if is_left_to_effect and cached.state == "waiting" else cached.state,
        has_candidate=cached.result is not None,
        has_notice=bool(cached.notice),
        would_land=cached.result in to_land,
        has_landed=cached.landed > 0,
    )


class _StageReader:
    """Reads the stages of some tasks, with one query for all of them where there is one."""

    def __init__(
        self,
        space: LocalSpace,
        tasks: Sequence[Task],
        queues: Queues,
        decisions: Mapping[str, AnswerDecision] | None = None,
    ) -> None:
        self._decisions = decisions
        self._space = space
        self._tasks = tasks
        self._view = space.read_snapshot()
        self._queued = queues.merge_tasks()
        self._to_land = _list_candidates_to_land(queues)
        self._unknown = explain_unknown_states(space, queues, [task.id for task in tasks])
        self._has_runs = self._view.has_entries("runs")

    def read_stages(self) -> dict[str, TaskStage]:
        return {task.id: decide_stage(self._read_facts(task)) for task in self._tasks}

    def _read_facts(self, task: Task) -> StageFacts:
        stored: Literal["open", "done", "dropped", "removed"] = task.state
        if not task.visible:
            stored = "removed"
        if stored in {"dropped", "removed"}:
            return StageFacts(stored=stored)
        question = self._questions.get(task.id)
        if question and question.is_replaced:
            return StageFacts(stored="dropped")  # as it is once a device has recorded that
        cached = self._find_queued_task(task)
        queue = self._read_queue_facts(task, cached)
        if StageFacts(stored=stored, queue=queue).is_finished:
            return StageFacts(
                stored=stored, queue=queue, candidates=self._read_result(task, cached)
            )
        race = self._read_race_state(task.id)
        return StageFacts(
            stored=stored,
            queue=queue,
            effect=self._effects.get(task.id),
            candidates=self._read_ranking(task, is_queued=cached is not None),
            is_running=race == "running" or task.id in self._running,
            is_claimed=task.id in self._claimed,
            is_blocked=cached is None and self._has_unfinished_dependency(task),
            is_interrupted=race == "interrupted",
            is_unjudged=task.id in self._unjudged,
            has_race_question=task.id in self._asking,
        )

    # --- the queue ---

    @cached_property
    def _questions(self) -> Mapping[str, QuestionState]:
        questions = [task for task in self._tasks if task.body.wants_answer]
        if not questions:
            return {}
        from waggle.interfaces.commands.states.question_state import read_question_states

        only = questions[0] if len(questions) == 1 else None
        return read_question_states(self._space, only, self._decisions)

    def _read_queue_facts(self, task: Task, cached: CachedTask | None) -> QueueFacts:
        """Return what `cached` says about `task`, unless the log decides it as a question."""
        question = self._questions.get(task.id)
        if question and (question.is_done or question.notice):
            state = "done" if question.is_done else "waiting"
            return QueueFacts(state=state, has_notice=bool(question.notice))
        if self._is_unknown(task):
            return QueueFacts(is_unknown=True)
        if question and (question.lacks_prompt or self._has_reopened_dependency(task)):
            return QueueFacts(state="waiting")
        if cached:
            return _describe_queued_task(cached, self._to_land)
        if question:
            return QueueFacts(state="ready")  # even if it was marked as done with an old answer
        return QueueFacts()

    def _find_queued_task(self, task: Task) -> CachedTask | None:
        cached = self._queued.get(task.id)
        # The queue skips a duplicate, which stays open until a sync removes it.
        if cached is None or cached.unknown or cached.state == "dropped":
            return None
        return cached

    def _is_unknown(self, task: Task) -> bool:
        if task.id not in self._unknown:
            return False
        # The queue has nothing to say about a task that was closed without any candidate.
        return task.state == "open" or candidates.exist_for_task(self._view.db, task.id)

    def _has_unfinished_dependency(self, task: Task) -> bool:
        """Return whether `task`, which no queue has, must wait."""
        return task.blockers > 0 or self._has_reopened_dependency(task)

    def _has_reopened_dependency(self, task: Task) -> bool:
        """Return whether `task` depends on a question that is marked as done but has no answer."""
        # A list usually has the dependencies too, so this needs no query for each task.
        listed = self._tasks_by_id
        dependencies = [listed[item] for item in task.body.depends if item in listed]
        if unlisted := [item for item in task.body.depends if item not in listed]:
            dependencies += list_tasks_by_id(self._view.db, unlisted)
        done = [item for item in dependencies if item.body.wants_answer and item.state == "done"]
        if not done:
            return False
        from waggle.interfaces.commands.states.question_state import has_lost_answer

        return any(has_lost_answer(self._space, self._answers, question) for question in done)

    @cached_property
    def _tasks_by_id(self) -> dict[str, Task]:
        return {task.id: task for task in self._tasks}

    @cached_property
    def _answers(self) -> AnswerReader:
        from waggle.core.winners.chosen_answers import AnswerReader

        return AnswerReader(self._space)

    # --- candidates ---

    def _read_result(self, task: Task, cached: CachedTask | None) -> TaskStage | None:
        """Return what became of the candidate of the finished `task`, if the log says."""
        db = self._view.db
        if not (task.body.step or candidates.exist_for_task(db, task.id)):  # a twin may have them
            return None
        result = get_task_state_candidate(read_task_fields(db, task.id))
        if task.body.wants_answer:
            is_closed_by_hand = task.state == "done" and result is None
            return None if is_closed_by_hand else "answered"
        if cached and cached.is_settled and cached.landed:
            return "landed"
        from waggle.core.winners.representatives import find_landed_candidate

        return "landed" if find_landed_candidate(self._space, task.id) else None

    def _read_ranking(self, task: Task, *, is_queued: bool) -> TaskStage | None:
        """Return what the candidates of the unfinished `task` wait for, if anything."""
        db = self._view.db
        if task.body.wants_answer or not candidates.exist_for_task(db, task.id):
            return None
        from waggle.core.winners import leaderboard, representatives

        if not is_queued and representatives.find_landed_candidate(self._space, task.id):
            return "landed"
        outcome = leaderboard.rank_candidates(self._space, task.id)
        if outcome.status == "open":
            return None
        if candidates.get_origin(db, outcome.places[0].candidate.id).is_from_worker:
            return None  # the queue says what becomes of it
        return _name_ranking(outcome)

    # --- claims, runs and effects ---

    @cached_property
    def _claimed(self) -> set[str]:
        ids = [task.id for task in self._tasks]
        return claims.filter_claimed_tasks(self._view.db, ids, self._space.runtime.now_ms())

    def _read_race_state(self, task: str) -> Literal["running", "interrupted"] | None:
        if not self._has_runs:
            return None
        from waggle.agents.races import race_status

        if race_status.was_race_interrupted(self._space, task):
            return "interrupted"
        return "running" if race_status.is_race_running(self._space, task) else None

    @cached_property
    def _running(self) -> set[str]:
        if not self._has_runs:
            return set()
        from waggle.agents.races.running import list_running_agents

        return {agent.task for agent in list_running_agents(self._space)}

    @cached_property
    def _unjudged(self) -> set[str]:
        if not self._has_runs:
            return set()
        from waggle.agents.records.runs import filter_unjudged_tasks

        return filter_unjudged_tasks(self._view.db, [task.id for task in self._tasks])

    @cached_property
    def _asking(self) -> set[str]:
        if not self._view.has_entries("agent_questions"):
            return set()
        from waggle.agents.races.undecided import list_unanswered_race_questions

        return {question.task for question in list_unanswered_race_questions(self._space)}

    @cached_property
    def _effects(self) -> dict[str, TaskStage]:
        if not self._view.has_entries("effects"):
            return {}
        from waggle.interfaces.commands.states.effect_status import list_effect_tasks

        stages: dict[str, TaskStage] = {}
        for effect in list_effect_tasks(self._space):
            if effect.state == "unknown":  # as for a task whose state the queue cannot work out
                stages[effect.task] = "waiting"
            elif effect.state != "withdrawn":
                stages[effect.task] = effect.state
        return stages


def _name_ranking(outcome: Outcome) -> TaskStage | None:
    """Return the stage that `outcome` gives a task whose candidates the queue did not make."""
    from waggle.core.votes.evidence import is_untrusted

    if outcome.status in {"decided", "contested"}:
        return outcome.status
    best = outcome.places[0].candidate
    if outcome.winner is None:
        return "in review" if best.verdict and best.verdict.awaits_review else "failed"
    if best.checks.failed and is_untrusted(best):
        return None  # an untrusted device's failure neither leads nor fails the task
    if outcome.finding.needs_person:
        return "disputed"
    # Identical candidates do not compete, so the last of the leader's copies says why it leads.
    copies = [place for place in outcome.places if place.candidate.result == best.result]
    is_random = copies[-1].by == "lot"
    return "tied" if is_random else "has a winner"
