"""What devices have decided differently, and what this device would pay for a second time."""

from __future__ import annotations

from typing import TYPE_CHECKING

from waggle.base.utils.ids import get_writer_replica
from waggle.core.state import task_lists
from waggle.core.state.answers import has_effect_uses
from waggle.core.state.tasks import list_tasks_by_id
from waggle.core.votes import candidates, question_records, rulings
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.finished_questions import divide_questions

if TYPE_CHECKING:
    from waggle.core.log.space import LocalSpace
    from waggle.core.log.view.snapshot import ViewSnapshot


def find_counting_conflicts(space: LocalSpace) -> dict[str, str]:
    """Return how devices or effects have used different answers, by one task for each decision."""
    db = space.refresh_view()
    counted = question_records.list_counted_answers(db)
    tasks = list_tasks_by_id(db, candidates.list_tasks_with_differing(db, counted))
    if task_lists.has_repeated_steps(db) or has_effect_uses(db) or rulings.has_past_decisions(db):
        unfinished = divide_questions(space).unfinished
        decided = rulings.filter_tasks_with_decisions(db, unfinished)
        for task in list_tasks_by_id(db, unfinished):
            if task.body.step or task.id in decided:
                tasks.append(task)
    reader = AnswerReader(space)
    reported: dict[str, str] = {}
    for task in sorted(tasks, key=lambda task: (task.at, task.id)):
        decision = reader.read_decision(task)
        if decision.conflict:
            reported.setdefault(decision.conflict, task.id)
            if decision.chosen and candidates.get_task_id(db, decision.chosen.id) == task.id:
                reported[decision.conflict] = task.id
    return {task: conflict for conflict, task in reported.items()}


def find_untrusted_decisions(view: ViewSnapshot, step: str) -> dict[str, str]:
    """Return each device whose choice for `step` lacks only its trust, with the chosen digest."""
    found = {}
    for task in task_lists.list_tasks_of_step(view.db, step):
        digests = candidates.read_stated_digests(view.db, task.id)
        if not digests:
            continue
        for answer, at, replica, _ in question_records.list_all_counted_choices(view.db, digests):
            if not view.trusts(replica, at):
                found[replica] = digests[answer]
            if not view.trusts(task.by, task.at):
                found[get_writer_replica(task.by)] = digests[answer]
    return found
