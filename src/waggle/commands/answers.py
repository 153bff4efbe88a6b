"""Collect the answers to a task, with their authors and votes, for display."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Literal

from msgspec.structs import replace

from waggle.agents.runs.chosen_answers import AnswerReader, read_answer_text
from waggle.commands.answer_text import AnswerShape, AnswerState, TaskAnswers, VoteShape
from waggle.errors import WaggleError
from waggle.log.entry import format_writer
from waggle.ranking import votes
from waggle.ranking.answer_choice import AnswerDecision, is_answer
from waggle.ranking.answer_ranking import classify_exclusion
from waggle.ranking.ballot import BallotCandidate
from waggle.ranking.outcome import Outcome
from waggle.ranking.track_records import UNTRUSTED_GROUP
from waggle.space import LocalSpace
from waggle.state.tasks import Task
from waggle.utils.grouping import group_by
from waggle.utils.ids import get_writer_replica
from waggle.view.trust import get_trusted_replicas
from waggle.workqueue.scheduling import leaderboard


def build_task_answers(
    space: LocalSpace,
    task: Task,
    outcome: Outcome | None = None,
    *,
    top: int | None = None,
    only: str | None = None,
    blind: bool = False,
) -> TaskAnswers:
    """Return the `top` answers to `task` in the order of `outcome`, or `only` one candidate's."""
    outcome = outcome or leaderboard.rank_candidates(space, task.id)
    decision = AnswerReader(space).read_decision(task)
    ranked = [place.candidate for place in outcome.places]
    # An author states its own digest, so an equal one does not prove an equal text.
    by_text = group_by(ranked, lambda item: (item.result, item.content, item.is_outdated))
    groups = list(by_text.values())
    if only:
        groups += [[item] for item in outcome.superseded]
        groups = [group for group in groups if any(item.id == only for item in group)]
    if blind:
        return TaskAnswers(
            task=task.id, title=task.body.title, others=_build_blind_answers(space, groups)
        )
    answers = [
        _build_answer(space, group, _classify_answer(group[0], decision, outcome))
        for group in groups[:top]
    ]
    return TaskAnswers(
        task=task.id,
        title=task.body.title,
        chosen=next((answer for answer in answers if answer.state == "chosen"), None),
        others=tuple(answer for answer in answers if answer.state != "chosen"),
        why=outcome.said,
        hold=decision.hold if task.state != "dropped" else "",
        conflict=decision.conflict,
        untrusted=list_untrusted_devices(ranked),
    )


def _classify_answer(
    candidate: BallotCandidate, decision: AnswerDecision, outcome: Outcome
) -> AnswerState:
    if candidate in outcome.superseded:
        return "replaced"
    if all(answer.id != candidate.id for answer in decision.answers):
        return classify_exclusion(candidate)
    if decision.chosen:
        return "chosen" if decision.chosen.id == candidate.id else "dissenting"
    return "leading" if candidate is outcome.winner else "dissenting"


def _read_anonymous_answer(space: LocalSpace, candidate: BallotCandidate) -> AnswerShape:
    answer = AnswerShape(candidate=candidate.id, text="", state="hidden")
    try:
        return replace(answer, text=read_answer_text(space, candidate))
    except WaggleError as error:  # One missing file must not hide the other answers.
        return replace(answer, note=f"{error.message}. {error.next_step}")


def _build_blind_answers(
    space: LocalSpace, groups: Iterable[Sequence[BallotCandidate]]
) -> tuple[AnswerShape, ...]:
    """Return an answer for each of `groups`. Neither its id nor the order depends on the ranks."""
    answers = []
    for group in groups:
        candidate = min(group, key=lambda item: (item.group.key == UNTRUSTED_GROUP, item.id))
        answer = _read_anonymous_answer(space, candidate)
        if candidate.is_outdated or not is_answer(candidate):
            answer = replace(answer, state=classify_exclusion(candidate))
        answers.append(answer)
    return tuple(sorted(answers, key=lambda answer: answer.candidate))


def _build_answer(
    space: LocalSpace, identical: Sequence[BallotCandidate], state: AnswerState
) -> AnswerShape:
    answer = _read_anonymous_answer(space, identical[0])
    reasons = [item.rejected for item in identical if item.rejected]
    if reasons and state == "rejected":
        answer = replace(answer, note=f"the operator's reason: {reasons[0]}")
    return replace(
        answer,
        state=state,
        authors=tuple(dict.fromkeys(item.name for item in identical)),
        confidence=identical[0].confidence,
        votes=_list_votes(space, identical),
    )


def _list_votes(space: LocalSpace, identical: Sequence[BallotCandidate]) -> tuple[VoteShape, ...]:
    """Return the distinct votes on `identical` answers, with trusted objections first."""
    db = space.refresh_view()
    trusted = get_trusted_replicas(db, space.replica)
    distinct = {
        VoteShape(
            voter=format_writer(vote.voter, space.replica),
            stance=_classify_score(vote.score),
            score=vote.score,
            reason=vote.reason,
            trusted=get_writer_replica(vote.voter) in trusted,
        )
        for vote in votes.list_counted_votes(db, [item.id for item in identical])
    }
    return tuple(
        sorted(distinct, key=lambda vote: (not vote.trusted, vote.score, vote.voter, vote.reason))
    )


def _classify_score(score: int) -> Literal["for", "against", "abstains"]:
    if score == 50:
        return "abstains"
    return "for" if score > 50 else "against"


def read_texts(space: LocalSpace, candidates: Iterable[BallotCandidate]) -> dict[str, str]:
    """Return the text of each of `candidates` that is one, by id."""
    texts = filter(is_answer, candidates)
    return {item.id: _read_anonymous_answer(space, item).text for item in texts}


def list_untrusted_devices(candidates: Iterable[BallotCandidate]) -> tuple[str, ...]:
    """Return the devices that made some of `candidates` and are not trusted."""
    authors = [item.author for item in candidates if item.group.key == UNTRUSTED_GROUP]
    return tuple(sorted(set(map(get_writer_replica, authors))))
