"""The hosts that a setup may reach besides the allow-list.

The setup of the unchanged commit runs the user's own code, so it may reach any public host. The
hosts that it uses are noted, and the setup of a candidate may reach those and no others.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

import msgspec

from waggle.base.git.locate import Repository
from waggle.base.utils import local_files
from waggle.base.utils.files import prune_cache, read_cache_file, write_cache_file
from waggle.isolation.sandbox.network import hosts
from waggle.isolation.sandbox.network.hosts import AllowList
from waggle.testrunner.setup.project_mirrors import find_project_mirrors

NOTES_MAX = 64
"""How many versions of the setup keep their note. A lost note costs one more run of the setup."""


class SetupHosts:
    """The hosts of the setup of `own_commit`, whose environment has the key `key`."""

    def __init__(self, repository: Repository, own_commit: str, key: str) -> None:
        self._repository = repository
        self._own_commit = own_commit
        self._path = local_files.SETUP_HOSTS.get_path(repository.store_dir, key)

    def read_used(self) -> tuple[str, ...]:
        """Return the hosts that the setup has used in this clone, each with its port."""
        return hosts.filter_valid_entries(read_cache_file(self._path, tuple[str, ...]) or ())

    def add_used(self, entries: Iterable[str]) -> None:
        """Note that the setup has used the hosts `entries`."""
        known = self.read_used()
        used = tuple(dict.fromkeys((*known, *entries)))
        if used != known and os.path.isdir(self._repository.store_dir):
            write_cache_file(self._path, msgspec.json.encode(used))
            prune_cache(Path(self._path).parent.iterdir(), NOTES_MAX)

    def has_used_any(self, denied_hosts: Iterable[str]) -> bool:
        """Return whether the setup has used one of the `denied_hosts` of a candidate."""
        used = {hosts.parse_destination(entry).to_entry() for entry in self.read_used()}
        return not used.isdisjoint(denied_hosts)

    def build_allow_list(self, *, is_own_code: bool) -> AllowList:
        """Return what a setup may reach besides the hosts of every program."""
        return AllowList(
            listed=find_project_mirrors(self._repository, self._own_commit),
            downloads=hosts.parse_rules(self.read_used()),
            allows_public=is_own_code,
        )
