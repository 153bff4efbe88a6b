"""Decides when the next request to a forge may be sent (pure)."""

from __future__ import annotations

from collections.abc import Mapping
from math import inf

from msgspec.structs import replace

from waggle.base.utils.http_times import measure_wait_ms, parse_seconds_as_ms, read_retry_after_ms
from waggle.base.utils.model import Model
from waggle.core.sync.rate_limit import Allowance
from waggle.forge.traits import ForgeTraits

HOUR_MS = 3_600_000
BACKOFF_MS_MIN = 60_000
"""The first wait after a refusal that names no time. It doubles with each further one."""
WAIT_MS_MAX = 6 * HOUR_MS
"""A longer wait is taken for a wrong header or a clock that was set back."""
PAUSE_S_MAX = 120
"""A round waits out a limit that ends within this time. GitLab's short limits last a minute."""
RETRIES_MAX = 3
"""How often one request is sent again after the forge has refused it for a short time."""
RESERVE_REQUESTS_MAX = 20
"""What is left of a short limit for git and for the user, whose requests GitLab counts too."""
IDLE_REQUESTS_PER_HOUR = 1800
"""One worker's share of the 5,000 that GitHub and GitLab's free plan allow each user."""
IDLE_BURST_REQUESTS = 300
"""How far a worker may be ahead of its share, for example when cached details expire together."""
_IDLE_REQUEST_S = 3600 / IDLE_REQUESTS_PER_HOUR
IDLE_ALLOWANCE = Allowance(burst_s=IDLE_BURST_REQUESTS * _IDLE_REQUEST_S, debt_s_max=inf)


class RateLimitState(Model, frozen=True, kw_only=True):
    """What a token has used up. Times are on this device's clock."""

    blocked_until_ms: int = 0
    reserved_until_ms: int = 0
    """Until then, only the reserve of a short limit is left."""
    refusals: int = 0
    """The number of consecutive responses that reported a rate limit."""
    write_times_ms: tuple[int, ...] = ()


def is_rate_limited(status: int, headers: Mapping[str, str], detail: str) -> bool:
    """Return whether a response reports a rate limit. GitHub also uses 403 for that."""
    return status == 429 or (
        status == 403
        and ("retry-after" in headers or _is_exhausted(headers) or "rate limit" in detail.lower())
    )


def shows_limit(status: int, headers: Mapping[str, str]) -> bool:
    """Return whether a response shows that the forge counts requests."""
    return status == 429 or any("ratelimit" in name for name in headers)


def _read_header(headers: Mapping[str, str], field: str) -> str:
    """Return a field of the limit, under GitHub's name or under GitLab's."""
    return headers.get(f"x-ratelimit-{field}", headers.get(f"ratelimit-{field}", ""))


def _is_exhausted(headers: Mapping[str, str]) -> bool:
    return _read_header(headers, "remaining") == "0"


def _measure_reset_ms(headers: Mapping[str, str], now_ms: int) -> int | None:
    return measure_wait_ms(parse_seconds_as_ms(_read_header(headers, "reset")), headers, now_ms)


def _find_reserve_wait_ms(headers: Mapping[str, str], now_ms: int) -> int:
    """Return the rest of a short limit of which only the reserve is left, or else 0."""
    try:
        remaining = int(_read_header(headers, "remaining"))
        reserve = min(int(_read_header(headers, "limit")) // 5, RESERVE_REQUESTS_MAX)
    except ValueError:
        return 0  # the forge has no limit, or does not describe it
    wait_ms = _measure_reset_ms(headers, now_ms) or 0
    if remaining <= reserve and 0 < wait_ms <= PAUSE_S_MAX * 1000:
        return wait_ms
    return 0


def _find_wait_ms(headers: Mapping[str, str], now_ms: int) -> int | None:
    """Return the wait that the headers ask for, measuring dates against the forge's own clock."""
    wait_ms = read_retry_after_ms(headers, now_ms)
    if wait_ms is not None or not _is_exhausted(headers):
        return wait_ms
    return _measure_reset_ms(headers, now_ms)


def record_response(
    state: RateLimitState, status: int, headers: Mapping[str, str], detail: str, now_ms: int
) -> RateLimitState:
    """Return the state after a response, which may have used up the limit without exceeding it."""
    is_refused = is_rate_limited(status, headers, detail)
    if not (is_refused or status == 503 or _is_exhausted(headers)):
        reserved_until_ms = 0
        if reserve_ms := _find_reserve_wait_ms(headers, now_ms):
            # If one pause has not refilled the limit, pausing before each request would not either.
            reserved_until_ms = state.reserved_until_ms or now_ms + reserve_ms
        return replace(state, reserved_until_ms=reserved_until_ms, refusals=0)
    wait_ms = _find_wait_ms(headers, now_ms)
    if wait_ms is None:
        wait_ms = min(BACKOFF_MS_MIN << min(state.refusals, 6), HOUR_MS) if is_refused else 0
    # Headers count whole seconds, so a refusal that names no wait is in the limit's last second.
    wait_ms = max(wait_ms, 1000 if is_refused else 0)
    return replace(
        state,
        blocked_until_ms=now_ms + min(wait_ms, WAIT_MS_MAX),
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
    ends_ms = []
    if 0 < state.blocked_until_ms - now_ms <= WAIT_MS_MAX:
        ends_ms.append(state.blocked_until_ms)
    writes = _list_recent_writes(state, now_ms)
    if is_write and 0 < traits.hourly_writes_max <= len(writes):
        ends_ms.append(writes[0] + HOUR_MS)
    return max(ends_ms, default=None)


def compute_write_delay_ms(state: RateLimitState, traits: ForgeTraits, now_ms: int) -> int:
    """Return how long a write must wait to keep its distance from the previous one."""
    writes = _list_recent_writes(state, now_ms)
    return max(writes[-1] + traits.write_interval_ms - now_ms, 0) if writes else 0


def spend_idle_requests(
    allowance: Allowance, now_ms: int, requests: int
) -> tuple[Allowance, float]:
    """Return `allowance` after an idle round, and the seconds until it allows another."""
    allowance = allowance.spend(now_ms / 1000, requests * _IDLE_REQUEST_S)
    return allowance, allowance.compute_wait_s(now_ms / 1000, is_urgent=True)
