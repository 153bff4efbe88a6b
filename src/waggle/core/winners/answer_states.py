"""Record which answer is chosen, and the state of its task, which lists and older versions read."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from msgspec.structs import replace

from waggle.core.log.format.entry import Agent
from waggle.core.log.journal.journal import PendingLine
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state import fields, steps
from waggle.core.state.fences import update_fences
from waggle.core.state.question_terms import is_counted
from waggle.core.state.task_entries import TaskEdit, encode_field_value
from waggle.core.state.task_lists import add_twins, list_dependent_questions
from waggle.core.state.tasks import (
    Task,
    build_state_edit,
    list_tasks_by_id,
    read_added_body,
    read_task_fields,
)
from waggle.core.state.voters import parse_task_rule
from waggle.core.votes import candidates, outcome
from waggle.core.votes.answer_rule import RuleProposal
from waggle.core.votes.ballot import BallotCandidate, read_ballot
from waggle.core.votes.choices import ResultChosen
from waggle.core.votes.question_records import COUNTER_NAME
from waggle.core.votes.votes import Vote
from waggle.core.votes.wordings import identify_wording
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.finished_questions import divide_questions

_COUNTER = Agent(name=COUNTER_NAME)
_BOOKKEEPER = Agent(name=steps.BOOKKEEPER_NAME)
_EQUAL_WRITES_MAX = 2
"""How often in succession a device stores one state for a question that no person has edited."""


def choose_answer(
    space: LocalSpace, task: Task, proposal: RuleProposal, by: Agent
) -> BallotCandidate:
    """Record the choice that the rule has made in `proposal`, and return the answer."""
    answer = record_choice(space, task, proposal, by)
    record_state_after_evidence(space, task.id)
    _store_digests(space, [task.id])
    return answer


def prepare_choice_of_step(
    space: LocalSpace, task: Task, proposal: RuleProposal, by: Agent
) -> list[PendingLine]:
    """Return the lines that `choose_answer` writes for a question with a lead.

    After writing them, the caller must call `update_fences`, read the question again and call
    `record_state_after_evidence`, because another choice may have come first.
    """
    answer, lines = _prepare_choice(space, task, proposal, by)
    if task.body.review:  # nothing else can hold the count's choice
        return lines
    if edit := _build_state_edit(space, task, answer.id):
        lines.append(space.prepare(Draft(body=edit), _BOOKKEEPER))
    return lines


def record_choice(
    space: LocalSpace, task: Task, proposal: RuleProposal, by: Agent
) -> BallotCandidate:
    """Write only the choice, and return its answer."""
    answer, lines = _prepare_choice(space, task, proposal, by)
    space.write(lines)
    return answer


def _prepare_choice(
    space: LocalSpace, task: Task, proposal: RuleProposal, by: Agent
) -> tuple[BallotCandidate, list[PendingLine]]:
    if task.body.lead:
        answer = proposal.conclusions[0].first
    else:
        answer = _rank_first(space, task, proposal)
    questions = [task.body]
    if task.terms_by:
        # Older versions go by the terms of the add, and would otherwise reopen the question.
        added = read_added_body(space.refresh_view(), task.id)
        if added.wants_answer:
            questions.append(added)
    lines = []
    if any(map(is_counted, questions)):
        vote = Vote(candidate=answer.id, score=100, reason=proposal.grounds or None, raced=True)
        lines.append(space.prepare(Draft(body=vote), _COUNTER))
    if not all(map(is_counted, questions)):
        lines.append(space.prepare(Draft(body=ResultChosen(candidate=answer.id)), by))
    return answer, lines


def _rank_first(space: LocalSpace, task: Task, proposal: RuleProposal) -> BallotCandidate:
    """Return the answer that the rule of `task` ranks first among the conclusions in `proposal`."""
    contenders = [answer for item in proposal.conclusions for answer in item.answers]
    if len(contenders) == 1:
        return contenders[0]
    view = space.read_snapshot()
    ballot = read_ballot(view, task.id)
    weighted = tuple(
        replace(ballot.get_candidate(answer.id), result=answer.result) for answer in contenders
    )
    ranked = outcome.rank_candidates(
        replace(ballot, candidates=weighted, rulings=()), parse_task_rule(task.body)
    )
    by_answer = {answer.id: item for item in proposal.conclusions for answer in item.answers}
    winner = by_answer[ranked.places[0].candidate.id]
    # The rule picks the conclusion. One confident author must not also pick its wording.
    wording = identify_wording(winner.first)
    deliverable = {answer.id for answer in winner.answers if identify_wording(answer) == wording}
    in_order = (place.candidate for place in ranked.places if place.candidate.id in deliverable)
    return next(in_order, winner.first)


def record_states_after_write(space: LocalSpace, tasks: Collection[str]) -> None:
    """Mark `tasks` as done or open again, and the questions after them as far as those change."""
    with space.lift_view_filter():
        # The caller may have stored a state itself, so an unchanged one proves nothing.
        dependents = list_dependent_questions(space.refresh_view(), tasks)
    _record_changed_states(space, {*tasks, *dependents})
    _store_digests(space, tasks)


def _store_digests(space: LocalSpace, tasks: Collection[str]) -> None:
    """Store the digests of the done questions among `tasks`.

    Otherwise the next worker or `status` has to read all that were finished since the last one.
    """
    with space.lift_view_filter():
        reader = AnswerReader(space)
        for question in _list_wanted_questions(space, tasks):
            if question.state == "done":
                reader.read_digest(question)


def record_state_after_evidence(
    space: LocalSpace, task: str, reader: AnswerReader | None = None, *, is_new: bool = False
) -> None:
    """Do as `record_states_after_write` after a vote, a check or a choice on the question `task`.

    No other question is read unless its state changes, or the caller has just stored a state that
    `is_new`. A current `reader` saves reading it again.
    """
    pending = {task}
    if is_new:
        pending |= list_dependent_questions(space.view.db, pending)
    _record_changed_states(space, pending, reader)


def _record_changed_states(
    space: LocalSpace, pending: set[str], reader: AnswerReader | None = None
) -> bool:
    """Store the states of `pending` and of the questions after them. Return if any changed."""
    edits: list[TaskEdit] = []
    with space.lift_view_filter():
        db = space.refresh_view()
        pending = add_twins(db, pending)
        visited = set(pending)
        while questions := _list_wanted_questions(space, pending):
            reader = reader or AnswerReader(space)
            new_edits = _build_state_edits(space, reader, questions)
            edits += new_edits
            pending = list_dependent_questions(db, [edit.task for edit in new_edits]) - visited
            visited |= pending
    if not edits or space.is_cut_off:
        return False
    space.append_all([Draft(body=edit) for edit in edits], _BOOKKEEPER)
    update_fences(space, [edit.task for edit in edits])
    return True


def _list_wanted_questions(space: LocalSpace, ids: Iterable[str]) -> list[Task]:
    db = space.view.db
    tasks = list_tasks_by_id(db, sorted(ids))
    return [task for task in tasks if task.body.wants_answer and not steps.is_withdrawn(db, task)]


def record_answer_states(
    space: LocalSpace, waiting: Collection[str] = (), to_fence: Collection[str] | None = None
) -> bool:
    """Mark all questions as done or as open again, and return whether anything was written.

    The caller knows that the `waiting` ones are open and have no chosen answer. With `to_fence`,
    update the fences of only those tasks.
    """
    with space.lift_view_filter():
        unfinished = set(divide_questions(space).unfinished).difference(waiting)
    has_written_states = _record_changed_states(space, unfinished)
    has_written_fences = update_fences(space, to_fence)
    return has_written_fences or has_written_states


def _build_state_edits(
    space: LocalSpace, reader: AnswerReader, questions: Iterable[Task]
) -> list[TaskEdit]:
    edits = []
    for task in questions:
        decision = reader.read_decision(task)
        edit = None
        if decision.replacement:
            edit = _build_replacement_edit(space, task)
        elif not decision.lacks_prompt:
            edit = _build_state_edit(space, task, decision.chosen.id if decision.chosen else None)
        if edit:
            edits.append(edit)
    return edits


def _build_replacement_edit(space: LocalSpace, task: Task) -> TaskEdit | None:
    """Return the edit that drops the replaced step `task`, so that no version takes it for open."""
    if task.state == "dropped" or space.is_enrolled:
        return None
    if not space.read_snapshot().trusts(task.by, task.at):
        return None  # its own device may trust other answers
    return _drop_if_repeated(space, build_state_edit(space.view.db, task.id, "dropped"))


def _build_state_edit(space: LocalSpace, task: Task, chosen: str | None) -> TaskEdit | None:
    """Return the edit that stores `chosen` as the result of `task`, if this device should."""
    db = space.refresh_view()
    task_fields = read_task_fields(db, task.id, "state")
    state = task_fields["state"]
    stored = fields.get_task_state_candidate(task_fields)
    is_closed_by_hand = task.state == "done" and stored is None
    is_current = stored == chosen and not state.has_conflict and task.state != "dropped"
    if is_closed_by_hand or is_current:
        return None
    if stored and not chosen and not _can_judge_result(space, task, stored, state.latest_head.by):
        return None
    over = tuple(head.id for head in state.heads)
    edit = TaskEdit(task=task.id, over=over, state="done" if chosen else "open", result=chosen)
    return _drop_if_repeated(space, edit)


def _drop_if_repeated(space: LocalSpace, edit: TaskEdit) -> TaskEdit | None:
    # Devices that trust different ones can disagree. Insisting would fill both logs.
    history = fields.list_field_history(space.view.db, edit.task, "state")
    own = [write for write in history if write.by == f"{space.replica}/{_BOOKKEEPER.name}"]
    # A person's edit hides concurrent bookkeeping, so each can require the same write once more.
    personal_edits = sum(not fields.is_bookkeeping("state", write) for write in history)
    writes_max = _EQUAL_WRITES_MAX + personal_edits
    value = encode_field_value(edit, "state")
    if [write.value for write in own[:writes_max]] == [value] * writes_max:
        return None
    return edit


def _can_judge_result(space: LocalSpace, task: Task, result: str, writer: str) -> bool:
    """Return whether this device has `result`, and trusts its author and the `writer` of it."""
    view = space.read_snapshot()
    if candidates.list_tasks_of(view.db, [result]).isdisjoint(add_twins(view.db, [task.id])):
        return False
    return view.trusts(writer) and view.trusts(candidates.get_origin(view.db, result).author)
