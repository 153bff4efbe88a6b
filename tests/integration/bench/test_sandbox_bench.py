"""The sandbox benchmark runs end to end at a small size. No test asserts on timing."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
from tests.support.benchmarks import run_bench


@pytest.mark.skipif(sys.platform != "linux", reason="the race is compared with bubblewrap")
def test_benchmark_measures_each_backend_and_counts_scans(tmp_path: Path) -> None:
    process = run_bench("sandbox", "--quick", "--directory", str(tmp_path))
    assert process.returncode == 0, process.stderr
    for name in ("bubblewrap", "container", "copies", "none"):
        assert f"\n| {name} | " in process.stdout
    assert "| Scans of node_modules | 1 |" in process.stdout
