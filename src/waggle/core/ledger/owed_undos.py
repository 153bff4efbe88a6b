"""The steps of sagas whose `undo` was tried and has not happened, so that a rollback is stuck."""

from __future__ import annotations

from msgspec import Struct

from waggle.core.log.space import LocalSpace
from waggle.core.state.effects import (
    UNDO_SUFFIX,
    is_resolved_as_done,
    list_failed_undos,
    list_logged_attempts,
)


class OwedUndo(Struct, frozen=True, kw_only=True):
    """The last attempt at an undo, which has failed."""

    key: str
    runner: str
    at_ms: int
    """When the first attempt failed."""

    @property
    def step(self) -> str:
        """The key of the step that is still in force."""
        return self.key.removesuffix(UNDO_SUFFIX)


def list_owed_undos(space: LocalSpace) -> list[OwedUndo]:
    """Return the undos that have failed, according to the logs. Some may be in doubt."""
    view = space.read_snapshot()
    owed = []
    for key in list_failed_undos(view.db):
        attempts = [item for item in list_logged_attempts(view.db, key) if view.trusts(item.runner)]
        if not attempts or any(is_resolved_as_done(view.db, item.run) for item in attempts):
            continue
        last = attempts[-1]
        if last.outcome and last.outcome.state != "done":
            owed.append(OwedUndo(key=key, runner=last.runner, at_ms=attempts[0].at_ms))
    return owed
