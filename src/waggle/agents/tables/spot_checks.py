"""How many rows of a table are still wrong, judged by a person's checks of random rows. Pure.

The rows that the models decided have one fixed random order. Nothing is stored for it: the checks
are the rows at the start of that order on which a person has decided, wherever and whenever.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Sequence
from enum import Enum, auto
from hashlib import blake2b
from itertools import takewhile

from waggle.agents.tables.table_result import DecidedRow, SpotChecks

CHECKS_MIN = 20
"""Fewer checks give a bound that is too wide to be of use."""
_EVIDENCE_RATIO = 20
"""One in this many tables may get a bound that is too low, which makes 95 % confidence."""
_ALTERNATIVES = 5
_ROUNDING_MARGIN = 1 + 1e-6
"""A count that only a rounding error would rule out stays possible."""


class RowReview(Enum):
    """What is known about the answer of one row."""

    UNCHECKED = auto()
    """The models have decided it, and no person has looked at it."""
    CONFIRMED = auto()
    """A person has given the answer that the models decided on."""
    CORRECTED = auto()
    """A person has replaced that answer."""
    REJECTED = auto()
    """A person has ruled that answer out, and given no other."""
    SETTLED = auto()
    """A person has answered it, and the models never decided it."""
    PARTLY_KNOWN = auto()
    """A person has given one field. Such rows are not drawn, since the models decide none."""
    UNSETTLED = auto()
    """Neither the models nor a person have decided it."""


_CHECKED = frozenset({RowReview.CONFIRMED, RowReview.CORRECTED, RowReview.REJECTED})


def order_at_random(rows: Iterable[DecidedRow]) -> list[DecidedRow]:
    """Return `rows` in the order of the checks, which does not depend on the order of the file."""
    copies: Counter[str] = Counter()
    keyed = []
    for row in rows:
        # Equal rows share an answer, and each is one more row that can be wrong.
        copies[row.task] += 1
        key = blake2b(f"{row.task} {copies[row.task]}".encode(), digest_size=16).digest()
        keyed.append((key, row))
    keyed.sort(key=lambda pair: pair[0])
    return [row for _, row in keyed]


def list_rows_to_check(rows: Iterable[DecidedRow]) -> list[DecidedRow]:
    """Return the rows that a person should check next, in their order. Equal rows appear once."""
    by_task: dict[str, DecidedRow] = {}
    # Leaving rows out before ordering them could give an equal row another place than it counts at.
    for row in order_at_random(rows):
        if row.status == "decided":
            by_task.setdefault(row.task, row)
    return list(by_task.values())


def summarize_spot_checks(rows: Sequence[DecidedRow], reviews: Sequence[RowReview]) -> SpotChecks:
    """Return what the `reviews`, of which each of `rows` has one, say about the whole table."""
    counts = Counter(reviews)
    drawable = {
        row.number: review
        for row, review in zip(rows, reviews, strict=True)
        if review is RowReview.UNCHECKED or review in _CHECKED
    }
    checks = []
    if not _CHECKED.isdisjoint(counts):  # most reports are spared the hashing
        in_order = (drawable[row.number] for row in order_at_random(rows) if row.number in drawable)
        checks = list(takewhile(_CHECKED.__contains__, in_order))
    errors = len(checks) - checks.count(RowReview.CONFIRMED)
    estimate = None
    bound = None
    if checks and len(checks) >= min(CHECKS_MIN, len(drawable)):
        estimate, bound = _count_wrong_rows_left(counts, len(drawable), len(checks), errors)
    return SpotChecks(
        checked=len(checks),
        errors=errors,
        unchecked=counts[RowReview.UNCHECKED],
        unsettled=counts[RowReview.UNSETTLED] + counts[RowReview.REJECTED],
        partly_known=counts[RowReview.PARTLY_KNOWN],
        wrong_about=estimate,
        wrong_at_most=bound,
    )


def _count_wrong_rows_left(
    counts: Counter[RowReview], rows: int, checked: int, errors: int
) -> tuple[int, int]:
    """Return an estimate and a bound of the rows that are still wrong, or have no answer."""
    unchecked = counts[RowReview.UNCHECKED]
    # These include the errors that a person has found outside the random order.
    found = counts[RowReview.CORRECTED] + counts[RowReview.REJECTED]
    at_most = bound_wrong_rows(rows, checked, errors) - found
    # With more errors found than it allows, this is the rare table on which the bound is too low.
    if not 0 <= at_most <= unchecked:
        at_most = unchecked
    about = round(rows * errors / checked) - found
    about = min(max(about, 0), at_most)
    unsettled = counts[RowReview.UNSETTLED] + counts[RowReview.REJECTED]
    partly_known = counts[RowReview.PARTLY_KNOWN]
    about += round(partly_known * errors / checked)
    return about + unsettled, at_most + unsettled + partly_known


def bound_wrong_rows(rows: int, checked: int, errors: int) -> int:
    """Return how many of `rows` were at most wrong, given `errors` in `checked` random ones.

    The bound may be read after every check. A count is ruled out once the checks are 20 times
    likelier under 0, 1/5 ... 4/5 of that count, on average. Under the true count that ratio is a
    supermartingale, so it ever reaches 20 in at most 5 % of tables (Ville's inequality).
    """

    def count_log_ways(wrong: int) -> float:
        return _log_choose(wrong, errors) + _log_choose(rows - wrong, checked - errors)

    def is_ruled_out(wrong: int) -> bool:
        own = count_log_ways(wrong)
        others = [count_log_ways(wrong * part // _ALTERNATIVES) for part in range(_ALTERNATIVES)]
        largest = max(own, *others)  # the ways themselves are too many for a float
        mean = sum(math.exp(other - largest) for other in others) / _ALTERNATIVES
        return mean >= _EVIDENCE_RATIO * _ROUNDING_MARGIN * math.exp(own - largest)

    possible = range(errors + 1, errors + rows - checked + 1)
    return errors + bisect_left(possible, x=True, key=is_ruled_out)


def _log_choose(total: int, chosen: int) -> float:
    if chosen > total:
        return -math.inf
    return math.lgamma(total + 1) - math.lgamma(chosen + 1) - math.lgamma(total - chosen + 1)
