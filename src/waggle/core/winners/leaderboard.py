"""Read a task's candidates and their ranking from this device's data.

`status` needs only this module, so it does not import the rest of the queue.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Collection
from functools import partial

import msgspec

from waggle.agents.records.runs import list_race_tasks, list_rebases
from waggle.agents.runs.task_text import OUTDATED_REASON, find_outdated_candidates
from waggle.base.errors import WaggleError
from waggle.base.utils.ids import get_writer_replica
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.log.view.trust import get_trusted_replicas
from waggle.core.state.tasks import Task, find_task, list_tasks_by_id
from waggle.core.state.voters import count_deciding_votes, get_task_rule
from waggle.core.votes import ballot, candidates, outcome
from waggle.core.votes.answer_ranking import rank_answers
from waggle.core.votes.ballot import Ballot, BallotCandidate
from waggle.core.votes.briefings import Briefing, read_briefings
from waggle.core.votes.findings import RankingFinding
from waggle.core.votes.outcome import Outcome
from waggle.core.votes.rules import DEFAULT_RULE
from waggle.core.winners.chosen_answers import AnswerReader
from waggle.workqueue.records.branch import read_landing_records
from waggle.workqueue.records.forge import read_revision_runs
from waggle.workqueue.scheduling.representatives import find_representative


def load_ballot(space: LocalSpace, task: str) -> Ballot:
    """Return a task's candidates with all the evidence that this device has about them."""
    db = space.refresh_view()
    for stored_task in list_tasks_by_id(db, [task]):
        return _read_ballot(space, db, stored_task)
    return ballot.read_ballot(db, task, get_trusted_replicas(db, space.replica), space.replica)


def _read_ballot(
    space: LocalSpace,
    db: sqlite3.Connection,
    task: Task,
    *,
    with_track_records: bool = True,
) -> Ballot:
    """Read a ballot in which every candidate is compared with the task's base commit.

    The base that an author declares is ignored, because the change against the task's base is what
    is tested, shown and applied. The exception is a queue candidate from a trusted device. It
    builds on other candidates, whose changes would otherwise be shown as its own.
    """
    trusted = get_trusted_replicas(db, space.replica)
    base = task.body.base
    stored_ballot = ballot.read_ballot(
        db, task.id, trusted, space.replica, with_track_records=with_track_records
    )

    def correct_base(candidate: BallotCandidate) -> BallotCandidate:
        if candidate.base in {base, None}:
            return candidate
        is_base_trusted = (
            candidates.get_origin(db, candidate.id).worked
            and get_writer_replica(candidate.author) in trusted
        )
        if is_base_trusted and space.objects.is_object_readable(candidate.base or ""):
            return candidate
        return msgspec.structs.replace(candidate, base=base)

    outdated = find_outdated_candidates(space, task)
    if outdated:
        representative = find_representative(space, stored_ballot)
        if representative is not None and representative.has_landed:
            outdated = {}  # an edit has no effect on a task that has landed
    # A ruling belongs to the text too.
    return msgspec.structs.replace(
        stored_ballot,
        candidates=tuple(
            msgspec.structs.replace(
                item, is_outdated=True, ruled=0, flags=(OUTDATED_REASON, *item.flags)
            )
            if item.id in outdated
            else item
            for item in map(correct_base, stored_ballot.candidates)
        ),
        rulings=tuple(item for item in stored_ballot.rulings if item.candidate not in outdated),
    )


def require_current_text(space: LocalSpace, task: str, candidate: str, refusal: str) -> None:
    """Raise `invalid` if `candidate` is out of date. `refusal` says what did not happen."""
    if any(
        item.id == candidate and item.is_outdated for item in load_ballot(space, task).candidates
    ):
        raise WaggleError(
            "invalid",
            f"{refusal}: {shorten_id(candidate)} is {OUTDATED_REASON}",
            f"{format_revision_hint(space, task, candidate)}.",
        )


