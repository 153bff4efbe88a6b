"""Collect the answers to a task, with their authors and votes, for display."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Literal

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.grouping import group_by
from waggle.base.utils.ids import get_writer_replica
from waggle.base.utils.text import join_sentences, shorten_id
from waggle.core.log.format.entry import format_writer
from waggle.core.log.space import LocalSpace
from waggle.core.state.ignored_decisions import describe_ignored_decisions
from waggle.core.state.tasks import Task
from waggle.core.votes import votes
from waggle.core.votes.answer_choice import AnswerDecision, is_answer
from waggle.core.votes.answer_ranking import classify_exclusion, describe_choice
from waggle.core.votes.answer_rule import QuestionAction
from waggle.core.votes.answer_tally import Conclusion, explain_self_agreement
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.conclusions import (
    list_readings,
    normalize_conclusion,
    normalize_value,
    remove_decoration,
)
from waggle.core.votes.explanations import split_explanation
from waggle.core.votes.outcome import Outcome
from waggle.core.votes.track_records import UNTRUSTED_GROUP
from waggle.core.winners import leaderboard
from waggle.core.winners.answer_shapes import AnswerShape, AnswerState, TaskAnswers, VoteShape
from waggle.core.winners.chosen_answers import AnswerReader, read_answer_text
from waggle.core.winners.ignored_order import explain_ignored_order
from waggle.core.winners.malformed_reasons import explain_malformed
from waggle.core.winners.samples import extract_conclusion


def build_task_answers(
    space: LocalSpace,
    task: Task,
    outcome: Outcome | None = None,
    *,
    top: int | None = None,
    only: str | None = None,
    blind: bool = False,
    render_command: Callable[[str], str] = str,
) -> TaskAnswers:
    """Return the `top` answers to `task` in the order of `outcome`, or `only` one candidate's."""
    outcome = outcome or leaderboard.rank_candidates(space, task.id)
    decision = AnswerReader(space).read_decision(task)
    ranked = [place.candidate for place in outcome.places]
    groups = _group_agreeing_answers(space, task, decision, ranked)
    if only:
        groups += [[item] for item in outcome.superseded]
        groups = [group for group in groups if any(item.id == only for item in group)]
    if blind:
        if only:
            groups = [[item for item in group if item.id == only] for group in groups]
        hidden = _build_blind_answers(space, task, groups, decision)
        return TaskAnswers(task=task.id, title=task.body.title, others=hidden)
    answers = [_build_answer(space, task, group, decision, outcome, only) for group in groups[:top]]
    why = _explain_state(decision) or _explain_margin(decision) or outcome.said
    if task.body.vote_on and decision.answers:
        # All authors of a group are named above one record, which only one of them has written.
        fields = ", ".join(task.body.vote_on)
        why = join_sentences(
            why,
            f"The vote compares only {fields} (`--vote-on`). Any other field that is shown comes "
            "from just one of the agents.",
        )
    return TaskAnswers(
        task=task.id,
        title=task.body.title,
        chosen=next((answer for answer in answers if answer.state == "chosen"), None),
        others=tuple(answer for answer in answers if answer.state != "chosen"),
        why=why,
        hold=decision.hold if task.state != "dropped" else "",
        conflict=decision.conflict,
        overruled=decision.overruled,
        untrusted=list_untrusted_devices(ranked),
        samples=len(decision.tally.authors),
        next_step=_describe_next_step(space, task, decision, render_command),
        ignored_decisions=describe_ignored_decisions(space, [task.id]),
        self_agreement=explain_self_agreement(decision.tally, decision.chosen),
        ignored_order=explain_ignored_order(space, task, decision),
    )


def _explain_state(decision: AnswerDecision) -> str:
    """Return why no answer of the question is read at all, or ""."""
    if decision.lacks_prompt:
        return (
            "waggle cannot read the answers yet, because part of the question's long prompt has "
            "not reached this device. To fetch it, run `waggle sync`."
        )
    if decision.replacement:
        return f"This step is no longer in use, so it has no answer. {decision.replacement}"
    return ""


def _explain_margin(decision: AnswerDecision) -> str:
    """Return what the margin has decided, which the ranking does not know, or ""."""
    if not decision.terms.margin:
        return ""
    if decision.chosen and decision.reason:
        return describe_choice(decision.chosen, decision.reason)
    if decision.hold:
        return "No answer is chosen."
    return ""


def _describe_next_step(
    space: LocalSpace, task: Task, decision: AnswerDecision, render_command: Callable[[str], str]
) -> str:
    """Return what continues the count. An agent that is told to approve would override it."""
    is_counting = task.body.lead and task.state == "open" and not task.body.step
    if not is_counting or decision.has_choice or decision.hold:
        return ""
    proposal = decision.propose()
    if proposal.action is QuestionAction.SAMPLE:
        take = render_command(f"waggle task take {shorten_id(task.id)}")
        return (
            "The question needs more answers. To get them, run `waggle work`, or have other "
            f"agents run `{take}`."
        )
    if proposal.action is QuestionAction.CHECK and task.is_from(space.replica):
        check = render_command(f"waggle check {shorten_id(proposal.conclusions[0].first.id)}")
        return f"To run the question's check on the next answer, run `{check}`."
    if proposal.action is QuestionAction.CHECK:
        return (
            "To run the question's check, run `waggle work` on a device that trusts the device "
            "that asked the question."
        )
    return ""


