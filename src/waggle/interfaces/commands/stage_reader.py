"""Gathers the facts for `decide_stage` from the log, the queue's snapshot and the running races.

Lists of tasks must start quickly, and must work with the core alone. Whatever else is needed is
therefore imported only when the log has an entry that calls for it.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Literal

from waggle.core.log.space import LocalSpace
from waggle.core.log.view.mentions import read_mentions_since
from waggle.core.state import claims, task_lists
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import Task, list_tasks_by_id, read_task_fields
from waggle.core.votes import candidates
from waggle.interfaces.commands.task_stage import QueueFacts, StageFacts, TaskStage, decide_stage
from waggle.interfaces.registry import is_package_present

if TYPE_CHECKING:
    from waggle.core.votes.outcome import Outcome
    from waggle.core.winners.chosen_answers import AnswerReader
    from waggle.interfaces.commands.question_state import QuestionState
    from waggle.workqueue.scheduling.status_cache import CachedStatus, CachedTask

_SNAPSHOT_PATHS = ("branch.json", "targets")
"""Where `status_cache` keeps the snapshot of the primary target, and those of the others."""


def read_stages(space: LocalSpace, tasks: Sequence[Task]) -> dict[str, TaskStage]:
    """Return the stage of each of `tasks`, by id."""
    return _StageReader(space, tasks).read_stages()


def read_stage(space: LocalSpace, task: str) -> TaskStage:
    """Return the current stage of the task with the full id `task`."""
    return read_stages(space, list_tasks_by_id(space.refresh_view(), [task]))[task]


def read_queue_stages(space: LocalSpace, states: Mapping[str, str]) -> dict[str, TaskStage]:
    """Return the stages of a whole queue, given the queue's `states` by task.

    In time nearly all of its tasks have landed or were answered, so those are not loaded.
    """
    snapshots = _Snapshots(space)
    stages: dict[str, TaskStage] = {}
    for task, state in states.items():
        cached = snapshots.tasks.get(task)
        if state == "done" and cached and cached.is_settled:
            queue = snapshots.describe(cached)
            answered: TaskStage | None = "answered" if cached.is_from_decision else None
            stages[task] = decide_stage(StageFacts(queue=queue, candidates=answered))
    others = list_tasks_by_id(space.refresh_view(), (task for task in states if task not in stages))
    return stages | _StageReader(space, others, snapshots).read_stages()


def _may_have_snapshot(space: LocalSpace) -> bool:
    """Return whether a queue may have run in this clone, without loading the queue's code."""
    if not is_package_present("workqueue"):
        return False
    paths = (os.path.join(space.store_dir, name) for name in _SNAPSHOT_PATHS)
    return any(map(os.path.exists, paths))


class _Snapshots:
    """The last snapshots of this clone's queues."""

    def __init__(self, space: LocalSpace) -> None:
        self._db = space.refresh_view()
        self._statuses: list[CachedStatus] = []
        if _may_have_snapshot(space):
            from waggle.workqueue.scheduling.status_cache import list_statuses

            self._statuses = list_statuses(space.store_dir)
        self.tasks: dict[str, CachedTask] = {}
        self._to_land: set[str] = set()
        for status in reversed(self._statuses):
            self.tasks.update(status.tasks)
            self._to_land.update(status.results)

    def describe(self, cached: CachedTask) -> QueueFacts:
        return QueueFacts(
            state=cached.state,
            has_candidate=cached.result is not None,
            has_notice=bool(cached.notice),
            would_land=cached.result in self._to_land,
            has_landed=cached.landed > 0,
        )

    def may_be_behind(self, task: str) -> bool:
        """Return whether the log may have an entry about `task` that its snapshot has not seen."""
        status = next((status for status in self._statuses if task in status.tasks), None)
        if status is None:
            return False
        mentioned = read_mentions_since(self._db, status.cursor, with_dependencies=False)
        return mentioned is None or task in mentioned


