"""Receives the logs that were pushed into this repository.

A clone of this repository syncs with it like with any other remote.
"""

from __future__ import annotations

from waggle.base.git.locate import LOG_REF_PREFIX
from waggle.base.git.private_refs import LEGACY_PREFIXES, migrate_legacy_refs
from waggle.base.git.remote import Mirror, Remote, select_refs_under
from waggle.core.log.space import LocalSpace
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.sync.receive import verify_and_accept_logs

LOCAL_REMOTE = Remote(name="this repository", location=".", cache_key="here", prefix=LOG_REF_PREFIX)


def receive_local_pushes(space: LocalSpace, hidden: frozenset[str]) -> dict[str, str]:
    """Verify the pushed logs, except those of `hidden` replicas, and return the local log refs."""
    refs = _read_log_refs(space)
    migrate_legacy_refs(space.objects.refs, refs)
    journal = space.journal
    ref_prefix = LOCAL_REMOTE.get_ref_dir(space.name)
    known_tips = {oid for tips in journal.get_all_tips(space.name).values() for oid, _, _ in tips}
    others = {
        name: oid
        for name, oid in select_refs_under(ref_prefix, refs).items()
        if oid not in known_tips
    }
    for replica in (journal.replica, *journal.list_former_replicas(), *hidden):
        others.pop(replica, None)
    new_refs = {ref_prefix + name: oid for name, oid in others.items()}
    if not new_refs:
        return refs
    verify_and_accept_logs(space, LOCAL_REMOTE, refs, {}, Mirror(refs=new_refs), hidden)
    return _read_log_refs(space)


def _read_log_refs(space: LocalSpace) -> dict[str, str]:
    return space.objects.refs.list_refs(format_log_ref(space.name, ""), *LEGACY_PREFIXES)
