"""Make a task's winner final, which needs agreement among all devices."""

from __future__ import annotations

from waggle.base.errors import WaggleError
from waggle.base.utils.ids import normalize_id_prefix
from waggle.base.utils.text import shorten_id
from waggle.core.ledger import factory
from waggle.core.ledger.base import WriteConflictError
from waggle.core.log.space import LocalSpace
from waggle.core.votes import candidates


def finalize_winner(space: LocalSpace, task: str, candidate: str) -> str:
    """Make `candidate` final in the ledger, unless another was first. Return the final one.

    Raise `behind` if that is a candidate that this device does not have.
    """
    chosen = candidate
    try:
        factory.open_ledger(space).put(f"final/{task}", chosen.encode(), None)
    except WriteConflictError as conflict:
        chosen = (conflict.current or b"").decode()
        try:
            candidates.resolve_id(space.refresh_view(), normalize_id_prefix(chosen))
        except WaggleError as error:
            raise WaggleError(
                "behind",
                "your choice was not made final, because another device has already finalized "
                f"candidate {shorten_id(chosen)}, which has not been synced to this device yet",
                "Run `waggle sync`, then repeat the command.",
            ) from error
    return chosen
