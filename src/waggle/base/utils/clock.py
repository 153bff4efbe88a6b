"""A hybrid logical clock, which follows wall time but keeps causal order when clocks disagree.

A timestamp is a single integer: 48 bits of milliseconds since 1970 followed by a 16-bit counter, so
timestamps compare as integers. See Kulkarni, Demirbas, Madappa, Avva and Leone, "Logical Physical
Clocks", OPODIS 2014, section 3. The wall clock time is always passed as an argument.

This module also defines the size limits for everything that is logged.
"""

from __future__ import annotations

COUNTER_BITS = 16
DRIFT_MS_MAX = 5 * 60 * 1000
"""How far a timestamp may be ahead of the wall clock before it is treated as in the future."""
MILLIS_MAX = (1 << 47) - 1
"""Leaves the top bit unused, so timestamps fit a signed 64-bit integer until the year 6429."""


def make_timestamp(millis: int, counter: int = 0) -> int:
    """Pack milliseconds since 1970 (0 to MILLIS_MAX) and a 16-bit counter into a timestamp."""
    return millis << COUNTER_BITS | counter


def timestamp_to_millis(timestamp: int) -> int:
    """Return the milliseconds since 1970 encoded in `timestamp`."""
    return timestamp >> COUNTER_BITS


def next_timestamp(last: int, now: int) -> int:
    """Return the timestamp that follows `last`, given the wall clock's timestamp `now`.

    Adding one to the packed integer carries a full counter into the milliseconds, so the result is
    strictly greater than `last` whatever the wall clock does.
    """
    return last + 1 if last >= now else now


def is_in_future(timestamp: int, wall_ms: int) -> bool:
    """Return whether `timestamp` is ahead of the wall clock by more than the allowed drift."""
    return timestamp_to_millis(timestamp) > wall_ms + DRIFT_MS_MAX


def advance_clock(last: int, received: int, wall_ms: int) -> int:
    """Return the clock value after receiving a timestamp, ignoring one that is far in the future.

    Only half of the allowed drift is accepted. With all of it, setting the wall clock back slightly
    would put the device's own log in the future.
    """
    return last if is_in_future(received, wall_ms + DRIFT_MS_MAX // -2) else max(last, received)


# --- limits (each name includes its unit) --------------------------------------------------------
# Writers check these before appending, so that no entry is later rejected by a git host or a
# reader. Readers check them again because other replicas are untrusted until verified.

LEASE_S = 300
"""The default time after which a membership expires unless it is renewed."""
LEASE_S_MIN, LEASE_S_MAX = 10, 7 * 24 * 3600
ENTRY_BYTES_MAX = 64 * 1024
"""The maximum size of a log line, excluding its newline."""
CONTENT_BYTES_MAX = 10 * 1024 * 1024
"""The default maximum size of one file in a candidate. A setting can raise it."""
CONTENT_BYTES_HARD_MAX = 95 * 1024 * 1024
"""The upper bound for that setting, because git hosts reject files of 100 MB."""
SEGMENT_ENTRIES_MAX = 4096
SEGMENT_BYTES_MAX = 4 * 1024 * 1024
AUTO_COMMIT_ENTRIES = SEGMENT_ENTRIES_MAX
"""An append commits the journal at this many uncommitted entries; a segment costs many fsyncs."""
KEY_CHARS_MAX = 256
GOAL_ROUNDS_MAX = 20
SAMPLES_MAX = 100
"""The most attempts at a question with a lead."""
NAME_CHARS_MAX = 128
"""The maximum length of agent, session, model and vendor names."""
SPACE_CHARS_MAX = 64
TAIL_BYTES_MAX = 8 * 1024
"""How much of the end of a command's output a check stores in the log."""
OUTPUT_BYTES_MAX = 32 * 1024 * 1024
"""How much output of an agent or a test run is kept on disk, split between start and end."""
