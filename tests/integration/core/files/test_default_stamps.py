"""A new share has stamps wherever they break nothing, and an existing share keeps its mode."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest
from tests.conftest import World
from tests.support.shared_files.sharing_device import SharingDevice, sync_devices

from waggle.core.files.textmerge.stamp import add_stamp, can_hold_stamp, remove_stamps


@pytest.fixture
def device(world: World) -> Iterator[SharingDevice]:
    device = SharingDevice(world, "one")
    device.set_stamp(is_default=True)
    device.set_stamp("notes", is_default=True)
    yield device
    device.close()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", True),
        ("---\nname: a\n---", True),
        ("[1] A footnote\n", True),
        ("[a link](a.md)\n", True),
        ("```\ncode\n```\n", True),
        ("```\ncode\n", False),
        ("---\nname: a\n", False),
        ('\ufeff{\n  "a": 1\n}\n', False),
        ('{"a": 1}\n{"a": 2}\n', False),
        ("#!/bin/sh\ntrue\n", False),
        ('<?xml version="1.0"?>\n<a/>\n', False),
    ],
)
def test_only_markdown_can_hold_a_stamp(text: str, *, expected: bool) -> None:
    assert can_hold_stamp(text) == expected


def test_only_markdown_is_stamped_unless_someone_asks(device: SharingDevice) -> None:
    texts = {"notes/a.md": "- a\n", "notes/b.txt": "b\n", "notes/c.md": '{"c": 1}\n'}
    for name, text in texts.items():
        device.write(text, name)
    device.advance()
    assert [name for name in texts if device.read(name) != texts[name]] == ["notes/a.md"]
    device.set_stamp("notes")
    device.advance()
    assert [device.read(name) for name in texts] == [*map(add_stamp, texts.values())]


def test_a_lone_agent_can_take_back_an_old_addition(device: SharingDevice) -> None:
    device.write("- a\n")
    device.advance()
    device.write(f"{device.read()}- b\n")
    device.advance(200)
    device.advance(200)
    device.write((device.read() or "").replace("- b\n", ""))
    device.advance()
    assert device.read() == add_stamp("- a\n")


def test_a_file_that_a_program_overwrites_does_not_grow(device: SharingDevice) -> None:
    for minute in range(4):
        device.write(f"alive at 9:0{minute}\n")
        device.advance(60)
        assert remove_stamps(device.read()) == f"alive at 9:0{minute}\n"


@pytest.mark.parametrize("has_vanished", [False, True])
def test_a_write_without_the_stamp_only_adds(device: SharingDevice, *, has_vanished: bool) -> None:
    device.write("- a\n- b\n")
    device.advance()
    if has_vanished:
        os.remove(device.get_path("MEMORY.md"))
        device.write("- c\n")
    else:
        device.write(f"{device.read()}- c\n")
        device.advance()
        device.write("- b\n- c\n")
    device.advance()
    assert sorted((remove_stamps(device.read()) or "").splitlines()) == ["- a", "- b", "- c"]


@pytest.mark.parametrize("has_chosen", [False, True])
def test_a_device_that_has_not_synced_does_not_stamp_an_existing_share(
    world: World, *, has_chosen: bool
) -> None:
    old, new = SharingDevice(world, "old"), SharingDevice(world, "new")
    if has_chosen:
        old.set_stamp(is_on=False)
    else:
        old.write("- a\n")
    old.advance()
    world.clock.advance_ms(1000)
    new.set_stamp(is_default=True)
    new.write("- a\n")
    new.advance()
    sync_devices([old, new])
    assert old.read() == new.read() == "- a\n"
    old.close()
    new.close()
