"""The import redirection and the test reporter's import hook work together, in either order."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from waggle.isolation.sandbox import python_redirect
from waggle.testrunner.ecosystems import python


@pytest.mark.parametrize("order", [("redirect", "reporter"), ("reporter", "redirect")])
def test_unittest_is_patched_once(tmp_path: Path, order: tuple[str, str]) -> None:
    hooks = {
        "redirect": Path(python_redirect.__file__),
        "reporter": Path(python.__file__).parent / "reporters/sitecustomize.py",
    }
    for name, source in hooks.items():
        (tmp_path / name).mkdir()
        shutil.copy(source, tmp_path / name / "sitecustomize.py")
    paths = f"{tmp_path}/original\0{tmp_path}/run/tree"
    (tmp_path / "redirect" / python_redirect.PATHS_FILE).write_text(paths)
    (tmp_path / "reporter/waggle_unittest.py").write_text("def patch_runner(_): print('patched')")
    (tmp_path / "reporter/waggle_report.py").write_text("SETTINGS = {}")
    search_path = os.pathsep.join(str(tmp_path / name) for name in order)
    completed = subprocess.run(
        [sys.executable, "-c", "import unittest"],
        env={"PYTHONPATH": search_path, "EXAM_REPORT": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert (completed.stdout, completed.stderr) == ("patched\n", "")