def format_revision_hint(space: LocalSpace, task: str, candidate: str) -> str:
    """Return what can be done about an out-of-date candidate. Workers leave a race's task alone."""
    db = space.refresh_view()
    is_queued = bool(candidates.get_origin(db, candidate).worked)
    if find_task(db, task).body.wants_answer:
        is_queued = task not in list_race_tasks(db)
    command = "work" if is_queued else f"race --resume --task {shorten_id(task)}"
    return (
        f"`waggle {command}` has an agent revise it, and `waggle task edit {shorten_id(task)} "
        "--keep` accepts it for the edited text"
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
    db = space.refresh_view()
    stored_task = find_task(db, task)
    warning = ""
    try:
        stages = outcome.parse_rule_expression(rule or get_task_rule(stored_task.body))
    except WaggleError:
        if rule:
            raise
        # The task's rule may be invalid, or may come from a newer version of waggle.
        stages, warning = (
            outcome.parse_rule_expression(DEFAULT_RULE),
            "; this version of waggle does not support the task's rule",
        )
    task_ballot = _read_ballot(space, db, stored_task, with_track_records=with_track_records)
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
        on_branch = None
        if not rule and among is None and len(task_ballot.candidates) > 1:
            representative = find_representative(space, task_ballot)
            on_branch = representative.candidate if representative else None
        rank = partial(
            outcome.rank_candidates,
            task_ballot,
            first_approvals=approvals,
            forked=forked,
            on_branch=on_branch,
        )
        if with_advice and _has_open_advice(space, db, task_ballot):
            ranked = outcome.rank_with_advice(rank, stages)
        else:
            ranked = rank(stages)
    return msgspec.structs.replace(ranked, said=f"{ranked.said}{warning}")


def _has_open_advice(space: LocalSpace, db: sqlite3.Connection, task_ballot: Ballot) -> bool:
    """Return whether an adviser compared candidates, none of which has landed since."""
    ids = [
        item.id for item in task_ballot.candidates for side in item.comparisons if side.pair.adviser
    ]
    if not ids:
        return False
    landings = read_landing_records(db, get_trusted_replicas(db, space.replica), candidates=ids)
    return not any(landings.values())


def load_finding(space: LocalSpace, task: str, candidate: str | None = None) -> RankingFinding:
    """Return the finding of `task`, to be shown with `candidate` if one is given.

    The level describes the candidate that ranks first, so it is left out for any other. So is a
    line that only explains the ranking. Versions that were revised or rebased are no rivals of it.
    """
    db = space.refresh_view()
    if candidates.count_for_task(db, task) < 2:
        return RankingFinding()
    ranked = rank_candidates(space, task)
    revisions = read_revision_runs(db, get_trusted_replicas(db, space.replica)).values()
    rebases = list_rebases(db, task)
    originals = {result: original for original, result in rebases if result}
    replaced = {*(original for original, _ in rebases), *(item.candidate for item in revisions)}
    ids = {place.candidate.id for place in ranked.places}
    shown = candidate or (ranked.winner.id if ranked.winner else None)
    if (candidate or shown in originals) and (among := ids - (replaced - {shown})) != ids:
        ranked = rank_among(space, task, among)
        is_compared = any(
            side.rival == shown for place in ranked.places for side in place.candidate.comparisons
        )
        if not is_compared and not ranked.finding.needs_person:
            return _load_finding_before_rebase(space, task, shown, among, originals)
    finding = ranked.finding
    is_other = ranked.places and candidate not in {None, ranked.places[0].candidate.id}
    return msgspec.structs.replace(
        finding,
        line="" if finding.kind == "none" else finding.line,
        level=None if is_other and finding.kind != "disagree" else finding.level,
    )


def _load_finding_before_rebase(
    space: LocalSpace, task: str, candidate: str | None, among: set[str], originals: dict[str, str]
) -> RankingFinding:
    """Return the finding by which the first version of `candidate` won, or else an empty one.

    `originals` maps the result of each rebase to the version before it.
    """
    original = candidate or ""
    for _ in originals:
        original = originals.get(original, original)
    ranked = rank_among(space, task, (among - {candidate}) | {original})
    finding = ranked.finding
    has_won = ranked.winner and ranked.winner.id == original and not finding.needs_person
    if original == candidate or not has_won or finding.kind == "none":
        return RankingFinding()
    return msgspec.structs.replace(finding, line=f"{finding.line} (before the rebase)")


def load_briefing(space: LocalSpace, candidate: str | None) -> Briefing:
    """Return what the author and the reviewer wrote about `candidate`; nothing if it is None."""
    if candidate is None:
        return Briefing()
    db = space.refresh_view()
    return read_briefings(db, [candidate], get_trusted_replicas(db, space.replica))[candidate]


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
                f"the files of {candidate.name}'s candidate are only on the device that created "
                "it, because they are based on unpushed commits",
                "On that device, push those commits or run `waggle sync --unpushed`. Then run "
                "`waggle sync` on both devices.",
            )


def require_base_commit(space: LocalSpace, task: Task) -> None:
    """Raise `not_found` if the task's base commit exists only on other devices."""
    base = task.body.base
    if base is not None and not space.objects.is_object_readable(base):
        raise WaggleError(
            "not_found",
            f"the task's base commit {base[:12]} is not in this clone",
            f"Run `git fetch origin {base}` and try again. If no remote has it, the task's author "
            "must `git push` first.",
        )
