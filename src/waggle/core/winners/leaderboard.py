"""Read a task's candidates and their ranking. The same entries and trust give the same one."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.utils.text import join_sentences
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.deliveries import is_any_delivered
from waggle.core.state.fields import is_bookkeeping
from waggle.core.state.tasks import Task, find_task, list_tasks_by_id, read_task_fields
from waggle.core.state.voters import count_deciding_votes, get_task_rule
from waggle.core.votes import ballot, candidates, outcome
from waggle.core.votes.answer_ranking import rank_answers
from waggle.core.votes.ballot import Ballot, BallotCandidate
from waggle.core.votes.briefings import Briefing, read_briefings
from waggle.core.votes.outcome import Outcome, Stage
from waggle.core.votes.rules import DEFAULT_RULE
from waggle.core.winners import objections
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.core.winners.representatives import find_landed, find_representative


def load_ballot(space: LocalSpace, task: str, *, with_track_records: bool = True) -> Ballot:
    """Return a task's candidates with all the evidence that this device has about them.

    Track records weigh the votes, and are computed from the recent candidates of other tasks.
    """
    view = space.read_snapshot()
    for stored_task in list_tasks_by_id(view.db, [task]):
        return _read_ballot(space, stored_task, with_track_records=with_track_records)
    return ballot.read_ballot(view, task, with_track_records=with_track_records)


def _read_ballot(space: LocalSpace, task: Task, *, with_track_records: bool = True) -> Ballot:
    """Read a ballot in which every candidate is compared with the task's base commit.

    The base that an author declares is ignored, because the change against the task's base is what
    is tested, shown and applied. The exception is a queue candidate from a trusted device. It
    builds on other candidates, whose changes would otherwise be shown as its own.
    """
    view = space.read_snapshot()
    base = task.body.base
    sources = AnswerReader(space).read_sources(task)
    stored_ballot = sources.read_ballot(
        view, with_track_records=with_track_records, with_tests=True
    )

    def correct_base(candidate: BallotCandidate) -> BallotCandidate:
        if candidate.base in {base, None}:
            return candidate
        origin = candidates.get_origin(view.db, candidate.id)
        is_base_trusted = origin.is_from_worker and view.trusts(candidate.author)
        if is_base_trusted and space.objects.is_object_readable(candidate.base or ""):
            return candidate
        return msgspec.structs.replace(candidate, base=base)

    outdated = sources.find_outdated_candidates()
    if outdated and find_landed(view, stored_ballot):
        outdated = {}  # an edit has no effect on a task that has landed
    corrected = []
    for candidate in map(correct_base, stored_ballot.candidates):
        if candidate.id in outdated:
            corrected.append(_mark_outdated(candidate, sources.explain_outdated(candidate.id)))
        else:
            corrected.append(candidate)
    # A ruling belongs to the text too.
    rulings = [item for item in stored_ballot.rulings if item.candidate not in outdated]
    current = msgspec.structs.replace(
        stored_ballot, candidates=tuple(corrected), rulings=tuple(rulings)
    )
    return _add_objections(space, task, current)


def _add_objections(space: LocalSpace, task: Task, task_ballot: Ballot) -> Ballot:
    """Mark the changes in `task_ballot` that a person's no covers without naming them."""
    view = space.read_snapshot()
    if task.body.wants_answer or not objections.filter_tasks_with_noes(view.db, [task.id]):
        return task_ballot
    # A change that was taken stays the winner. If the no came too late, `status` says so.
    state = read_task_fields(view.db, task.id, "state")["state"].latest_head
    is_applied = task.state == "done" and not is_bookkeeping("state", state)
    if is_applied or find_landed(view, task_ballot):
        return task_ballot
    found = objections.read_objections(space, task.id)
    marked = []
    for candidate in task_ballot.candidates:
        is_out = candidate.ruling_effect == candidates.RulingEffect.RULED_OUT
        if candidate.id in found and candidate.rejected is None and not is_out:
            marked.append(msgspec.structs.replace(candidate, objection=found[candidate.id].cause))
        else:
            marked.append(candidate)
    return msgspec.structs.replace(task_ballot, candidates=tuple(marked))


def _mark_outdated(candidate: BallotCandidate, reason: str) -> BallotCandidate:
    return msgspec.structs.replace(
        candidate,
        is_outdated=True,
        ruling_effect=candidates.RulingEffect.NONE,
        flags=(reason, *candidate.flags),
    )


def rank_among(
    space: LocalSpace, task: str, among: Collection[str], *, with_track_records: bool = True
) -> Outcome:
    """Rank only the candidates `among`, ignoring advice and which of them is on the branch."""
    return rank_candidates(
        space, task, with_track_records=with_track_records, with_advice=False, among=among
    )


