"""A smoke test of the repair agents of `waggle demo --search`."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

EXAMPLES = Path(__file__).resolve().parents[3] / "examples"


def test_agent_improves_the_source_and_admits_that_it_is_not_done(tmp_path: Path) -> None:
    project = shutil.copytree(EXAMPLES / "bugs", tmp_path / "project")
    report = tmp_path / "report.json"
    options = ("--strategy", "operators", "--budget", "200", "--seed", "1", "--evaluations", "60")
    subprocess.run(
        [sys.executable, EXAMPLES / "repair" / "agent.py", *options],
        cwd=project,
        env=os.environ | {"WAGGLE_REPORT": str(report), "WAGGLE_PROMPT": "repair it"},
        stdin=subprocess.DEVNULL,
        check=True,
    )
    changed_dirs = {
        path.parent.name
        for path in project.rglob("*.py")
        if not path.name.endswith("_regressions.py")
        and path.read_bytes() != (EXAMPLES / "bugs" / path.relative_to(project)).read_bytes()
    }
    assert changed_dirs == {"ferry"}
    assert 0 < json.loads(report.read_text())["confidence"] <= 30
