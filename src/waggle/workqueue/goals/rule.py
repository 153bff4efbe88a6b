"""What a goal needs next, and what has stopped it. Pure.

A goal is met only on evidence: a chosen answer that says yes and, if the goal has a test, a
recorded pass of that test on the current results.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal

from msgspec import Struct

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
_AT_BUDGET = GoalDecision("stopped", "budget", "the budget is used up")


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
        reason = f"its question got no answer: {facts.question_failure}"
        return GoalDecision("stopped", "question_failed", reason)
    if facts.is_marked_done:
        reason = "its question was marked as done, but the log does not show that a person did that"
        return GoalDecision("stopped", "question_failed", reason, cause=MARKED_DONE)
    return None


def _decide_unmet_goal(facts: GoalFacts, answer: GoalAnswer) -> GoalDecision:
    finding = _describe_finding(facts, answer)
    if facts.lasting_cause and not facts.is_extended:
        reason = f"another round would not help; {finding}"
        return GoalDecision("stopped", "no_follow_up", reason, cause=facts.lasting_cause)
    if facts.number >= facts.rounds_max:
        return GoalDecision("stopped", "rounds", f"no round is left; {finding}")
    if not (facts.has_changed or facts.is_extended):
        return GoalDecision("stopped", "unchanged", f"the round changed nothing; {finding}")
    if not facts.has_next_tasks:
        return GoalDecision(
            "stopped", "no_follow_up", f"no valid follow-up was proposed; {finding}"
        )
    if facts.is_budget_spent:
        return GoalDecision("stopped", "budget", f"{_AT_BUDGET.reason}; {finding}")
    return GoalDecision("working", reason=finding, action="add_round")


def _describe_finding(facts: GoalFacts, answer: GoalAnswer) -> str:
    finding = f"the answer is {answer.conclusion}"
    if answer.conclusion == "unclear":
        finding = "the answer is neither yes nor no"
    if answer.conclusion == "split":
        finding = "the answers are split"
    if not facts.has_test or facts.has_passed:
        return finding
    conjunction = "but" if answer.conclusion == "yes" else "and"
    return f"{finding}, {conjunction} the goal's test did not pass: {facts.test_failure}"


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
