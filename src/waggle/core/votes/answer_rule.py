"""What an open question needs next. Pure: races, workers, `decide` and `task done` all obey it.

A lead can shrink when more samples arrive, so the rule only proposes. The recorded choice completes
the task; see answer_choice.py.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum

from msgspec import Struct

from waggle.base.utils.ids import get_writer_name
from waggle.base.utils.text import format_count, format_truncated_list
from waggle.core.votes.answer_tally import Conclusion, Tally

NAMES_SHOWN_MAX = 3
_ALL_VOTED_DOWN = "No answer can win, because every answer was voted down."


class Terms(Struct, frozen=True, kw_only=True):
    """How a question is decided."""

    lead: int = 0
    """By how many samples a conclusion must be ahead. Without a lead, the ranking chooses."""
    attempts: int = 1
    """The number of samples, or with a lead the most that may be taken."""
    has_check: bool = False
    margin: int = 0
    """Without a lead, by how many samples and approvals together a conclusion must be ahead."""
    needs_person: bool = False
    """Whether only an operator's approval decides it, so that no agent or judge is asked."""


class QuestionAction(Enum):
    """What the rule proposes."""

    CHOOSE = "choose"
    SAMPLE = "sample"
    CHECK = "check"
    ASK_JUDGE = "ask a judge"
    ASK_PERSON = "ask a person"


class RuleProposal(Struct, frozen=True):
    """The next step for a question, and the reason for it."""

    action: QuestionAction
    reason: str
    """Whole sentences."""
    conclusions: tuple[Conclusion, ...] = ()
    """Those to check, or to choose from. Among several, the task's ranking picks one."""
    count: int = 0
    """How many samples to start now."""
    grounds: str = ""
    """What a choice records. Every version shows it after "was chosen:", so it is a clause."""


def propose_next_step(
    terms: Terms, tally: Tally, *, is_sampling_over: bool = False
) -> RuleProposal:
    """Return what a question without a chosen answer needs next.

    `is_sampling_over` says that the attempts which a question without a lead lacks will not come.
    """
    if terms.needs_person:
        return RuleProposal(
            QuestionAction.ASK_PERSON,
            "A program has asked this question, and only a person can answer it.",
        )
    if owing := tally.owing_judges:
        names = format_truncated_list([*map(get_writer_name, owing)], NAMES_SHOWN_MAX)
        return RuleProposal(
            QuestionAction.ASK_JUDGE,
            f"waggle has asked {names} to judge the answers, and the votes have not arrived yet. "
            "The question stays open until they do.",
        )
    if terms.lead:
        return _propose_by_count(terms, tally)
    missing = terms.attempts - len(tally.authors)
    if missing > 0 and not is_sampling_over and tally.request is None:
        reason = (
            f"So far, {len(tally.authors)} of {format_count(terms.attempts, 'attempt')} at this "
            "question have finished. waggle waits for the rest before it chooses an answer."
        )
        return RuleProposal(QuestionAction.SAMPLE, reason, count=missing)
    proposal = _propose_by_ranking(tally)
    if terms.margin and proposal.action is QuestionAction.CHOOSE:
        return _propose_by_margin(terms.margin, tally, proposal.conclusions)
    return proposal


def _propose_by_margin(margin: int, tally: Tally, eligible: Sequence[Conclusion]) -> RuleProposal:
    """Choose the one of `eligible` that is `margin` ahead, or else ask for more votes."""
    leader = max(eligible, key=_count_supporters)
    # A conclusion that was voted out still competes: striking it out must not amount to a margin.
    rivals = [item for item in tally.standing if item is not leader]
    own = _count_supporters(leader)
    runner_up = max(map(_count_supporters, rivals), default=0)
    score = f"{own} to {runner_up}, counting everyone who gave or approved each answer"
    if own - runner_up >= margin:
        return _propose_choice(f"it leads {score}", leader)
    reason = (
        f"No answer is far enough ahead to win. The vote stands at {score}. The task's rule, "
        f"`ahead({margin})`, says that an answer must be {format_count(margin, 'vote')} ahead."
    )
    return RuleProposal(QuestionAction.ASK_JUDGE, reason)


def _propose_choice(grounds: str, conclusion: Conclusion) -> RuleProposal:
    reason = f"An answer is ready to be chosen: {grounds}."
    return RuleProposal(QuestionAction.CHOOSE, reason, (conclusion,), grounds=grounds)


def _count_supporters(conclusion: Conclusion) -> int:
    """Return how many have given or approved `conclusion`. Nobody counts for both."""
    authors = {answer.author for answer in conclusion.answers}
    return conclusion.samples + len(conclusion.approvers - authors)


def _propose_by_ranking(tally: Tally) -> RuleProposal:
    viable = tally.viable
    if not tally.conclusions:
        return RuleProposal(
            QuestionAction.ASK_PERSON, "The question has no usable answer to choose from."
        )
    if not viable:
        return RuleProposal(QuestionAction.ASK_PERSON, _ALL_VOTED_DOWN)
    if unasked := tally.unasked_judges:
        name = get_writer_name(unasked[0])
        return RuleProposal(
            QuestionAction.ASK_JUDGE,
            f"{name} was named as the judge of this question (`--judge`), but has not been asked "
            "yet. The question stays open until a judge votes on the answers.",
        )
    if tally.request is None:
        return RuleProposal(QuestionAction.CHOOSE, "", tuple(viable))
    return _propose_after_ballot(tally)


