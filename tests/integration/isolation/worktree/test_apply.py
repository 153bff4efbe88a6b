"""For every state of a user's file, a change is applied, merged or refused."""

from __future__ import annotations

import os
import shlex
from itertools import product
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import pytest

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.isolation.worktree.apply import apply_change
from waggle.isolation.worktree.undo import undo_apply
from waggle.isolation.worktree.undo_log import AppliedRecord, lock_undo_log

if TYPE_CHECKING:
    from tests.conftest import World

OLD = "".join(f"{line}\n" for line in range(9))
NEW, MINE, CLASH = OLD.replace("0", "new"), OLD.replace("8", "mine"), OLD.replace("0", "mine")
BOTH = NEW.replace("8", "mine")
RECORD = AppliedRecord(task="t", candidate="c", author="ann")


class File(NamedTuple):
    """The state of a file."""

    text: str
    is_executable: bool = False


State = File | None


def predict_state(base: State, new: State, ours: State) -> State | bool:
    """Return the outcome of a change from `base` to `new` on `ours`, or False if it is refused."""
    if ours in (base, new):
        return new
    if base is None or new is None or ours is None:
        return False
    texts = {new.text, ours.text} - {OLD}
    if texts == {NEW, CLASH}:
        return False
    text = BOTH if texts == {NEW, MINE} else (texts or {OLD}).pop()
    return File(
        text, new.is_executable if new.is_executable != base.is_executable else ours.is_executable
    )


BASE_STATES: tuple[State, ...] = (None, File(OLD), File(OLD, is_executable=True))
NEW_STATES = (*BASE_STATES, File(NEW), File(NEW, is_executable=True))
USER_STATES = (*NEW_STATES, File(MINE), File(MINE, is_executable=True), File(CLASH))
CASES = [case for case in product(BASE_STATES, NEW_STATES, USER_STATES) if case[0] != case[1]]


def write_state(path: Path, state: State) -> None:
    path.unlink(missing_ok=True)
    if state is not None:
        path.write_text(state.text)
        path.chmod(0o755 if state.is_executable else 0o644)


def read_state(path: Path) -> State:
    if not path.exists():
        return None
    return File(path.read_text(), bool(path.stat().st_mode & 0o100))


def commit_states(
    world: World, repository: Repository, repo_root: Path, states: list[State]
) -> str:
    for number, state in enumerate(states):
        write_state(repo_root / str(number), state)
    world.git(repository, "add", "--all")
    world.git(repository, "commit", "-q", "--allow-empty", "-m", "x")
    return world.git(repository, "rev-parse", "HEAD")


def test_mergeable_files_get_both_changes_and_the_changed_mode(world: World) -> None:
    repository = world.create_repository()
    repo_root = Path(str(repository.work_tree))
    mergeable = [case for case in CASES if predict_state(*case) is not False]
    base = commit_states(world, repository, repo_root, [case[0] for case in mergeable])
    new = commit_states(world, repository, repo_root, [case[1] for case in mergeable])
    world.git(repository, "checkout", "-q", base)
    for number, (_, _, ours) in enumerate(mergeable):
        write_state(repo_root / str(number), ours)
    applied = apply_change(repository, base, new, RECORD)
    assert {case: read_state(repo_root / str(n)) for n, case in enumerate(mergeable)} == {
        case: predict_state(*case) for case in mergeable
    }
    moved = {str(n) for n, case in enumerate(mergeable) if case[2] != predict_state(*case)}
    assert set(applied.paths) == moved
    assert apply_change(repository, base, new, RECORD).paths == []
    with lock_undo_log(repository) as directory:
        assert os.listdir(directory) == ["000001"], "nothing else is left on the disk"


def test_conflicting_files_are_refused_and_unchanged(world: World) -> None:
    repository = world.create_repository()
    repo_root = Path(str(repository.work_tree))
    for case in CASES:
        if predict_state(*case) is not False:
            continue
        base = commit_states(world, repository, repo_root, [case[0], None])
        new = commit_states(world, repository, repo_root, [case[1], File("other\n")])
        world.git(repository, "checkout", "-q", base)
        write_state(repo_root / "0", case[2])
        with pytest.raises(WaggleError) as caught:
            apply_change(repository, base, new, RECORD)
        assert caught.value.code == "would_lose"
        assert (read_state(repo_root / "0"), read_state(repo_root / "1")) == (case[2], None), case


def test_change_applies_on_an_unborn_branch(world: World) -> None:
    repository = world.create_repository()
    repo_root = Path(str(repository.work_tree))
    base = commit_states(world, repository, repo_root, [File(OLD)])
    new = commit_states(world, repository, repo_root, [File(NEW)])
    world.git(repository, "checkout", "-q", base)
    world.git(repository, "checkout", "-q", "--orphan", "young")
    assert apply_change(repository, base, new, RECORD).paths == ["0"]
    assert read_state(repo_root / "0") == File(NEW)


@pytest.mark.parametrize("autocrlf", ["false", "true"])
def test_undo_leaves_only_the_users_own_changes_staged(world: World, autocrlf: str) -> None:
    repository = world.create_repository()
    repo_root = Path(str(repository.work_tree))
    world.git(repository, "config", "core.autocrlf", autocrlf)
    cases = [case for case in CASES if predict_state(*case) is not False]
    if autocrlf == "true":  # the user's lines end differently, and could not be merged
        cases = [case for case in cases if case[2] == case[0]]
    base = commit_states(world, repository, repo_root, [case[0] for case in cases])
    new = commit_states(world, repository, repo_root, [case[1] for case in cases])
    world.git(repository, "checkout", "-q", base)
    for number, (_, _, ours) in enumerate(cases):
        write_state(repo_root / str(number), ours)
    (repo_root / "notes").write_text("mine")
    world.git(repository, "add", "--all")
    own_tree = world.git(repository, "write-tree")
    world.git(repository, "reset", "-q")
    applied = apply_change(repository, base, new, RECORD)
    world.git(repository, "add", "--all")
    undo_apply(repository, str(applied.record))
    assert world.git(repository, "write-tree") == own_tree
    assert world.git(repository, "diff", "--name-only") == ""


def test_undo_keeps_later_edits_as_they_were_staged_or_refuses(world: World) -> None:
    repository = world.create_repository()
    repo_root = Path(str(repository.work_tree))
    base = commit_states(world, repository, repo_root, [File(OLD), File(OLD), None, None])
    (repo_root / "link").symlink_to("0")
    new = commit_states(world, repository, repo_root, [File(NEW)] * 3)
    world.git(repository, "checkout", "-q", base)
    record = str(apply_change(repository, base, new, RECORD).record)
    (repo_root / "0").write_text(BOTH)
    (repo_root / "1").write_text(CLASH)
    world.git(repository, "add", "0", "1", "link")
    world.git(repository, "add", "--intent-to-add", "2")
    (repo_root / "0").write_text(BOTH.replace("4", "unstaged"))
    (repo_root / "1").write_text(NEW)
    before = world.git(repository, "ls-files", "--stage")
    with pytest.raises(WaggleError, match="same lines: 1") as refusal:
        undo_apply(repository, record)
    assert world.git(repository, "ls-files", "--stage") == before
    assert read_state(repo_root / "2") == File(NEW)

    world.git(repository, *shlex.split(refusal.value.next_step.split("`")[1])[1:])
    undo_apply(repository, record)
    assert world.git(repository, "status", "--porcelain") == "MM 0"
    assert world.git(repository, "show", ":0") == MINE.strip()
    assert read_state(repo_root / "0") == File(MINE.replace("4", "unstaged"))
