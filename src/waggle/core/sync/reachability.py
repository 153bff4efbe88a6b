"""Try an unreachable remote only once in a sync, not once for each space."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.base.errors import WaggleError
from waggle.base.git.remote import Remote
from waggle.base.utils.text import end_sentence, format_count
from waggle.core.sync.git_sync import Report


def drop_unreachable_remotes(
    remotes: Sequence[Remote], report: Report, *, send: bool
) -> list[Remote]:
    """Return `remotes` without those that `report` did not reach.

    Raise `unreachable` if none is left, or with `send`, none that accepts pushes.
    """
    unreachable = set()
    for exchanged in report.remotes:
        was_reached = exchanged.fetched or exchanged.pushed or (send and exchanged.checked)
        if exchanged.trouble and not was_reached:
            unreachable.add(exchanged.remote)
    reachable = [remote for remote in remotes if remote.name not in unreachable]
    if unreachable and not any(remote.can_push or not send for remote in reachable):
        raise _build_unreachable_error(report)
    return reachable


def _build_unreachable_error(report: Report) -> WaggleError:
    """Return the error for a sync in which no remote could be reached."""
    exchanged, error = next(
        (exchanged, exchanged.trouble)
        for exchanged in report.remotes
        if exchanged.trouble is not None
    )
    return WaggleError(
        "unreachable",
        f"could not sync with {exchanged.remote}: {end_sentence(error.text)} This device's "
        f"log ({format_count(report.head, 'entry')}) is stored safely, but what has not been sent "
        "yet is only on this device",
        error.next_step,
    )
