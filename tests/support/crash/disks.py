"""Loop images and small tmpfs file systems that tests can fill, freeze and power off."""

from __future__ import annotations

import filecmp
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

MIB = 1 << 20


def require_mount_support(*programs: str) -> None:
    """Skip the test if mounting is impossible or one of `programs` is missing."""
    if sys.platform != "linux":
        pytest.skip("mounting needs Linux")
    if os.geteuid() != 0:
        pytest.skip("mounting needs root; run as root to test power cuts and full disks")
    missing = [name for name in ("mount", "umount", *programs) if shutil.which(name) is None]
    if missing:
        pytest.skip(f"mounting needs {', '.join(missing)}")


@contextmanager
def mount_temporarily(mount_point: str, *options: str) -> Iterator[str]:
    """Mount at a new directory, or skip the test if the system forbids it."""
    os.makedirs(mount_point)
    completed = subprocess.run(["mount", *options, mount_point], capture_output=True, check=False)
    if completed.returncode:
        pytest.skip(f"cannot mount here: {completed.stderr.decode().strip()}")
    try:
        yield mount_point
    finally:
        subprocess.run(["umount", "--lazy", mount_point], check=True)


@contextmanager
def mount_tmpfs(mount_point: str, size: int) -> Iterator[str]:
    """Mount an in-memory file system of `size` bytes."""
    require_mount_support()
    with mount_temporarily(mount_point, "-t", "tmpfs", "-o", f"size={size}", "tmpfs"):
        yield mount_point


def make_image(path: str, size: int) -> str:
    """Create an ext4 image of `size` bytes and return its path."""
    require_mount_support("mkfs.ext4", "losetup")
    with open(path, "wb") as file:
        file.truncate(size)
    # Use the block size of real disks. With the 1 KiB of small ones, SQLite reserves only part of
    # each page that it maps, and gets SIGBUS if the disk has no room for the rest.
    argv = ["mkfs.ext4", "-q", "-F", "-b", "4096", path]
    completed = subprocess.run(argv, capture_output=True, check=False)
    assert completed.returncode == 0, completed.stderr.decode()
    return path


@contextmanager
def mount_image(path: str, mount_point: str) -> Iterator[str]:
    """Mount an image so that unsynced data stays in memory for much longer than a test runs.

    `commit=3600` disables ext4's periodic journal commit, and the kernel writes dirty pages back
    only after 30 s (vm.dirty_expire_centisecs). Write barriers stay enabled.
    """
    with mount_temporarily(mount_point, "-o", "loop,commit=3600,noatime", path):
        yield mount_point


def copy_idle_image(path: str, destination: str) -> str:
    """Copy an idle image, capturing only what has reached the device.

    The copy is repeated until it matches the source, so that it is a consistent snapshot.
    """
    for _ in range(20):
        subprocess.run(["cp", "--sparse=always", path, destination], check=True)
        if filecmp.cmp(path, destination, shallow=False):
            return destination
    raise AssertionError("the image keeps changing although its writer is stopped")


def fill_disk(directory: str) -> str:
    """Write a file until the disk is completely full, and return its path."""
    path = os.path.join(directory, "ballast")
    with open(path, "ab", buffering=0) as file:
        for size in (MIB, 4096, 1):
            _write_until_full(file.fileno(), b"\0" * size)
    return path


def _write_until_full(fd: int, block: bytes) -> None:
    while True:
        try:
            os.write(fd, block)
        except OSError:
            return
