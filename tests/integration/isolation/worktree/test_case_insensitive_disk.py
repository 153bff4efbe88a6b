"""Applying and capturing lose nothing on a disk that ignores case and normalization."""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.conftest import World, git
from tests.support.mac.disk import mount_case_insensitive_disk

from waggle.base.errors import WaggleError
from waggle.base.git.libgit2 import Objects
from waggle.base.git.locate import find_repository
from waggle.isolation.worktree.apply import ApplyResult, apply_change
from waggle.isolation.worktree.capture import capture_tree, snapshot_work_tree
from waggle.isolation.worktree.run_dirs import create_worktree
from waggle.isolation.worktree.undo import undo_apply
from waggle.isolation.worktree.undo_log import AppliedRecord

Files = dict[str, str]
NFC, NFD = "caf\u00e9", "cafe\u0301"
TEXT = "".join(f"{line}\n" for line in range(9))


class Project:
    """A repository whose commits are written without touching its disk."""

    def __init__(self, root: Path, files: Files) -> None:
        self.root = root
        git(root.parent, "init", "-q", "--template=", root.name)
        self.repository = find_repository(str(root), {})
        self.base = self.commit(files)
        git(root, "reset", "-q", "--hard", self.base)

    def commit(self, files: Files) -> str:
        contents = {path: text.encode() for path, text in files.items()}
        tree = Objects(self.repository.common_dir).write_tree(contents)
        return git(self.root, "commit-tree", "-m", "new", tree)

    def apply(self, files: Files) -> ApplyResult:
        record = AppliedRecord(task="t", candidate="c", author="ann")
        return apply_change(self.repository, self.base, self.commit(files), record)

    def read_tree(self, tree: str) -> Files:
        paths = git(self.root, "ls-tree", "-rz", "--name-only", tree).split("\0")[:-1]
        return {path: git(self.root, "cat-file", "blob", f"{tree}:{path}") for path in paths}


def read_files(root: Path) -> Files:
    files: dict[str, Path] = {}
    for parent, subdirs, names in os.walk(root):
        subdirs[:] = set(subdirs) - {".git"}
        files |= {os.path.relpath(f"{parent}/{name}", root): Path(parent, name) for name in names}
    return {path: file.read_text() for path, file in files.items()}


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    with mount_case_insensitive_disk(tmp_path) as mount_point:
        yield mount_point


RENAMES = {
    "file": ({"a.md": "1"}, {"A.md": "1"}),
    "edited file": ({"A.md": "1"}, {"a.md": "2"}),
    "normalization": ({NFC: "1"}, {NFD: "1"}),
    "nested": ({"Lib/Sub/a": "1", "Lib/b": "2"}, {"lib/sub/A": "1", "lib/b": "3", "lib/c": "4"}),
    "directory with other files": ({"Lib/a": "1"}, {"lib/b": "2"}),
    "file to directory": ({"Lib": "1"}, {"lib/a": "2"}),
    "directory to file": ({"Lib/a": "1"}, {"lib": "2"}),
}


@pytest.mark.parametrize(("before", "after"), RENAMES.values(), ids=RENAMES)
def test_a_rename_is_captured_applied_and_undone(disk: Path, before: Files, after: Files) -> None:
    project = Project(disk / "project", before)
    run = create_worktree(project.repository, str(disk / "run"), project.base)
    for name in set(os.listdir(run.tree)) - {".git"}:
        os.rename(f"{run.tree}/{name}", disk / name)
    for path, text in after.items():
        Path(run.tree, path).parent.mkdir(parents=True, exist_ok=True)
        Path(run.tree, path).write_text(text)
    for _ in range(2):
        assert project.read_tree(capture_tree(project.repository, run)) == after
    record = project.apply(after).record
    assert read_files(project.root) == after
    assert record is not None
    assert undo_apply(project.repository, record)
    assert read_files(project.root) == before


def test_a_rename_keeps_the_users_edits_and_untracked_files(disk: Path) -> None:
    project = Project(disk / "project", {"Lib/a": TEXT})
    mine = {"Lib/a": TEXT.replace("8", "mine"), "Lib/untracked": "mine"}
    for path, text in mine.items():
        (project.root / path).write_text(text)
    record = project.apply({"lib/A": TEXT.replace("0", "new")}).record
    both = mine["Lib/a"].replace("0", "new")
    assert read_files(project.root) == {"lib/A": both, "lib/untracked": "mine"}
    undo_apply(project.repository, str(record))
    assert read_files(project.root) == mine


