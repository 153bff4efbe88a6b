"""Every repository layout that git supports is found."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from waggle.base.errors import WaggleError
from waggle.base.git.locate import Repository, find_repository
from waggle.core.log.store_creation import initialize_store

if TYPE_CHECKING:
    from tests.conftest import World


def make_commit(world: World, location: Repository | Path) -> None:
    world.git(location, "commit", "-q", "--allow-empty", "-m", "one")


def assert_store_works(world: World, repository: Repository) -> None:
    """Check that appending, committing and reading work in `repository`."""
    initialize_store(repository, world.runtime)
    space = world.open_space(repository)
    task = world.add_task(space)
    assert len(space.commit_journal()) == 1
    assert space.rebuild_view() == 1
    assert space.view.get_accepted_heads()[space.replica].id == task.id


def query_git_dirs(path: str | Path, environ: dict[str, str]) -> tuple[str, str]:
    """Ask git for the git directory and the common directory."""
    completed = subprocess.run(
        ["git", "rev-parse", "--absolute-git-dir", "--git-common-dir"],
        cwd=path, env={**os.environ, **environ}, check=True, capture_output=True, text=True,
    )  # fmt: skip
    git_dir, common = completed.stdout.splitlines()
    return os.path.realpath(git_dir), os.path.realpath(os.path.join(path, common))


def find_and_compare(path: str | Path, environ: dict[str, str] | None = None) -> Repository:
    """Find the repository and assert that git agrees."""
    located = find_repository(str(path), environ or {})
    expected = query_git_dirs(path, environ or {})
    assert (os.path.realpath(located.git_dir), os.path.realpath(located.common_dir)) == expected
    return located


def test_repository_is_found_from_subdirectory(world: World) -> None:
    repository = world.create_repository()
    below = Path(repository.work_tree or "") / "a" / "b"
    below.mkdir(parents=True)
    assert find_and_compare(below).work_tree == repository.work_tree


def test_a_repository_without_commits_works(world: World) -> None:
    assert_store_works(world, world.create_repository())


def test_a_linked_worktree_shares_the_store(world: World) -> None:
    repository = world.create_repository()
    make_commit(world, repository)
    tree = world.directory / "linked tree"
    world.git(repository, "worktree", "add", "-q", "-b", "linked", str(tree))
    located = find_and_compare(tree)
    assert located.store_dir == repository.store_dir
    assert located.work_tree == str(tree)
    assert_store_works(world, located)
    assert [s.replica for s in (world.open_space(located), world.open_space(repository))] == [
        world.open_space(repository).replica
    ] * 2


def test_bare_repository_works(world: World) -> None:
    located = find_and_compare(world.create_repository("bare", "--bare").git_dir)
    assert located.work_tree is None
    assert_store_works(world, located)


def test_submodule_works(world: World) -> None:
    inner, outer = world.create_repository("inner"), world.create_repository("outer")
    make_commit(world, inner)
    world.git(
        outer, "-c", "protocol.file.allow=always", "submodule", "--quiet", "add",
        inner.work_tree or "", "sub",
    )  # fmt: skip
    located = find_and_compare(Path(outer.work_tree or "") / "sub")
    assert located.common_dir == os.path.join(outer.git_dir, "modules", "sub")
    assert_store_works(world, located)


@pytest.mark.parametrize("name", ["with space", "ünï-çødé 蜂", 'quo\'te "and" %41?x=#y', "-dash"])
def test_unusual_directory_names_work(world: World, name: str) -> None:
    assert_store_works(world, find_and_compare(world.create_repository(name).work_tree or ""))


def test_git_dir_variable_is_resolved_like_git(world: World) -> None:
    repository, elsewhere = world.create_repository(), world.directory / "elsewhere"
    elsewhere.mkdir()
    located = find_and_compare(elsewhere, {"GIT_DIR": "../one/.git"})
    assert located.work_tree == str(elsewhere)
    located = find_and_compare(
        elsewhere, {"GIT_DIR": repository.git_dir, "GIT_WORK_TREE": "../one"}
    )
    assert located.work_tree == repository.work_tree
    assert_store_works(world, located)


def test_git_dir_of_a_bare_repository_has_no_work_tree(world: World) -> None:
    bare = world.create_repository("bare", "--bare")
    assert find_and_compare(world.directory, {"GIT_DIR": bare.git_dir}).work_tree is None


def test_invalid_git_dir_is_an_error_without_fallback(world: World) -> None:
    repository = world.create_repository()
    with pytest.raises(WaggleError) as caught:
        find_repository(repository.work_tree or "", {"GIT_DIR": "nowhere"})
    assert caught.value.code == "no_repository"
    assert "nowhere" in caught.value.message


def test_missing_repository_raises_no_repository(tmp_path: Path) -> None:
    (tmp_path / "x").mkdir()
    with pytest.raises(WaggleError) as caught:
        find_repository(str(tmp_path / "x"), {})
    assert caught.value.code == "no_repository"


def test_sha256_repository_is_rejected_before_store_is_created(world: World) -> None:
    repository = world.create_repository("sha256", "--object-format=sha256")
    with pytest.raises(WaggleError) as caught:
        initialize_store(repository, world.runtime)
    assert caught.value.code == "environment"
    assert "SHA-1" in caught.value.next_step
    assert not os.path.exists(repository.store_dir)


def test_unsafe_file_system_is_rejected(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    from waggle.core.log import store_creation

    monkeypatch.setattr(store_creation, "get_filesystem_type", lambda _path: "nfs4")
    with pytest.raises(WaggleError) as caught:
        initialize_store(world.create_repository(), world.runtime)
    assert caught.value.code == "environment"
    assert "nfs4" in caught.value.message
