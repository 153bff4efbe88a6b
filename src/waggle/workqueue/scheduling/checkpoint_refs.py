"""The record of which remotes may have this device's checkpoint ref.

It is written before each push, so a ref is found again after a crash or a change of remotes. A
device whose record is empty has nothing to delete, and need not ask any remote.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from msgspec import Struct

from waggle.agents.records.runs import filter_worker_tasks, iter_all_latest_checkpoints
from waggle.base.git.remote import Remote, list_project_remotes
from waggle.base.utils import local_files
from waggle.base.utils.ids import get_writer_replica
from waggle.base.utils.sqlite import hold_lock
from waggle.core.log.space import LocalSpace

REF_NAMESPACE = "waggle-work"
LOCK_WAIT_MS = 60_000
"""How long to wait for another process of this clone that is pushing checkpoints."""


class CheckpointRef(Struct, frozen=True):
    """A checkpoint ref that a remote may have."""

    remote: Remote
    name: str
    checkpoints: dict[str, str] = {}
    """The commit of each checkpoint in the last push. It is empty if no push is on record."""
    is_confirmed: bool = False
    """Whether the remote accepted that push."""


def get_checkpoint_ref(space: LocalSpace, replica: str) -> str:
    """Return the name of a device's checkpoint ref on remotes."""
    return get_checkpoint_ref_dir(space.config.prefix, space.name) + replica


def get_checkpoint_ref_dir(log_prefix: str, space_name: str) -> str:
    """Return what the names of a space's checkpoint refs start with."""
    prefix = "refs/heads" if log_prefix.startswith("refs/heads/") else "refs"
    return f"{prefix}/{REF_NAMESPACE}/{space_name}/"


def get_record_path(space: LocalSpace) -> str:
    return local_files.CHECKPOINT_REFS.get_path(space.store_dir, space.name)


@contextmanager
def lock_record(space: LocalSpace) -> Iterator[list[CheckpointRef]]:
    """Yield the recorded refs while no other process can change them, or raise `busy`."""
    with hold_lock(space.store_dir, f"checkpoints-{space.name}", LOCK_WAIT_MS):
        record = local_files.CHECKPOINT_REFS.load(space.store_dir, list[CheckpointRef], space.name)
        if record is None:
            record = _list_possible_refs(space)
            save_record(space, record)
        yield record


def save_record(space: LocalSpace, record: Sequence[CheckpointRef]) -> None:
    """Durably replace the record, which the caller has locked."""
    local_files.CHECKPOINT_REFS.save(space.store_dir, record, space.name)


def _list_possible_refs(space: LocalSpace) -> list[CheckpointRef]:
    """Return the refs that this store may have pushed without a record.

    Earlier versions kept none, and pushed to the project's remote wherever the log went.
    """
    db = space.refresh_view()
    own_replicas = {space.replica, *space.journal.list_former_replicas()}
    replicas: set[str] = set()
    for task, checkpoint in iter_all_latest_checkpoints(db):
        replica = get_writer_replica(checkpoint.writer)
        if replica in own_replicas - replicas and filter_worker_tasks(db, [task]):
            replicas.add(replica)
    if not replicas:
        return []
    project_remotes = list_project_remotes(space.objects.git, space.config.prefix)
    return [
        CheckpointRef(remote, get_checkpoint_ref(space, replica))
        for remote in dict.fromkeys((*space.list_log_remotes(), *project_remotes))
        for replica in sorted(replicas)
        if remote.can_push
    ]
