"""Benchmarks of the state that agents share without locks, and of how they access it."""

from __future__ import annotations

from pathlib import Path

from bench.speed import entry_kinds, fact_queries, heartbeats, mcp_server, task_queries
from bench.speed.sizes import Sizes
from bench.speed.table import Section


def measure(sizes: Sizes, directory: Path) -> list[Section]:
    """Run all shared-state benchmarks under `directory`."""
    work_dir = directory / "shared"
    work_dir.mkdir()
    return [
        module.measure(sizes, work_dir)
        for module in (entry_kinds, task_queries, fact_queries, heartbeats, mcp_server)
    ]
