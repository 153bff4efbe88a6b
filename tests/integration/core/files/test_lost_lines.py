"""What a shared file guarantees with a stamp, and what it reports without one."""

from __future__ import annotations

import os
from contextlib import closing

import pytest
from tests.support.shared_files.sharing_device import SharingDevice, sync_devices

from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.files.disk import read_text_file
from waggle.core.files.merged_text import read_blob_text
from waggle.core.files.removals import find_removals, restore_removed_lines
from waggle.core.files.synchronizer import DELETION_DELAY_S
from waggle.core.files.textmerge.stamp import add_stamp
from waggle.core.state.file_modes import list_replayable_saves


@pytest.fixture
def devices(world):
    with closing(SharingDevice(world, "one")) as one, closing(SharingDevice(world, "two")) as two:
        yield one, two


def list_saves(device, name="MEMORY.md"):
    return list_replayable_saves(device.space.refresh_view(), name)


def write_and_save(device, *texts):
    for text in texts:
        device.write(text)
        device.advance()


def test_stamp_reaches_all_devices_and_no_save(devices):
    one, two = devices
    one.set_stamp("notes")
    one.write("- a\n- b\n", "notes/a.md")
    one.write("- plain\n")
    sync_devices(devices)
    assert two.read() == "- plain\n"
    copy = two.read("notes/a.md")
    assert copy == add_stamp("- a\n- b\n")
    one.write(one.read("notes/a.md").replace("- b", "- b, by Ann"), "notes/a.md")
    sync_devices(devices)
    two.write(copy.replace("- a\n- b", "- b, by Bob"), "notes/a.md")
    sync_devices(devices)
    assert one.read("notes/a.md") == two.read("notes/a.md")
    assert sorted(one.read("notes/a.md").splitlines()[:-1]) == ["- b, by Ann", "- b, by Bob"]
    for save in list_saves(one, "notes/a.md"):
        assert "waggle" not in f"{read_blob_text(one.space, save.text)}"
    two.set_stamp("notes", is_on=False)
    sync_devices(devices)
    assert one.read("notes/a.md") == one.get_merged_text("notes/a.md")


def test_only_a_change_of_the_text_changes_the_modification_time(devices):
    """Claude Code refuses to write a file whose time has changed since it was read."""
    one, two = devices
    one.set_stamp()
    one.write("- a\n")
    os.utime(one.get_path("MEMORY.md"), ns=(1, 123_456_789))
    sync_devices(devices)
    assert one.read() == add_stamp("- a\n")
    assert os.stat(one.get_path("MEMORY.md")).st_mtime_ns == 123_456_789
    two.write(f"{two.read()}- b\n")
    sync_devices(devices)
    assert os.stat(one.get_path("MEMORY.md")).st_mtime_ns > 123_456_789


def test_line_that_looks_like_a_stamp_is_text_in_a_plain_file(devices):
    one, two = devices
    one.write(add_stamp("- a\n"))
    sync_devices(devices)
    assert two.read() == two.get_merged_text() == add_stamp("- a\n")


def test_secret_stays_local_in_a_stamped_file(devices):
    one, two = devices
    secret = "- token: ghp_" + "a1B2c3D4e5F6g7H8i9J0" + "k1L2m3N4o5P6q7R8\n"
    one.set_stamp()
    one.write(f"- a\n{secret}- b\n")
    sync_devices(devices)
    one.write(one.read().replace("- a\n", ""))
    sync_devices(devices)
    assert one.read() == add_stamp(f"{secret}- b\n")
    assert two.read() == add_stamp("- b\n")


def test_older_device_cannot_store_a_stamp_or_remove_a_line_unnoticed(devices):
    new, old = devices
    new.set_stamp()
    new.write("- a\n- b\n- c\n")
    sync_devices(devices)
    old.save_as_older_version("- a\n- b\n- c\n", new.read().replace("- c", "- d"))
    sync_devices(devices)
    assert new.get_merged_text() == "- a\n- b\n- d\n"
    assert new.list_removals() == [("guess", ["- c"])]
    sync_devices(devices)
    assert len(list_saves(new)) == 2


