"""The benchmark launcher, and the results blocks of the benchmark pages."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from bench.cheats.without import MEASURES
from bench.pages import (
    ROOT,
    VERSION_COLUMN,
    VERSION_SENTENCE,
    get_page,
    read_results,
    replace_results_block,
    write_results_rows,
    write_results_section,
)
from bench.registry import BENCHMARKS
from tests.support.benchmarks import run_bench

from waggle import __version__

VERSION = r"\d+\.\d+\.\d+"
PAGES = sorted(page for page in (ROOT / "bench").rglob("*.md") if read_results(page))


@pytest.mark.parametrize("name", BENCHMARKS)
def test_benchmark_starts_by_name_and_has_a_page(name: str) -> None:
    process = run_bench(name, "--help")
    assert process.returncode == 0, process.stderr
    assert process.stdout.startswith(f"usage: python -m bench {name}")
    assert read_results(get_page(name))


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_every_result_names_its_version(page: Path) -> None:
    results = read_results(page)
    sentence = VERSION_SENTENCE.format(version=VERSION)
    if re.match(sentence, results):  # at the top, it applies to all sections
        return
    for section in re.split(r"\n(?=## )", results):
        if not re.search(sentence, section):
            header, _rule, *rows = (line for line in section.splitlines() if line.startswith("|"))
            assert header.endswith(f"| {VERSION_COLUMN} |")
            assert [row for row in rows if not re.search(rf"\| {VERSION} \|$", row)] == []


def test_section_replaces_only_itself(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    replace_results_block(page, "intro\n\n## A\n\nold\n\n### Detail\n\nold\n\n## B\n\nb")
    write_results_section(page, "## A\n\nnew")
    write_results_section(page, "## C\n\nc")
    version = f"Measured with waggle {__version__}."
    blocks = ["intro", "## A", version, "new", "## B", "b", "## C", version, "c"]
    assert read_results(page).split("\n\n") == blocks


def test_rows_that_are_not_measured_keep_their_version(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    header = "| What | Result | waggle |\n|---|---|---|"
    replace_results_block(page, f"{header}\n| a | 1 | 0.1.0 |\n| b | 2 | 0.1.0 |\n\n## Other")
    write_results_rows(page, "| What | Result |\n|---|---|\n| c | 4 |\n| a | 3 |")
    rows = f"| a | 3 | {__version__} |\n| b | 2 | 0.1.0 |\n| c | 4 | {__version__} |"
    assert read_results(page) == f"{header}\n{rows}\n\n## Other"


def test_rows_with_a_new_header_are_appended(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    write_results_rows(page, "| A |\n|---|\n| a |")
    write_results_rows(page, "| B |\n|---|\n| b |", heading="## More")
    assert read_results(page).split("\n\n") == [
        f"| A | waggle |\n|---|---|\n| a | {__version__} |",
        "## More",
        f"| B | waggle |\n|---|---|\n| b | {__version__} |",
    ]


@pytest.mark.parametrize("name", MEASURES)
def test_each_defense_names_an_existing_function(name: str) -> None:
    assert callable(getattr(*MEASURES[name].locate()))
