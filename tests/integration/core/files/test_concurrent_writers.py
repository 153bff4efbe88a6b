"""Sync daemons synchronize shared files while several programs write them concurrently."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from tests.conftest import git
from tests.support.gossip.daemons import TIMEOUT_S, clones, run_daemon, run_json

from waggle.base.git.locate import find_repository
from waggle.core.files.merged_text import UnreadableTextError, read_blob_text
from waggle.core.log.space import LocalSpace
from waggle.core.state.file_saves import list_file_saves
from waggle.interfaces.registry import REGISTRY
from waggle.interfaces.system import create_runtime

__all__ = ["clones"]
SCRIPT = Path(__file__).parents[3] / "support" / "shared_files" / "writer.py"


def wait_until_equal(files: Sequence[Path], get_required: Callable[[], set[str]]) -> list[str]:
    """Wait until all files are equal and contain the required lines. Return all their lines."""
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        texts = [file.read_text("utf-8") if file.exists() else "" for file in files]
        lines = [line for line in texts[0].splitlines() if line]
        try:
            missing = get_required() - {*lines}
        except UnreadableTextError as error:  # a save can arrive before its text does
            missing = {str(error)}
        if len({*texts}) == 1 and not missing:
            return lines
        assert time.monotonic() < deadline, f"the devices did not converge; missing: {missing}"
        time.sleep(0.1)


def read_saved_lines(directory: Path) -> set[str]:
    """Return all lines that appear in any save."""
    with LocalSpace(
        find_repository(str(directory), {}), "main", REGISTRY, create_runtime()
    ) as space:
        file_saves = list_file_saves(space.refresh_view(), "MEMORY.md")
        return {
            line
            for save in file_saves
            for line in (read_blob_text(space, save.text) or "").splitlines()
        }


def test_no_line_from_six_programs_on_two_devices_is_lost(clones: list[Path]) -> None:
    """Each program reads the file, waits, and rewrites it over what others wrote meanwhile.

    On a busy machine a text may be overwritten before it can be read, but whatever was read is
    kept.
    """
    git(clones[0].parent, "init", "-q", "--bare", "hub")  # delivers what a daemon missed live
    for directory in clones:
        git(directory, "remote", "add", "origin", "../hub")
        run_json(directory, "init", "--remote", "origin")
    files = [directory / "MEMORY.md" for directory in clones]
    files[0].write_text("# Memory\n\n- first\n", "utf-8")
    for directory in clones:
        run_json(directory, "share", "MEMORY.md")
    with run_daemon(clones[0]), run_daemon(clones[1]):
        wait_until_equal(files, lambda: {"- first"})
        writers = [
            subprocess.Popen([sys.executable, SCRIPT, files[n % 2], f"w{n}", str(n)])
            for n in range(6)
        ]
        assert [writer.wait() for writer in writers] == [0] * 6
        written = {f"- w{n} {m}" for n in range(6) for m in range(8)}
        lines = wait_until_equal(files, lambda: written & read_saved_lines(clones[0]))
        for device in range(2):
            last_lines = {f"- w{n} 7" for n in range(device, 6, 2)}
            assert last_lines & {*lines}, "no program overwrites the last write on a device"
        assert len(lines) == len({*lines}), "a line stands twice"
