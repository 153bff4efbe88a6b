"""Shared files whose names differ only in spelling are never mixed up on a Mac's disk."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from tests.conftest import World
from tests.support.mac.disk import mount_case_insensitive_disk
from tests.support.shared_files.sharing_device import SharingDevice, sync_devices

from waggle.core.files.synchronizer import DELETION_DELAY_S

Devices = tuple[SharingDevice, SharingDevice]


@pytest.fixture
def devices(world: World, tmp_path: Path) -> Iterator[Devices]:
    """Yield a device with a case-sensitive disk and one with a case-insensitive disk."""
    with (
        mount_case_insensitive_disk(tmp_path) as disk,
        closing(world),
        closing(SharingDevice(world, "linux")) as linux,
        closing(SharingDevice(world, str(disk / "mac"))) as mac,
    ):
        yield linux, mac


def settle(devices: Devices) -> None:
    for _ in range(2):
        for device in devices:
            device.advance(DELETION_DELAY_S)
        sync_devices(devices)


def read_notes(device: SharingDevice) -> dict[str, str]:
    notes = Path(device.get_path("notes"))
    return {str(path.relative_to(notes)): path.read_text() for path in notes.rglob("*.md")}


@pytest.mark.parametrize("names", [("A.md", "a.md"), ("cafe\u0301.md", "caf\u00e9.md")])
def test_only_one_of_two_twins_is_written(devices: Devices, names: tuple[str, str]) -> None:
    linux, mac = devices
    first, second = names
    mac.write("first\n", f"notes/{first}")
    linux.write("second\n", f"notes/{second}")
    settle(devices)
    mac.write("first\nedited\n", f"notes/{first}")
    settle(devices)
    assert read_notes(linux) == {first: "first\nedited\n", second: "second\n"}
    assert read_notes(mac) == {first: "first\nedited\n"}
    assert "rename one" in mac.store.load_file_states()[f"notes/{second}"].blocked_reason


@pytest.mark.parametrize("renamer", [0, 1], ids=["linux", "mac"])
def test_renames_reach_the_other_device(devices: Devices, renamer: int) -> None:
    device = devices[renamer]
    for name in ("a.md", "Dir/b.md"):
        device.write(name, f"notes/{name}")
    settle(devices)
    for old, new in (("a.md", "A.md"), ("Dir", "dir")):
        os.rename(device.get_path(f"notes/{old}"), device.get_path(f"notes/{new}"))
    settle(devices)
    assert [read_notes(device) for device in devices] == [
        {"A.md": "a.md", "dir/b.md": "Dir/b.md"}
    ] * 2


def test_a_respelled_shared_path_is_neither_deleted_nor_shared_twice(devices: Devices) -> None:
    linux, mac = devices
    mac.write("remember\n")
    settle(devices)
    os.rename(mac.get_path("MEMORY.md"), mac.get_path("memory.md"))
    settle(devices)
    assert linux.read() == mac.read("memory.md") == "remember\n"
    assert "memory.md" in mac.store.load_file_states()["MEMORY.md"].blocked_reason


def test_a_directory_with_other_files_is_not_renamed(devices: Devices) -> None:
    linux, mac = devices
    mac.write("not shared", "notes/Code/main.py")
    linux.write("note\n", "notes/code/a.md")
    settle(devices)
    assert os.listdir(mac.get_path("notes")) == ["Code"]
    assert read_notes(linux) == {"code/a.md": "note\n"}
