"""The benchmark of endpoints runs. No test asserts on timing."""

from __future__ import annotations

from pathlib import Path

from bench.pages import read_results
from tests.support.benchmarks import run_bench


def test_small_batch_finishes_over_https_under_a_limit(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    sizes = ("--cpu-rows=1", "--repeats=1", "--batch", "4", "4", "6", "3")
    process = run_bench("endpoints", *sizes, f"--out={page}")
    assert process.returncode == 0, process.stderr
    assert "| https against http |" in read_results(page)
    assert "| Steps that fail | 0 of 4 |" in read_results(page)
