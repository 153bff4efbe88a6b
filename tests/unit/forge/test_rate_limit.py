"""How often an idle worker may poll."""

from __future__ import annotations

import pytest

from waggle.forge import rate_limit


def list_poll_times_ms(requests: int) -> list[int]:
    """Return when a worker polls in three hours, if each poll takes `requests`."""
    allowance, times_ms = rate_limit.IDLE_ALLOWANCE, [0]
    while times_ms[-1] < 3 * rate_limit.HOUR_MS:
        allowance, wait_s = rate_limit.spend_idle_requests(allowance, times_ms[-1], requests)
        times_ms.append(times_ms[-1] + round(max(wait_s, 60) * 1000))
    return times_ms


@pytest.mark.parametrize("requests", [5, 31, 42, 100, 400])
def test_two_idle_workers_stay_within_the_hourly_limit(requests: int) -> None:
    times_ms = list_poll_times_ms(requests)
    for start_ms in times_ms:
        polls = sum(start_ms <= time_ms < start_ms + rate_limit.HOUR_MS for time_ms in times_ms)
        assert 2 * polls * requests <= 5000


def test_cheap_polls_are_not_delayed() -> None:
    assert len(list_poll_times_ms(30)) == 3 * 60 + 1
