"""The times in the headers of an HTTP response. Header names are in lower case."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC
from email.utils import parsedate_to_datetime


def parse_http_date(text: str) -> int | None:
    """Return an HTTP date in milliseconds since 1970, or None if it is malformed."""
    try:
        moment = parsedate_to_datetime(text)
        return int(moment.replace(tzinfo=moment.tzinfo or UTC).timestamp() * 1000)
    except ValueError, OverflowError:
        return None  # the caller falls back to its own clock or default


def parse_seconds_as_ms(text: str) -> int | None:
    """Return a whole number of seconds in milliseconds, or None if it is malformed."""
    return int(text) * 1000 if text.isdecimal() and len(text) < 20 else None


def measure_wait_ms(end_ms: int | None, headers: Mapping[str, str], now_ms: int) -> int | None:
    """Return the time until `end_ms` by the server's own clock, if its headers show that."""
    if end_ms is None:
        return None
    return end_ms - (parse_http_date(headers.get("date", "")) or now_ms)


def read_retry_after_ms(headers: Mapping[str, str], now_ms: int) -> int | None:
    """Return the wait that `Retry-After` asks for, or None if it names none."""
    text = headers.get("retry-after", "")
    wait_ms = parse_seconds_as_ms(text)
    if wait_ms is None:
        return measure_wait_ms(parse_http_date(text), headers, now_ms)
    return wait_ms
