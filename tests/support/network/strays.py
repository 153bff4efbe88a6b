"""A process that detaches from its parent on a host, and must still end with the network."""

from __future__ import annotations

import subprocess
from typing import Any

from tests.support.network.hosts import Host
from tests.support.network.namespaces import processes_within

STRAY = ["sh", "-c", "setsid sh -c 'sleep 1000 & echo up' & exec sleep 1000"]
"""A program with orphaned children, which can be found only through the host's namespace."""


def begin_stray(host: Host) -> subprocess.Popen[Any]:
    process = host.start(STRAY, stdout=subprocess.PIPE, text=True)
    assert process.stdout
    first_line = process.stdout.readline()
    assert first_line == "up\n", first_line
    processes = processes_within({host.namespace})
    assert len(processes) >= 2, processes
    return process
