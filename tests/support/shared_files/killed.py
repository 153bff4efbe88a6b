"""Synchronize a clone's shared files and kill this process at a phase: killed.py ROOT PHASE NOW."""

import os
import signal
import sys

from waggle.base.git.locate import find_repository
from waggle.core.files.watcher import open_synchronizer
from waggle.core.log.space import LocalSpace, Runtime
from waggle.interfaces.registry import REGISTRY

top, phase, now = sys.argv[1], sys.argv[2], int(sys.argv[3])


def kill_at_phase(reached: str) -> None:
    if reached == f"file {phase}":
        os.kill(os.getpid(), signal.SIGKILL)


runtime = Runtime(now_ms=lambda: now, entropy=os.urandom, on_crash_point=kill_at_phase)
with (
    LocalSpace(find_repository(top, {}), "main", REGISTRY, runtime) as space,
    open_synchronizer(space, long_running=True) as sharer,
):
    for _ in range(4):
        sharer.reader.scan_for_changes(sharer.store.list_shared_paths())
        sharer.sync_files(now / 1000)
        now += 3000
