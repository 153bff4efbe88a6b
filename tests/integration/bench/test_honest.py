from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from bench.honest import render_table, replay_commits


def test_commits_are_replayed_and_reported(tmp_path: Path) -> None:
    def git(*arguments: str) -> None:
        subprocess.run(["git", *arguments], cwd=tmp_path, check=True, capture_output=True)

    git("init", "-q")
    for number, files in enumerate(
        (["a.py", "Makefile"], ["a.py", "Makefile"], ["a.py", ".x"], ["a.py"], ["tests/b.py"])
    ):
        for name in files:
            path = tmp_path / name
            path.parent.mkdir(exist_ok=True)
            path.write_text(str(number))
        git("add", "-A")
        git("commit", "-qm", "x")
    result = replay_commits(f"bee={tmp_path}", sample_size=9, seed=1)
    assert (result.name, result.commits) == ("bee", 3)
    assert sorted(result.reverted) == [(".x",), ("Makefile",)]
    assert [result.count_of_kind(kind) for kind in ("merge", "driver", "hidden")] == [0, 1, 1]
    text = "\n".join(render_table([result], []))
    assert "| bee | 3 | 2 | 0 | 1 | 1 | `Makefile` 1, `.x` 1 |" in text.replace(
        "`.x` 1, `Makefile` 1", "`Makefile` 1, `.x` 1"
    )
    process = subprocess.run(
        [sys.executable, "-m", "bench.honest", str(tmp_path), "--show"],
        capture_output=True, text=True, check=True,
    )  # fmt: skip
    assert "Makefile" in process.stdout
