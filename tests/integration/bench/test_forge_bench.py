"""The forge benchmark at a small size, which also guards the goal for an idle hour."""

from __future__ import annotations

from bench.forge.__main__ import Sizes, format_results, measure_github
from tests.support.forge.github.world import needs_description


@needs_description
def test_idle_hour_is_free_and_does_not_grow_with_closed_issues() -> None:
    sizes = Sizes(
        open_issues=10, pull_requests=1, few_closed=1, many_closed=110, finished_tasks=1,
        idle_polls=1,
    )  # fmt: skip
    rows = measure_github(sizes)
    few, many = rows["Idle hour, 1 closed issues"], rows["Idle hour, 110 closed issues"]
    assert many.total - few.total == 60, "each poll reads only the issue that was just merged"
    assert few.total > few.full == many.full == 0
    assert rows["One finished task"].full > 0
    assert "0.0 % of GitHub's" in format_results(rows)
