"""A settings file may nest only as deeply as the parser allows."""

from __future__ import annotations

import pytest

from waggle.base.utils.parsing import NESTING_MAX, InputLimitError, parse_json
from waggle.isolation.onboarding.jsonc import JsonDocument
from waggle.isolation.onboarding.managed_blocks import UnsafeEditError


def test_json_nests_up_to_the_limit() -> None:
    assert parse_json("[" * NESTING_MAX + "]" * NESTING_MAX)
    for depth in (NESTING_MAX + 1, 100_000):
        with pytest.raises(InputLimitError, match="nested too deeply"):
            parse_json("[" * depth + "]" * depth)
    with pytest.raises(UnsafeEditError, match="nested too deeply"):
        JsonDocument('{"a":' * 200 + "1" + "}" * 200)
