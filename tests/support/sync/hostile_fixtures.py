"""Fixtures for the tests in which a user syncs with a remote that an attacker writes to."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.conftest import World, git
from tests.support.sync.hostile import Scene, User

from waggle.base.git.libgit2 import Objects


@pytest.fixture
def scene(
    world: World, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Scene:
    world.create_repository("hub.git", "--bare")
    hub: Path = world.directory / "hub.git"
    git(world.directory, "clone", "-q", str(hub), "user")
    user = User(world.directory / "user", monkeypatch, capfd)
    user.json("init", "--remote", "origin")
    return Scene(world, user, hub)


@pytest.fixture
def read_oids(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Return a list that records the id of every object that is read."""
    oids: list[str] = []
    original_raw = Objects.read_bytes

    def raw(objects: Objects, oid: str, bytes_max: int | None = None) -> bytes:
        oids.append(oid)
        return original_raw(objects, oid, bytes_max)

    monkeypatch.setattr(Objects, "read_bytes", raw)
    return oids
