"""Runs commands as processes, the way agents call them."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

WAGGLE = Path(sys.executable).parent / "waggle"


def run_process(
    argv: Sequence[str | Path], repo_dir: Path, *, status: int = 0, stdin: str = "", **env: str
) -> subprocess.CompletedProcess[str]:
    """Run a program to completion; raise unless it exits with `status`."""
    process = subprocess.run(
        argv,
        cwd=repo_dir,
        env={**os.environ, **env},
        input=stdin,
        capture_output=True,
        text=True,
        check=False,
    )
    if process.returncode != status:
        raise RuntimeError(f"{argv} exited with status {process.returncode}: {process.stderr}")
    return process
