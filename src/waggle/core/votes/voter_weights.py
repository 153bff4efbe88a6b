"""Weigh voter groups by their accuracy and by how strongly they correlate with each other.

A group's weight is its log-odds of being right (Nitzan and Paroush 1982), shrunk toward the space's
average until it has a track record. Groups that keep giving the same answers are treated as one:
their rate of disagreement is compared with that of two independent groups. When an outcome becomes
known, the weights move slightly toward those that would have chosen correctly. All arithmetic uses
integers in units of 2**-16, so every reader of the same entries gets the same weights.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from itertools import combinations
from operator import mul
from typing import Any

from msgspec import Struct

# --- weights -------------------------------------------------------------------------------------
# Evidence uses fixed-point numbers, so that logarithms are identical on every machine.

SCALE_BITS = 16
ONE = 1 << SCALE_BITS
"""Fixed-point 1: one bit of evidence (odds of 2 to 1), or a probability of 1."""
_ROUNDING_MARGIN = 2**-20
"""A float this close to an integer number of units is not trusted to round correctly."""


@lru_cache(maxsize=65_536)
def fixed_point_log2(numerator: int, denominator: int) -> int:
    """Return log2 of a positive fraction in units of 2**-16, rounded down on every platform.

    A float is accurate to about 2**-45 of a unit, so it is used unless it is very close to an
    integer number of units. In that case exact integer arithmetic decides (Ziv, "Fast evaluation of
    elementary mathematical functions with correctly rounded last bit", ACM TOMS 17, 1991).
    """
    if numerator <= 0 or denominator <= 0:
        raise ValueError("log2 needs a positive fraction")
    units = (math.log2(numerator) - math.log2(denominator)) * ONE
    nearest = round(units)
    if abs(units - nearest) > _ROUNDING_MARGIN:
        return math.floor(units)
    if _is_log2_at_least(numerator, denominator, nearest):
        return nearest
    return nearest - 1


def _is_log2_at_least(numerator: int, denominator: int, units: int) -> bool:
    """Return whether the fraction raised to the power 2**16 is at least 2**units."""
    common = math.gcd(numerator, denominator)
    numerator //= common
    denominator //= common
    if numerator.bit_count() == denominator.bit_count() == 1:
        return (numerator.bit_length() - denominator.bit_length()) << SCALE_BITS >= units
    left = pow(numerator, ONE)
    right = pow(denominator, ONE)
    return bool(left << max(-units, 0) >= right << max(units, 0))


def count_effective_family_voters(n: int) -> int:
    """Return the number of independent voters that `n` of one family amount to, times 2**16.

    Their errors are correlated, so each additional voter adds half as much as the previous one.
    """
    return 2 * ONE - (2 * ONE >> min(n, 2 * SCALE_BITS))


PRIOR_WEIGHT = 10
"""The prior expectation for a group weighs as much as this many judged candidates."""
DECAY_BLOCK_SIZE = 64
"""The newest block of judged candidates has full weight, older blocks 1/2, 1/4 and 1/8."""
COMPARISON_WINDOW = 128
"""The number of recent candidates by which groups are compared."""
SHARED_TASKS_MIN = 4
"""This many shared tasks are no evidence of correlation. Three times as many have half weight."""
AVERAGE_WEIGHT_MIN = ONE // 5
"""The minimum weight of an average group in bits, so that agreement matters even if most fail."""
FIT_TASKS_MAX = 256
"""The number of judged tasks that the fit uses."""
FIT_STEPS = 3
FIT_REGULARIZATION = 10
"""In the fit, the initial weights have the strength of this many observations."""
ESTABLISHED_RECORD_MIN = 3
"""An unverified name gets its own voter group after this many judged candidates."""
_EIGHTHS = 8
_DECAY_BLOCKS = 4
_PROBABILITY_MIN = 64
"""Probabilities stay this many units away from 0 and 1, where the log-odds are infinite."""

VoteMatrix = Sequence[Sequence[int]]


class VoterHistory(Struct, frozen=True, kw_only=True):
    """The history of one voter group, oldest first."""

    judged: Sequence[bool] = ()
    """Whether each candidate that it authored or approved was right."""
    rejected: Sequence[bool] = ()
    """Whether each candidate that it rejected was right."""
    submissions: Mapping[str, str] = {}
    """The digest of its candidate for each task."""
    device: str | None = None
    """The device on which anyone can write under this name, or None if a race started it."""
    blind: bool = False
    """Whether it never saw other candidates, and so cannot copy one to lower its rank."""


class OutcomeTotals(Struct, frozen=True):
    """The outcome counts of a space's candidates, which show how hard its tasks are."""

    tasks: int = 0
    right: int = 0
    candidates: int = 0


class Weights(Struct, frozen=True):
    """The weight of each voter group, in the order of the given histories."""

    approvals: Sequence[int]
    rejections: Sequence[int]
    correlation: VoteMatrix
    """The pairwise correlation between voter groups."""

    def weigh_approvals(self, support: Sequence[tuple[int, int]]) -> int:
        """Return the combined weight of (group index, strength) approvals, in units of 2**-16.

        A group that only repeats another leaves the weight unchanged.
        """
        weights = self.approvals
        ordered = sorted(support, key=lambda item: (-abs(weights[item[0]]), item))
        parts = _discount_correlated_voters(
            [index for index, _ in ordered], weights, self.correlation
        )
        total = 0
        for (index, part), (_, strength) in zip(parts, ordered, strict=True):
            discounted = weights[index] * part >> 16
            total += discounted * strength >> 16
        return total

    def weigh_rejections(self, support: Sequence[tuple[int, int]]) -> int:
        """Return the combined weight of rejections, at most 0. Correlation is not discounted."""
        return sum([self.rejections[index] * strength >> 16 for index, strength in support])


def compute_weights(
    histories: Sequence[VoterHistory],
    totals: OutcomeTotals,
    judged_tasks: Sequence[tuple[str, frozenset[str]]] = (),
) -> Weights:
    """Compute the weights of voter groups. `judged_tasks` has each task's correct digests."""
    pair_counts = _PairCounts(histories)
    records = [_count_outcomes_with_decay(history.judged) for history in histories]
    average = totals.tasks * totals.right * ONE // max(totals.candidates, 1)
    average = _clamp_probability((average + ONE) // (totals.tasks + 2))
    first_estimates = [_estimate_accuracy(record, average) for record in records]
    correlation = _estimate_correlation(pair_counts, first_estimates, histories)
    agreement = pair_counts.compute_agreement(correlation)
    # Newcomers are measured against the others but do not affect them.
    established = [number for number, length in enumerate(pair_counts.lengths) if length]
    if not established:
        established = list(range(len(histories)))
    mean_agreement = _mean_at_indexes(agreement, established)
    accuracies = []
    for record, agreed in zip(records, agreement, strict=True):
        good = average * agreed * (ONE - mean_agreement)
        bad = (ONE - average) * (ONE - agreed) * mean_agreement
        prior = good * ONE // (good + bad)
        accuracies.append(_clamp_probability(_estimate_accuracy(record, prior)))
    mean = _mean_at_indexes(accuracies, established)
    initial = [
        max(mean, AVERAGE_WEIGHT_MIN) + _log_odds(accuracy) - _log_odds(mean)
        for accuracy in accuracies
    ]
    tasks = [
        ([history.submissions.get(task) for history in histories], right)
        for task, right in judged_tasks[-FIT_TASKS_MAX:]
    ]
    weights = _cap_newcomer_weights(_fit_weights(initial, correlation, tasks), histories)
    approvals = []
    rejections = []
    for weight, history in zip(weights, histories, strict=True):
        if history.blind:
            approvals.append(weight)
        else:
            # With a negative weight, it could lower another candidate's rank by copying it.
            approvals.append(max(0, weight))
        record = _count_outcomes_with_decay(history.rejected)
        accuracy = _clamp_probability(_estimate_accuracy(record, mean))
        rejections.append(min(0, _log_odds(accuracy) - _log_odds(mean)))
    return Weights(approvals, rejections, correlation)


def _cap_newcomer_weights(weights: Sequence[int], histories: Sequence[VoterHistory]) -> list[int]:
    """Cap a newcomer's weight at the average of the established groups on the same device.

    Otherwise a voter could escape a bad track record by changing its name.
    """
    peers_by_device: dict[str | None, list[int]] = {}
    for weight, history in zip(weights, histories, strict=True):
        if len(history.judged) >= ESTABLISHED_RECORD_MIN:
            peers_by_device.setdefault(history.device, []).append(max(0, weight))
    average = {device: sum(peers) // len(peers) for device, peers in peers_by_device.items()}
    capped = []
    for weight, history in zip(weights, histories, strict=True):
        if history.judged:
            capped.append(weight)
        else:
            capped.append(min(weight, average.get(history.device, weight)))
    return capped


# --- track records -------------------------------------------------------------------------------


def _count_outcomes_with_decay(judged: Sequence[bool]) -> tuple[int, int]:
    """Return the number of correct and of all outcomes, in eighths. Older ones weigh less."""
    right = total = 0
    for age in range(_DECAY_BLOCKS):
        end = max(0, len(judged) - DECAY_BLOCK_SIZE * age)
        block = judged[max(0, end - DECAY_BLOCK_SIZE) : end]
        right += (_EIGHTHS >> age) * sum(block)
        total += (_EIGHTHS >> age) * len(block)
    return right, total


def _estimate_accuracy(record: tuple[int, int], prior: int) -> int:
    """Return the fraction of correct outcomes, shrunk toward `prior`."""
    right, total = record
    return (right * ONE + _EIGHTHS * PRIOR_WEIGHT * prior) // (total + _EIGHTHS * PRIOR_WEIGHT)


def _clamp_probability(probability: int) -> int:
    return max(_PROBABILITY_MIN, min(ONE - _PROBABILITY_MIN, probability))


def _log_odds(probability: int) -> int:
    return fixed_point_log2(probability, ONE - probability)


def _mean_at_indexes(values: Sequence[int], indexes: Sequence[int]) -> int:
    return sum(values[number] for number in indexes) // len(indexes)


# --- correlation ---------------------------------------------------------------------------------


class _PairCounts:
    """For each pair of groups: how many tasks both attempted, and how often they agreed."""

    def __init__(self, histories: Sequence[VoterHistory]) -> None:
        recent = [dict(list(item.submissions.items())[-COMPARISON_WINDOW:]) for item in histories]
        self.lengths = [len(item) for item in recent]
        self.shared_tasks = _count_pairwise_overlap([{*item} for item in recent])
        self.identical = _count_pairwise_overlap([{*item.items()} for item in recent])
        common = sum(map(sum, self.shared_tasks))
        self.mean_agreement = (sum(map(sum, self.identical)) + 1) * ONE // (common + 2)

    def compute_agreement(self, correlation: VoteMatrix) -> list[int]:
        """Return each group's rate of agreement with the others, discounting correlated groups."""
        rates = []
        for number, length in enumerate(self.lengths):
            independence = [max(0, ONE - 2 * coefficient) for coefficient in correlation[number]]
            shared = sum(map(mul, independence, self.shared_tasks[number], strict=True))
            identical = sum(map(mul, independence, self.identical[number], strict=True))
            rate = self.mean_agreement
            if shared:
                observed = identical * ONE // shared
                rate = (length * observed + PRIOR_WEIGHT * rate) // (length + PRIOR_WEIGHT)
            rates.append(_clamp_probability(rate))
        return rates


def _count_pairwise_overlap(sets: Sequence[set[Any]]) -> VoteMatrix:
    """Return the size of each pairwise intersection, with zeros on the diagonal."""
    overlap = [[0] * len(sets) for _ in sets]
    for (row, first), (column, second) in combinations(enumerate(sets), 2):
        overlap[row][column] = overlap[column][row] = len(first & second)
    return overlap


def _estimate_correlation(
    pair_counts: _PairCounts, accuracies: Sequence[int], histories: Sequence[VoterHistory]
) -> list[list[int]]:
    """Return the correlation of each pair of groups. The less they differ, the higher it is."""
    indexes = range(len(histories))
    correlation = [[0] * len(histories) for _ in indexes]
    agreement = pair_counts.compute_agreement(correlation)
    unverified_devices = {
        index: history.device
        for index, history in enumerate(histories)
        if len(history.judged) < ESTABLISHED_RECORD_MIN
    }
    for item in indexes:
        device = unverified_devices.get(item)
        for other in range(item):
            common = pair_counts.shared_tasks[item][other]
            if device is not None and device == unverified_devices.get(other):
                coefficient = ONE  # both names may be invented
            elif common > SHARED_TASKS_MIN:
                expected = max(
                    (agreement[item] + agreement[other]) // 2,
                    accuracies[item] * accuracies[other] >> 16,
                )
                disagreement = (common - pair_counts.identical[item][other]) * ONE // common
                similarity = max(0, ONE - 4 * disagreement * ONE // (ONE - expected))
                evidence = common - SHARED_TASKS_MIN
                coefficient = similarity * evidence // (common + SHARED_TASKS_MIN)
            else:
                continue
            correlation[item][other] = correlation[other][item] = coefficient
    return correlation


def _discount_correlated_voters(
    voters: Iterable[int], weights: Sequence[int], correlation: VoteMatrix
) -> list[tuple[int, int]]:
    """Return each group's contribution: the first in full, the rest less their correlation.

    `voters` must be sorted strongest first. Negative weights are never discounted.
    """
    parts: list[tuple[int, int]] = []
    for voter in voters:
        part = ONE
        if weights[voter] > 0:
            coefficients = correlation[voter]
            for other, _ in parts:
                if coefficients[other] and weights[other] > 0:
                    part = part * (ONE - coefficients[other]) >> 16
        parts.append((voter, part))
    return parts


def _sum_weights(weights: Sequence[int], parts: Iterable[tuple[int, int]]) -> int:
    return sum([weights[voter] * part >> 16 for voter, part in parts])


# --- learning from outcomes ----------------------------------------------------------------------

_CandidateSupport = tuple[bool, list[tuple[int, int]]]
"""Whether a candidate was right, and the contributions of the groups that supported it."""


def _fit_weights(
    initial: Sequence[int],
    correlation: VoteMatrix,
    tasks: Iterable[tuple[list[str | None], frozenset[str]]],
) -> Sequence[int]:
    """Adjust the weights to increase the likelihood of the correct candidates."""
    observations = []
    strongest = sorted(range(len(initial)), key=lambda item: (-abs(initial[item]), item))
    for digests, right in tasks:
        supporters: dict[str, list[int]] = {}
        for voter in strongest:
            if (digest := digests[voter]) is not None:
                supporters.setdefault(digest, []).append(voter)
        # A task on which all failed or all agreed does not distinguish the groups.
        if len(supporters) > 1 and not right.isdisjoint(supporters):
            observations.append(
                [
                    (item in right, _discount_correlated_voters(voters, initial, correlation))
                    for item, voters in supporters.items()
                ]
            )
    if not observations:
        return initial
    weights = initial
    for _ in range(FIT_STEPS):
        weights = _take_newton_step(initial, weights, observations)
    return weights


def _take_newton_step(
    initial: Sequence[int],
    current: Sequence[int],
    observations: Iterable[Sequence[_CandidateSupport]],
) -> list[int]:
    """Take one step of Newton's method, treating each weight independently."""
    gradient = [0] * len(current)
    curvature = [FIT_REGULARIZATION * ONE] * len(current)
    for groups in observations:
        sums = [_sum_weights(current, parts) for _, parts in groups]
        top = max(0, *sums)
        likelihoods = [_fixed_point_exp(value - top) for value in sums]
        good = sum(value for value, (right, _) in zip(likelihoods, groups, strict=True) if right)
        # The right answer may be one that nobody produced.
        total = sum(likelihoods) + _fixed_point_exp(-top)
        for value, (right, parts) in zip(likelihoods, groups, strict=True):
            share = value * ONE // total
            residual = -share
            if right:
                residual += value * ONE // max(good, 1)
            curve = (share * (ONE - share) >> 16) * len(parts)
            for voter, part in parts:
                gradient[voter] += residual * part >> 16
                curvature[voter] += curve * part >> 16
    return [
        weight + (slope - FIT_REGULARIZATION * (weight - initial_weight)) * ONE // second_derivative
        for weight, initial_weight, slope, second_derivative in zip(
            current, initial, gradient, curvature, strict=True
        )
    ]


def _fixed_point_exp(exponent: int) -> int:
    """Return e**exponent for an exponent of at most 0, using a power of two and a polynomial."""
    exponent = exponent * 94548 >> 16  # times log2(e)
    fraction = exponent & (ONE - 1)
    value = 3638 + (fraction * 729 >> 16)
    value = 15743 + (fraction * value >> 16)
    value = 45426 + (fraction * value >> 16)
    return (ONE + (fraction * value >> 16)) >> min(40, -(exponent >> 16))
