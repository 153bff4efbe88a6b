"""Which recorded windows of the daily budget a device follows."""

import pytest
from tests.support.snapshots import trusting

from waggle.agents.budget import compute_budget_use
from waggle.agents.records.budget_windows import BudgetWindow, find_local_window
from waggle.agents.records.charges import build_charged_draft, iter_budget_days, read_budget_day
from waggle.agents.records.query_costs import AskEnd
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft

HOUR_MS = 3_600_000
ANN = Agent(name="ann")


def record_query(space, start_h, end_h):
    """Record a paid query whose window is given in hours from now, and return that window."""
    now_ms = space.runtime.now_ms() + 1  # no time zone has its noon there
    window = BudgetWindow(now_ms + start_h * HOUR_MS, now_ms + end_h * HOUR_MS)
    body = AskEnd(command="claude", name="plan", cost_microusd=5, window=window)
    space.append(Draft(body=body), ANN)
    return window


def test_recorded_window_is_followed_and_recorded_again_only_if_it_is_trusted(world):
    space = world.open_space()
    window = record_query(space, -1, 23)
    now_ms = world.clock()
    paid = AskEnd(command="claude", name="plan", cost_microusd=1)
    assert build_charged_draft(space, paid).body.window == window
    assert build_charged_draft(space, AskEnd(command="claude", name="plan")).body.window is None
    days = iter_budget_days(space.read_snapshot(), [now_ms, window.end_ms - 1, window.end_ms])
    assert [day.since_ms for day in days] == [window.start_ms, window.start_ms, window.end_ms]
    stranger = trusting(space.refresh_view(), ["f" * 32])
    assert read_budget_day(stranger, now_ms).window == find_local_window(now_ms)


@pytest.mark.parametrize(
    ("start_h", "end_h"),
    [(-1, 1), (-1, 1000), (23, -1), (1, 25), (-25, -1), (-(10**5), 10**7), (10**7, 10**7 + 24)],
)
def test_implausible_window_is_ignored_but_its_cost_counts(world, start_h, end_h):
    space = world.open_space()
    record_query(space, start_h, end_h)
    view = space.read_snapshot()
    for at_ms in (world.clock(), world.clock() + 2 * HOUR_MS):
        assert read_budget_day(view, at_ms).window == find_local_window(at_ms)
    assert compute_budget_use(view, since_ms=read_budget_day(view, world.clock()).since_ms) == 5
