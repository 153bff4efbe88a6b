"""Commit journal entries to git as a signed log segment, surviving a crash at any point.

  1. plan     the segment's range and parent are journaled (its time is its last entry's)
  2. objects  the blobs, tree and commit are written and fsynced
  3. ref      the replica's ref is updated by compare-and-swap and fsynced
  4. sealed   the journal records the segment's id
  5. trim     earlier segments are read back in full while no `git gc` is running, since it
              might not have seen their ref; only then are their entries removed from the journal

A crash before step 4 leaves the plan. The same plan produces the same bytes, so repeating it is
harmless. The newest segment always stays in the journal. If `git gc --prune=now` removes objects
between steps 2 and 3, or the disk loses them or the ref after step 3, the next commit rewrites them
from the journal even if there are no new entries.

A send pushes between steps 2 and 3 (sync/send_check.py). Until step 3 the segment is not part of
the log, so a store that turns out to be a copy can still drop it.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

import msgspec
from msgspec import Struct

from waggle.base.errors import DamagedError, WaggleError
from waggle.base.git.commit_objects import encode_commit
from waggle.base.git.locate import LOG_REF_PREFIX
from waggle.base.git.private_refs import format_private_ref
from waggle.base.git.repo import Repo
from waggle.base.git.subprocess_git import (
    SEGMENT_OBJECT_BYTES_MAX,
    GitFailedError,
    MissingObjectError,
)
from waggle.base.utils import local_files
from waggle.base.utils.clock import SEGMENT_BYTES_MAX, SEGMENT_ENTRIES_MAX, timestamp_to_millis
from waggle.base.utils.files import read_file, write_private_file
from waggle.base.utils.ids import compute_next_hash
from waggle.base.utils.parsing import prepare_type
from waggle.core.log.format.segment import (
    CONTENT_DIR,
    ENTRIES_FILE,
    SegmentStatement,
    add_commit_signature,
    format_commit_identity,
    format_segment_message,
)
from waggle.core.log.format.sshsig import sign_message
from waggle.core.log.journal.identity import Identity
from waggle.core.log.journal.journal import Journal
from waggle.core.log.storage.segments import (
    InvalidSegmentError,
    SegmentReader,
    verify_segment_commit,
)

# --- allowed signers -----------------------------------------------------------------------------
# With the allowed-signers file of ssh-keygen(1), plain `git verify-commit` accepts log segments. A
# replica's line is added when its log is first verified and never changes, because a replica's id
# is a digest of its key.

_PRINCIPAL_DOMAIN = "@waggle.invalid"


def add_allowed_signers(store_dir: str, keys: Mapping[str, str]) -> str:
    """Add keys to the allowed-signers file for `git verify-commit`, and return its path.

    `keys` maps replicas to one-line public keys.
    """
    path = local_files.SIGNERS.get_path(store_dir)
    rows = {f'{replica}{_PRINCIPAL_DOMAIN} namespaces="git" {key}' for replica, key in keys.items()}
    existing = _read_line_set(path)
    if existing is None or not rows <= existing:
        all_rows = sorted(rows.union(existing or ()))
        write_private_file(path, "".join(f"{row}\n" for row in all_rows))
    return path


def refresh_allowed_signers(journal: Journal, logs: SegmentReader) -> str:
    """Add the keys of all verified logs to the allowed-signers file, and return its path.

    Logs that are already listed are skipped, because reading a key verifies a signature.
    """
    store_dir = os.path.dirname(journal.path)
    listed_replicas = {
        row.partition(_PRINCIPAL_DOMAIN)[0]
        for row in _read_line_set(local_files.SIGNERS.get_path(store_dir)) or ()
    }
    tips = [item for space in journal.list_spaces() for item in journal.get_all_tips(space).items()]
    keys = {}
    for replica, ends in tips:
        if replica not in listed_replicas:
            with suppress(MissingObjectError, ValueError):  # `waggle verify` reports it
                keys[replica] = logs.get_signing_key(ends[0][0])
    return add_allowed_signers(store_dir, keys)


def _read_line_set(path: str) -> set[str] | None:
    """Return the set of lines in a file, or None if it does not exist."""
    try:
        return set(read_file(path).decode().splitlines())
    except FileNotFoundError:
        return None  # created when the first keys are written


CRASH_POINTS = ("plan", "planned", "objects", "ref", "sealed", "trim", "trimmed")
"""The points at which a crash can happen, in order. The tests crash at each one."""


class _EntrySummary(Struct, frozen=True):
    at: int
    kind: str


_decode_summary = msgspec.json.Decoder(prepare_type(_EntrySummary)).decode
"""Decodes the fields that a segment's commit needs from this replica's validated lines."""


class LostSegmentError(DamagedError):
    """Git is missing a segment of this replica's log that the next segment needs as its parent."""

    def __init__(self, oid: str) -> None:
        super().__init__(
            "damaged",
            f"waggle cannot save new log entries to git, because git has lost commit {oid[:12]} "
            "of this device's log. That commit was rewritten or pruned",
            "Run `waggle sync` to restore the log. The new entries are safe on this device in "
            "the meantime.",
        )


