"""Continue a store under a new replica, with the entries that its old log cannot deliver.

journal/identity.py explains when that is necessary. The caller must hold the commit lock.
"""

from __future__ import annotations

import os
from collections.abc import Callable

from waggle.base.git.repo import Repo
from waggle.core.log.journal import identity
from waggle.core.log.journal.identity import Identity
from waggle.core.log.journal.journal import Journal
from waggle.core.log.storage import segments
from waggle.core.log.storage.commit import JournalCommitter


def switch_after_copy(
    journal: Journal, objects: Repo, entropy: Callable[[int], bytes], now_ms: int
) -> Identity:
    """Create the identity of a store that is new, copied or rolled back.

    Entries that are only in this store's side of a fork are appended again.
    """
    diverged = {
        space: segments.collect_diverged_entries(objects, journal, space)
        for space in journal.list_spaces()
    }
    store_dir = os.path.dirname(journal.path)
    return identity.rotate_identity(store_dir, journal, entropy, now_ms, diverged)


def commit_and_switch(
    committer: JournalCommitter, entropy: Callable[[int], bytes], now_ms: int
) -> Identity:
    """Commit what is intact, and create a new identity.

    Entries with timestamps in the future are appended again with the current time.
    """
    journal = committer.journal
    objects = committer.objects
    future_entries = {}
    for space in journal.list_spaces():
        committer.commit_and_verify_all(space)
        future_entries[space] = segments.collect_future_entries(objects, journal, space, now_ms)
    store_dir = os.path.dirname(journal.path)
    return identity.rotate_identity(store_dir, journal, entropy, now_ms, future_entries)
