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


class Terms(Struct, frozen=True, kw_only=True):
    """How a question is decided."""

    lead: int = 0
    """By how many samples a conclusion must be ahead. Without a lead, the ranking chooses."""
    attempts: int = 1
    """The number of samples, or with a lead the most that may be taken."""
    has_check: bool = False
    margin: int = 0
    """Without a lead, by how many samples and approvals together a conclusion must be ahead."""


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
    conclusions: tuple[Conclusion, ...] = ()
    """Those to check, or to choose from. Among several, the task's ranking picks one."""
    count: int = 0
    """How many samples to start now."""


def propose_next_step(
    terms: Terms, tally: Tally, *, is_sampling_over: bool = False
) -> RuleProposal:
    """Return what a question without a chosen answer needs next.

    `is_sampling_over` says that the attempts which a question without a lead lacks will not come.
    """
    if owing := tally.owing_judges:
        names = format_truncated_list([*map(get_writer_name, owing)], NAMES_SHOWN_MAX)
        return RuleProposal(
            QuestionAction.ASK_JUDGE, f"the votes of {names} were requested and are still owed"
        )
    if terms.lead:
        return _propose_by_count(terms, tally)
    missing = terms.attempts - len(tally.authors)
    if missing > 0 and not is_sampling_over and tally.request is None:
        reason = f"{len(tally.authors)} of {format_count(terms.attempts, 'attempt')} have answered"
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
    score = f"{own} to {runner_up} in answers and approvals"
    if own - runner_up >= margin:
        return RuleProposal(QuestionAction.CHOOSE, f"it leads {score}", (leader,))
    reason = f"no answer that can be chosen is {margin} ahead ({score})"
    return RuleProposal(QuestionAction.ASK_JUDGE, reason)


def _count_supporters(conclusion: Conclusion) -> int:
    """Return how many have given or approved `conclusion`. Nobody counts for both."""
    authors = {answer.author for answer in conclusion.answers}
    return conclusion.samples + len(conclusion.approvers - authors)


def _propose_by_ranking(tally: Tally) -> RuleProposal:
    viable = tally.viable
    if not tally.conclusions:
        return RuleProposal(QuestionAction.ASK_PERSON, "there is no answer that can be chosen")
    if not viable:
        return RuleProposal(QuestionAction.ASK_PERSON, "every answer was voted down")
    if unasked := tally.unasked_judges:
        name = get_writer_name(unasked[0])
        return RuleProposal(
            QuestionAction.ASK_JUDGE, f"{name} was named as its judge and has yet to be asked"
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
            "the named judge abstained, so only one with another name can still vote",
        )
    judged = tuple(filter(tally.is_judged, remaining))
    if not judged:
        return RuleProposal(
            QuestionAction.ASK_JUDGE, "the remaining answers arrived after the judge had voted"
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
    score = f"{leader} to {runner_up} after {format_count(samples, 'sample')}"
    passed = [item for item in viable if item.has_passed or not terms.has_check]
    if terms.has_check and terms.lead == 1 and passed:
        return RuleProposal(QuestionAction.CHOOSE, "it passed the check", (passed[0],))
    lacking = terms.lead - (leader - runner_up)
    if lacking <= 0 and passed and passed[0] is competing[0]:
        reason = f"it leads {score}"
        if terms.has_check:
            reason = f"it passed the check and leads {score}"
        return RuleProposal(QuestionAction.CHOOSE, reason, (passed[0],))
    if len(passed) < len(viable):
        unchecked = tuple(item for item in viable if item.has_passed is None)
        reason = f"the check has yet to run on {format_count(len(unchecked), 'conclusion')}"
        return RuleProposal(QuestionAction.CHECK, reason, unchecked)
    approved = [item for item in viable if _is_approved_by_judge(tally, item)]
    if len(approved) == 1:
        reason = f"no answer led by {terms.lead} ({score}), and the judge approved only this one"
        return RuleProposal(QuestionAction.CHOOSE, reason, (approved[0],))
    if 0 < lacking <= terms.attempts - samples:
        reason = f"{score}, and it needs a lead of {terms.lead}"
        return RuleProposal(QuestionAction.SAMPLE, reason, count=lacking)
    return _propose_after_failed_count(terms, tally, score, len(approved))


def _propose_after_failed_count(
    terms: Terms, tally: Tally, score: str, approved: int
) -> RuleProposal:
    samples = format_count(len(tally.authors), "sample")
    if not tally.conclusions:
        return RuleProposal(
            QuestionAction.ASK_PERSON, f"{samples} gave no answer that can be chosen"
        )
    if not tally.standing:
        return RuleProposal(QuestionAction.ASK_PERSON, f"no answer passed the check in {samples}")
    if not tally.viable:
        return RuleProposal(QuestionAction.ASK_PERSON, "every answer was voted down")
    limit = format_count(terms.attempts, "sample")
    reason = f"no answer can lead by {terms.lead} within {limit} ({score})"
    if not all(map(tally.is_judged, tally.viable)):
        return RuleProposal(QuestionAction.ASK_JUDGE, reason)
    return RuleProposal(
        QuestionAction.ASK_PERSON, f"{reason}, and the judge approved {approved or 'none'}"
    )


def _count_first_two(conclusions: Sequence[Conclusion]) -> tuple[int, int]:
    counts = [item.samples for item in conclusions[:2]] + [0, 0]
    return counts[0], counts[1]


def _is_approved_by_judge(tally: Tally, conclusion: Conclusion) -> bool:
    """Return whether a judge approves `conclusion`, and the votes on it are in its favor."""
    has_judge = not conclusion.approvers.isdisjoint(tally.judges)
    return has_judge and len(conclusion.approvers) > len(conclusion.objectors)
