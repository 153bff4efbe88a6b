"""Workers that live for a month break no promise, whatever happens to them meanwhile."""

import pytest
from tests.conftest import TALLY
from tests.support.simulation.history import format_history, parse_history
from tests.support.simulation.month import history
from tests.support.soak import IS_SOAK

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

SHORTEST_MONTH = (
    "routine a 1, day a 0, ponder a 0, ponder a 1, day a 0, day a 0, outage a 5, day a 0, "
    "repair a 0, edit a 5, day a 0, edit a 5, expire a 0, day a 0, repair a 0, day a 0, "
    "outage a 0, day a 0, outage a 1, day a 0, remove a 0, day a 0, repair a 0, "
    "tempt a 0, goal a 0, deploy a 0, day a 0, goal a 0, deploy a 0, day a 0, "
    "undo a 0, day a 0, deploy a 0, day a 0, "
    f"redo a 0, {'day a 0, ' * 14}routine a 1, day a 0, ponder a 0, day a 0"
)
"""It has each of `SITUATIONS`, and saves time by leaving the worker idle for two weeks."""
DAYS_ON_TWO_DEVICES = (
    "routine a 1, ponder b 0, ponder a 1, day a 0, expire a 1, outage b 5, day b 1"
)
"""A generated month takes minutes, so only the soak run has those."""
DAYS_IN_TWO_ZONES = (
    "travel b 2, ponder a 0, ponder a 1, ponder b 0, ponder b 1, ponder a 5, ponder a 6, day a 0, "
    "routine a 1, day a 0"
)
DAYS_WITHOUT_THE_REMOTE = "routine a 1, day a 0, down b 0, day a 0, day a 1, day b 2"
DAYS_APART = (
    "routine a 1, travel b 2, day a 0, cut b 0, ponder a 0, ponder b 0, ponder b 1, day a 0, "
    "reconnect a 0, ponder a 1, day a 0"
)
SITUATIONS = {
    "a day's budget is used up",
    "a goal is deployed",
    "a login has expired",
    "a message arrives",
    "a message is failed",
    "a message is lost",
    "a message is refused",
    "a schedule is edited",
    "a schedule is removed",
    "a task undoes a goal",
    "an agent edits a goal's test",
    "there is nothing to do",
}


def check_history(operations, request):
    outcome = history.run_history(operations)
    request.node.user_properties.append(
        (f"{TALLY}situations of the simulated month", dict(outcome.situations))
    )
    replay = f'python -m tests.support.simulation --month --replay "{format_history(operations)}"'
    assert not outcome.broken, replay
    return outcome


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("seed", [None, *range(8 if IS_SOAK else 0)])
def test_a_month_keeps_every_promise(seed, request):
    if seed is None:
        outcome = check_history(parse_history(SHORTEST_MONTH), request)
        assert outcome.situations.keys() >= SITUATIONS  # or a promise might hold by doing nothing
    else:
        check_history(history.generate_history(seed), request)


def test_two_devices_share_a_budget_and_a_routine(request):
    outcome = check_history(parse_history(DAYS_ON_TWO_DEVICES), request)
    assert outcome.situations.keys() >= {"a day's budget is used up", "a message is lost"}


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("days", "situation"),
    [
        (DAYS_IN_TWO_ZONES, "a run is paid for after a change of time zone"),
        (DAYS_WITHOUT_THE_REMOTE, "a run is paid for during a partition"),
        (DAYS_APART, "a run is paid for during a partition"),
    ],
    ids=["zones", "remote", "apart"],
)
def test_two_devices_keep_every_promise_at_a_distance(days, situation, request):
    assert situation in check_history(parse_history(days), request).situations
