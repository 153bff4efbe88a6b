"""Moves the clock of every Python process that has this directory in its PYTHONPATH."""

import os
import time

_OFFSET_NS = int(os.environ.get("BENCH_CLOCK_OFFSET_MS", "0")) * 1_000_000
_read_real_ns = time.time_ns
time.time_ns = lambda: _read_real_ns() + _OFFSET_NS
time.time = lambda: time.time_ns() / 1e9
