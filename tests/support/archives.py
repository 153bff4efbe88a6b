"""Unpacks the project's own archives."""

from __future__ import annotations

import subprocess
from pathlib import Path


def extract_archive(archive: Path, directory: Path) -> None:
    """Unpack the tar file `archive` into `directory`, as files of the current user."""
    directory.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-xf", archive, "--no-same-owner", "-C", directory], check=True)
