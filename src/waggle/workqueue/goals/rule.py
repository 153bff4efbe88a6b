"""What a goal needs next, and what has stopped it. Pure.

A goal is met only on evidence: a chosen answer that says yes and, if the goal has a test, a
recorded pass of that test on the current results.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal

from msgspec import Struct

from waggle.base.utils.text import format_count, join_sentences
from waggle.workqueue.integration.goal_failures import explain_goal_failure
from waggle.workqueue.records.goals import GoalLimit, GoalRun

CANNOT_START = "test_cannot_start"
UNCOUNTED_FILES = "uncounted_files"
MACHINE = "machine"
MARKED_DONE = "marked_done"
"""The causes of a stop that no agent can repair. Older versions know only its `limit`."""


class GoalAnswer(Struct, frozen=True):
    """What the chosen answer to a round's question says."""

    conclusion: Literal["yes", "no", "unclear", "split"]
    follow_ups: tuple[str, ...] = ()


class GoalFacts(Struct, frozen=True, kw_only=True):
    """Everything that decides about a goal that no person has paused, dropped or closed."""

    number: int
    rounds_max: int
    has_unfinished_tasks: bool = False
    has_changed: bool = True
    """Whether any task of the latest round is done."""
    is_checked: bool = False
    """Whether the current results have been checked, and the question has them."""
    has_test: bool = False
    has_passed: bool = False
    test_failure: str = ""
    pass_caveat: str = ""
    """What the passing test has skipped or ignored, if anything."""
    lasting_cause: str = ""
    """Why the test would fail after another round too, if that is known."""
    is_extended: bool = False
    """Whether a person has set the number of rounds since the check, and so wants another."""
    is_marked_done: bool = False
    """Whether someone other than a person has marked the question as done."""
    question_failure: str = ""
    answer: GoalAnswer | None = None
    has_next_tasks: bool = False
    """Whether any follow-up of the answer is a valid task."""
    is_budget_spent: bool = False
    """Whether a budget keeps the next agent of the goal from starting."""


class GoalDecision(Struct, frozen=True):
    """The state of a goal, and what a worker does for it next."""

    state: Literal["working", "met", "stopped"]
    limit: GoalLimit = ""
    reason: str = ""
    action: Literal["", "check", "add_round"] = ""
    cause: str = ""


_WORKING = GoalDecision("working")
_AT_BUDGET = GoalDecision(
    "stopped", "budget", "The budget is used up, so waggle starts no more agents for this goal."
)
_REASONS_BY_LASTING_CAUSE = {
    MACHINE: (
        "The goal's test seems to fail because of the machine rather than the code, so waggle "
        "added no more tasks."
    ),
    UNCOUNTED_FILES: (
        "The goal's test passes only with changes that it ignores, so waggle added no more tasks."
    ),
}
_FINDINGS_BY_CONCLUSION = {
    "yes": (
        "waggle asked whether the goal is met, and the answer was yes, but the goal's test has to "
        "pass too."
    ),
    "no": "waggle asked whether the goal is met, and the answer was no.",
    "unclear": "waggle asked whether the goal is met, and the answer was neither yes nor no.",
    "split": "waggle asked whether the goal is met, and the answers were split between yes and no.",
}


def decide_goal(facts: GoalFacts) -> GoalDecision:
    """Return how the goal that `facts` describe stands."""
    waiting = _AT_BUDGET if facts.is_budget_spent else _WORKING
    if facts.has_unfinished_tasks:
        return waiting
    if not facts.is_checked:
        return GoalDecision("working", action="check")
    if facts.question_failure or facts.answer is None:
        return _explain_missing_answer(facts) or waiting
    if facts.answer.conclusion == "yes" and (facts.has_passed or not facts.has_test):
        return GoalDecision("met", reason=facts.pass_caveat)
    return _decide_unmet_goal(facts, facts.answer)


def _explain_missing_answer(facts: GoalFacts) -> GoalDecision | None:
    if facts.question_failure:
        reason = join_sentences(
            "waggle cannot tell whether the goal is met, because the task that asks an agent this "
            "got no answer.",
            facts.question_failure,
        )
        return GoalDecision("stopped", "question_failed", reason)
    if facts.is_marked_done:
        reason = (
            "The task that asks whether the goal is met was marked as done without an answer. "
            "waggle's log does not show that a person did that, so waggle has not closed the goal."
        )
        return GoalDecision("stopped", "question_failed", reason, cause=MARKED_DONE)
    return None


def _decide_unmet_goal(facts: GoalFacts, answer: GoalAnswer) -> GoalDecision:
    finding = _describe_finding(facts, answer)
    if facts.lasting_cause and not facts.is_extended:
        reason = f"{_REASONS_BY_LASTING_CAUSE[facts.lasting_cause]} {finding}"
        return GoalDecision("stopped", "no_follow_up", reason, cause=facts.lasting_cause)
    if facts.number >= facts.rounds_max:
        limit = format_count(facts.rounds_max, "round")
        stop = (
            f"The goal has reached its limit of {limit} of tasks (`--rounds`), so waggle added no "
            "more."
        )
        return GoalDecision("stopped", "rounds", f"{stop} {finding}")
    if not (facts.has_changed or facts.is_extended):
        stop = (
            "This round changed nothing, because none of its tasks was completed, so waggle added "
            "no more tasks."
        )
        return GoalDecision("stopped", "unchanged", f"{stop} {finding}")
    if not facts.has_next_tasks:
        stop = (
            "No valid follow-up task was proposed, so waggle has nothing to start another round "
            "with."
        )
        return GoalDecision("stopped", "no_follow_up", f"{stop} {finding}")
    if facts.is_budget_spent:
        return GoalDecision("stopped", "budget", f"{_AT_BUDGET.reason} {finding}")
    return GoalDecision("working", reason=finding, action="add_round")


def _describe_finding(facts: GoalFacts, answer: GoalAnswer) -> str:
    finding = _FINDINGS_BY_CONCLUSION[answer.conclusion]
    if not facts.has_test or facts.has_passed:
        return finding
    return join_sentences(finding, explain_goal_failure(facts.test_failure))


def find_lasting_cause(run: GoalRun, previous: GoalRun | None) -> str:
    """Return why only a person can help after `run`, or "". `previous` ended the round before.

    An agent that has edited the test itself can still do the real work, so it gets one more round.
    """
    if not run.uncounted:
        return MACHINE if run.machine_sign else ""
    is_repeated = previous is not None and previous.uncounted and previous.counted == run.counted
    if run.is_test_edited and not is_repeated:
        return ""
    return UNCOUNTED_FILES


class WeighedAnswer(Struct, frozen=True):
    """What one conclusion about a goal says, and the support for it."""

    answer: GoalAnswer
    samples: int
    net_votes: int


def find_unbeaten_dissent(conclusions: Sequence[WeighedAnswer]) -> GoalAnswer | None:
    """Return an answer other than yes, unless yes has more votes, or as many and more samples.

    The ranking of an ordinary question breaks such a tie, but chance must not meet a goal.
    """
    agreeing = [item for item in conclusions if item.answer.conclusion == "yes"]
    dissenting = [item for item in conclusions if item.answer.conclusion != "yes"]
    if not dissenting:
        return None

    def measure(side: Sequence[WeighedAnswer]) -> tuple[int, int]:
        return max((item.net_votes for item in side), default=0), sum(item.samples for item in side)

    if measure(agreeing) > measure(dissenting):
        return None
    strongest = max(dissenting, key=lambda item: (item.net_votes, item.samples))
    return GoalAnswer("split", strongest.answer.follow_ups)
