"""The benchmark of a table's accuracy runs on answers whose scores are known in advance."""

from __future__ import annotations

import gzip
from pathlib import Path

import pytest
from bench.pages import read_results
from bench.table_accuracy.seeded_checks import SeededReview, TableKind
from tests.support.benchmarks import run_bench

from waggle.agents.tables import spot_checks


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


def test_spot_checks_need_no_data(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    process = run_bench("table-accuracy", "--spot-checks", "--tables=1", f"--out={page}")
    assert process.returncode == 0, process.stderr
    assert read_results(page).count(" of 6) |") == 2


@pytest.mark.parametrize("starts_with_doubtful", [False, True])
def test_a_low_bound_is_found_as_by_reading_it_after_every_check(
    monkeypatch: pytest.MonkeyPatch, *, starts_with_doubtful: bool
) -> None:
    monkeypatch.setattr(spot_checks, "_EVIDENCE_RATIO", 1.5)  # so that many bounds are too low
    kind = TableKind(rows=80, wrong_percent=12, tables=1)
    outcomes = set()
    for seed in map(str, range(100)):
        review = SeededReview(kind, seed, starts_with_doubtful=starts_with_doubtful)
        readings = map(review.read, range(len(review.queue) + 1))
        holds = all(reading.bound >= reading.wrong for reading in readings)
        assert review.holds_at_every_check() == holds
        outcomes.add(holds)
    assert outcomes == {False, True}
