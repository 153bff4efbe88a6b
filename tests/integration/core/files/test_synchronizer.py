"""Shared files on real disks: every writer's changes reach all devices, whatever goes wrong."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from random import Random

import pytest
from tests.conftest import World
from tests.support.shared_files.sharing_device import SharingDevice, sync_devices

from waggle.core.files import syscalls
from waggle.core.files.merged_text import replay_saves
from waggle.core.files.synchronizer import DELETION_DELAY_S, REPLACED_FILE_RETENTION_S
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.file_modes import list_replayable_saves
from waggle.core.state.file_saves import FileSave

EVE = Agent(name="eve")


@pytest.fixture
def device_a(world: World) -> Iterator[SharingDevice]:
    device = SharingDevice(world, "one")
    yield device
    device.close()


@pytest.fixture
def device_b(world: World) -> Iterator[SharingDevice]:
    device = SharingDevice(world, "two")
    yield device
    device.close()


def test_writes_of_two_devices_appear_on_both(
    device_a: SharingDevice, device_b: SharingDevice
) -> None:
    device_a.write("- a\n- b\n")
    sync_devices([device_a, device_b])
    assert device_b.read() == "- a\n- b\n"
    device_a.write("- a\n- b\n- one\n")
    device_b.write("- a\n- two\n")
    sync_devices([device_a, device_b])
    assert device_a.read() == device_b.read()
    assert {*(device_a.read() or "").split()} == {"-", "a", "one", "two"}


def test_any_arrival_order_gives_the_same_text(world: World) -> None:
    random, devices = Random(5), [SharingDevice(world, name) for name in ("a", "b", "c")]
    devices[0].write("".join(f"- {n}\n" for n in range(6)))
    sync_devices(devices)
    for n in range(30):
        device = random.choice(devices)
        lines = (device.read() or "").splitlines(keepends=True)
        if lines and random.random() < 0.4:
            lines.remove(random.choice(lines))
        lines.insert(random.randint(0, len(lines)), f"- {n} of {device.root[-1]}\n")
        device.write("".join(lines))
        device.advance()
        target, source = random.sample(devices, 2)
        source.space.commit_journal()
        world.fetch_logs(target.space, source.space)
    sync_devices(devices)
    sync_devices(devices)
    expected = replay_saves(
        devices[0].space, list_replayable_saves(devices[0].space.refresh_view(), "MEMORY.md")
    )
    assert {device.read() for device in devices} == {expected}
    for device in devices:
        device.close()


def test_stale_copy_deletes_nothing(device_a: SharingDevice) -> None:
    device_a.write("- a\n")
    device_a.advance()
    device_a.write("- a\n- b\n")
    device_a.advance(200)
    device_a.write("- a\n- c\n")  # by a writer that had read the first text
    device_a.advance()
    assert device_a.read() == "- a\n- b\n- c\n"
    device_a.world.clock.advance_ms(200_000)
    device_a.write("- a\n")
    device_a.advance()
    assert device_a.read() == "- a\n- b\n- c\n"
    (notice,) = device_a.list_notices()
    assert "an outdated copy" in notice
    assert "restored 2 lines" in notice
    assert "delete them again" in notice


def test_both_of_two_quick_writes_are_saved(device_a: SharingDevice) -> None:
    device_a.write("- a\n")
    device_a.advance()
    device_a.write("- a\n- b\n")
    device_a.write("- a\n- c\n")
    device_a.advance()
    assert device_a.read() == "- a\n- b\n- c\n"


def test_truncated_write_deletes_nothing(device_a: SharingDevice) -> None:
    text = "- the first line\n- the second line\n- the third line\n"
    device_a.write(text)
    device_a.advance()
    for broken in ("", "- the first line\n- the sec"):
        device_a.write(broken)
        device_a.advance()
        assert device_a.read() == text


def test_deletion_propagates_unless_the_file_was_changed(
    device_a: SharingDevice, device_b: SharingDevice
) -> None:
    for name in ("a", "b", "kept"):
        device_a.write(f"- {name}\n", f"notes/{name}.md")
    sync_devices([device_a, device_b])
    os.remove(device_a.get_path("notes/a.md"))
    os.remove(device_a.get_path("notes/b.md"))
    device_a.advance(0)
    device_b.write("- b\n- c\n", "notes/b.md")
    device_a.advance(DELETION_DELAY_S)
    sync_devices([device_a, device_b])
    assert device_a.read("notes/a.md") == device_b.read("notes/a.md") is None
    assert device_a.read("notes/b.md") == device_b.read("notes/b.md") == "- b\n- c\n"


def test_a_renamed_file_is_renamed_everywhere(
    device_a: SharingDevice, device_b: SharingDevice
) -> None:
    device_a.write("- a\n", "notes/old.md")
    sync_devices([device_a, device_b])
    os.rename(device_a.get_path("notes/old.md"), device_a.get_path("notes/new.md"))
    device_a.advance(0)
    device_a.advance(DELETION_DELAY_S)
    sync_devices([device_a, device_b])
    assert (device_b.read("notes/old.md"), device_b.read("notes/new.md")) == (None, "- a\n")


def test_files_that_vanish_together_are_restored(device_a: SharingDevice) -> None:
    names = [f"notes/{n}.md" for n in range(4)]
    for name in names:
        device_a.write(f"{name}\n", name)
    device_a.advance()
    for name in names[:3]:
        os.remove(device_a.get_path(name))
    device_a.advance(0)
    device_a.advance(DELETION_DELAY_S - 1)
    assert device_a.read(names[0]) is None
    device_a.advance(1)
    device_a.advance()
    assert [device_a.read(name) for name in names] == [f"{name}\n" for name in names]


@pytest.mark.parametrize(
    ("names", "removed", "rewritten"),
    [
        (["MEMORY.md"], "MEMORY.md", None),
        (["notes/a.md"], "notes/a.md", None),
        (["notes/a.md", "notes/deep/b.txt"], "notes", None),
        (["notes/a.md", "notes/b.md"], "notes", "notes/new.md"),
        (["notes/a.md"], "notes", "notes/new.md"),
        (["notes/a.md", "notes/b.md"], "notes", "notes/a.md"),
    ],
)
def test_a_share_that_vanishes_is_restored_and_deleted_nowhere(
    device_a: SharingDevice,
    device_b: SharingDevice,
    names: list[str],
    removed: str,
    rewritten: str | None,
) -> None:
    for name in names:
        device_a.write(f"- {name}\n", name)
    sync_devices([device_a, device_b])
    shutil.move(device_a.get_path(removed), device_a.get_path("elsewhere"))
    if rewritten:
        device_a.write("- begun again\n", rewritten)
    for seconds in (0, 3, DELETION_DELAY_S):
        device_a.advance(seconds)
    sync_devices([device_a, device_b])
    for name in {*names} - {rewritten}:
        assert device_a.read(name) == device_b.read(name) == f"- {name}\n"
    assert len(device_a.synchronizer.take_restore_messages()) == 1


def test_a_restored_share_has_its_secret_lines_and_its_unsaved_edit(
    device_a: SharingDevice,
) -> None:
    text = "- a\n- token: ghp_" + "a1B2c3D4e5F6g7H8i9J0" + "k1L2m3N4o5P6q7R8\n"
    device_a.write(text)
    device_a.advance()
    device_a.write(f"{text}- b\n")
    os.remove(device_a.get_path("MEMORY.md"))
    device_a.advance(0)
    device_a.advance()
    assert device_a.read() == f"{text}- b\n"


def test_late_write_to_a_swapped_out_file_is_merged(
    device_a: SharingDevice, device_b: SharingDevice
) -> None:
    device_a.write("- a\n")
    sync_devices([device_a, device_b])
    with open(device_a.get_path("MEMORY.md"), "a", encoding="utf-8") as log:
        device_b.write("- a\n- two\n")
        sync_devices([device_a, device_b])
        assert device_a.read() == "- a\n- two\n"
        log.write("- late\n")
        log.flush()
        device_a.advance(60)
        device_a.advance()
        assert {*(device_a.read() or "").splitlines()} == {"- a", "- two", "- late"}
    device_a.advance(REPLACED_FILE_RETENTION_S + 1)
    device_a.advance(REPLACED_FILE_RETENTION_S + 1)
    assert os.listdir(device_a.reader.files.staging_dir) == []


def test_a_device_that_never_saw_the_file_deletes_nothing(
    device_a: SharingDevice, device_b: SharingDevice
) -> None:
    device_a.write("- a\n- one\n")
    device_b.write("- a\n- two\n")
    sync_devices([device_a, device_b])
    assert device_a.read() == device_b.read()
    assert {*(device_a.read() or "").splitlines()} == {"- a", "- one", "- two"}


def test_secret_stays_local_and_the_rest_is_shared(
    device_a: SharingDevice, device_b: SharingDevice
) -> None:
    secret = "ghp_" + "a1B2c3D4e5F6g7H8i9J0" + "k1L2m3N4o5P6q7R8"
    device_a.write("- a\n")
    sync_devices([device_a, device_b])
    device_a.write(f"- a\n- token: {secret}\n- b\n")
    sync_devices([device_a, device_b])
    assert device_b.read() == "- a\n- b\n"
    device_b.write("- a\n- b\n- c\n")
    sync_devices([device_a, device_b])
    assert device_a.read() == f"- a\n- token: {secret}\n- b\n- c\n"
    assert secret not in (device_a.get_merged_text() or "")


def test_other_devices_can_write_only_locally_shared_paths(
    device_a: SharingDevice, device_b: SharingDevice, tmp_path: str
) -> None:
    device_b.store.add_shared_path("other.md")
    device_b.write("- x\n", "other.md")
    device_b.write("- x\n", "notes/link.md")
    os.makedirs(device_a.get_path("notes"))
    os.symlink(os.path.join(tmp_path, "target.md"), device_a.get_path("notes/link.md"))
    sync_devices([device_a, device_b])
    assert device_a.read("other.md") is None
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize("data", [b"\xff\xfe", b"x" * 300_000, None])
def test_save_that_is_not_text_is_ignored(device_a: SharingDevice, data: bytes | None) -> None:
    device_a.write("- a\n")
    device_a.advance()
    oid = "12" * 20 if data is None else device_a.space.objects.write_blob(data)
    device_a.space.append(Draft(body=FileSave(path="MEMORY.md", text=oid)), EVE)
    device_a.write("- a\n- b\n")
    device_a.advance()
    assert device_a.get_merged_text() == device_a.read() == "- a\n- b\n"


def test_files_are_renamed_if_atomic_exchange_is_unsupported(
    device_a: SharingDevice, device_b: SharingDevice, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(syscalls, "_load_libc", object)  # simulates an old C library
    test_writes_of_two_devices_appear_on_both(device_a, device_b)


def test_unwritable_file_is_left_unchanged_and_reported(
    device_a: SharingDevice, device_b: SharingDevice
) -> None:
    device_a.write("- a\n")
    sync_devices([device_a, device_b])
    shutil.rmtree(device_a.reader.files.staging_dir, ignore_errors=True)
    with open(device_a.reader.files.staging_dir, "wb"):  # blocks the staging directory
        pass
    device_b.write("- a\n- b\n")
    sync_devices([device_a, device_b])
    assert device_a.read() == "- a\n"
    assert "cannot be written" in device_a.store.load_file_states()["MEMORY.md"].blocked_reason
    os.remove(device_a.reader.files.staging_dir)
    device_a.advance()
    assert device_a.read() == "- a\n- b\n"
    assert device_a.store.load_file_states()["MEMORY.md"].blocked_reason == ""


def test_undo_by_a_writer_that_read_the_text_is_accepted(device_a: SharingDevice) -> None:
    device_a.write("- a\n")
    device_a.advance()
    device_a.write("- a\n- wrong\n")
    device_a.advance(5)
    device_a.read()
    device_a.write("- a\n")
    device_a.advance()
    assert device_a.read() == "- a\n"


@pytest.mark.parametrize("reads", [False, True])
def test_concurrent_cleanups_keep_each_others_new_lines(
    device_a: SharingDevice, device_b: SharingDevice, *, reads: bool
) -> None:
    """The other device's text is closer than the common base, but nobody here has read it."""
    device_a.write("".join(f"- old {n}\n" for n in range(9)))
    sync_devices([device_a, device_b])
    assert device_a.read() == device_b.read()
    device_b.write("- old 8\n- theirs\n")
    sync_devices([device_a, device_b])
    assert device_a.get_merged_text() == "- old 8\n- theirs\n"
    if reads:
        device_a.read()
    device_a.write("- old 8\n- mine\n")
    sync_devices([device_a, device_b])
    assert device_b.read() == ("- old 8\n- mine\n" if reads else "- old 8\n- theirs\n- mine\n")
    assert device_a.read() == device_b.read()
