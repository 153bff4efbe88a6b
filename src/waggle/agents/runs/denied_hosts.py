"""The hosts that the network allow-list denied to a run, kept across its restarts."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Sequence

import msgspec

from waggle.agents.records.runs import Run
from waggle.base.utils.files import read_cache_file, write_private_file
from waggle.isolation.sandbox.network.denials import describe_denied_hosts
from waggle.isolation.sandbox.network.gateway import DENIED_HOSTS_MAX, NetworkGateway


class DeniedHosts:
    """One run's denied hosts, in a file in `log_dir`. `warn` gets a message for each new one."""

    def __init__(self, log_dir: str, run: Run, warn: Callable[[str], None]) -> None:
        self._path = os.path.join(log_dir, f"{run.label}.denied.json")
        self._agent = run.name
        self._warn = warn
        self.hosts: tuple[str, ...] = read_cache_file(self._path, tuple[str, ...]) or ()

    def create_gateway(self, on_denied: Callable[[Sequence[str]], None]) -> NetworkGateway:
        """Return a gateway that reports to this record and `on_denied` through the running loop."""
        loop = asyncio.get_running_loop()
        return NetworkGateway(lambda host: loop.call_soon_threadsafe(self._add, host, on_denied))

    def append_to_note(self, note: str) -> str:
        """Return the `note` of a run that has no candidate to show the denied hosts on."""
        if not self.hosts:
            return note
        # A summary shows only the last line, which must keep the reason why the run ended.
        return "; ".join(filter(None, (note.removesuffix("."), describe_denied_hosts(self.hosts))))

    def _add(self, host: str, on_denied: Callable[[Sequence[str]], None]) -> None:
        if host not in self.hosts and len(self.hosts) < DENIED_HOSTS_MAX:
            self.hosts = (*self.hosts, host)
            write_private_file(self._path, msgspec.json.encode(self.hosts).decode())
            self._warn(f"{self._agent}: {describe_denied_hosts([host])}")
            on_denied([host])
