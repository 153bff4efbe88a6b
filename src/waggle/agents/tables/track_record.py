"""Orders a table's agents by their answers to the known rows, and estimates the accuracy. Pure."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import islice

from msgspec import Struct

from waggle.agents.tables.panel import count_attempts, iter_turns
from waggle.agents.tables.table_result import AccuracyEstimate, ClassScore
from waggle.base.utils.grouping import group_pairs
from waggle.core.votes.answer_rule import QuestionAction, Terms, propose_next_step
from waggle.core.votes.answer_tally import Conclusion, Tally

SIGN_TEST_DEVIATIONS = 2
"""By how many standard deviations an agent must lose to the best one to be left out."""
_Z_95 = 1.96


class KnownOutcome(Struct, frozen=True):
    """What the agents have answered to one known row."""

    samples: Mapping[str, Sequence[str]]
    """The digests of each agent's samples in their order, with "" for one that cannot count."""
    right: frozenset[str]
    """The digests that equal the known answer."""
    unusable: frozenset[str] = frozenset()
    """The agents whose first sample was cut off, refused or unreadable."""
    classes: Sequence[str] = ()
    """Those of the known answer."""
    step: str = ""

    def list_right_agents(self) -> frozenset[str]:
        """Return the agents whose first sample is right."""
        return frozenset(name for name, given in self.samples.items() if given[0] in self.right)


class ReplayedVote(Struct, frozen=True):
    """How the vote on a row goes with recorded samples."""

    backers: Mapping[str, Sequence[str]]
    """For each digest, the agents that have given it."""
    samples: int
    is_decided: bool


def select_agents(
    names: Sequence[str],
    patterns: Mapping[frozenset[str], int],
    lead: int,
    kept_out: Sequence[str] = (),
) -> list[str]:
    """Return those of `names` to ask, best first.

    `patterns` counts the known rows by the set of agents that were right on them. The agents
    in `kept_out` are asked only if the lead needs them, and then in that order.
    """

    def count_right(name: str, but_not: str = "") -> int:
        sets = patterns.items()
        return sum(count for right, count in sets if name in right and but_not not in right)

    def is_clearly_worse(name: str) -> bool:
        # Rows on which both are right, or both wrong, say nothing about their difference.
        losses = count_right(order[0], but_not=name)
        wins = count_right(name, but_not=order[0])
        return losses - wins > SIGN_TEST_DEVIATIONS * math.sqrt(losses + wins)

    order = [name for name in names if name not in kept_out]
    order.sort(key=lambda name: -count_right(name))
    needed = [*order, *(name for name in kept_out if name in names)][:lead]
    return needed + [name for name in order[lead:] if not is_clearly_worse(name)]


def count_patterns(outcomes: Iterable[KnownOutcome]) -> Counter[frozenset[str]]:
    """Return the `patterns` of `select_agents`."""
    return Counter(outcome.list_right_agents() for outcome in outcomes)


def find_leader(backers: Mapping[str, Sequence[str]], order: Sequence[str]) -> str | None:
    """Return the answer with the most `backers`. A tie goes to the earlier agent in `order`."""
    return min(backers, key=lambda answer: rank_by_backers(backers[answer], order), default=None)


def rank_by_backers(backers: Sequence[str], order: Sequence[str]) -> tuple[int, int]:
    """Return the sort key of an answer with these `backers`, which is lowest for the leader."""
    ranks = [order.index(name) for name in backers if name in order]
    return -len(backers), min(ranks, default=len(order))


def has_lead(counts: Iterable[int], lead: int) -> bool:
    """Return whether the highest of the vote `counts` is at least `lead` ahead of the next."""
    leader, runner_up, *_ = sorted([*counts, 0, 0], reverse=True)
    return leader - runner_up >= lead


def replay_vote(
    samples: Mapping[str, Sequence[str]], order: Sequence[str], terms: Terms
) -> ReplayedVote:
    """Return what the rule does if the agents in `order` give their recorded `samples` again."""
    backers: dict[str, list[str]] = {}
    used: Counter[str] = Counter()
    turns = iter_turns(order, {}, terms.attempts)
    while True:
        counts = sorted(map(len, backers.values()), reverse=True)
        tally = Tally(
            conclusions=tuple(Conclusion(answers=(), samples=count) for count in counts),
            authors=frozenset(map(str, range(used.total()))),
        )
        proposal = propose_next_step(terms, tally)
        taken_before = used.total()
        recorded = (name for name in turns if used[name] < len(samples.get(name, ())))
        for name in islice(recorded, proposal.count):
            if digest := samples[name][used[name]]:
                backers.setdefault(digest, []).append(name)
            used[name] += 1
        if used.total() == taken_before:
            return ReplayedVote(backers, used.total(), proposal.action is QuestionAction.CHOOSE)


def replay_known_rows(
    outcomes: Sequence[KnownOutcome],
    names: Sequence[str],
    lead: int,
    attempts: int | None,
    kept_out: Sequence[str] = (),
) -> list[bool | None]:
    """Return whether the vote is right on each of `outcomes`, or None where it stays open."""
    patterns = count_patterns(outcomes)
    # A row that has helped to order the agents would flatter them.
    orders = {
        pattern: select_agents(names, patterns - Counter([pattern]), lead, kept_out)
        for pattern in patterns
    }
    results: list[bool | None] = []
    for outcome in outcomes:
        order = orders[outcome.list_right_agents()]
        terms = Terms(lead=lead, attempts=count_attempts(attempts, lead, len(names), len(order)))
        vote = replay_vote(outcome.samples, order, terms)
        if vote.is_decided:
            results.append(find_leader(vote.backers, order) in outcome.right)
        else:
            results.append(None)
    return results


def estimate_accuracy(results: Sequence[bool | None]) -> AccuracyEstimate | None:
    """Return how often a decided row is right, given the `results` of `replay_known_rows`."""
    decided = len(results) - results.count(None)
    if not decided:
        return None
    right = results.count(True)
    low, high = compute_wilson_interval(right, decided)
    return AccuracyEstimate(right=right, decided=decided, low=low, high=high)


def score_classes(
    classes: Sequence[str], outcomes: Sequence[KnownOutcome], results: Sequence[bool | None]
) -> tuple[ClassScore, ...]:
    """Return the `results` of `replay_known_rows` for each of `classes` that `outcomes` have."""
    pairs = zip(outcomes, results, strict=True)
    by_class = group_pairs((name, result) for item, result in pairs for name in item.classes)
    return tuple(
        ClassScore(name=name, rows=len(own), right=own.count(True), open=own.count(None))
        for name in classes
        if (own := by_class.get(name))
    )


def compute_wilson_interval(successes: int, trials: int) -> tuple[float, float]:
    """Return the 95 % interval of a share (Wilson, 1927), which also holds near 0 and 1."""
    share = successes / trials
    weight = _Z_95**2 / trials
    center = share + weight / 2
    spread = _Z_95 * math.sqrt(share * (1 - share) / trials + weight / (4 * trials))
    return max(0.0, (center - spread) / (1 + weight)), min(1.0, (center + spread) / (1 + weight))
