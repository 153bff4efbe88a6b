"""Decides when the next request to a forge may be sent (pure)."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from waggle.base.utils.http_times import measure_wait_ms, parse_seconds_as_ms, read_retry_after_ms
from waggle.base.utils.model import Model
from waggle.forge.traits import ForgeTraits

HOUR_MS = 3_600_000
BACKOFF_MS_MIN = 60_000
"""The first wait after a refusal that names no time. It doubles with each further one."""
WAIT_MS_MAX = 6 * HOUR_MS
"""A longer wait is taken for a wrong header or a clock that was set back."""


class RateLimitState(Model, frozen=True, kw_only=True):
    """What a token has used up. Times are on this device's clock."""

    blocked_until_ms: int = 0
    refusals: int = 0
    """The number of consecutive responses that reported a rate limit."""
    write_times_ms: tuple[int, ...] = ()


def is_rate_limited(status: int, headers: Mapping[str, str], detail: str) -> bool:
    """Return whether a response reports a rate limit. GitHub also uses 403 for that."""
    return status == 429 or (
        status == 403
        and ("retry-after" in headers or _is_exhausted(headers) or "rate limit" in detail.lower())
    )


def _is_exhausted(headers: Mapping[str, str]) -> bool:
    return headers.get("x-ratelimit-remaining", headers.get("ratelimit-remaining")) == "0"


def _find_wait_ms(headers: Mapping[str, str], now_ms: int) -> int | None:
    """Return the wait that the headers ask for, measuring dates against the forge's own clock."""
    wait_ms = read_retry_after_ms(headers, now_ms)
    if wait_ms is not None or not _is_exhausted(headers):
        return wait_ms
    reset = headers.get("x-ratelimit-reset", headers.get("ratelimit-reset", ""))
    return measure_wait_ms(parse_seconds_as_ms(reset), headers, now_ms)


def record_response(
    state: RateLimitState, status: int, headers: Mapping[str, str], detail: str, now_ms: int
) -> RateLimitState:
    """Return the state after a response, which may have used up the limit without exceeding it."""
    is_refused = is_rate_limited(status, headers, detail)
    if not (is_refused or status == 503 or _is_exhausted(headers)):
        return replace(state, refusals=0)
    wait_ms = _find_wait_ms(headers, now_ms)
    if wait_ms is None:
        wait_ms = min(BACKOFF_MS_MIN << min(state.refusals, 6), HOUR_MS) if is_refused else 0
    return replace(
        state,
        blocked_until_ms=now_ms + min(max(wait_ms, 0), WAIT_MS_MAX),
        refusals=state.refusals + 1 if is_refused else 0,
    )


def _list_recent_writes(state: RateLimitState, now_ms: int) -> list[int]:
    return [time_ms for time_ms in state.write_times_ms if 0 <= now_ms - time_ms < HOUR_MS]


def record_write(state: RateLimitState, traits: ForgeTraits, now_ms: int) -> RateLimitState:
    times_ms = (*_list_recent_writes(state, now_ms), now_ms)
    return replace(state, write_times_ms=times_ms[-(traits.hourly_writes_max or 1) :])


def find_block_end_ms(
    state: RateLimitState, traits: ForgeTraits, now_ms: int, *, is_write: bool
) -> int | None:
    """Return when a request may be sent, or None if that is now."""
    if 0 < state.blocked_until_ms - now_ms <= WAIT_MS_MAX:
        return state.blocked_until_ms
    writes = _list_recent_writes(state, now_ms)
    if is_write and 0 < traits.hourly_writes_max <= len(writes):
        return writes[0] + HOUR_MS
    return None


def compute_write_delay_ms(state: RateLimitState, traits: ForgeTraits, now_ms: int) -> int:
    """Return how long a write must wait to keep its distance from the previous one."""
    writes = _list_recent_writes(state, now_ms)
    return max(writes[-1] + traits.write_interval_ms - now_ms, 0) if writes else 0
