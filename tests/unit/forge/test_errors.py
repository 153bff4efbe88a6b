"""The errors about requests to a forge."""

from unittest.mock import Mock

from waggle.base.utils.text import format_local_time
from waggle.forge.errors import make_rate_limit_error


def test_end_of_a_rate_limit_is_a_local_time_with_its_day() -> None:
    retry_at_ms = 1_800_000_000_000
    error = make_rate_limit_error(Mock(url="https://forge.test"), retry_at_ms)
    time_of_day = format_local_time(retry_at_ms, now_ms=retry_at_ms)
    assert f"until {time_of_day} on " in error.message
