"""Shift or stop waggle's clock in every Python process that has this directory in PYTHONPATH.

A worker runs an effect in another process. If their clocks differed, the device would find its own
entries in the future, and continue under a new id.
"""

import os
import time

_real_time_ns = time.time_ns


def _get_time_ns() -> int:
    if "CLOCK_STOPPED_MS" in os.environ:
        return int(os.environ["CLOCK_STOPPED_MS"]) * 1_000_000
    return _real_time_ns() + int(os.environ["CLOCK_OFFSET_MS"]) * 1_000_000


time.time_ns = _get_time_ns
