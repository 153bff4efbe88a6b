"""The coordination benchmark runs at a small size, and its page matches its template."""

from __future__ import annotations

import re
from pathlib import Path

from bench.coordination import article
from bench.pages import get_page, read_results
from tests.support.benchmarks import run_bench


def test_small_run_fills_the_same_template_as_the_page(tmp_path: Path) -> None:
    out = tmp_path / "page.md"
    process = run_bench("coordination", "--nights", "2", "--out", str(out))
    assert process.returncode == 0, process.stderr
    template = re.sub(r"\{!\w+\}", "", article.TEXT.read_text("utf-8"))
    parts = re.split(r"\{(?:table: )?\w+~?\}", " ".join(template.split()))
    pattern = "(.+?)".join(map(re.escape, parts))
    for page in (out, get_page("coordination")):
        _version, _, article_text = read_results(page).partition("\n")
        assert re.fullmatch(pattern, " ".join(article_text.split())), page
