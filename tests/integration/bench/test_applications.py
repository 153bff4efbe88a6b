"""The applications benchmark still fits its catalog and waggle's rules."""

from __future__ import annotations

from bench.applications import flaky
from bench.applications.catalog import load_applications


def test_catalog_loads_and_simulation_follows_the_rules() -> None:
    assert all(item.ci and item.correct and item.breaking for item in load_applications().values())
    errors = flaky.measure_errors(flaky.INDEPENDENT[0], trials=50)
    assert errors.pop("intermittent") > 0
    assert max(errors.values()) < 0.1
