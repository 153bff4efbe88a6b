"""On macOS, durable writes flush the drive's cache."""

from __future__ import annotations

import errno
import fcntl
import os
import sys
from contextlib import closing
from pathlib import Path

import pytest

from waggle.base.errors import WaggleError
from waggle.base.utils import files
from waggle.core.files.known_versions import VersionStore
from waggle.core.log.space import LocalSpace

F_FULLFSYNC = 51


class MacDisk:
    """Records the inodes that get each kind of sync."""

    def __init__(self) -> None:
        self.calls: list[tuple[str, int]] = []
        self.full_sync_errno = 0

    def fsync(self, fd: int) -> None:
        self.calls.append(("plain", os.fstat(fd).st_ino))

    def fcntl(self, fd: int, command: int) -> None:
        assert command == F_FULLFSYNC
        if self.full_sync_errno:
            raise OSError(self.full_sync_errno, os.strerror(self.full_sync_errno))
        self.calls.append(("full", os.fstat(fd).st_ino))


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> MacDisk:
    fake = MacDisk()
    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.setattr(os, "fsync", fake.fsync)
    monkeypatch.setattr(fcntl, "fcntl", fake.fcntl)
    return fake


@pytest.mark.parametrize(("refusal", "kind"), [(0, "full"), (errno.ENOTSUP, "plain")])
def test_file_and_directory_are_synced_as_fully_as_possible(
    tmp_path: Path, disk: MacDisk, refusal: int, kind: str
) -> None:
    disk.full_sync_errno = refusal
    files.write_private_file(str(tmp_path / "key"), "text")
    assert disk.calls == [(kind, path.stat().st_ino) for path in (tmp_path / "key", tmp_path)]


def test_disk_error_is_not_hidden_by_the_fallback(tmp_path: Path, disk: MacDisk) -> None:
    disk.full_sync_errno = errno.EIO
    with pytest.raises(WaggleError, match="cannot write"):
        files.write_private_file(str(tmp_path / "key"), "text")


def test_many_files_share_one_final_flush(tmp_path: Path, disk: MacDisk) -> None:
    paths = [tmp_path / str(number) for number in range(9)]
    for path in paths:
        path.touch()
    files.fsync_paths(map(str, [*paths, tmp_path / "pruned"]))
    assert sorted(disk.calls[:-1]) == sorted(("plain", path.stat().st_ino) for path in paths)
    assert disk.calls[-1][0] == "full"


def test_persistent_databases_use_full_syncs(space: LocalSpace) -> None:
    with closing(VersionStore(space.store_dir)) as versions:
        for db in (space.journal.db, versions.db):
            assert db.execute("PRAGMA fullfsync").fetchone() == (1,)
            assert db.execute("PRAGMA synchronous").fetchone() == (2,)
