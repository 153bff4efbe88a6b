"""Two insertions at the same place are both kept only if both come from candidates."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.conftest import World
from tests.support.git.bare_repo import BareRepo

from waggle.isolation.merge.tree_merge import MergeConflict

PERSON = "Release 1.1"
LANDED = f"Add a line\n\nWaggle-Result: {'a' * 64}"
SQUASHED = f"Squashed\n\n    Waggle-Result: {'a' * 64}"
QUEUED = "merged in memory"
CASES = {
    "a person": ([(PERSON, "1p234")], None),
    "a landed candidate": ([(LANDED, "1c234")], "1cx234"),
    "a squashed candidate": ([(SQUASHED, "1c234")], "1cx234"),
    "a person elsewhere": ([(LANDED, "1c234"), (PERSON, "1c234p")], "1cx234p"),
    "a common line elsewhere": ([(PERSON, "1234}"), (LANDED, "1c}234}")], "1c}x234}"),
    "a person elsewhere, then the queue": ([(PERSON, "1234p"), (QUEUED, "1c234p")], "1cx234p"),
    "a candidate elsewhere": ([(PERSON, "1p234"), (LANDED, "1p234c")], None),
    "a heading above a candidate": ([(LANDED, "1c234"), (PERSON, "1pc234")], None),
    "a landed candidate above a heading": ([(PERSON, "1p234"), (LANDED, "1cp234")], None),
    "a queued candidate above a heading": ([(PERSON, "1p234"), (QUEUED, "1cp234")], None),
}  # fmt: skip


def to_text(lines: str) -> str:
    return "".join(f"{line}\n" for line in lines)


def commit(repo: BareRepo, parent: str, message: str, lines: str, path: str = "a") -> str:
    tree = repo.commit({path: to_text(lines)}) + "^{tree}"
    return repo.git("commit-tree", tree, "-p", parent, "-m", message)


@pytest.mark.parametrize("name", CASES)
def test_the_author_of_the_other_insertion_decides(world: World, name: str) -> None:
    history, expected = CASES[name]
    repo = BareRepo(world)
    repo.git("config", "blame.ignoreRevsFile", "missing")  # the user's settings have no effect
    base = repo.commit({"a": to_text("1234")})
    tree = repo.merge_cache.create_memory_tree(base)
    for message, lines in history:
        new = commit(repo, tree.commit, message, lines)
        if message == QUEUED:
            tree.merge(tree.commit, new)
        else:
            tree = repo.merge_cache.create_memory_tree(new)
    result = tree.merge(base, commit(repo, base, "candidate", "1x234"))
    if expected is None:
        assert result == MergeConflict(("a",))
    else:
        assert [change.data for change in result] == [to_text(expected).encode()]


@pytest.mark.parametrize(("inserter", "renamer"), [(PERSON, LANDED), (LANDED, PERSON)])
def test_lines_keep_their_author_in_a_renamed_file(
    world: World, inserter: str, renamer: str
) -> None:
    repo = BareRepo(world)
    base = repo.commit({"a": to_text("1234")})
    tip = commit(repo, commit(repo, base, inserter, "1i234"), renamer, "1i234", "b")
    result = repo.merge_cache.create_memory_tree(tip).merge(base, commit(repo, base, "x", "1x234"))
    assert isinstance(result, MergeConflict) == (inserter == PERSON)


def test_lines_from_before_a_shallow_clone_count_as_a_persons(world: World) -> None:
    repo = BareRepo(world)
    base = repo.commit({"a": to_text("1234")})
    candidate = commit(repo, base, "candidate", "1x234")
    release = commit(repo, base, PERSON, "1p234")
    tip = commit(repo, release, LANDED, "1p234c")
    Path(repo.repository.common_dir, "shallow").write_text(f"{tip}\n")
    Path(repo.repository.common_dir, "objects", release[:2], release[2:]).unlink()
    assert repo.merge_cache.create_memory_tree(tip).merge(base, candidate) == MergeConflict(("a",))
