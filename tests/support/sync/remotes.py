"""Bare repositories as remotes, and one sync with them."""

from __future__ import annotations

import os
from pathlib import Path

from tests.conftest import World

from waggle.base.git.remote import Remote
from waggle.base.git.transport import Transport
from waggle.core.log.space import LocalSpace
from waggle.core.sync.git_sync import Exchanged, GitSync, Report


def create_bare_repo(world: World, name: str) -> Path:
    world.create_repository(name, "--bare")
    return world.directory / name


def make_remote(path: Path, prefix: str = "refs/waggle") -> Remote:
    return Remote(name=path.name, location=str(path), cache_key=path.stem, prefix=prefix)


def sync(space: LocalSpace, *remotes: Remote) -> Report:
    transport = Transport(space.repository.common_dir, os.environ, 60)
    return GitSync(space, transport).sync(list(remotes))


def get_only_remote(report: Report) -> Exchanged:
    (remote_report,) = report.remotes
    return remote_report


def read_accepted_seqs(space: LocalSpace) -> dict[str, int]:
    space.refresh_view()
    return {replica: head.seq for replica, head in space.view.get_accepted_heads().items()}
