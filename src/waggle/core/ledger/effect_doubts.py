"""The effects whose outcome is unknown, for views that do not contact the ledger.

The log shows each attempt that ended in doubt, and its resolution. Only the ledger shows that a
device never reported back, or what an earlier version has resolved, so this device also keeps what
it last read there. For an attempt of this device that has no end, it also observes the lock.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING

from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.core.ledger.local_attempts import observe_outcome
from waggle.core.log.space import LocalSpace
from waggle.core.state.effects import (
    list_doubted_effects,
    list_logged_attempts,
    read_resolution_times,
)

if TYPE_CHECKING:
    from waggle.core.ledger.base import Ledger
    from waggle.core.ledger.effects import Effect

MESSAGE_CHARS_MAX = 200


class EffectDoubt(Struct, frozen=True, kw_only=True):
    """An attempt at an effect that may or may not have happened."""

    key: str
    run: str
    runner: str
    at_ms: int
    message: str
    """The end of its error output."""
    is_killed: bool = False
    """Whether it is the last attempt in the logs, and this device sees that its process is gone."""


class _LedgerReading(Struct, frozen=True):
    doubts: tuple[EffectDoubt, ...] = ()
    resolved: frozenset[str] = frozenset()
    """The attempts that the log shows in doubt, and the ledger does not."""


def list_doubts(space: LocalSpace) -> list[EffectDoubt]:
    """Return the effects in doubt, according to the log and the last reading of the ledger."""
    reading = _load_reading(space)
    db = space.refresh_view()
    doubts = {doubt.key: doubt for doubt in _list_logged_doubts(space)}
    for doubt in reading.doubts:
        attempts = list_logged_attempts(db, doubt.key)
        outcome = attempts[-1].outcome if attempts else None
        if outcome is None or outcome.state != "done":
            doubts.setdefault(doubt.key, doubt)
    view = space.read_snapshot()
    return [
        doubt
        for doubt in doubts.values()
        if doubt.run not in reading.resolved
        and not any(map(view.trusts, read_resolution_times(db, doubt.run)))
    ]


def _list_logged_doubts(space: LocalSpace) -> list[EffectDoubt]:
    view = space.read_snapshot()
    doubts = []
    for key in list_doubted_effects(view.db, space.replica):
        attempts = [item for item in list_logged_attempts(view.db, key) if view.trusts(item.runner)]
        if not attempts:
            continue
        last = attempts[-1]
        outcome = last.outcome or observe_outcome(space, key, last.run, last.runner)
        if outcome and outcome.state == "in doubt":
            doubt = EffectDoubt(
                key=key,
                run=last.run,
                runner=last.runner,
                at_ms=last.at_ms,
                message=_shorten_message(outcome.said),
                is_killed=last.outcome is None,
            )
            doubts.append(doubt)
    return doubts


def _shorten_message(text: str) -> str:
    return text.strip()[-MESSAGE_CHARS_MAX:]


def apply_observed_outcome(space: LocalSpace, key: str, record: Effect) -> Effect:
    """Return the ledger's `record` of `key`, with its end if only this device has seen that."""
    from waggle.core.ledger.effects import apply_outcome  # slow to load

    if record.state != "running":
        return record
    outcome = observe_outcome(space, key, record.run, record.runner)
    return record if outcome is None else apply_outcome(record, outcome)


def fetch_effects(space: LocalSpace, ledger: Ledger) -> dict[str, Effect]:
    """Return all effects in `ledger` by key, as this device sees them, and keep their doubts."""
    from waggle.core.ledger.effects import PREFIX, decode_effect  # slow to load

    records = {}
    for path, value in ledger.fetch_values(PREFIX).items():
        key = path.removeprefix(PREFIX)
        records[key] = apply_observed_outcome(space, key, decode_effect(value))
    _record_reading(space, records)
    return records


def _record_reading(space: LocalSpace, records: Mapping[str, Effect]) -> None:
    from waggle.core.ledger.effects import find_lost_attempt  # slow to load

    doubts = tuple(
        EffectDoubt(
            key=key,
            run=record.run,
            runner=record.runner,
            at_ms=record.ended_ms or record.first_ms,
            message=_shorten_message(record.said),
        )
        for key, record in records.items()
        if record.state == "in doubt"
    )
    resolved = set()
    for doubt in _list_logged_doubts(space):
        record = records.get(doubt.key)
        # The ledger has the attempt as running until somebody copies its outcome from the log.
        if record is None or record.state in {"running", "in doubt"}:
            continue
        logged = list_logged_attempts(space.refresh_view(), doubt.key)
        if record.state == "done" or find_lost_attempt(record, logged) is None:
            resolved.add(doubt.run)
    reading = _LedgerReading(doubts, frozenset(resolved))
    if reading != _load_reading(space):
        local_files.DOUBTS.save(space.store_dir, reading, space.name)


def reread_ledger(space: LocalSpace) -> None:
    """Update the reading from the ledger. If that is missing or unreachable, keep the last one."""
    from waggle.core.ledger import factory  # slow to load

    with suppress(WaggleError):  # `waggle effects` reports that
        fetch_effects(space, factory.open_ledger(space))


def _load_reading(space: LocalSpace) -> _LedgerReading:
    return local_files.DOUBTS.load(space.store_dir, _LedgerReading, space.name) or _LedgerReading()
