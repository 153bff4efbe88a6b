"""A round is the independent first attempts at a task, until one of their results is chosen. Pure.

There is no lock. Each worker counts the attempts that have ended and the claims in force, and adds
an attempt if a place is free. Devices that cannot see each other make too many, and all are kept.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.text import format_count, shorten_id
from waggle.core.votes.answer_choice import AnswerDecision
from waggle.core.votes.answer_rule import QuestionAction
from waggle.core.votes.ballot import BallotCandidate
from waggle.workqueue.integration.model import (
    LEASE_S,
    Attempt,
    QueuedCandidate,
    QueuedTask,
    QueueState,
)

UNCLAIMED_PLACE_WAIT_S = 60
"""How long a question waits for a worker to claim a free place. A running one syncs sooner."""


class AttemptRound(Struct, frozen=True, kw_only=True):
    """How far the independent attempts at a task have come."""

    task: str
    wanted: int
    ended: int
    claims: Mapping[str, str]
    """The workers' claims in force with their writers, earliest first. A dead device's expire."""
    agents: frozenset[tuple[str, str]]
    """The device and command of each agent that has made its attempt."""
    results: tuple[str, ...]
    """The candidates that can be chosen."""
    is_complete: bool
    """Whether it needs no more attempts, or has waited long enough for the missing ones."""
    hold: str = ""
    """Why no worker can decide the complete round, or ""."""
    deadline_ms: int = 0
    """When it is complete even if no further attempt ends, or 0 for never."""
    tally: str = ""
    """For a question with a lead, how the count stands. Any agent can then be sampled again."""

    @property
    def missing(self) -> int:
        """How many attempts are running or have yet to start."""
        return max(0, self.wanted - self.ended)

    @property
    def has_free_place(self) -> bool:
        """Whether another attempt is needed."""
        return len(self.claims) < self.missing

    @property
    def is_decision_due(self) -> bool:
        """Whether a worker should choose among the results now."""
        return self.is_complete and not (self.claims or self.hold)

    def describe_progress(self) -> str:
        """Return how many attempts have ended, and how the task gets decided."""
        if self.tally:
            return self.tally
        text = (
            f"Agents have finished {self.ended} of {format_count(self.wanted, 'attempt')} at this "
            "task."
        )
        if self.is_decision_due:
            return f"{text} To have a worker choose the best result, run `waggle work`."
        if self.has_free_place and self.ended:
            text += " The task is waiting for another agent or device to make an attempt."
        if self.missing and len(self.results) == 1:
            name = shorten_id(self.results[0])
            text += (
                f" The only result so far is {name}. To accept it now without waiting, run `waggle "
                f"approve {name}`."
            )
        elif self.missing and self.results:
            ranking = f"waggle choose {shorten_id(self.task)}"
            text += (
                f" To rank the results so far, run `{ranking}`. To accept one now without waiting, "
                "run `waggle approve CANDIDATE`."
            )
        return text


def find_open_round(
    queue_state: QueueState,
    task: QueuedTask,
    attempts: Sequence[Attempt],
    candidate_ids: Sequence[str],
    based_on: frozenset[str],
    now_ms: int,
) -> AttemptRound | None:
    """Return the round of the unfinished `task`, or None if ordinary attempts and retries apply.

    `based_on` are the current results of its dependencies.
    """
    if task.attempts < 2 and not task.wants_answer:
        return None
    changes = [queue_state.candidates[item] for item in candidate_ids]
    if any(change.chosen or change.approved_at or change.accepted for change in changes):
        return None
    decision = queue_state.answers.get(task.id)
    holder = queue_state.holders.get(task.id)
    claims = holder.worker_claims if holder else {}
    if decision and decision.terms.lead:
        return _build_counted_round(task, decision, claims)
    results: Sequence[BallotCandidate | QueuedCandidate]
    results = decision.answers if decision else _list_passing_changes(changes, attempts)
    ended_ms_by_author = {result.author: timestamp_to_millis(result.at) for result in results}
    agents = set()
    for attempt in attempts:
        author = f"{attempt.replica}/{attempt.agent}"
        has_ended = attempt.outcome == "spent" or attempt.no_change_reply
        if has_ended and attempt.is_for(task, based_on):
            ended_ms_by_author[author] = attempt.ended_ms
        if author in ended_ms_by_author:
            agents.add((attempt.replica, attempt.command))
    wait_s = UNCLAIMED_PLACE_WAIT_S if task.wants_answer and results else LEASE_S
    deadline_ms = 0
    if ended_ms_by_author:  # the wait begins when an attempt ends
        deadline_ms = max(ended_ms_by_author.values()) + wait_s * 1000 + 1
    is_complete = len(ended_ms_by_author) >= task.attempts or 0 < deadline_ms <= now_ms
    if not results and (is_complete or task.attempts < 2):
        return None
    return AttemptRound(
        task=task.id,
        wanted=task.attempts,
        ended=len(ended_ms_by_author),
        claims=claims,
        agents=frozenset(agents),
        results=tuple(result.id for result in results),
        is_complete=is_complete,
        deadline_ms=deadline_ms,
        hold=(decision.hold or decision.late_hold) if decision and is_complete else "",
    )


def _build_counted_round(
    task: QueuedTask, decision: AnswerDecision, claims: Mapping[str, str]
) -> AttemptRound:
    """Return the round of a question with a lead, which has as many places as that lacks."""
    proposal = decision.propose()
    ended = len(decision.tally.authors)
    return AttemptRound(
        task=task.id,
        wanted=ended + proposal.count,
        ended=ended,
        claims=claims,
        agents=frozenset(),
        results=tuple(answer.id for answer in decision.answers),
        is_complete=proposal.action is not QuestionAction.SAMPLE,
        hold=decision.hold,
        tally=proposal.reason,
    )


def _list_passing_changes(
    changes: Sequence[QueuedCandidate], attempts: Sequence[Attempt]
) -> list[QueuedCandidate]:
    produced = {attempt.candidate for attempt in attempts}
    passing = (change for change in changes if change.awaits_choice and change.id in produced)
    return [change for change in passing if not (change.rejected or change.is_outdated)]
