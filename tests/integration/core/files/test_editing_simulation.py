"""The lines lost in a simulated hour of editing. `pytest -s` prints the figures."""

from tests.support.soak import IS_SOAK
from tests.support.textmerge.editing_simulation import simulate_hour

SEEDS = range(4 if IS_SOAK else 1)
SECONDS = 1800


def test_merging_loses_almost_no_lines_and_duplicates_none() -> None:
    outcomes = [simulate_hour(seed, seconds=SECONDS) for seed in SEEDS]
    lost, written = (
        sum(outcome.lost for outcome in outcomes),
        sum(outcome.written for outcome in outcomes),
    )
    print(f"merged: {lost} of {written} lines lost")  # noqa: T201
    assert lost * 1000 <= 2 * written
    assert sum(outcome.doubled for outcome in outcomes) == 0
    assert all(outcome.equal for outcome in outcomes)


def test_last_writer_wins_loses_many_lines() -> None:
    """This control shows that the simulation detects lost lines."""
    outcomes = [simulate_hour(seed, merges=False, seconds=SECONDS) for seed in SEEDS]
    lost, written = (
        sum(outcome.lost for outcome in outcomes),
        sum(outcome.written for outcome in outcomes),
    )
    print(f"last writer wins: {lost} of {written} lines lost")  # noqa: T201
    assert lost * 1000 > 200 * written
