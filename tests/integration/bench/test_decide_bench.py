"""The benchmark of decided steps runs without its peers. No test asserts on timing."""

from __future__ import annotations

import gzip
import subprocess
import sys
from pathlib import Path

import pytest
from bench.decide.rule_replay import Outcome, follow_rule
from bench.decide.workload import LEAD
from bench.pages import ROOT, read_results
from tests.support.benchmarks import run_bench


@pytest.mark.parametrize(
    ("replies", "expected"),
    [
        (["A", "ANSWER: a\n\nbecause"], Outcome("A", 2)),
        (["A", "B", "B", "B"], Outcome("B", 4)),
        (["", "A", "A"], Outcome("A", 3)),
        (["A", "B"] * 4, Outcome("A", 8, is_decided=False)),
        ([""] * 8, Outcome(None, 8, is_decided=False)),
    ],
)
def test_replay_takes_only_the_samples_that_the_rule_asks_for(replies, expected) -> None:
    assert follow_rule(replies) == expected


def test_accuracy_counts_open_questions_in_each_way(tmp_path: Path) -> None:
    rows = ["question,model,answer,correct"]
    for model in range(18):
        rows.append(f"agreed,m{model:02},A,1")
        rows.append(f"disputed,m{model:02},option {model},0")
    data = tmp_path / "answers.csv.gz"
    data.write_bytes(gzip.compress("\n".join(rows).encode()))
    page = tmp_path / "page.md"
    process = run_bench("decide", "accuracy", f"--data={data}", "--draws=1", f"--out={page}")
    assert process.returncode == 0, process.stderr
    results = read_results(page)
    assert "counts as wrong | 50.0 % | 50.0 % | 0.0 % |" in results
    assert "stays open | 50.0 % | 50.0 % | 100.0 % |" in results
    assert "among the decided | 100.0 % | 100.0 % | none |" in results
    assert "all 5 that it was given, of which 3 stayed open" in results


def test_chain_over_https_asks_the_samples_of_the_loop_on_kept_connections(tmp_path: Path) -> None:
    # The meter waits for all children of its process, so it cannot run in pytest's.
    program = (
        "import pathlib, sys; from bench.decide.https import run_https_chain; "
        "print(run_https_chain('waggle', sys.executable, pathlib.Path(sys.argv[1]), 4)[1])"
    )
    connections = subprocess.check_output([sys.executable, "-c", program, tmp_path], cwd=ROOT)
    assert int(connections) <= LEAD


def test_each_timing_part_writes_its_section(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    sizes = ("--length=20", "--window=2", "--choose-step=2", "--questions=2", "--repeats=1")
    process = run_bench("decide", "length", "choose", "vote", *sizes, f"--out={page}")
    assert process.returncode == 0, process.stderr
    assert read_results(page).count("| Ratio | Goal | Met |") == 3
