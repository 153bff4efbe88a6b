"""Benchmarks of the state that agents share without locks, and of how they access it."""

from __future__ import annotations

from pathlib import Path

from bench.speed import beating, kinds, listing, recalling, serving
from bench.speed.sizes import Sizes
from bench.speed.table import Section


def measure(sizes: Sizes, directory: Path) -> list[Section]:
    """Run all shared-state benchmarks under `directory`."""
    work_dir = directory / "shared"
    work_dir.mkdir()
    return [
        module.measure(sizes, work_dir) for module in (kinds, listing, recalling, beating, serving)
    ]
