"""Released commands keep their exit statuses and their JSON output."""

from __future__ import annotations

import pytest
from tools import behavior


@pytest.mark.long
def test_released_behavior_is_intact() -> None:
    before, current = behavior.load_saved_behavior(), behavior.collect_behavior()
    assert sorted(before - current) == []
    assert sorted(current - before) == [], "the output has grown: run `make generate`"