def test_applying_a_rename_twice_changes_nothing(disk: Path) -> None:
    project = Project(disk / "project", {"a": "1"})
    assert project.apply({"A": "2"}).paths == ["A"]
    assert project.apply({"A": "2"}).paths == []
    assert read_files(project.root) == {"A": "2"}


COLLISIONS = {
    "two new files": ({"x": "0"}, {"x": "0", "a": "1", "A": "2"}),
    "normalization": ({"x": "0"}, {"x": "0", NFC: "1", NFD: "2"}),
    "new twin": ({"a": "1"}, {"a": "1", "A": "1"}),
    "file and directory": ({"x": "0"}, {"x": "0", "a": "1", "A/b": "2"}),
    "deleted twin": ({"a": "1", "A": "1"}, {"a": "1"}),
    "edited twin": ({"a": "1", "A": "1"}, {"a": "1", "A": "2"}),
}


@pytest.mark.parametrize(("before", "after"), COLLISIONS.values(), ids=COLLISIONS)
def test_colliding_paths_are_refused(disk: Path, before: Files, after: Files) -> None:
    project = Project(disk / "project", before)
    files = read_files(project.root)
    with pytest.raises(WaggleError, match="cannot keep these paths apart"):
        project.apply(after)
    assert read_files(project.root) == files


def test_a_candidate_cannot_write_into_dot_git_in_capitals(disk: Path) -> None:
    project = Project(disk / "project", {"a": "1"})
    with pytest.raises(WaggleError):
        project.apply({"a": "1", ".GIT/planted": "2"})
    assert not (project.root / ".git/planted").exists()


def test_paths_that_collide_in_the_base_are_not_mistaken_for_work(disk: Path) -> None:
    files = {"A": "upper", "a": "lower", "Lib/x": "1", "lib/y": "2"}
    project = Project(disk / "project", files)
    run = create_worktree(project.repository, str(disk / "run"), project.base)
    assert project.read_tree(capture_tree(project.repository, run)) == files
    Path(run.tree, "a").write_text("edited")
    os.remove(f"{run.tree}/Lib/x")
    for _ in range(2):
        captured = project.read_tree(capture_tree(project.repository, run))
        assert captured == {"A": "upper", "a": "edited", "lib/y": "2"}
    assert project.apply({**files, "lib/y": "3"}).paths == ["lib/y"]


def test_a_name_that_git_precomposes_is_not_a_rename(disk: Path) -> None:
    project = Project(disk / "project", {NFC: "1"})
    git(project.root, "config", "core.precomposeUnicode", "true")
    run = create_worktree(project.repository, str(disk / "run"), project.base)
    os.rename(f"{run.tree}/{NFC}", f"{run.tree}/{NFD}")
    # Only git on macOS precomposes, so here it also adds the decomposed name.
    assert NFC in project.read_tree(capture_tree(project.repository, run))


def test_an_outdated_spelling_in_the_users_checkout_is_not_a_rename(disk: Path) -> None:
    project = Project(disk / "project", {"lib/a": "1"})
    os.rename(project.root / "lib", project.root / "Lib")
    assert project.read_tree(snapshot_work_tree(project.repository, project.base)) == {"lib/a": "1"}


@pytest.mark.parametrize("is_run_insensitive", [False, True])
def test_a_rename_is_captured_on_another_kind_of_disk(
    disk: Path, world: World, *, is_run_insensitive: bool
) -> None:
    places = (world.directory, disk) if is_run_insensitive else (disk, world.directory)
    project = Project(places[0] / "project", {"a": "1"})
    run = create_worktree(project.repository, str(places[1] / "run"), project.base)
    shutil.move(f"{run.tree}/a", f"{run.tree}/A")
    assert project.read_tree(capture_tree(project.repository, run)) == {"A": "1"}


def test_a_rename_is_rolled_back_if_a_later_one_fails(
    disk: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = {"a": "1", "b": "2"}
    project, rename = Project(disk / "project", files), os.rename

    def fail_for_second_file(source: str, target: str) -> None:
        if target.endswith("/B"):
            raise PermissionError(errno.EPERM, "Operation not permitted", target)
        rename(source, target)

    monkeypatch.setattr(os, "rename", fail_for_second_file)
    with pytest.raises(WaggleError, match="cannot write"):
        project.apply({"A": "3", "B": "4"})
    assert read_files(project.root) == files
