"""A remote whose history is rewritten to remove a secret."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from tests.conftest import World, git
from tests.support.sync.remotes import create_bare_repo

from waggle.base.git.locate import find_repository
from waggle.core.log.journal.config import update_config
from waggle.core.log.space import LocalSpace
from waggle.core.log.store_creation import initialize_store

FILTER = "git rm -q --cached --ignore-unmatch secret"


@pytest.fixture
def hub(world: World) -> Path:
    """Return a remote whose project contains a secret."""
    world.create_repository("seed")
    seed = world.directory / "seed"
    for name in ("secret", "code"):
        (seed / name).write_text(f"{name}\n")
    git(seed, "add", ".")
    git(seed, "commit", "-q", "-m", "base")
    hub = create_bare_repo(world, "hub.git")
    git(seed, "push", "-q", str(hub), "HEAD:refs/heads/main")
    git(hub, "symbolic-ref", "HEAD", "refs/heads/main")
    return hub


def clone(world: World, hub: Path, name: str, *options: str) -> LocalSpace:
    git(world.directory, "clone", "-q", *options, str(hub), name)
    repository = find_repository(str(world.directory / name), {})
    initialize_store(repository, world.runtime)
    update_config(repository.store_dir, remotes=("origin",))
    return world.open_space(repository)


def filter_out_secret(world: World, hub: Path) -> None:
    """Remove the secret in the usual way: filter a mirror clone and force-push it."""
    mirror = world.directory / "mirror"
    git(world.directory, "clone", "-q", "--mirror", str(hub), str(mirror))
    os.environ["FILTER_BRANCH_SQUELCH_WARNING"] = "1"
    git(mirror, "filter-branch", "-f", "--index-filter", FILTER, "--", "--all")
    for ref in git(mirror, "for-each-ref", "--format=%(refname)", "refs/original").splitlines():
        git(mirror, "update-ref", "-d", ref)
    git(mirror, "push", "-q", "--mirror", "--force", str(hub))


def read_titles(space: LocalSpace) -> set[str]:
    rows = space.refresh_view().execute(
        "SELECT json_extract(coalesce(now, body), '$.title') FROM task"
    )
    return {title for (title,) in rows}


def list_reachable_objects(hub: Path) -> str:
    """Return the ids and paths of all objects that the remote's refs reach."""
    return git(hub, "rev-list", "--objects", "--all")
