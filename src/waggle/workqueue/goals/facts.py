"""Gathers the facts about a goal from the log and a snapshot."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from hashlib import blake2b

import msgspec
from msgspec import Struct

from waggle.core.log.space import LocalSpace
from waggle.core.state import prompts
from waggle.core.state.tasks import Task
from waggle.workqueue.goals import questions
from waggle.workqueue.goals.answers import build_next_steps, read_answer
from waggle.workqueue.goals.questions import TaskResult
from waggle.workqueue.goals.reports import describe_run
from waggle.workqueue.goals.results import read_results
from waggle.workqueue.goals.rule import GoalAnswer, GoalFacts, find_lasting_cause
from waggle.workqueue.goals.text import read_goal_text
from waggle.workqueue.integration.goal_chains import (
    Goal,
    is_done_without_answer,
    is_question_prepared,
)
from waggle.workqueue.integration.goal_outcomes import is_check_undone
from waggle.workqueue.integration.goal_runs import find_checked_run
from waggle.workqueue.integration.goal_steering import read_late_instructions
from waggle.workqueue.integration.model import QueuedTask
from waggle.workqueue.records.goals import (
    MISSING_MAX,
    find_last_check_time,
    list_timed_checks,
)
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.task_outcomes import OutcomeReader
from waggle.workqueue.taskfile.list_plan import ImportStep

IsOverBudget = Callable[[QueuedTask | None], bool]
"""Says whether a budget keeps agents off a task, or off a new one."""


class GoalReading(Struct, frozen=True, kw_only=True):
    """The facts for the rule, and what a worker needs to act on its decision."""

    facts: GoalFacts
    basis: str
    results: tuple[TaskResult, ...]
    chosen: str | None
    """The answer to the latest question."""
    commit: str | None
    """The commit on which the current results were checked."""
    next_steps: list[ImportStep]
    missing: list[str]
    uncounted: tuple[str, ...]
    """The changed files that the test ignores, and with which it would pass."""


def read_goal(
    space: LocalSpace, goal: Goal, question: Task, snapshot: Snapshot, is_over_budget: IsOverBudget
) -> GoalReading:
    """Return how `goal`, whose latest question is `question`, stands."""
    view = space.read_snapshot()
    reader = OutcomeReader(space, snapshot)
    ended = read_results(space, goal, snapshot, reader)
    results = tuple(ended or ())
    basis = hash_basis(space, goal, question, results)
    timed = list_timed_checks(view, question.id)
    checks = [check for at, check in timed if not is_check_undone(view, at, check)]
    if timed and is_check_undone(view, *timed[-1]):
        checks = []
    # The question has the results of the last check, which may differ from an earlier one's.
    current = [check for check in checks if check.basis == basis == checks[-1].basis]
    failed = [check for check in current if not check.passed]
    chosen, answer = read_answer(space, question)
    next_steps = build_next_steps(answer.follow_ups) if answer else []
    done = {result.task for result in results if result.is_done}
    run = find_checked_run(view, goal, question.id) if failed else None
    passing = find_checked_run(view, goal, question.id) if current and not failed else None
    has_caveat = passing is not None and bool(passing.skipped_tests or passing.uncounted)
    previous = find_checked_run(view, goal, goal.questions[-2]) if len(goal.rounds) > 1 else None
    facts = GoalFacts(
        number=len(goal.rounds),
        rounds_max=goal.rounds_max,
        has_unfinished_tasks=ended is None,
        has_changed=not done.isdisjoint(goal.rounds[-1].tasks),
        is_checked=bool(current) and is_question_prepared(view, question.id),
        has_test=bool(goal.test),
        # A failure stands against any pass, as it does for the integration branch.
        has_passed=bool(current) and not failed,
        test_failure=failed[-1].failure if failed else "",
        pass_caveat=describe_run(passing) if passing and has_caveat else "",
        lasting_cause=find_lasting_cause(run, previous) if run else "",
        is_extended=goal.extended_at > find_last_check_time(view, question.id),
        is_marked_done=is_done_without_answer(view, question),
        question_failure=_explain_question_failure(goal, question, snapshot, reader),
        answer=answer,
        has_next_tasks=bool(next_steps),
        is_budget_spent=_is_held_by_budget(goal, snapshot, is_over_budget),
    )
    return GoalReading(
        facts=facts,
        basis=basis,
        results=results,
        chosen=chosen,
        commit=current[-1].commit if current else None,
        next_steps=next_steps,
        missing=_list_missing_parts(answer, goal, snapshot, reader),
        uncounted=run.uncounted if run else (),
    )


def _explain_question_failure(
    goal: Goal, question: Task, snapshot: Snapshot, reader: OutcomeReader
) -> str:
    """Return why `question` will get no answer, or "" if it still can."""
    # A check removes the stopped tasks from its dependencies, and `snapshot` may be from before.
    queued = snapshot.queue.tasks.get(question.id)
    removed = set(goal.tasks).difference(question.body.depends)
    if queued and not removed.isdisjoint(queued.depends):
        return ""
    outcome = reader.read_outcome(question.id)
    return outcome.reason if outcome.state == "stopped" else ""


def hash_basis(space: LocalSpace, goal: Goal, question: Task, results: Sequence[TaskResult]) -> str:
    """Return a hash of all that a check of `goal` goes by."""
    own_note = questions.extract_own_note(prompts.load_trusted_note(space, question))
    outcomes = [(result.task, result.is_done, result.candidate) for result in results]
    text = read_goal_text(space, goal)
    basis: tuple[object, ...] = ((text.title, text.prompt), own_note, outcomes)
    if goal.test_edits:  # otherwise it is the hash that older versions compute
        basis += (goal.test_edits, goal.test_terms)
    if instructions := read_late_instructions(space.read_snapshot(), goal):
        basis += (instructions,)
    return blake2b(msgspec.json.encode(basis), digest_size=16).hexdigest()


def _is_held_by_budget(goal: Goal, snapshot: Snapshot, is_over_budget: IsOverBudget) -> bool:
    """Return whether nothing of `goal` is running, and a budget holds all that could start."""
    members = (task for task in (*goal.tasks, goal.question) if task in snapshot.tasks)
    states: Mapping[str, str] = {task: snapshot.tasks[task].state for task in members}
    if "running" in states.values():
        return False
    if ready := [task for task, state in states.items() if state == "ready"]:
        return all(is_over_budget(snapshot.queue.tasks[task]) for task in ready)
    is_answered = states.get(goal.question, "done") == "done"
    return is_answered and is_over_budget(None)


def _list_missing_parts(
    answer: GoalAnswer | None,
    goal: Goal,
    snapshot: Snapshot,
    reader: OutcomeReader,
) -> list[str]:
    """Return the follow-ups of `answer`, or else the titles of the round's undone tasks."""
    missing = list(answer.follow_ups) if answer else []
    if not missing:
        loaded = (snapshot.queue.tasks.get(task) for task in goal.rounds[-1].tasks)
        wanted = (task for task in loaded if task and not task.dropped)
        missing = [task.title for task in wanted if reader.read_outcome(task.id).state != "done"]
    if len(missing) > MISSING_MAX:
        missing[MISSING_MAX - 1 :] = [f"{len(missing) - MISSING_MAX + 1} more"]
    return missing
