"""After SIGKILL at any phase, every text that was read is saved and no line is lost."""

import subprocess
import sys
from pathlib import Path

import pytest
from tests.conftest import World
from tests.support.shared_files.sharing_device import SharingDevice, sync_devices

from waggle.core.files.merged_text import read_blob_text
from waggle.core.state.file_saves import list_file_saves

SCRIPT = Path(__file__).parents[3] / "support" / "shared_files" / "killed.py"


@pytest.mark.parametrize("phase", ["read", "appended", "prepared", "noted", "exchanged", "written"])
def test_nothing_is_lost_when_killed(phase: str, world: World) -> None:
    device_a, device_b = SharingDevice(world, "one"), SharingDevice(world, "two")
    device_a.write("- a\n- b\n")
    sync_devices([device_a, device_b])
    device_b.write("- a\n- b\n- two\n")
    device_b.advance()
    device_b.space.commit_journal()
    world.fetch_logs(device_a.space, device_b.space)
    device_a.close()
    written = "- a\n- one\n"
    Path(device_a.get_path("MEMORY.md")).write_text(written, "utf-8")
    argv = [sys.executable, str(SCRIPT), device_a.root, phase, str(world.clock())]
    killed = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert killed.returncode == -9, killed.stderr
    world.clock.advance_ms(60_000)
    device_a.start()
    for _ in range(3):
        device_a.advance()
    assert device_a.read() == device_a.get_merged_text()
    assert {*(device_a.read() or "").splitlines()} == {"- a", "- one", "- two"}
    file_saves = list_file_saves(device_a.space.refresh_view(), "MEMORY.md")
    assert written in [read_blob_text(device_a.space, save.text) for save in file_saves]
    sync_devices([device_a, device_b])
    assert device_b.read() == device_a.read()
    assert [save.id for save in file_saves] == [
        save.id for save in list_file_saves(device_a.space.refresh_view(), "MEMORY.md")
    ], "nothing is saved twice"
    device_a.close()
    device_b.close()