def _group_agreeing_answers(
    space: LocalSpace, task: Task, decision: AnswerDecision, ranked: Sequence[BallotCandidate]
) -> list[list[BallotCandidate]]:
    """Return `ranked` grouped by conclusion, in the order of each group's first answer."""
    counted = {item.id: item for group in decision.tally.conclusions for item in group.answers}
    standing = {item.id for group in decision.tally.standing for item in group.answers}
    failed = counted.keys() - standing
    digests = Counter(counted.get(item.id, item).result for item in ranked)

    def build_key(item: BallotCandidate) -> object:
        answer = counted.get(item.id)
        if answer is None:
            return item.result, item.content, item.is_outdated
        if digests[answer.result] == 1:
            return answer.result
        # An author states its own digest, so an equal one does not prove an equal conclusion.
        conclusion = extract_conclusion(answer, read_anonymous_answer(space, answer).text)
        group = answer.result, answer.id in failed
        if not task.body.schema:
            return group, normalize_conclusion(conclusion)
        if task.body.step:  # only its caller knows the type by which these were counted
            return group
        value = list_readings(conclusion)[0]
        return group, normalize_value(value, task.body.vote_on, task.body.schema)

    return list(group_by(ranked, build_key).values())


def _find_conclusion(decision: AnswerDecision, candidate: BallotCandidate) -> Conclusion | None:
    for conclusion in decision.tally.conclusions:
        if any(answer.id == candidate.id for answer in conclusion.answers):
            return conclusion
    return None


def _classify_answer(
    candidate: BallotCandidate, decision: AnswerDecision, outcome: Outcome
) -> AnswerState:
    if candidate in outcome.superseded:
        return "replaced"
    conclusion = _find_conclusion(decision, candidate)
    if conclusion is None:
        return classify_exclusion(candidate, decision)
    if decision.chosen and decision.chosen.id == candidate.id:
        return "chosen"
    if conclusion.has_passed is False:
        return "failed check"
    return "leading" if not decision.chosen and candidate is outcome.winner else "dissenting"


def read_anonymous_answer(
    space: LocalSpace, candidate: BallotCandidate, *, is_explained: bool = False
) -> AnswerShape:
    """Return the text of `candidate`, with its reasoning set apart if it `is_explained`."""
    answer = AnswerShape(candidate=candidate.id, text="", state="hidden")
    try:
        text = read_answer_text(space, candidate)
    except WaggleError as error:  # One missing file must not hide the other answers.
        return replace(
            answer, note=f"waggle cannot show this answer: {error.message}. {error.next_step}"
        )
    conclusion = "" if candidate.malformed else extract_conclusion(candidate, text)
    answer = replace(answer, text=text, conclusion=remove_decoration(conclusion))
    working, rest = split_explanation(text, candidate.conclusion)
    if is_explained:
        return replace(answer, text=rest, reasoning=working)
    if working:
        return replace(answer, answer_start=text.rindex(rest))
    return answer


def _build_blind_answers(
    space: LocalSpace,
    task: Task,
    groups: Iterable[Sequence[BallotCandidate]],
    decision: AnswerDecision,
) -> tuple[AnswerShape, ...]:
    """Return an answer for each of `groups`. Neither its id nor the order depends on the ranks."""
    answers = []
    for group in groups:
        candidate = min(group, key=lambda item: (item.group.key == UNTRUSTED_GROUP, item.id))
        answer = read_anonymous_answer(space, candidate, is_explained=task.body.wants_reasoning)
        if candidate.is_outdated or candidate.malformed or not is_answer(candidate):
            answer = replace(answer, state=classify_exclusion(candidate, decision))
        answers.append(answer)
    return tuple(sorted(answers, key=lambda answer: answer.candidate))


def _build_answer(
    space: LocalSpace,
    task: Task,
    agreeing: Sequence[BallotCandidate],
    decision: AnswerDecision,
    outcome: Outcome,
    only: str | None,
) -> AnswerShape:
    """Return the conclusion of `agreeing`, in the words of the first or else of the one `only`."""
    shown = next((item for item in agreeing if item.id == only), agreeing[0])
    state = _classify_answer(agreeing[0], decision, outcome)
    answer = read_anonymous_answer(space, shown, is_explained=task.body.wants_reasoning)
    reasons = [item.rejected for item in agreeing if item.rejected]
    if reasons and state == "rejected":
        answer = replace(answer, note=f"A person rejected this answer. Their reason: {reasons[0]}")
    if state == "malformed":
        answer = replace(answer, note=explain_malformed(decision.malformed[shown.id]))
    conclusion = _find_conclusion(decision, shown)
    return replace(
        answer,
        state=state,
        authors=tuple(dict.fromkeys(item.name for item in agreeing)),
        confidence=shown.confidence,
        votes=_list_votes(space, agreeing),
        agreeing=tuple(item.id for item in agreeing if not _has_same_text(item, shown)),
        passed_check=conclusion.has_passed if conclusion else None,
    )


def _has_same_text(answer: BallotCandidate, other: BallotCandidate) -> bool:
    return (answer.content, answer.size) == (other.content, other.size)


def _list_votes(space: LocalSpace, identical: Sequence[BallotCandidate]) -> tuple[VoteShape, ...]:
    """Return the distinct votes on `identical` answers, with trusted objections first."""
    view = space.read_snapshot()
    distinct = {
        VoteShape(
            voter=format_writer(vote.voter, space.replica),
            stance=_classify_score(vote.score),
            score=vote.score,
            reason=vote.reason,
            trusted=view.trusts(vote.voter, vote.at),
        )
        for vote in votes.list_counted_votes(view.db, [item.id for item in identical])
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
    return {item.id: read_anonymous_answer(space, item).text for item in texts}


def list_untrusted_devices(candidates: Iterable[BallotCandidate]) -> tuple[str, ...]:
    """Return the devices that made some of `candidates` and are not trusted."""
    authors = [item.author for item in candidates if item.group.key == UNTRUSTED_GROUP]
    return tuple(sorted(set(map(get_writer_replica, authors))))
