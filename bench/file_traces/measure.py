"""Replay all workloads on one system, and print the counts of each as JSON.

    python -m bench.file_traces.measure SYSTEM SEED...

A process of its own lets the CRDT library come from another directory.
"""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from random import Random

import msgspec

from bench.file_traces.device import Device, SimulatedClock
from bench.file_traces.edits import LineRecord
from bench.file_traces.replay import Counts, TraceReplay
from bench.file_traces.traces import WORKLOADS, Trace, generate_traces
from bench.file_traces.union_devices import create_union_devices
from bench.file_traces.waggle_devices import open_waggle_devices

_MEMORY_DIR = "/dev/shm"  # noqa: S108 - only the parent of a private directory


def measure_trace(system: str, trace: Trace) -> Counts:
    """Replay `trace` on new devices of `system`: plain, stamp, union or crdt."""
    record = LineRecord(trace.workload.style)
    text = record.create_initial_text(Random(trace.seed))
    clock = SimulatedClock()
    # On a disk, the replay would spend most of its time waiting for fsync.
    parent = _MEMORY_DIR if os.access(_MEMORY_DIR, os.W_OK) else None
    with (
        tempfile.TemporaryDirectory(prefix="wg-traces-", dir=parent) as directory,
        _open_devices(system, Path(directory), clock, text, trace) as devices,
    ):
        return TraceReplay(trace, record, clock, devices).run()


def _open_devices(
    system: str, directory: Path, clock: SimulatedClock, text: str, trace: Trace
) -> AbstractContextManager[Sequence[Device]]:
    if system == "union":
        return nullcontext(create_union_devices(directory, clock, text, trace.team.devices))
    if system == "crdt":
        from bench.file_traces.crdt_devices import create_crdt_devices  # needs the library

        return nullcontext(create_crdt_devices(clock, text, trace.team.devices))
    stamp = {"plain": False, "stamp": True}[system]
    return open_waggle_devices(directory, clock, text, trace, stamp=stamp)


def measure_workloads(system: str, seeds: Sequence[int]) -> dict[str, Counts]:
    """Return the counts of each workload on `system`, summed over `seeds`."""
    totals = dict.fromkeys(WORKLOADS, Counts())
    for name, workload in WORKLOADS.items():
        for seed in seeds:
            for trace in generate_traces(workload, seed):
                totals[name] += measure_trace(system, trace)
    return totals


if __name__ == "__main__":
    counts = measure_workloads(sys.argv[1], [int(seed) for seed in sys.argv[2:]])
    print(msgspec.json.encode(counts).decode())
