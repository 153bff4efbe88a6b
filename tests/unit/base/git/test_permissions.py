"""Objects get the permissions that git would give them under `core.sharedRepository`."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.conftest import git

from waggle.base.git.libgit2 import Objects


@pytest.fixture(params=[0o022, 0o077])
def _umask(request: pytest.FixtureRequest) -> Iterator[None]:
    previous = os.umask(request.param)
    yield
    os.umask(previous)


def read_modes(repo: Path, oid: str) -> tuple[int, int]:
    path = repo / "objects" / oid[:2] / oid[2:]
    return path.parent.stat().st_mode, path.stat().st_mode


@pytest.mark.usefixtures("_umask")
@pytest.mark.parametrize("value", ["group", "true", "all", "2", "0640", "0600", "umask", "0"])
def test_permissions_match_gits(tmp_path: Path, value: str) -> None:
    git(tmp_path, "init", "-q", "--bare", "repo.git")
    repo = tmp_path / "repo.git"
    (tmp_path / "included").write_text(f"[core]\nsharedRepository = {value}\n")
    git(repo, "config", f"includeIf.gitdir:{repo}.path", str(tmp_path / "included"))
    by_git = git(repo, "hash-object", "-w", "--stdin", data=b"by git")
    by_waggle = Objects(str(repo)).write_blob(b"by waggle")
    assert by_git[:2] != by_waggle[:2]
    assert read_modes(repo, by_waggle) == read_modes(repo, by_git)


def test_directories_of_earlier_versions_are_repaired(tmp_path: Path) -> None:
    git(tmp_path, "init", "-q", "--bare", "--shared=group", "repo.git")
    directory = tmp_path / "repo.git/objects/00"
    directory.mkdir(mode=0o700)
    Objects(str(tmp_path / "repo.git")).write_blob(b"by waggle")
    assert directory.stat().st_mode & 0o070 == 0o070
