"""The benchmark of a table's accuracy runs on answers whose scores are known in advance."""

from __future__ import annotations

import gzip
from pathlib import Path

from bench.pages import read_results
from tests.support.benchmarks import run_bench


def test_known_rows_find_the_models_that_are_right(tmp_path: Path) -> None:
    lines = ["question,model,answer,correct,stated_confidence"]
    for question in range(12):
        # Each panel of 8 has at least two of the 18 models that are always right.
        lines += [f"{question},good-{model},B,1,{50 + question}" for model in range(18)]
        lines += [f"{question},bad-{model},C,0,100" for model in range(5)]
        lines.append(f"{question},silent,,0,")
    (tmp_path / "answers.csv.gz").write_bytes(gzip.compress("\n".join(lines).encode()))
    page = tmp_path / "page.md"
    sizes = ("--panels=3", "--known=8", "--others=4")
    process = run_bench("table-accuracy", str(tmp_path), *sizes, f"--out={page}")
    assert process.returncode == 0, process.stderr
    results = read_results(page)
    assert "| Right by record | 100.0 % | 100.0 % | 100.0 % |" in results
    assert "| Samples a row by record | 2.00 | 2.00 | 2.00 |" in results
    assert "| **Goal** | met | met | met |" in results
    assert "the replay agree on all 12 other rows" in results