def test_history_of_older_devices_keeps_its_text_and_stops_doubling(devices):
    device, _ = devices

    def render(*numbers):
        return "".join(
            f"09:00 finished the nightly export of batch {n} as usual\n" for n in numbers
        )

    device.save_as_older_version(None, render(1, 2))
    device.save_as_older_version(render(1, 2), render(1, 2, 3))
    device.save_as_older_version(render(1, 2), render(1, 2, 4))
    device.advance()
    doubled = render(1, 2, 3, 1, 2, 4)
    assert device.read() == doubled
    write_and_save(device, doubled + render(5))
    device.save_as_older_version(doubled, doubled + render(6))
    device.advance()
    assert device.read() == doubled + render(5, 6)


def test_removal_on_a_guess_is_reported_everywhere_and_can_be_undone(devices):
    one, two = devices
    write_and_save(one, "- a\n- b\n- port: 1\n", "- a\n- b\n- port: 2\n", "- a\n- b\n- port: 3\n")
    sync_devices(devices)
    assert two.list_removals() == [("guess", ["- port: 2"])]
    write_and_save(two, "- b\n- port: 3\n")
    restored = restore_removed_lines(two.space, two.store, "MEMORY.md", list_saves(two)[2])
    assert sorted(restored.splitlines()) == ["- b", "- port: 2", "- port: 3"]


@pytest.mark.parametrize("header", ["", "# Heartbeat\n", "# Report\nhost: hub\nrole: build\n"])
def test_file_that_one_writer_overwrites_is_replaced_without_a_report(devices, header):
    device, _ = devices
    for number in range(6):
        write_and_save(device, f"{header}alive at {number}\n")
        assert device.read() == f"{header}alive at {number}\n"
    assert device.list_removals() == []
    last_saved_s = timestamp_to_millis(list_saves(device)[-1].at) / 1000
    assert find_removals(device.space, device.store, "MEMORY.md", last_saved_s - 1) == []
    assert device.list_notices() == []


def test_front_matter_that_a_later_value_replaces_unseen_is_reported(devices):
    one, two = devices
    one.set_stamp()
    one.write("---\nname: hive\nstate: red\n---\n- a\n")
    sync_devices(devices)
    write_and_save(one, one.read().replace("red", "green"))
    write_and_save(two, two.read().replace("red", "blue"))
    sync_devices(devices)
    assert "state: blue" in one.read()
    assert one.list_removals() == [("overwritten", ["state: green"])]


def test_deleting_a_stamped_file_is_reported(devices):
    device, _ = devices
    name = "notes/a.md"
    device.set_stamp("notes")
    device.write("- a\n", name)
    device.write("- b\n", "notes/b.md")
    device.advance()
    os.remove(device.get_path(name))
    device.advance(0)
    device.advance(DELETION_DELAY_S)
    assert device.list_removals(name) == [("guess", ["- a"])]
    save = list_replayable_saves(device.space.refresh_view(), name)[-1]
    assert restore_removed_lines(device.space, device.store, name, save) == "- a\n"


def test_read_that_overlaps_with_a_write_is_repeated(tmp_path, monkeypatch):
    """The first read ends in the next writer's text, as it can on a real disk."""
    file = tmp_path / "a.md"
    file.write_text("- a\n- z\n")
    read = os.pread

    def read_during_write(fd, count, offset):
        monkeypatch.setattr(os, "pread", read)
        start = read(fd, 4, offset)
        file.write_text("- b\n- y\n")
        return start + read(fd, count - 4, 4)

    monkeypatch.setattr(os, "pread", read_during_write)
    assert read_text_file(str(file)) == "- b\n- y\n"
