"""The private repository of a table is created whole, or the error says why not."""

import os

import pytest

from waggle.agents.tables.table_store import ensure_private_repository
from waggle.base.errors import WaggleError


def test_a_repository_that_another_process_created_meanwhile_is_kept(tmp_path, monkeypatch):
    git_dir = tmp_path / "table"
    rename = os.rename

    def rename_after_other_process(draft, target):
        git_dir.mkdir()
        (git_dir / "rows").touch()
        rename(draft, target)

    monkeypatch.setattr(os, "rename", rename_after_other_process)
    ensure_private_repository(str(git_dir))
    assert os.listdir(git_dir) == ["rows"]
    assert not list(tmp_path.glob(".new-*"))


def test_a_file_in_the_place_of_the_repository_is_reported(tmp_path):
    git_dir = tmp_path / "table"
    git_dir.touch()
    with pytest.raises(WaggleError, match=r"cannot write .*table: Not a directory"):
        ensure_private_repository(str(git_dir))
    assert not list(tmp_path.glob(".new-*"))
