"""What a snapshot was built from, and the one test of whether it is still current.

`status` applies that test on every call, so this module loads nothing that a rebuild needs.
"""

from __future__ import annotations

import os
from contextlib import suppress
from hashlib import blake2b
from itertools import chain, islice

import msgspec
from msgspec import Struct

from waggle.base.errors import WaggleError
from waggle.base.utils import local_files
from waggle.base.utils.files import read_file
from waggle.core.log.format.chain import Head
from waggle.core.log.space import LocalSpace
from waggle.core.state.claims import group_active_claims_by_task
from waggle.workqueue.integration.target_files import get_target_dir, list_further_targets

_STATUS_VERSION = 2
"""It changes with the rules for merging, so that no status of an earlier version is shown."""
RETRY_MS = 600_000
"""A rebuild is repeated after this long, for what cannot be watched, such as a failed transfer."""
UNRELATED_ENTRIES_MAX = 256
"""Once the logs have gained more entries than this, a rebuild is cheaper than reading them."""
UNRELATED_KINDS = frozenset(
    {"agent.join", "agent.leave", "fact.assert", "fact.retract", "notice.sent"}
    | {"run.usage", "task.renew", "tree.claim"}
)
"""The entries that change no task's state. A renewal can, but the active claims show that."""
SETTINGS_FILES = (local_files.WORK_SETTINGS, local_files.OFFERS, local_files.REMOVED_COMMITS)
"""The files of the store that a snapshot depends on. Their parsers are slow to load."""


class SnapshotBasis(Struct, frozen=True, kw_only=True):
    """The inputs of a snapshot, apart from its target."""

    space: str
    heads: dict[str, Head]
    """The last accepted entry of each log."""
    inputs_hash: str
    """A hash of the trusted devices, the active claims and the settings."""
    objects_token: int | None
    """None unless newly fetched objects could change the result."""
    at_ms: int
    expires_ms: int
    """When a delay or a round ends without a new entry."""


def read_basis(space: LocalSpace) -> SnapshotBasis:
    """Return the present inputs. Call this before a rebuild, which may miss later changes."""
    now_ms = space.runtime.now_ms()
    with space.hold_snapshot():
        inputs_hash = _hash_inputs(space)
        heads = space.view.get_accepted_heads()
    return SnapshotBasis(
        space=space.name,
        heads=heads,
        inputs_hash=inputs_hash,
        objects_token=_read_objects_token(space),
        at_ms=now_ms,
        expires_ms=now_ms + RETRY_MS,
    )


def is_basis_current(space: LocalSpace, basis: SnapshotBasis) -> bool:
    """Return whether a rebuild on the same target would give the states that `basis` gave."""
    with space.hold_snapshot():
        return (
            basis.space == space.name
            and basis.at_ms <= space.runtime.now_ms() < basis.expires_ms
            and basis.inputs_hash == _hash_inputs(space)
            and (basis.objects_token is None or basis.objects_token == _read_objects_token(space))
            and _has_only_unrelated_entries_since(space, basis.heads)
        )


def _hash_inputs(space: LocalSpace) -> str:
    view = space.read_snapshot()
    claims = group_active_claims_by_task(view.db, space.runtime.now_ms()).values()
    inputs = (
        _STATUS_VERSION,
        space.view.version,
        view.replica,
        view.trust_digest,
        # A renewal only moves the end of a claim, and a claim that expires leaves this list.
        [(claim.id, claim.placeholder) for claim in chain.from_iterable(claims)],
        [_read_settings_file(path) for path in _list_settings_paths(space.store_dir)],
    )
    return blake2b(msgspec.json.encode(inputs), digest_size=32).hexdigest()


def _list_settings_paths(store_dir: str) -> list[str]:
    paths = [file.get_path(store_dir) for file in SETTINGS_FILES]
    target_dirs = (get_target_dir(store_dir, name) for name in list_further_targets(store_dir))
    further = map(local_files.WORK_SETTINGS.get_path, target_dirs)
    return [*paths, *filter(os.path.exists, further)]


def _read_settings_file(path: str) -> bytes:
    try:
        return read_file(path)
    except OSError:
        return b""  # the rebuild reports a file that exists but cannot be read


def _has_only_unrelated_entries_since(space: LocalSpace, earlier: dict[str, Head]) -> bool:
    """Return whether the accepted logs continue the `earlier` ones with unrelated entries only."""
    heads = space.view.get_accepted_heads()
    if heads == earlier:
        return True
    if heads.keys() != earlier.keys():
        return False
    gained = {
        replica: head.seq - earlier[replica].seq
        for replica, head in heads.items()
        if head != earlier[replica]
    }
    if min(gained.values()) <= 0 or sum(gained.values()) > UNRELATED_ENTRIES_MAX:
        return False
    return all(_is_unrelated(space, item, earlier[item], heads[item]) for item in gained)


def _is_unrelated(space: LocalSpace, replica: str, start: Head, end: Head) -> bool:
    """Return whether only unrelated entries lead from `start` to `end` in the log of `replica`."""
    batches = space.get_accepted_entries().iter_batches_after(replica, start)
    try:
        links = list(islice(chain.from_iterable(batches), end.seq - start.seq))
    except WaggleError:  # the log no longer continues from there
        return False
    if not links or links[-1].id != end.id:
        return False
    return all(link.envelope.kind in UNRELATED_KINDS for link in links)


def _read_objects_token(space: LocalSpace) -> int:
    """Return a number that changes when the repository gains a pack or a loose object."""
    path = os.path.join(space.repository.common_dir, "objects")
    with suppress(OSError), os.scandir(path) as entries:  # git may be deleting a directory
        return hash(frozenset(entry.stat().st_mtime_ns for entry in entries))
    return space.runtime.now_ms()
