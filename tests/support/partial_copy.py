"""A copy of waggle from which some packages are deleted."""

import os
import shutil
import subprocess
import sys

from tests.support.source_tree import SOURCE


def copy_source_without(directory, packages):
    """Copy waggle into `directory` without `packages`, and return an environment that uses it."""
    shutil.copytree(SOURCE, directory / "waggle")
    for package in packages:
        shutil.rmtree(directory / "waggle" / package)
    environ = {**os.environ, "PYTHONPATH": str(directory)}
    probe = [sys.executable, "-c", "import waggle; print(*waggle.__path__)"]
    assert subprocess.check_output(probe, env=environ, text=True) == f"{directory}/waggle\n"
    return environ
