"""Which effects a person may resolve."""

from __future__ import annotations

import pytest

from waggle.base.errors import WaggleError
from waggle.core.ledger.effects import Effect
from waggle.core.ledger.resolution import require_resolvable
from waggle.core.state.effects import State


def make_effect(state: State) -> Effect:
    return Effect(state=state, what="digest", run="1", runner="device", by="device/ann", first_ms=1)


@pytest.mark.parametrize(("state", "is_over"), [("in doubt", False), ("running", True)])
def test_effect_that_cannot_happen_later_is_resolvable(state: State, *, is_over: bool) -> None:
    effect = make_effect(state)
    assert require_resolvable("deploy", effect, is_over=is_over) is effect


@pytest.mark.parametrize(
    ("effect", "is_over", "code"),
    [
        (None, True, "not_found"),
        (make_effect("done"), True, "invalid"),
        (make_effect("open"), True, "invalid"),
        (make_effect("running"), False, "not_allowed"),
    ],
)
def test_other_effects_are_refused(effect: Effect | None, code: str, *, is_over: bool) -> None:
    with pytest.raises(WaggleError) as caught:
        require_resolvable("deploy", effect, is_over=is_over)
    assert caught.value.code == code
