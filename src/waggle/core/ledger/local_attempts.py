"""What this device's files show about its own attempts at an effect.

Whoever runs an attempt holds an exclusive lock in the effect's directory, from before the attempt
begins until its outcome is recorded. An attempt without an outcome whose lock is free has therefore
lost its process. Its marker file is empty until the effect may have happened.
"""

from __future__ import annotations

import os
from hashlib import blake2b

from waggle.base.utils import local_files
from waggle.core.log.space import LocalSpace
from waggle.core.state.effects import EffectOutcome, find_attempt_outcome

LOCK_FILE = "lock"
DONE_FILE = "done"
MARKER_SUFFIX = ".begun"


def get_effect_dir(store_dir: str, space: str, key: str) -> str:
    """Return the directory that holds this device's attempts at the effect `key`."""
    name = blake2b(key.encode(), digest_size=12).hexdigest()
    return local_files.EFFECT_RUNS.get_path(store_dir, space, name)


def is_lock_free(directory: str) -> bool:
    """Return whether no caller holds the lock of an effect's `directory`. False if that is unknown.

    This takes a shared lock for an instant, so readers never take one another for a caller.
    """
    import fcntl

    try:
        with open(os.path.join(directory, LOCK_FILE), "rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            fcntl.flock(file, fcntl.LOCK_UN)  # closing would leave it to a child forked meanwhile
    except FileNotFoundError:  # a caller would have created it
        return True
    except OSError:  # it is held, or cannot be examined
        return False
    return True


def read_killed_outcome(directory: str, run: str, ended_ms: int) -> EffectOutcome:
    """Return the outcome of the attempt `run`, whose processes have exited without a report."""
    try:
        was_launched = os.path.getsize(os.path.join(directory, run + MARKER_SUFFIX)) > 0
    except OSError:  # only an empty marker proves that nothing happened
        was_launched = True
    if not was_launched:
        return EffectOutcome(state="open", ended_ms=ended_ms)
    return EffectOutcome(state="in doubt", ended_ms=ended_ms, said="it was killed while running")


def observe_outcome(space: LocalSpace, key: str, run: str, runner: str) -> EffectOutcome | None:
    """Return how the attempt `run` of the device `runner` has ended, without recording anything.

    Return None if no end can be seen, as for any attempt of another device.
    """
    if runner != space.replica:
        return None
    directory = get_effect_dir(space.store_dir, space.name, key)
    if not is_lock_free(directory):
        return None
    if logged := find_attempt_outcome(space.refresh_view(), key, run, runner):
        return logged
    # A reader's view may be older than the lock's release. The files are not: an attempt that ends
    # in order removes its marker, or is cached as done if only the ledger has its outcome.
    has_marker = os.path.exists(os.path.join(directory, run + MARKER_SUFFIX))
    if not has_marker or os.path.exists(os.path.join(directory, DONE_FILE)):
        return None
    return read_killed_outcome(directory, run, ended_ms=0)
