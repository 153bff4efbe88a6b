"""The agreement benchmark, on patches whose results can be worked out by hand."""

import json
from pathlib import Path

import pytest
from bench.errors import BenchmarkError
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


REVIEWER = """\
sh -c 'prompt=$(cat); case $prompt in
    *silent*) ;;
    Review*good*) echo APPROVE ;;
    Review*) echo REJECT ;;
    *"first wins"*) echo 1 ;;
    *good*"# Change 2"*) echo 1 ;;
    *) echo 2 ;;
esac'"""


def write_submissions(directory: Path, texts: dict[str, str]) -> list[str]:
    """Write two agents' patches in SWE-PolyBench's layout, and return the arguments."""
    arguments = ["--out", str(directory / "page.md")]
    for name, line in {"one": "bad(1)", "two": "good = 2"}.items():
        logs, patches = directory / name / "logs", directory / name / "all_preds.jsonl"
        logs.mkdir(parents=True)
        rows = [{"instance_id": task, "model_patch": format_patch("a.py", line)} for task in texts]
        patches.write_text("\n".join(map(json.dumps, rows)))
        for task, text in texts.items():
            result = {
                "instance_id": task,
                "resolved": name == "two",
                "patch_applied": True,
                "no_p2p_failed": name == "two" or text != "breaks a test",
            }
            (logs / f"{task}_result.json").write_text(json.dumps(result))
        arguments += ["--agent", name, str(patches), str(logs)]
    (directory / "tasks").mkdir()
    for task, text in texts.items():
        (directory / "tasks" / task).write_text(f"<problem_statement>{text}</problem_statement>")
    return arguments


def run_with_reviewer(directory: Path, arguments: list[str], command: str) -> str:
    files = [str(directory / "tasks"), str(directory / "replies.jsonl")]
    agreement.main([*arguments, "--reviewer", f"judge={command}", *files])
    return (directory / "page.md").read_text()


def test_a_reviewer_is_asked_once_in_each_order_and_a_position_gains_nothing(
    tmp_path: Path,
) -> None:
    texts = {"p-1": "Fix it", "p-2": "first wins", "p-3": "breaks a test"}
    arguments = write_submissions(tmp_path, texts)
    page = run_with_reviewer(tmp_path, arguments, REVIEWER)
    assert "have 2 pairs" in page
    assert "| Without a reviewer | 50 (50 to 50) | +0.0 " in page
    assert "| After the comparison | 75 (50 to 100) | +25.0 (+0.0 to +50.0) | 50 " in page
    assert "| After the comparison and both reviews | 100 " in page
    assert "| The orders differ | 0 | 1 | 0 |" in page
    assert "| Wrong | 2 | 100 " in page
    assert run_with_reviewer(tmp_path, arguments, "false") == page


def test_a_reviewer_that_gives_no_decision_leaves_no_result(tmp_path: Path) -> None:
    arguments = write_submissions(tmp_path, {"p-1": "silent"})
    with pytest.raises(BenchmarkError, match="on p-1, judge reached no decision"):
        run_with_reviewer(tmp_path, arguments, REVIEWER)
    assert not (tmp_path / "page.md").exists()