class _StageReader:
    """Reads the stages of some tasks, with one query for all of them where there is one."""

    def __init__(
        self, space: LocalSpace, tasks: Sequence[Task], snapshots: _Snapshots | None = None
    ) -> None:
        self._space = space
        self._tasks = tasks
        self._view = space.read_snapshot()
        self._snapshots = snapshots or _Snapshots(space)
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
        cached = self._find_current_snapshot(task)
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
            candidates=self._read_ranking(task, is_in_snapshot=cached is not None),
            is_running=race == "running" or task.id in self._running,
            is_claimed=task.id in self._claimed,
            is_blocked=self._is_blocked(task),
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
        from waggle.interfaces.commands.question_state import read_question_states

        return read_question_states(self._space, questions[0] if len(questions) == 1 else None)

    def _read_queue_facts(self, task: Task, cached: CachedTask | None) -> QueueFacts:
        """Return what `cached` says about `task`, unless the log decides it as a question."""
        question = self._questions.get(task.id)
        if question and (question.is_done or question.notice):
            state = "done" if question.is_done else "waiting"
            return QueueFacts(state=state, has_notice=bool(question.notice))
        if question and (question.lacks_prompt or self._has_reopened_dependency(task)):
            return QueueFacts(state="waiting")
        if question and (cached is None or cached.is_from_decision):
            return QueueFacts(state="ready")  # even if it was marked as done with an old answer
        return self._snapshots.describe(cached) if cached else QueueFacts()

    def _find_current_snapshot(self, task: Task) -> CachedTask | None:
        """Return what the queue says about `task`, unless the log has since contradicted it."""
        cached = self._snapshots.tasks.get(task.id)
        if cached is None or cached.state == "dropped":  # a dropped task has been restored
            return None
        if cached.state == "done":
            was_reopened = task.state == "open" and cached.result is None
            return None if was_reopened else cached
        has_finished = task.state == "done"
        is_unblocked = bool(cached.waits_for) and not (cached.result or cached.notice)
        is_unblocked = is_unblocked and all(map(self._is_done, cached.waits_for))
        if is_unblocked or (has_finished and self._snapshots.may_be_behind(task.id)):
            return None
        return cached

    def _is_done(self, task: str) -> bool:
        found = list_tasks_by_id(self._view.db, [task])
        if not found or found[0].state != "done":
            return False
        cached = self._snapshots.tasks.get(task)
        return cached is None or cached.state == "done" or self._snapshots.may_be_behind(task)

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
        from waggle.interfaces.commands.question_state import has_lost_answer

        return any(has_lost_answer(self._space, self._answers, question) for question in done)

    @cached_property
    def _tasks_by_id(self) -> dict[str, Task]:
        return {task.id: task for task in self._tasks}

    @cached_property
    def _answers(self) -> AnswerReader:
        from waggle.core.winners.chosen_answers import AnswerReader

        return AnswerReader(self._space)

    def _is_blocked(self, task: Task) -> bool:
        if self._has_reopened_dependency(task):
            return True
        if not task.blockers:
            return False
        for dependency in task_lists.list_dependencies(self._view.db, task.id):
            # The queue builds on an approved candidate before a worker marks its task as done.
            cached = self._snapshots.tasks.get(dependency.id)
            is_accepted = cached is not None and cached.state == "done" and cached.result
            if dependency.state != "done" and not is_accepted:
                return True
        return False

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

        if find_landed_candidate(self._space, task.id):
            return "landed"
        if cached is None and result and self._is_merged_by_queue(task.id):
            return "accepted"
        return None

    def _is_merged_by_queue(self, task: str, *, include_review: bool = False) -> bool:
        if not is_package_present("workqueue"):
            return False
        from waggle.core.winners.leaderboard import load_ballot
        from waggle.workqueue.scheduling.representatives import find_queue_representative

        ballot = load_ballot(self._space, task)
        merged = find_queue_representative(self._space, ballot, include_review=include_review)
        # An approved candidate of a race enters a queue only if somebody runs one.
        return merged is not None and candidates.get_origin(self._view.db, merged).is_from_worker

    def _read_ranking(self, task: Task, *, is_in_snapshot: bool) -> TaskStage | None:
        """Return what the candidates of the unfinished `task` wait for, if anything."""
        db = self._view.db
        if task.body.wants_answer or not candidates.exist_for_task(db, task.id):
            return None
        from waggle.core.winners import leaderboard, representatives

        if not is_in_snapshot and representatives.find_landed_candidate(self._space, task.id):
            return "landed"
        outcome = leaderboard.rank_candidates(self._space, task.id)
        if outcome.status == "open":
            return None
        if not candidates.get_origin(db, outcome.places[0].candidate.id).is_from_worker:
            return _name_ranking(outcome)
        return None if is_in_snapshot else self._read_queue_position(task.id)

    def _read_queue_position(self, task: str) -> TaskStage | None:
        """Return where a worker's candidate is, for a device that has no snapshot with `task`."""
        if self._is_merged_by_queue(task):
            return "accepted"
        return "in review" if self._is_merged_by_queue(task, include_review=True) else None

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
        from waggle.interfaces.commands.effect_status import list_effect_tasks

        effects = list_effect_tasks(self._space)
        return {effect.task: effect.state for effect in effects if effect.state != "withdrawn"}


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
