"""The sandbox benchmark runs end to end at a small size. No test asserts on timing."""

from __future__ import annotations

import sys

import pytest
from tests.support.benchmarks import run_bench


@pytest.mark.skipif(sys.platform != "linux", reason="bubblewrap needs Linux")
def test_benchmark_measures_each_backend() -> None:
    process = run_bench("sandbox", "--quick")
    assert process.returncode == 0, process.stderr
    for name in ("bubblewrap", "container", "none"):
        assert f"\n| {name} | " in process.stdout