class SegmentPlan(Struct, frozen=True):
    """A segment's range and parent, which are journaled before any object is written."""

    space: str
    first: int
    last: int
    parent: str | None
    oid: str | None
    missing: tuple[str, ...] = ()
    """Commits that should be attached but are missing. Only the planning process knows them."""


class CommittedSegment(Struct, frozen=True):
    """A segment in git: its commit id and its first and last seq."""

    oid: str
    first: int
    last: int
    missing: tuple[str, ...] = ()
    """Commits that its entries refer to but that git had lost before the segment was planned."""


class PreparedTip(Struct, frozen=True):
    """A commit that contains the whole journal and can be pushed."""

    replica: str
    oid: str
    plan: SegmentPlan | None = None
    """The segment's plan, if it is not committed yet."""
    can_trim: bool = False
    """Whether the earlier segments were verified while no `git gc` was running."""


def format_log_ref(space: str, replica: str) -> str:
    return f"{LOG_REF_PREFIX}/{space}/{replica}"


def sign_segment(
    owner: Identity,
    statement: SegmentStatement,
    lines: Sequence[bytes],
    tree: str,
    parents: Sequence[str],
) -> bytes:
    """Return the raw, signed commit of the segment that has `lines` in its `tree`."""
    summaries = [_decode_summary(line) for line in lines]
    at_s = timestamp_to_millis(summaries[-1].at) // 1000
    unsigned = encode_commit(
        tree=tree,
        parents=parents,
        author=format_commit_identity(statement.replica, at_s),
        text=format_segment_message(statement, [summary.kind for summary in summaries]),
    )
    return add_commit_signature(unsigned, sign_message(owner.get_private_key(), unsigned))


