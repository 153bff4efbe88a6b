"""Decides when the next request to a forge may be sent (pure)."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC
from email.utils import parsedate_to_datetime

from msgspec.structs import replace

from waggle.forge.traits import ForgeTraits
from waggle.utils.model import Model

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


def parse_http_date(text: str) -> int | None:
    """Return an HTTP date in milliseconds since 1970, or None if it is malformed."""
    try:
        moment = parsedate_to_datetime(text)
        return int(moment.replace(tzinfo=moment.tzinfo or UTC).timestamp() * 1000)
    except (ValueError, OverflowError):
        return None  # the caller falls back to its own clock or default


def is_rate_limited(status: int, headers: Mapping[str, str], detail: str) -> bool:
    """Return whether a response reports a rate limit. GitHub also uses 403 for that."""
    return status == 429 or (
        status == 403
        and ("retry-after" in headers or _is_exhausted(headers) or "rate limit" in detail.lower())
    )


def _is_exhausted(headers: Mapping[str, str]) -> bool:
    return headers.get("x-ratelimit-remaining", headers.get("ratelimit-remaining")) == "0"


def _parse_seconds_as_ms(text: str) -> int | None:
    return int(text) * 1000 if text.isdecimal() and len(text) < 20 else None


def _find_wait_ms(headers: Mapping[str, str], now_ms: int) -> int | None:
    """Return the wait that the headers ask for, measuring dates against the forge's own clock."""
    retry_after = headers.get("retry-after", "")
    if (wait_ms := _parse_seconds_as_ms(retry_after)) is not None:
        return wait_ms
    end_ms = parse_http_date(retry_after)
    if end_ms is None and _is_exhausted(headers):
        reset = headers.get("x-ratelimit-reset", headers.get("ratelimit-reset", ""))
        end_ms = _parse_seconds_as_ms(reset)
    if end_ms is None:
        return None
    return end_ms - (parse_http_date(headers.get("date", "")) or now_ms)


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
