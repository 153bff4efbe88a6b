"""No other agent can use the name under which a race's checks are recorded."""

from __future__ import annotations

import pytest

from waggle.base.errors import WaggleError


def test_race_agent_name_is_reserved() -> None:
    from waggle.core.log.journal.identity import resolve_agent_fields
    from waggle.testrunner.suites.recording import CHECKER

    with pytest.raises(WaggleError, match="reserved for races"):
        resolve_agent_fields({}, CHECKER.name)