class JournalCommitter:
    """Commits one replica's journal to git. The caller must hold the store's commit lock."""

    def __init__(
        self,
        journal: Journal,
        objects: Repo,
        owner: Identity,
        on_crash_point: Callable[[str], None],
    ) -> None:
        self.journal = journal
        self.objects = objects
        self.owner = owner
        self.on_crash_point = on_crash_point

    def commit_journal(self, space: str) -> list[CommittedSegment]:
        """Commit all current journal entries and return the new segments.

        Entries appended meanwhile are left for the next call, so that busy writers cannot delay
        this one forever. Stop before a corrupt line, which `has_corrupt_entry` reports.
        """
        segments: list[CommittedSegment] = []
        end_seq = self.journal.get_head(space)[0]
        while (plan := self._plan_segment(space)) is not None:
            self.on_crash_point("planned")
            segments.append(self._add_segment_to_log(plan, self._write_durable_segment(plan)))
            self._trim_journal(space, keep_from=plan.first)
            if plan.last >= end_seq:
                break
        if not segments:
            self._restore_lost_objects(space)
        return segments

    def prepare_tip(self, space: str) -> PreparedTip | None:
        """Write the uncommitted entries as one segment, but do not add it to the log yet.

        Return None if they do not fit into one, or if the log is not in its usual state.
        """
        replica = self.journal.replica
        end_seq, _, _ = self.journal.get_head(space)
        tips = self.journal.get_tips(space, replica)
        if len(tips) != 1:
            return None
        tip, committed_seq, _ = tips[0]
        if self.objects.refs.get(format_log_ref(space, replica)) != tip:
            return None
        can_trim = not self.objects.is_gc_running()
        for earlier in self._list_untrimmed_segments(space):
            self._verify_in_git(earlier)  # the push reads them
        plan = self._plan_segment(space)
        if plan is None:
            if committed_seq < end_seq:
                return None
            return PreparedTip(replica, tip)
        if plan.last < end_seq:
            return None
        self.on_crash_point("planned")
        return PreparedTip(replica, self._write_durable_segment(plan), plan, can_trim)

    def commit_prepared_tip(self, tip: PreparedTip) -> list[CommittedSegment]:
        """Add a prepared segment to the log and return it, unless someone else has done so."""
        plan = tip.plan
        if plan is None or tip.replica != self.journal.replica:
            return []
        if (plan.first, plan.last, plan.parent, None) not in self.journal.list_segments(plan.space):
            return []
        segment = self._add_segment_to_log(plan, tip.oid)
        if tip.can_trim:
            self._trim_entries(plan.space, plan.first - 1)
        return [segment]

    def has_corrupt_entry(self, space: str) -> bool:
        """Return whether an entry of the next segment is corrupt."""
        _, are_intact = self._read_next_entries(space, self.journal.get_committed_seq(space))
        return not are_intact

    def _read_next_entries(self, space: str, after: int) -> tuple[list[tuple[int, bytes]], bool]:
        """Return up to one segment of lines that follow `after`, and whether all were intact.

        A corrupt line and everything after it is omitted, because a segment with a wrong chain
        hash, and every segment after it, would fail verification.
        """
        lines: list[tuple[int, bytes]] = []
        previous_id = self.journal.get_previous_id(space, after + 1)
        for seq, entry_id, line in self.journal.read_entries(space, after, SEGMENT_ENTRIES_MAX):
            if seq != after + 1 + len(lines):
                return lines, False
            if previous_id and compute_next_hash(previous_id, line) != entry_id:
                return lines, False
            lines.append((seq, line))
            previous_id = entry_id
        return lines, True

    def _list_untrimmed_segments(self, space: str) -> list[SegmentPlan]:
        """Return the committed segments whose entries are still in the journal, oldest first."""
        plans = [SegmentPlan(space, *row) for row in self.journal.list_segments(space)]
        return [plan for plan in plans if plan.oid]

    def _restore_lost_objects(self, space: str) -> None:
        """Rewrite what git has lost of the untrimmed segments and of the newest one's ref."""
        plans = self._list_untrimmed_segments(space)
        name = format_log_ref(space, self.journal.replica)
        if plans:
            plan = plans[-1]
            self._trim_journal(space, keep_from=plan.first)
            oid = self._verify_in_git(plan)
            if self.objects.refs.get(name) != oid:
                self._update_ref(plan, oid)
        elif self.journal.get_committed_seq(space) and self.objects.refs.get(name) is None:
            # The journal has no segments of a log that was just signed again (rewritten.py).
            for oid, _, _ in self.journal.get_tips(space, self.journal.replica):
                self._ensure_parent(space, oid)
                self.objects.refs.set_ref(name, oid)

    def _plan_segment(self, space: str) -> SegmentPlan | None:
        tips = self.journal.get_tips(space, self.journal.replica)
        parent, after, _ = max(tips, key=lambda tip: tip[1], default=(None, 0, ""))
        entries, _ = self._read_next_entries(space, after)
        for row in self.journal.list_segments(space):
            plan = SegmentPlan(space, *row)
            if plan.oid is not None:
                continue
            if after + len(entries) < plan.last:
                return None
            if not self._is_superseded(plan, parent):
                return plan  # an interrupted plan must be repeated exactly
            self.journal.discard_planned_segment(space)
        size = 0
        last = after
        for seq, line in entries:
            size += len(line) + 1
            if last > after and size > SEGMENT_BYTES_MAX:
                break
            last = seq
        if last == after:
            return None
        attached = self.journal.get_attached_commits(space, after + 1, last)
        missing = tuple(
            commit for commit in attached if not self.objects.is_object_readable(commit)
        )
        self.on_crash_point("plan")
        # A segment with a missing parent could never be pushed, nor could any later segment.
        self.journal.begin_segment(space, after + 1, last, parent, missing)
        return SegmentPlan(space, after + 1, last, parent, None, missing)

    def _is_superseded(self, plan: SegmentPlan, tip: str | None) -> bool:
        """Return whether another copy of this store has committed some of the plan's entries.

        Repeating the plan would then fork the log.
        """
        if tip == plan.parent:
            return False
        oid = self._write_segment(plan)
        local_tip = self.objects.refs.get(format_log_ref(plan.space, self.journal.replica))
        return oid not in {tip, local_tip}

    def _read_planned_rows(self, plan: SegmentPlan) -> list[tuple[int, str, bytes]]:
        rows = self.journal.read_entries(plan.space, plan.first - 1, plan.last - plan.first + 1)
        if [row[0] for row in rows] != list(range(plan.first, plan.last + 1)):
            raise WaggleError(
                "damaged",
                "waggle cannot save this device's log to git, because some of the entries "
                f"{plan.first}-{plan.last} are missing from its database (the journal)",
                "Run `waggle doctor`. Do not modify or delete journal.db, which holds the other "
                "unsaved entries.",
            )
        return rows

    def _write_segment(self, plan: SegmentPlan) -> str:
        """Write the missing objects of a segment and return its id, which is deterministic."""
        self._ensure_parent(plan.space, plan.parent)
        rows = self._read_planned_rows(plan)
        span = (plan.space, plan.first, plan.last)
        files = {
            f"{CONTENT_DIR}/{seq}/{path}": data
            for seq, path, data in self.journal.get_attached_files(*span)
        }
        files[ENTRIES_FILE] = b"".join(line + b"\n" for _, _, line in rows)
        statement = SegmentStatement(
            space=plan.space,
            replica=self.journal.replica,
            first=plan.first,
            last=plan.last,
            hash=rows[-1][1],
        )
        parents = []
        if plan.parent:
            parents.append(plan.parent)
        parents += [oid for oid in self.journal.get_attached_commits(*span) if oid != plan.parent]
        if plan.oid is not None and not all(map(self.objects.is_object_readable, parents)):
            raise LostSegmentError(plan.oid)  # a history filter has pruned an attached commit
        tree = self.objects.write_tree(files)
        lines = [line for _, _, line in rows]
        return self.objects.write_commit(sign_segment(self.owner, statement, lines, tree, parents))

    def _ensure_parent(self, space: str, parent: str | None) -> None:
        """Ensure that git has the parent segment, rewriting it if necessary.

        If a segment's ancestors are missing, git can no longer fetch or push.
        """
        if parent is None or self.objects.is_object_readable(parent):
            return
        for plan in self._list_untrimmed_segments(space):
            if plan.oid == parent:
                self._verify_in_git(plan)
                return
        raise LostSegmentError(parent)

    def _write_durable_segment(self, plan: SegmentPlan) -> str:
        oid = self._write_segment(plan)
        self.objects.fsync_objects()
        self.on_crash_point("objects")
        return oid

    def _add_segment_to_log(self, plan: SegmentPlan, oid: str) -> CommittedSegment:
        self._update_ref(plan, oid)
        self.on_crash_point("ref")
        self.journal.finish_segment(plan.space, plan.first, plan.last, oid)
        self.objects.unpin_commits(
            self.journal.get_attached_commits(plan.space, plan.first, plan.last)
        )
        self.on_crash_point("sealed")
        return CommittedSegment(oid, plan.first, plan.last, plan.missing)

    def _update_ref(self, plan: SegmentPlan, oid: str) -> None:
        """Durably point the replica's ref at a written segment."""
        name = format_log_ref(plan.space, self.journal.replica)
        self.objects.refs.repair_ref(name)
        try:
            self._swap_ref(name, oid, plan, self.objects.refs.get(name))
        except GitFailedError:
            # A concurrent `git gc --prune=now` may have removed the unreferenced objects, or a
            # killed process's update-ref may have completed in the meantime.
            self._write_segment(plan)
            self.objects.fsync_objects()
            self._swap_ref(name, oid, plan, self.objects.refs.get(name))

    def _swap_ref(self, name: str, oid: str, plan: SegmentPlan, current: str | None) -> None:
        if current == oid:
            self.objects.refs.fsync_ref(name)
            return
        if current is not None and not self._is_ancestor_of_planned_segment(current, plan):
            if self._is_own_segment(current, plan):
                raise WaggleError(
                    "damaged",
                    f"waggle cannot save this device's log to git, because its ref {name} points "
                    f"at commit {current[:12]}, which this device has no record of writing",
                    "Run `waggle doctor`, which can tell whether a backup was restored or the "
                    "ref is damaged.",
                )
            refused_ref = format_private_ref("refused", plan.space, self.journal.replica, current)
            self.objects.refs.set_ref(refused_ref, current)
        self.objects.refs.compare_and_swap(name, oid, current)

    def _is_own_segment(self, current: str, plan: SegmentPlan) -> bool:
        """Return whether a commit is a signed segment of this log. A rewritten commit is not."""
        try:
            commit = self.objects.read_bytes(current, SEGMENT_OBJECT_BYTES_MAX)
            verify_segment_commit(commit, plan.space, self.journal.replica)
        except MissingObjectError, ValueError:
            return False  # it is kept under a private ref, where `waggle verify` reports it
        return True

    def _is_ancestor_of_planned_segment(self, current: str, plan: SegmentPlan) -> bool:
        if plan.parent is None:
            return False
        # If someone moved the ref back, it still points at an ancestor of the plan's parent.
        return current == plan.parent or self.objects.is_ancestor(current, plan.parent)

    def _trim_journal(self, space: str, keep_from: int) -> None:
        """Remove the entries of older segments from the journal after verifying each in git.

        A `git gc --prune=now` that read the refs before the update can still prune the segment, so
        nothing is trimmed while a gc is running. One that starts later sees the ref.
        """
        if self.objects.is_gc_running():
            return
        for plan in self._list_untrimmed_segments(space):
            if plan.first < keep_from:
                self._verify_in_git(plan)
                self._trim_entries(space, plan.last)

    def _trim_entries(self, space: str, last: int) -> None:
        self.on_crash_point("trim")
        self.journal.trim_entries(space, last)
        self.on_crash_point("trimmed")

    def _verify_in_git(self, plan: SegmentPlan) -> str:
        """Ensure that a committed segment is complete and intact in git, and return its id.

        Rewriting it compares every object with its expected content and repairs it if necessary. If
        the journal's lines are corrupt instead, they are restored from the segment.
        """
        oid = plan.oid or ""
        if not self._reproduce_segment(plan, oid):
            raise WaggleError(
                "damaged",
                f"waggle cannot confirm that commit {oid[:12]} of this device's log is intact, "
                "because that commit cannot be reproduced from its database (the journal)",
                "Run `waggle verify` to find the damage. Do not modify the repository until then.",
            )
        self.objects.fsync_objects(reused=False)
        return oid

    def _reproduce_segment(self, plan: SegmentPlan, oid: str) -> bool:
        with suppress(msgspec.DecodeError):  # a journal line is corrupt
            if self._write_segment(plan) == oid:
                return True
        try:
            segment = SegmentReader(self.objects).read_segment(
                oid, plan.space, self.journal.replica
            )
        except InvalidSegmentError, MissingObjectError:
            return False  # both copies are corrupt; the caller reports it
        self.journal.repair_corrupt_lines(plan.space, plan.first, segment.lines)
        return self._write_segment(plan) == oid

    def commit_and_verify_all(self, space: str) -> None:
        """Commit all entries and verify all segments, so that the journal can be abandoned.

        Raise `busy` while `git gc` is running.
        """
        self.commit_journal(space)
        if self.objects.is_gc_running():
            raise WaggleError(
                "busy",
                "waggle cannot confirm yet that its log is safely stored in git, because `git "
                "gc` is running",
                "Nothing is lost. Run the command again when `git gc` has finished.",
            )
        for plan in self._list_untrimmed_segments(space):
            self._verify_in_git(plan)
