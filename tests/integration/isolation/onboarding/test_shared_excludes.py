"""`share` hides exactly the shared files from git."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from tests.support.race.workspace import InProcessWorkspace

from waggle.core.files import synchronizer


@pytest.fixture
def project(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> InProcessWorkspace:
    monkeypatch.setattr(synchronizer, "SAVE_DELAY_S", 0)
    created = InProcessWorkspace(tmp_path, monkeypatch, capfd)
    created.json("init")
    return created


def list_untracked(project: InProcessWorkspace) -> set[str]:
    return set(project.git("ls-files", "-z", "--others", "--exclude-standard").split("\0")[:-1])


def test_git_ignores_the_shared_files_until_they_are_no_longer_shared(
    project: InProcessWorkspace,
) -> None:
    exclude = project.repo_root / ".git/info/exclude"
    exclude.write_text("/mine.md\n")
    shared = ["a[1] *.md", "my notes/a.md", "my notes/deep/er/b.txt"]
    others = ["a1 x.md", "my notes/run.py", "my notes/.a.md", "my notes/.app/a.md", "x/a[1] *.md"]
    project.write(dict.fromkeys([*shared, *others, "mine.md"], "- a\n"))
    paths = ("a[1] *.md", "my notes", "later", "mine.md")
    project.json("share", *paths)
    once = exclude.read_text()
    project.json("share", "my notes")
    assert exclude.read_text() == once
    project.write({"later/a.md": "- a\n"})
    assert list_untracked(project) == {*others}

    project.json("share", "--stop", "later")
    assert list_untracked(project) == {*others, "later/a.md"}
    project.json("share", "--stop", "a[1] *.md", "my notes", "mine.md")
    assert exclude.read_text() == "/mine.md\n"


def test_a_read_only_exclude_file_is_left_alone_with_a_warning(
    project: InProcessWorkspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    exclude = project.repo_root / ".git/info/exclude"
    exclude.write_text("/mine.md\n")
    access = os.access  # permissions do not bind root
    monkeypatch.setattr(
        os, "access", lambda path, mode: not str(path).endswith("/exclude") and access(path, mode)
    )
    ran = project.waggle("share", "MEMORY.md")
    assert (ran.status, exclude.read_text()) == (0, "/mine.md\n")
    assert f"could not update {exclude}" in ran.err
