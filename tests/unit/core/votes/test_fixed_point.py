"""Fixed-point arithmetic for weights: it tracks the real numbers and never uses floats."""

from __future__ import annotations

import ast
import inspect
import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.core.votes import ballot, candidates, outcome, rules, track_records, voter_weights
from waggle.core.votes.voter_weights import ONE, count_effective_family_voters, fixed_point_log2

POSITIVE = st.integers(1, 2**80)


@given(POSITIVE, POSITIVE)
def test_log2_approximates_the_real_logarithm(numerator: int, denominator: int) -> None:
    real = (math.log2(numerator) - math.log2(denominator)) * ONE
    assert abs(fixed_point_log2(numerator, denominator) - real) < 2


@given(st.integers(1, 4096), st.integers(1, 4096))
def test_log2_is_rounded_down_exactly(numerator: int, denominator: int) -> None:
    units = fixed_point_log2(numerator, denominator)
    left, right = numerator**ONE, denominator**ONE
    shift = max(-units, 0) + 1
    assert right << (units + shift) <= left << shift < right << (units + 1 + shift)


@given(POSITIVE, POSITIVE, POSITIVE, POSITIVE)
def test_log2_is_monotonic(a: int, b: int, c: int, d: int) -> None:
    low, high = sorted(((a, b), (c, d)), key=lambda pair: pair[0] * (b * d) // pair[1])
    if low[0] * high[1] <= high[0] * low[1]:
        assert fixed_point_log2(*low) <= fixed_point_log2(*high)
    else:
        assert fixed_point_log2(*high) <= fixed_point_log2(*low)


@given(st.integers(1, 2**40), st.integers(1, 2**20), st.integers(1, 2**20))
def test_log2_depends_only_on_the_ratio(numerator: int, denominator: int, factor: int) -> None:
    assert fixed_point_log2(numerator * factor, denominator * factor) == fixed_point_log2(
        numerator, denominator
    )


def test_log2_of_powers_is_exact() -> None:
    for power in range(-40, 41):
        assert fixed_point_log2(2 ** max(power, 0), 2 ** max(-power, 0)) == power * ONE


@pytest.mark.parametrize("pair", [(0, 1), (1, 0), (-1, 2), (3, -1)])
def test_log2_takes_positive_fractions_only(pair: tuple[int, int]) -> None:
    with pytest.raises(ValueError, match="positive"):
        fixed_point_log2(*pair)


def test_each_additional_family_member_adds_half_as_much() -> None:
    assert [count_effective_family_voters(n) / ONE for n in (0, 1, 2, 3)] == [0, 1, 1.5, 1.75]
    assert count_effective_family_voters(10**6) == 2 * ONE


@pytest.mark.parametrize(
    "module", [voter_weights, track_records, rules, outcome, ballot, candidates]
)
def test_ranking_modules_use_no_floats_or_true_division(module: object) -> None:
    tree = ast.parse(inspect.getsource(module))  # type: ignore[arg-type]
    for node in ast.walk(tree):
        assert not isinstance(node, ast.Div)
        assert not (isinstance(node, ast.Constant) and isinstance(node.value, float))
