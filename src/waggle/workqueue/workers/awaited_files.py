"""Notice that entries have arrived live, ahead of the files and commits that git brings.

Without them an agent would get half a prompt, and a finished change would seem to need redoing.
"""

from __future__ import annotations

from collections.abc import Iterator

from waggle.base.utils.clock import timestamp_to_millis
from waggle.base.utils.ids import get_writer_replica
from waggle.core.log.space import LocalSpace
from waggle.core.state.entry_files import find_entry_files
from waggle.core.state.prompts import is_prompt_missing
from waggle.core.state.tasks import find_task, read_task_fields
from waggle.core.votes.ballot import read_ballot
from waggle.workqueue.integration.model import LEASE_S, QueuedTask

FILES_WAIT_MS = LEASE_S * 1000
"""After this long, their device is taken to have died with them, as it is for its claims."""


def are_files_on_their_way(space: LocalSpace, task: QueuedTask, now_ms: int) -> bool:
    """Return whether work on `task` needs an attachment that its device has yet to push."""
    if is_prompt_missing(space, find_task(space.refresh_view(), task.id)):
        return True  # however long it takes, because the start of a prompt is another task
    if not space.read_snapshot().has_peers:
        return False
    for writer, at in _iter_entries_with_attachments(space, task):
        replica = get_writer_replica(writer)
        is_recent = now_ms < timestamp_to_millis(at) + FILES_WAIT_MS
        is_foreign = replica != space.replica and space.read_snapshot().trusts(replica)
        if is_foreign and is_recent and find_entry_files(space, writer, at) is None:
            return True
    return False


def is_prompt_overdue(space: LocalSpace, task: QueuedTask, now_ms: int) -> bool:
    """Return whether the prompt of `task` has been missing for too long to wait for it."""
    stored = find_task(space.refresh_view(), task.id)
    if not is_prompt_missing(space, stored):
        return False
    write = read_task_fields(space.view.db, task.id, "prompt")["prompt"].latest_head
    return now_ms >= timestamp_to_millis(write.at) + FILES_WAIT_MS


def _iter_entries_with_attachments(
    space: LocalSpace, task: QueuedTask
) -> Iterator[tuple[str, int]]:
    """Yield the writer and timestamp of each entry with an attachment that `task` needs."""
    view = space.read_snapshot()
    for owner in (task.id, *task.depends):
        ballot = read_ballot(view, owner, with_track_records=False, with_tests=False)
        for candidate in ballot.candidates:
            is_needed = owner == task.id or candidate.id in task.given_answers
            if is_needed and (candidate.commit or candidate.content.startswith("[")):
                yield candidate.author, candidate.at
