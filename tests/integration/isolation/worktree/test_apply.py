"""For every state of a user's file, a change is applied, merged or refused."""

from __future__ import annotations

import os
from itertools import product
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import pytest

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository
from waggle.isolation.worktree.apply import apply_change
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
