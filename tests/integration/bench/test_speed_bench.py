"""The speed benchmark runs at a small size. No test asserts on timing."""

from __future__ import annotations

from tests.support.benchmarks import run_bench


def test_quick_run_measures_every_section() -> None:
    process = run_bench("speed", "--quick")
    assert process.returncode == 0, process.stderr
    assert process.stdout.count("\n## ") == 4
