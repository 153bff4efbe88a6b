"""What approving or rejecting an answer means for its task, and for that task's dependents."""

from __future__ import annotations

from waggle.base.errors import WaggleError
from waggle.base.utils.model import Model
from waggle.base.utils.text import format_count, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.answers import list_relying_tasks
from waggle.core.state.task_lists import add_all_dependents, add_twins
from waggle.core.state.tasks import Task, list_tasks_by_id
from waggle.core.votes import candidates
from waggle.core.votes.answer_choice import is_answer
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.corrections import is_same_answer, list_overruled_uses
from waggle.core.winners.leaderboard import load_ballot
from waggle.core.winners.operator_decisions import require_well_formed
from waggle.core.winners.representatives import find_landed_candidate


class AnswerConsequences(Model, frozen=True, kw_only=True):
    """The state of a task and its dependents after a decision on one of its answers."""

    chosen: str | None
    """The answer that now completes the task."""
    outdated: dict[str, str]
    """The title of each dependent whose candidates are all out of date."""
    landed: dict[str, str]
    """The title of each dependent whose change has landed with another answer."""
    started: dict[str, str]
    """The title of each dependent whose effect has started with another answer."""
    conflict: str = ""
    """Which effects those are and what to do about them, until a person has confirmed it."""
    may_be_unread: bool = False
    """Whether `chosen` corrects a person's answer, with which the program's call may have ended."""


def select_answer_to_approve(space: LocalSpace, task: Task, named: str | None) -> str:
    """Return the answer `named`, or the one that `task` stands for, if it can be chosen."""
    answer = named or _find_answer_to_approve(space, task)
    require_well_formed(space, answer, "Nothing was approved.")
    ballot = load_ballot(space, task.id, with_track_records=False)
    _require_answer(ballot.get_candidate(answer), task)
    return answer


def _find_answer_to_approve(space: LocalSpace, task: Task) -> str:
    """Return the answer that the id of `task` stands for; raise `not_found` or `ambiguous`."""
    decision = AnswerReader(space).read_decision(task)
    if answer := decision.chosen or decision.in_review:
        return answer.id
    distinct = {answer.result for answer in decision.answers}
    if len(distinct) == 1:
        return decision.answers[0].id
    name = shorten_id(task.id)
    if not distinct:
        raise WaggleError(
            "not_found",
            f"nothing was approved, because task {name} has no answer that can be chosen",
            f"To read the question, run `waggle show {name}`. Then give your own answer with "
            f"`waggle approve {name} --text ANSWER`.",
        )
    raise WaggleError(
        "ambiguous",
        f"nothing was approved, because task {name} has {format_count(len(distinct), 'answer')} "
        "that can be chosen, rather than exactly one",
        f"To list its answers, run `waggle show {name}`. Then approve one of them by its own id, "
        f"or give your own with `waggle approve {name} --text ANSWER`.",
    )


def _require_answer(candidate: BallotCandidate, task: Task) -> None:
    """Raise `invalid` unless `candidate` is a text. An older version can publish a change."""
    if not is_answer(candidate):
        raise WaggleError(
            "invalid",
            f"nothing was approved, because candidate {shorten_id(candidate.id)} is not a text, "
            "and its task asks for an answer in text",
            f"To list the answers that you can approve, run `waggle show {shorten_id(task.id)}`.",
        )


def find_consequences(space: LocalSpace, task: Task) -> AnswerConsequences:
    """Return the chosen answer of `task`, and the dependents that were made with another."""
    view = space.read_snapshot()
    reader = AnswerReader(space)
    decision = reader.read_decision(task)
    chosen = decision.chosen
    ballot = reader.read_sources(task).read_ballot(view, with_track_records=False, with_tests=False)
    relying: set[str] = set()
    has_other_answer = False
    for answer in ballot.candidates:
        if chosen is None or not is_same_answer(task, answer, chosen):
            has_other_answer = True
            relying.update(list_relying_tasks(view, answer.id))
    effects = {use.task for use in list_overruled_uses(view, task, ballot.candidates, chosen)}
    outdated, landed, started = {}, {}, {}
    if not effects.isdisjoint(add_twins(view.db, [task.id])):  # an effect that has no task
        started[task.id] = task.body.title
    for dependent in _list_all_dependents(space, task):
        count = candidates.count_for_task(view.db, dependent.id)
        stale = reader.read_text_version(dependent).find_outdated_candidates()
        on_target = find_landed_candidate(space, dependent.id)
        if dependent.id in relying and (dependent.body.wants_answer or not count):
            if dependent.id in effects:  # otherwise its attempt is known to have done nothing
                started[dependent.id] = dependent.body.title
        elif dependent.id in relying or (on_target in stale and not dependent.body.wants_answer):
            landed[dependent.id] = dependent.body.title
        elif 0 < count == len(stale) and dependent.visible and dependent.state != "dropped":
            outdated[dependent.id] = dependent.body.title
    return AnswerConsequences(
        chosen=chosen.id if chosen else None,
        outdated=outdated,
        landed=landed,
        started=started,
        conflict=decision.conflict,
        may_be_unread=task.body.needs_person and chosen is not None and has_other_answer,
    )


def _list_all_dependents(space: LocalSpace, task: Task) -> list[Task]:
    db = space.refresh_view()
    twins = add_twins(db, [task.id])
    dependents = add_all_dependents(db, twins) - twins
    return sorted(list_tasks_by_id(db, dependents), key=lambda dependent: dependent.at)
