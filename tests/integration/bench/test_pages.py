"""The benchmark launcher, and the results blocks of the benchmark pages."""

from __future__ import annotations

from pathlib import Path

import pytest
from bench.cheats.without import MEASURES
from bench.pages import get_page, read_results, write_results, write_results_section
from bench.registry import BENCHMARKS
from tests.support.benchmarks import run_bench


@pytest.mark.parametrize("name", BENCHMARKS)
def test_benchmark_starts_by_name_and_has_a_page(name: str) -> None:
    process = run_bench(name, "--help")
    assert process.returncode == 0, process.stderr
    assert process.stdout.startswith(f"usage: python -m bench {name}")
    assert read_results(get_page(name.removesuffix("-table")))


def test_section_replaces_only_itself(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    write_results(page, "intro\n\n## A\n\nold\n\n### Detail\n\nold\n\n## B\n\nb")
    write_results_section(page, "## A\n\nnew")
    write_results_section(page, "## C\n\nc")
    assert read_results(page) == "intro\n\n## A\n\nnew\n\n## B\n\nb\n\n## C\n\nc"


@pytest.mark.parametrize("name", MEASURES)
def test_each_defense_names_an_existing_function(name: str) -> None:
    assert callable(getattr(*MEASURES[name].locate()))
