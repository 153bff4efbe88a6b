"""Follow a history filter that has rewritten logs; storage/rewritten.py has the rules.

The caller must hold the commit lock.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from waggle.base.git.removed_commits import load_removed_commits, record_removed_commits
from waggle.core.log.journal.identity import load_current_identity
from waggle.core.log.storage import rewritten
from waggle.core.log.storage.commit import format_log_ref
from waggle.core.log.storage.segments import SegmentReader
from waggle.core.log.storage.tips import get_claimed_last_seq
from waggle.core.votes.candidates import Candidate

if TYPE_CHECKING:
    from waggle.core.log.journal.journal import Tip
    from waggle.core.log.space import LocalSpace


def find_locally_filtered_log(space: LocalSpace, replica: str) -> str | None:
    """Return the unsigned segment that a filter has left at a log's local ref, or None."""
    oid = space.objects.refs.get(format_log_ref(space.name, replica))
    tips = space.journal.get_tips(space.name, replica)
    if oid is None or len(tips) != 1 or oid == tips[0][0]:
        return None
    logs = SegmentReader(space.objects)
    if get_claimed_last_seq(logs, oid) and not logs.is_signed(oid):
        return oid
    return None


def find_intact_chain(space: LocalSpace, replica: str, tip: Tip, copy: str) -> str | None:
    """Return the newest segment of a chain with the entries up to `tip`, or None if none is left.

    If only the remote's `copy` has them, the log's local ref keeps that from now on.
    """
    if space.objects.is_object_readable(tip[0]):
        return tip[0]
    logs = SegmentReader(space.objects)
    log = (space.name, replica)
    segments = rewritten.read_local_copy(logs, log, tip)
    if segments:
        return segments[-1].oid
    segments = rewritten.read_matching_copy(logs, log, tip, copy)
    # The chain hash does not cover attached files, so anyone who can push could have changed them.
    if not segments or any(rewritten.has_attached_files(logs, item.oid) for item in segments):
        return None
    space.objects.refs.set_ref(format_log_ref(*log), segments[-1].oid)
    return segments[-1].oid


def sign_own_log_again(space: LocalSpace, tip: Tip, intact: str, copy: str) -> str | None:
    """Sign the chain `intact` with only the commits that the filtered `copy` still attaches.

    Return the log's new tip, or None if the filter has changed more than that. The filter never saw
    the commits of later entries, which may descend from the old history, so they are detached too.
    """
    journal = space.journal
    logs = SegmentReader(space.objects)
    log = (space.name, journal.replica)
    if intact == tip[0] and copy in load_removed_commits(space.store_dir):
        return intact  # it was signed again before, and later commits have the new history
    owner = load_current_identity(space.store_dir, journal)
    segments = rewritten.read_matching_copy(logs, log, tip, intact)
    if owner is None or not segments or not rewritten.has_same_trees(logs, intact, copy):
        return None
    kept = rewritten.list_attached_commits(logs, copy)
    signed = rewritten.sign_segments(logs, owner, segments, kept)
    uncommitted = journal.get_attached_commits(
        space.name, tip[1] + 1, journal.get_head(space.name)[0]
    )
    detached = rewritten.list_detached_commits(logs, tip[0], signed)
    if intact != tip[0]:  # only the entries still say what the pruned segments attached
        detached = _list_candidate_commits(segments) - kept
    record_removed_commits(space.store_dir, detached | set(uncommitted))
    # After a crash, the ref must not hold a signed chain other than the journal's.
    interim_tip = copy if intact == tip[0] else intact
    space.objects.refs.set_ref(format_log_ref(*log), interim_tip)
    journal.replace_segments(space.name, signed)
    space.objects.refs.set_ref(format_log_ref(*log), signed)
    record_removed_commits(space.store_dir, {copy})
    space.objects.unpin_commits(uncommitted)
    return signed


def _list_candidate_commits(segments: list[rewritten.MatchedSegment]) -> set[str]:
    links = [link for segment in segments for link in segment.links]
    bodies = [json.loads(link.line) for link in links if link.envelope.kind == Candidate.KIND]
    return {body["commit"] for body in bodies if body.get("commit")}