def _propose_after_ballot(tally: Tally) -> RuleProposal:
    # An abstention is no approval. Without this, a tie-break could decide in the judge's place.
    remaining = [item for item in tally.viable if not tally.has_abstained(item)]
    if not remaining:
        return RuleProposal(
            QuestionAction.ASK_JUDGE,
            "The judge that was named with `--judge` abstained, so no answer has won. waggle will "
            "not ask that judge again, but a judge with a different name can still vote.",
        )
    judged = tuple(filter(tally.is_judged, remaining))
    if not judged:
        return RuleProposal(
            QuestionAction.ASK_JUDGE,
            "The answers that can still win arrived after the judge had voted. The question stays "
            "open until a judge votes on them.",
        )
    return RuleProposal(QuestionAction.CHOOSE, "", judged)


def _propose_by_count(terms: Terms, tally: Tally) -> RuleProposal:
    viable = tally.viable
    competing = viable
    if tally.request:
        # Once a judge has voted, striking out the other conclusions must not amount to a lead.
        competing = tally.standing
    leader, runner_up = _count_first_two(competing)
    samples = len(tally.authors)
    score = (
        f"{format_count(leader, 'vote')} to {runner_up} after {format_count(samples, 'attempt')}"
    )
    passed = [item for item in viable if item.has_passed or not terms.has_check]
    if terms.has_check and terms.lead == 1 and passed:
        return _propose_choice("it passed the check", passed[0])
    lacking = terms.lead - (leader - runner_up)
    if lacking <= 0 and passed and passed[0] is competing[0]:
        grounds = f"it leads by {score}"
        if terms.has_check:
            grounds = f"it passed the check and leads by {score}"
        return _propose_choice(grounds, passed[0])
    if len(passed) < len(viable):
        unchecked = tuple(item for item in viable if item.has_passed is None)
        reason = (
            "The question's check (`--check`) has not run yet on "
            f"{format_count(len(unchecked), 'answer')}. An answer must pass the check before it "
            "can win."
        )
        return RuleProposal(QuestionAction.CHECK, reason, unchecked)
    approved = [item for item in viable if _is_approved_by_judge(tally, item)]
    if len(approved) == 1:
        grounds = (
            "the judge approved only this answer. The agents' vote did not settle the question "
            f"({score}, with `--lead {terms.lead}`)"
        )
        return _propose_choice(grounds, approved[0])
    if 0 < lacking <= terms.attempts - samples:
        reason = (
            f"The vote stands at {score}. {_describe_lead(terms.lead)}, so more answers are needed."
        )
        return RuleProposal(QuestionAction.SAMPLE, reason, count=lacking)
    return _propose_after_failed_count(terms, tally, competing, len(approved))


def _describe_lead(lead: int) -> str:
    return f"An answer must be {format_count(lead, 'vote')} ahead to win (`--lead {lead}`)"


def _describe_count(competing: Sequence[Conclusion]) -> str:
    """Return how the vote on the `competing` conclusions stands. There is at least one."""
    leader, runner_up = _count_first_two(competing)
    votes = format_count(leader, "vote")
    if not runner_up:
        return f"The only answer that can win has {votes}."
    text = f"The agents disagree, {votes} to {runner_up}."
    if competing[0].is_voted_out:
        return f"{text} The first of those answers was then voted down, so it cannot win."
    return text


def _propose_after_failed_count(
    terms: Terms, tally: Tally, competing: Sequence[Conclusion], approved: int
) -> RuleProposal:
    attempts = format_count(len(tally.authors), "attempt")
    if not tally.conclusions:
        return RuleProposal(
            QuestionAction.ASK_PERSON,
            f"After {attempts}, the question has no usable answer to choose from.",
        )
    if not tally.standing:
        return RuleProposal(
            QuestionAction.ASK_PERSON,
            f"No answer has passed the question's check (`--check`) in {attempts}, so none can "
            "win.",
        )
    if not tally.viable:
        return RuleProposal(QuestionAction.ASK_PERSON, _ALL_VOTED_DOWN)
    limit = format_count(terms.attempts, "attempt")
    reason = (
        f"{_describe_count(competing)} {_describe_lead(terms.lead)}, and none can get there "
        f"within the limit of {limit} (`--attempts {terms.attempts}`)."
    )
    if not all(map(tally.is_judged, tally.viable)):
        return RuleProposal(QuestionAction.ASK_JUDGE, reason)
    judgment = (
        f"The judge did not settle it either, because it approved {approved or 'none'} of the "
        "answers."
    )
    return RuleProposal(QuestionAction.ASK_PERSON, f"{reason} {judgment}")


def _count_first_two(conclusions: Sequence[Conclusion]) -> tuple[int, int]:
    counts = [item.samples for item in conclusions[:2]] + [0, 0]
    return counts[0], counts[1]


def _is_approved_by_judge(tally: Tally, conclusion: Conclusion) -> bool:
    """Return whether a judge approves `conclusion`, and the votes on it are in its favor."""
    has_judge = not conclusion.approvers.isdisjoint(tally.judges)
    return has_judge and len(conclusion.approvers) > len(conclusion.objectors)
