"""The one rule for when an agent's edits to shared files are applied. It reads only the log.

A candidate is accepted once it has landed, its pull request is merged, it is the chosen answer, or
its task was closed with it as the result. Its edits are then saved once. They are reverted if a
person rejects it afterwards, or chooses another answer to the same question.

An invited worker may not change shared files, so it cannot accept its own candidates' edits.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import Struct

from waggle.agents.runs.edit_offers import list_offers, read_edit_state
from waggle.base.utils.clock import make_timestamp, timestamp_to_millis
from waggle.base.utils.ids import get_writer_replica
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.fields import get_task_state_candidate, is_bookkeeping
from waggle.core.state.tasks import Task, read_task_fields
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.ballot import BallotCandidate, read_ballot
from waggle.core.votes.choices import read_first_choices
from waggle.core.votes.question_records import read_counted_choices
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.workqueue.records.branch import read_landing_records
from waggle.workqueue.records.forge import list_pulls

TAKEOVER_DELAY_MS = 60_000
"""How long other devices leave the saving to those that made or accepted the candidate."""


class Acceptance(Struct, frozen=True, order=True):
    """When a candidate was accepted, and the device that recorded it, if that is known."""

    at: int
    replica: str = ""


class EditStep(Struct, frozen=True, kw_only=True):
    """What the rule asks for a candidate's edits: see `edit_offers.take_edit_step`."""

    candidate: BallotCandidate
    number: int
    is_left_to_others: bool = False
    needs_person: bool = False
    """Whether only invited workers have made and accepted the candidate."""

    @property
    def reverts(self) -> bool:
        return self.number % 2 == 1


def plan_edit_steps(space: LocalSpace, task: Task, since_ms: int) -> list[EditStep]:
    """Return the steps that the candidates of `task` lack, with reverts first.

    What was accepted before `since_ms` is left alone, because an earlier version dropped those
    edits, and people have gone on editing the files without them.
    """
    view = space.read_snapshot()
    decision = AnswerReader(space).read_decision(task)
    steps = []
    for candidate in read_ballot(view, task.id, with_track_records=False).candidates:
        if not list_offers(view, candidate.id):
            continue
        state = read_edit_state(view, candidate.id)
        if _is_overruled(view, task, candidate, decision):
            if state.is_applied and state.changed_at:
                steps.append(EditStep(candidate=candidate, number=state.steps))
            continue
        not_before = max(make_timestamp(since_ms), state.changed_at)
        acceptances = _iter_acceptances(view, task, candidate.id, decision)
        current = [item for item in acceptances if item.at >= not_before]
        if current and not state.is_applied:
            step = EditStep(
                candidate=candidate,
                number=state.steps,
                is_left_to_others=_is_left_to_others(space, candidate, min(current)),
                needs_person=_is_left_to_invited(view, task, candidate, decision),
            )
            steps.append(step)
    return sorted(steps, key=lambda step: not step.reverts)


def find_landing(view: ViewSnapshot, task: str, candidate: str) -> Acceptance | None:
    """Return the first record that `candidate` has landed or was merged by a forge, if any."""
    records = read_landing_records(view, candidates=[candidate]).get(candidate, [])
    landings = [Acceptance(item.at, item.replica) for item in records if item.step == "landed"]
    for pull in list_pulls(view, task):
        # An invited worker's report of a merge counts once the landing is recorded.
        is_merged = pull.body.state == "merged" and not pull.is_from_invited
        if is_merged and pull.body.candidate == candidate:
            landings.append(Acceptance(pull.at))
    return min(landings, default=None)


def _iter_acceptances(
    view: ViewSnapshot, task: Task, candidate: str, decision: AnswerDecision
) -> Iterator[Acceptance]:
    fields = read_task_fields(view.db, task.id, "state")
    state = fields["state"].latest_head
    closing = None
    if get_task_state_candidate(fields) == candidate:
        closing = Acceptance(state.at, get_writer_replica(state.by))
    if not task.body.wants_answer:
        if landing := find_landing(view, task.id, candidate):
            yield landing
        # A worker marks a task as done as soon as its candidate is queued.
        if closing and view.may_decide(state.by) and not is_bookkeeping("state", state):
            yield closing
    elif decision.chosen and decision.chosen.id == candidate:
        yield closing or Acceptance(max(decision.chosen_at, make_timestamp(decision.approved_ms)))


def _is_left_to_invited(
    view: ViewSnapshot, task: Task, candidate: BallotCandidate, decision: AnswerDecision
) -> bool:
    """Return whether an invited worker made `candidate`, and only such workers accepted it."""
    if view.may_decide(candidate.author) or not view.trusts(candidate.author):
        return False
    deciders = view.trust_only(view.deciders)
    if not task.body.wants_answer:
        return not any(_iter_acceptances(deciders, task, candidate.id, decision))
    ids = [candidate.id]
    is_chosen = read_first_choices(deciders, ids) or read_counted_choices(deciders, ids)
    return not (is_chosen or decision.approved_ms)


def _is_overruled(
    view: ViewSnapshot, task: Task, candidate: BallotCandidate, decision: AnswerDecision
) -> bool:
    """Return whether a person has decided against `candidate`, in a way that undoes it."""
    if not task.body.wants_answer:
        if candidate.rejected is None:
            return False
        # A change that was only applied stays in the working tree until `apply --undo`.
        return candidate.commit is None or find_landing(view, task.id, candidate.id) is not None
    if decision.chosen and decision.chosen.id == candidate.id:
        return False
    is_current = any(answer.id == candidate.id for answer in decision.answers)
    return candidate.rejected is not None or (is_current and bool(decision.approved_ms))


def _is_left_to_others(
    space: LocalSpace, candidate: BallotCandidate, acceptance: Acceptance
) -> bool:
    """Return whether another device is about to save the edits. Otherwise a whole fleet would."""
    if space.replica in {acceptance.replica, get_writer_replica(candidate.author)}:
        return False
    if not space.read_snapshot().may_decide(acceptance.replica):
        return False
    return space.runtime.now_ms() < timestamp_to_millis(acceptance.at) + TAKEOVER_DELAY_MS
