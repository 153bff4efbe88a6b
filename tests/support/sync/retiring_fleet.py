"""Devices that share a remote, are retired and have their logs archived."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from tests.conftest import World

from waggle.base.git.remote import Remote
from waggle.base.git.transport import Transport
from waggle.core.log.space import LocalSpace
from waggle.core.sync.archiving import RemoteArchived, archive_logs, find_logs_to_archive
from waggle.core.sync.git_sync import Exchanged, GitSync


class Fleet:
    """A remote, a lead and two finished workers, all in sync."""

    def __init__(self, world: World, hub: Path) -> None:
        self.world, self.hub = world, hub
        self.remote = Remote(name="hub", location=str(hub), cache_key="hub", prefix="refs/waggle")
        self.lead = world.open_space("lead")
        self.workers = [world.open_space("first"), world.open_space("second")]
        for worker in self.workers:
            world.add_task(worker)
            self.sync(worker)
        self.sync(self.lead)

    def sync(self, space: LocalSpace) -> Exchanged:
        (report,) = GitSync(space, make_transport(space)).sync([self.remote]).remotes
        assert report.trouble is None, report.trouble
        return report

    def archive(self, space: LocalSpace, workers: Sequence[LocalSpace] = ()) -> RemoteArchived:
        retired = {worker.replica for worker in workers or self.workers}
        logs = find_logs_to_archive(space, self.remote, retired)
        return archive_logs(space, make_transport(space), self.remote, logs)

    def list_log_refs(self, directory: Path | None = None) -> list[str]:
        args = ("for-each-ref", "--format=%(refname:lstrip=3)", "refs/waggle/main/")
        return self.world.git(directory or self.hub, *args).split()

    def assert_new_device_gets(self, *counts: int) -> LocalSpace:
        prune(self.world, self.hub)
        fresh = self.world.open_space("fresh")
        self.sync(fresh)
        self.assert_has(fresh, *counts)
        return fresh

    def assert_has(self, space: LocalSpace, *counts: int) -> None:
        space.refresh_view()
        accepted = space.count_accepted_and_unaccepted()[0]
        assert tuple(accepted.get(worker.replica, 0) for worker in self.workers) == counts, accepted


def make_transport(space: LocalSpace) -> Transport:
    return Transport(space.repository.common_dir, os.environ, 600)


def prune(world: World, directory: Path) -> None:
    world.git(directory, "gc", "-q", "--prune=now")
