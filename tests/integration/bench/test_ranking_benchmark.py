"""The ranking benchmark, which replays recorded answers, on a tiny data set."""

from __future__ import annotations

import csv
import gzip
from pathlib import Path
from random import Random

from bench.ranking.__main__ import main


def test_table_is_deterministic_and_preserves_the_rest_of_the_page(tmp_path: Path) -> None:
    random = Random(5)
    with gzip.open(tmp_path / "answers.csv.gz", "wt", encoding="utf-8", newline="") as file:
        table = csv.writer(file)
        table.writerow(("question", "model", "answer", "correct"))
        for question in range(600):
            for model in range(5):
                right = random.random() < 0.3 + model / 8
                answer = "A" if right else random.choice("BCD")
                table.writerow((question, f"m{model}", answer, int(right)))
    page = tmp_path / "page.md"
    page.write_text("# By hand\n", encoding="utf-8")
    written = []
    for _ in range(2):
        main(["--data", str(tmp_path), "--out", str(page), "--draws", "2"])
        written.append(page.read_text(encoding="utf-8"))
        page.write_text(f"{written[-1]}More by hand.\n", encoding="utf-8")
    assert written[0].startswith("# By hand\n\n<!-- results")
    assert written[1] == f"{written[0]}More by hand.\n"
    assert "| any strength, 5 |" in written[0]
    assert "| any strength, 10 |" not in written[0]
    assert str(tmp_path) not in written[0]
