"""The agreement benchmark, on patches whose results can be worked out by hand."""

import json
from pathlib import Path

from bench.ranking import agreement
from bench.ranking.recorded_patches import parse_patch


def format_patch(path: str, line: str) -> str:
    return f"diff --git a/{path} b/{path}\n--- a/{path}\n+++ b/{path}\n@@ -1 +1 @@\n-old\n+{line}\n"


def test_the_lead_is_measured_on_all_tasks_and_a_miss_is_reported(tmp_path: Path) -> None:
    fix, other = format_patch("src/a.py", "x = 1"), format_patch("src/b.py", "y(2)")
    arguments = ["--out", str(tmp_path / "page.md")]
    for name, patch in {"one": fix, "two": f"{fix}+# why\n", "odd": other}.items():
        patches, labels = tmp_path / f"{name}.jsonl", tmp_path / f"{name}.json"
        rows = [{"instance_id": "p-1", "model_patch": patch}, {"instance_id": "p-2"}]
        patches.write_text("\n".join(map(json.dumps, rows)))
        labels.write_text(json.dumps({"resolved": ["p-1"] if name == "odd" else []}))
        arguments += ["--agent", name, str(patches), str(labels)]
    agreement.main(arguments)
    page = (tmp_path / "page.md").read_text()
    # On one of two tasks, the majority is wrong where a random pick is right one time in three.
    assert "| 3 | any (1) | -16.67 | -33.33 to +0.00 |" in page
    assert "| 2 | any (3) | +0.00 |" in page
    assert "| same change | 1 | 0 |" in page
    assert "| different files | 2 | 50 |" in page


def test_a_diff_without_git_headers_is_read_too() -> None:
    patch = format_patch("a.py", "x") + format_patch("b.py", "y")
    plain = "".join(line for line in patch.splitlines(keepends=True) if not line.startswith("diff"))
    assert list(parse_patch(plain)) == list(parse_patch(patch)) != []