def find_leader(
    space: LocalSpace, task: str
) -> tuple[BallotCandidate | None, list[BallotCandidate]]:
    """Return the winner of `rank_candidates`, and the ranked candidates in no particular order.

    Track records are computed only if they can change the winner, so do not show the voter groups.
    """
    ranked = rank_candidates(space, task, with_track_records=False)
    if len(ranked.places) > 1 and ranked.places[0].by != outcome.ON_BRANCH:
        ranked = rank_candidates(space, task)
    return ranked.winner, [place.candidate for place in ranked.places]


def rank_candidates(
    space: LocalSpace,
    task: str,
    rule: str | None = None,
    *,
    with_track_records: bool = True,
    with_advice: bool = True,
    among: Collection[str] | None = None,
) -> Outcome:
    """Rank a task's candidates by `rule`, or else by the task's rule or the default.

    `task` is an id or a unique prefix. Raises `not_found`, `ambiguous` or `invalid`.
    """
    with space.hold_snapshot():
        stored_task = find_task(space.refresh_view(), task)
        stages, warning = _parse_rule(stored_task, rule)
        task_ballot = _read_ballot(space, stored_task, with_track_records=with_track_records)
        if among is not None:
            kept = tuple(item for item in task_ballot.candidates if item.id in among)
            task_ballot = msgspec.structs.replace(task_ballot, candidates=kept)
        approvals = count_deciding_votes(space, stored_task)
        forked = space.updater.forked
        if stored_task.body.wants_answer and among is None:
            decision = AnswerReader(space).read_decision(stored_task)
            ranked = rank_answers(
                task_ballot, stages, decision, first_approvals=approvals, forked=forked
            )
        else:
            representative = None
            if not rule and among is None and len(task_ballot.candidates) > 1:
                representative = find_representative(space, task_ballot)
            rank = partial(
                outcome.rank_candidates,
                task_ballot,
                first_approvals=approvals,
                forked=forked,
                on_branch=representative,
            )
            if with_advice and _has_open_advice(space.read_snapshot(), task_ballot):
                ranked = outcome.rank_with_advice(rank, stages)
            else:
                ranked = rank(stages)
    return msgspec.structs.replace(ranked, said=join_sentences(ranked.said, warning))


def _parse_rule(task: Task, rule: str | None) -> tuple[tuple[Stage, ...], str]:
    """Return the stages of `rule` or else of the task's rule, and a warning for the result."""
    if rule:
        return outcome.parse_rule_expression(rule), ""
    try:
        return outcome.parse_rule_expression(get_task_rule(task.body)), ""
    except WaggleError:
        # The task's rule may be invalid, or may come from a newer version of waggle.
        warning = (
            "This version of waggle does not support the task's ranking rule, so it used the "
            "default rule."
        )
        return outcome.parse_rule_expression(DEFAULT_RULE), warning


def _has_open_advice(view: ViewSnapshot, task_ballot: Ballot) -> bool:
    """Return whether an adviser compared candidates, none of which has landed since."""
    ids = [
        item.id for item in task_ballot.candidates for side in item.comparisons if side.pair.adviser
    ]
    return bool(ids) and not is_any_delivered(view, ids)


def load_briefing(space: LocalSpace, candidate: str | None) -> Briefing:
    """Return what the author and the reviewer wrote about `candidate`; nothing if it is None."""
    if candidate is None:
        return Briefing()
    view = space.read_snapshot()
    return read_briefings(view, [candidate])[candidate]


def require_candidate_files(space: LocalSpace, *candidates: BallotCandidate | None) -> None:
    """Raise `not_found` if the files of one of `candidates` exist only on another device."""
    for candidate in candidates:
        if (
            candidate is not None
            and candidate.commit
            and not space.objects.is_object_readable(candidate.commit)
        ):
            raise WaggleError(
                "not_found",
                f"the files of {candidate.name}'s candidate are not on this device. They are only "
                "on the device that created the candidate, because they are based on commits "
                "that were never pushed",
                "On that device, push those commits or run `waggle sync --unpushed`. Then run "
                "`waggle sync` on both devices.",
            )


def require_base_commit(space: LocalSpace, task: Task) -> None:
    """Raise `not_found` if the task's base commit exists only on other devices."""
    base = task.body.base
    if base is not None and not space.objects.is_object_readable(base):
        raise WaggleError(
            "not_found",
            f"the task starts from commit {base[:12]}, which is not in this clone, so this device "
            "cannot work on the task or test its changes",
            f"Run `git fetch origin {base}` and try again. If no remote has it, the task's author "
            "must `git push` first.",
        )
