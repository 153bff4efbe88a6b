"""The files, paths and system calls that waggle uses on macOS."""

from __future__ import annotations

import fcntl
import os
import plistlib
import struct
import sys
from pathlib import Path

import pytest

from waggle.base.git.transport import remove_truncated_packs
from waggle.base.utils.clock import OUTPUT_BYTES_MAX
from waggle.isolation.sandbox import capped_log, host_tools

ROOT = Path(__file__).resolve().parents[2]


def test_launchd_unit_runs_the_same_command_as_the_systemd_unit() -> None:
    unit = plistlib.loads((ROOT / "examples/waggle.plist").read_bytes())
    command = " ".join(unit["ProgramArguments"]).replace("/Users/me", "%h")
    assert f"ExecStart={command}\n" in (ROOT / "examples/waggle@.service").read_text()
    assert unit["Label"]
    assert os.path.isabs(unit["WorkingDirectory"])
    assert unit["KeepAlive"] == {"SuccessfulExit": False}


def test_tools_in_the_library_directory_are_found_but_the_rest_is_not(tmp_path: Path) -> None:
    tools = ["Library/pnpm", "Library/Application Support/pypoetry/venv", "homebrew"]
    for name in (*tools, "Library/Keychains"):
        (tmp_path / name).mkdir(parents=True)
    home = os.path.realpath(tmp_path)
    found = host_tools.find_tool_paths(home, {"PYTHONPATH": f"{home}/Library"}, ())
    assert {path for path in found if path.startswith(home)} == {f"{home}/{name}" for name in tools}
    assert f"{home}/Library/Caches/pip" in host_tools.list_cache_dirs(home, {}).values()


def test_hole_in_a_log_is_aligned_and_spares_both_ends(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log, size, requests = tmp_path / "log", 2 * OUTPUT_BYTES_MAX + 7, list[bytes]()
    log.touch()
    os.truncate(log, size)
    with monkeypatch.context() as patch:
        patch.setattr(sys, "platform", "darwin")
        patch.setattr(fcntl, "fcntl", lambda _fd, _command, request: requests.append(request))
        capped_log.deallocate_middle(str(log))
    ((_, _, offset, length),) = (struct.unpack("IIqq", request) for request in requests)
    assert offset % log.stat().st_blksize == length % log.stat().st_blksize == 0
    assert capped_log.KEPT_END_BYTES < offset < offset + length <= size - capped_log.KEPT_END_BYTES


def test_truncated_pack_is_removed_whichever_unit_the_shell_uses(tmp_path: Path) -> None:
    packs = tmp_path / "objects/pack"
    packs.mkdir(parents=True)
    for size in (1024, 1500, 2048):
        (packs / f"tmp_pack_{size}").write_bytes(bytes(size))
    remove_truncated_packs(str(tmp_path), 1024)
    assert os.listdir(packs) == ["tmp_pack_1500"]
