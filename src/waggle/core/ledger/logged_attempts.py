"""The attempts at an effect that logs show, and that a recreated ledger may have lost.

Distrusting a device removes its entries from the view, but does not undo its effects. Its log is
therefore read here too. What it reports is not trusted, so each of its attempts is in doubt.
"""

from __future__ import annotations

import msgspec
from msgspec import Struct

from waggle.base.utils import local_files
from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.log.format.chain import Link
from waggle.core.log.space import LocalSpace
from waggle.core.log.view import trust
from waggle.core.state.effects import EffectEnd, EffectStart, LoggedAttempt, list_logged_attempts


class _LogReading(Struct, frozen=True):
    ends: str
    """The ends of the log when it was read."""
    attempts_by_key: dict[str, list[LoggedAttempt]]


def list_possible_attempts(space: LocalSpace, key: str) -> list[LoggedAttempt]:
    """Return the attempts at `key` in accepted entries, and then those in entries held back."""
    db = space.refresh_view()
    attempts = {attempt.run: attempt for attempt in list_logged_attempts(db, key)}
    for replica in trust.count_unaccepted_entries(db):
        # A device that no operator has ever named must not be able to hold up an effect.
        if replica in trust.load_device_decisions(db).effective:
            # An attempt's end says more than its start, and comes later.
            for attempt in reversed(_load_attempts(space, replica).get(key, [])):
                attempts.setdefault(attempt.run, attempt)
    return list(attempts.values())


def _load_attempts(space: LocalSpace, replica: str) -> dict[str, list[LoggedAttempt]]:
    """Return the result of `_read_attempts`, from the cache if the log has not changed."""
    ends = trust.encode_log_ends(space.updater.get_log_ends().get(replica, ()))
    reading = local_files.LOGGED_ATTEMPTS.load(space.store_dir, _LogReading, space.name, replica)
    if reading is None or reading.ends != ends:
        reading = _LogReading(ends, _read_attempts(space, replica))
        local_files.LOGGED_ATTEMPTS.save(space.store_dir, reading, space.name, replica)
    return reading.attempts_by_key


def _read_attempts(space: LocalSpace, replica: str) -> dict[str, list[LoggedAttempt]]:
    """Return the attempts in all histories of the log of `replica`, by their effect's key."""
    attempts: dict[str, list[LoggedAttempt]] = {}
    for history in space.updater.reader.read_histories(replica):
        for link in history:
            body = _decode_attempt(space, link)
            if body is None:
                continue
            outcome = None
            if isinstance(body, EffectEnd):
                outcome = msgspec.structs.replace(body, state="in doubt", out="", said="")
            at_ms = timestamp_to_millis(link.envelope.at)
            attempt = LoggedAttempt(body.run, replica, at_ms, outcome)
            attempts.setdefault(body.effect, []).append(attempt)
    return attempts


def _decode_attempt(space: LocalSpace, link: Link) -> EffectStart | EffectEnd | None:
    """Return the body of `link` if it shows that an effect may have happened."""
    if link.envelope.kind not in {EffectStart.KIND, EffectEnd.KIND}:
        return None
    try:
        body = space.updater.decoders[link.envelope.kind](link.line)
    except msgspec.DecodeError:  # the view skips a malformed entry too
        return None
    if isinstance(body, EffectStart):
        return body
    # Early versions logged only the end. One that is open may be a mere rejection of a request.
    if isinstance(body, EffectEnd) and body.state != "open":
        return body
    return None
