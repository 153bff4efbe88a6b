"""Verify the logs that were fetched from a remote, and accept only what verifies.

Each fetched log is compared with the locally verified tips. One that extends a tip advances the tip
and the replica's ref. One that is behind means that the remote has not received everything yet. One
that moved backward since the last fetch means that the remote was reset or restored, and is not
followed. Anything that does not verify is kept under separate refs and reported.

The logs in an archive (storage/archive.py) are verified in the same way.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Literal, get_args

from msgspec import Struct

from waggle.base.git.remote import UNKNOWN_REFS_MAX, Mirror, RejectedRef, Remote, select_refs_under
from waggle.base.git.remote_errors import RemoteProblem, make_remote_failure
from waggle.base.git.removed_commits import record_removed_commits
from waggle.base.git.subprocess_git import ZERO_OID, GitFailedError, MissingObjectError
from waggle.base.utils.ids import is_replica_id
from waggle.base.utils.sqlite import hold_lock
from waggle.base.utils.text import end_sentence, format_count
from waggle.core.log.journal.journal import Tip
from waggle.core.log.storage.archive import ArchiveReader, get_local_archive_dir
from waggle.core.log.storage.commit import format_log_ref, refresh_allowed_signers
from waggle.core.log.storage.rewritten import (
    classify_rewrite,
    collect_surviving_entries,
    list_detached_commits,
)
from waggle.core.log.storage.segments import InvalidSegmentError, SegmentReader
from waggle.core.log.storage.tips import (
    Finding,
    FindingKind,
    RefusalCache,
    TipMoveBatch,
    TipUpdate,
    get_verified_seq,
    plan_tip_update,
)
from waggle.core.sync.filtered_logs import (
    find_intact_chain,
    find_locally_filtered_log,
    sign_own_log_again,
)
from waggle.core.sync.refused_log import bisect_refused

if TYPE_CHECKING:
    from waggle.base.git.libgit2 import Objects
    from waggle.core.log.journal.journal import PendingLine
    from waggle.core.log.space import LocalSpace

FINDINGS_MAX = 100
"""The findings of one kind shown per remote. Anyone who can push could create any number."""
ATTACHED_FILES_MAX = 3
"""An entry's attachments may be this many times as large as a candidate's largest file."""
KINDS = get_args(FindingKind)
CUT_MARKER = "parts were cut out of this log there; they stay out"
"""Stored with a refusal and compared later, so it must not change. Users see `CUT_EXPLANATION`."""
CUT_EXPLANATION = (
    "Parts of this log were removed from the remote, for example to erase a secret. So that they "
    "stay removed, waggle will not push this log there again."
)
_SIGNED_AGAIN = (
    "The git history was rewritten, so waggle signed this log again without the old commits. You "
    "do not need to do anything."
)
Disposition = Literal["kept", "replaced", "cut"]
"""What to do with a remote's copy of a log. An unverifiable one is `kept` for inspection."""


class ReceiveResult(Struct, frozen=True, kw_only=True):
    """The result of verifying a remote's mirror once."""

    entries: Mapping[str, int] = {}
    """The number of new, verified entries of each replica."""
    findings: tuple[Finding, ...] = ()
    """The problems to show to the user: refused, forked, rewound or stray."""
    remote_tips: Mapping[str, str]
    """The newest segment of each log on the remote, under its own ref or else in an archive."""
    oversized: Mapping[str, RejectedRef] = {}
    """The logs that have an oversized entry. No ref keeps it, so `git gc` removes it."""
    diverged: frozenset[str] = frozenset()
    """The replicas whose log ends differently on the remote. It is left untouched there."""
    invalid_refs: Mapping[str, str] = {}
    """The replicas whose ref holds something other than their log, with that replaceable commit."""
    rejected: frozenset[str] = frozenset()
    """The known replicas whose logs on the remote contain something that was rejected."""
    has_extra_refs: bool = False
    """Whether refs other than logs are waiting to be pushed."""


def verify_and_accept_logs(
    space: LocalSpace,
    remote: Remote,
    refs: Mapping[str, str],
    previous_tips: Mapping[str, str],
    mirror: Mirror,
    hidden: Collection[str] = (),
) -> ReceiveResult:
    """Verify the fetched logs and accept those that verify.

    `refs` maps the log refs in this repository to object ids. `previous_tips` is what the remote
    had at the previous fetch: the newest segment for each log name (a replica id, or anything else
    that an untrusted device pushed). It distinguishes a remote that lags from one that was rolled
    back. Archived logs of `hidden` (distrusted) replicas are ignored.
    """
    ref_prefix = remote.get_ref_dir(space.name)
    remote_tips = mirror.get_refs_under(ref_prefix)
    verifier = _MirrorVerifier(space, remote, select_refs_under(ref_prefix, mirror.bad))
    if mirror.waiting:
        verifier.findings.append(_make_deferred_finding(remote, mirror.waiting))
    with hold_lock(space.store_dir, "seal"):
        verifier.follow_local_filter()
        archives = _Archives(space, mirror.get_refs_under(remote.get_archive_dir(space.name)))
        verifier.verify_archived_logs(archives.remote_logs, hidden)
        if archives.local_logs != archives.remote_logs:  # a clone may have archived logs here
            verifier.verify_archived_logs(archives.local_logs, hidden)
        truncated_tips = verifier.find_oversized_logs(
            {name: oid for name, oid in remote_tips.items() if previous_tips.get(name) != oid}
        )
        for name, oid in remote_tips.items():
            if is_replica_id(name):
                if (acceptable_tip := truncated_tips.get(name, oid)) is not None:
                    # An earlier version may forward an older copy of a log that is archived.
                    previous_oid = None if name in archives.remote_logs else previous_tips.get(name)
                    verifier.verify_log(name, acceptable_tip, previous_oid)
            else:
                message = (
                    f"waggle ignored the ref {remote.prefix}/{space.name}/{name[:80]} on "
                    f"{remote.name}, because it is not named after a device, and so is not a log."
                )
                verifier.findings.append(
                    Finding(replica=name[:80], seq=0, what=message, kind="stray")
                )
        verifier.moves.flush()
        verifier.refusals.save()
        if not verifier.has_oversized_archive:
            archives.keep_remote_archives()
        _update_replica_refs(space, refs, archives.local_logs)
        space.invalidate_owner()
        if verifier.entries:
            refresh_allowed_signers(space.journal, verifier.logs)
    if verifier.cut_log is not None:
        space.restart_as_new_replica(*verifier.cut_log)
    return ReceiveResult(
        entries=verifier.entries,
        findings=_truncate_findings(remote, verifier.findings),
        remote_tips={**archives.remote_logs, **remote_tips},
        oversized=verifier.oversized,
        diverged=frozenset(verifier.diverged),
        invalid_refs=verifier.invalid_refs,
        rejected=frozenset(verifier.rejected),
    )


def get_attachment_size_limit(space: LocalSpace) -> int:
    """Return the size limit for the objects that are attached to one entry."""
    return ATTACHED_FILES_MAX * space.config.content_bytes_max


class _Archives:
    """The archives of a remote and of this repository. The caller must hold the commit lock."""

    def __init__(self, space: LocalSpace, remote_refs: Mapping[str, str]) -> None:
        self._space = space
        self._reader = ArchiveReader(space.objects)
        self._remote_refs = remote_refs
        self._local_refs = self._reader.list_local_archives(space.name)
        self.remote_logs = self._reader.read_logs(remote_refs)
        self.local_logs = self._reader.read_logs(self._local_refs)

    def keep_remote_archives(self) -> None:
        """Give a local ref to each archive with new verified logs, and delete those it extends.

        An archive that the remote has replaced or lost keeps its ref, and with it its logs.
        """
        objects = self._space.objects
        for head in sorted({*self._remote_refs.values()} - {*self._local_refs.values()}):
            tips = self._space.journal.get_all_tips(self._space.name)
            has_new_log = any(
                self.local_logs.get(replica) != oid and _is_only_tip(tips.get(replica, ()), oid)
                for replica, oid in self._reader.read_logs({"": head}).items()
            )
            if not has_new_log or objects.is_gc_running():
                continue
            archive_dir = get_local_archive_dir(self._space.name)
            objects.refs.repair_ref(archive_dir + head)
            objects.refs.set_ref(archive_dir + head, head)
            extended = {
                name: oid
                for name, oid in self._local_refs.items()
                if name == archive_dir + oid and objects.is_ancestor(oid, head)
            }
            _delete_unchanged_refs(objects, extended)
            self._local_refs = self._reader.list_local_archives(self._space.name)
            self.local_logs = self._reader.read_logs(self._local_refs)


def _is_only_tip(tips: Sequence[Tip], oid: str) -> bool:
    return len(tips) == 1 and tips[0][0] == oid


def _delete_unchanged_refs(objects: Objects, refs: Mapping[str, str]) -> None:
    """Delete redundant refs, unless one has changed or a `git gc` may not have seen the archive."""
    if refs and not objects.is_gc_running():
        script = "".join(f"update {name} {ZERO_OID} {oid}\n" for name, oid in refs.items())
        with suppress(GitFailedError):  # they do no harm, and the next sync tries again
            objects.git.run("update-ref", "--no-deref", "--stdin", data=script.encode())


class _MirrorVerifier:
    """Verifies a remote's logs one by one. The caller must hold the commit lock."""

    def __init__(
        self, space: LocalSpace, remote: Remote, refused_refs: Mapping[str, RejectedRef]
    ) -> None:
        self.space = space
        self.remote = remote
        self.logs = SegmentReader(space.objects)
        self.refusals = RefusalCache(space.journal, space.objects, space.name)
        self.moves = TipMoveBatch(space.journal)
        self.oversized: dict[str, RejectedRef] = {}
        self.has_oversized_archive = False
        self.entries: dict[str, int] = {}
        self.findings = [
            _make_rejected_finding(remote, name, refused.failure)
            for name, refused in refused_refs.items()
        ]
        self.own_replicas = {self.own_replica, *space.journal.list_former_replicas()}
        """This store's current and former replica ids. No other device repairs their refs."""
        self.invalid_refs = {
            name: refused.oid for name, refused in refused_refs.items() if name in self.own_replicas
        }
        self.diverged = set(refused_refs) - self.own_replicas
        self.rejected = {name for name in self.diverged if _get_verified_seq(space, name)}
        self.cut_log: tuple[str, list[PendingLine]] | None = None
        """If parts were cut out of this replica's log, its id and the lines that remain."""

    @property
    def own_replica(self) -> str:
        return self.space.journal.replica

    def follow_local_filter(self) -> None:
        """Apply a filter that ran in this clone to the logs that this store has written."""
        for name in sorted(self.own_replicas):
            if copy := find_locally_filtered_log(self.space, name):
                self._handle_unverified_copy(name, copy)

    def verify_archived_logs(self, logs: Mapping[str, str], hidden: Collection[str]) -> None:
        """Verify the archived logs that are not at their tips already, and accept what verifies.

        Nobody can replace a log in an archive, so a bad copy there does not stop the log from being
        pushed to its own ref, unless parts were cut out of it.
        """
        if not logs:
            return
        tips = self.space.journal.get_all_tips(self.space.name)
        changed = {
            name: oid
            for name, oid in logs.items()
            if not _is_only_tip(tips.get(name, ()), oid) and name not in hidden
        }
        truncated_tips = self._truncate_oversized_logs(changed)
        self.has_oversized_archive |= bool(truncated_tips)
        for name, oid in changed.items():
            if (acceptable_tip := truncated_tips.get(name, oid)) is not None:
                seq = max((seq for _, seq, _ in tips.get(name, ())), default=0)
                update, was_refused = self._verify_chain(name, acceptable_tip)
                if update.status == "stopped" and update.final and not was_refused:
                    self._handle_unverified_copy(name, acceptable_tip)
                self._accept_verified(name, acceptable_tip, update, seq, was_refused=was_refused)
        self.moves.flush()  # the log's own ref is compared with these tips

    def find_oversized_logs(self, changed_tips: Mapping[str, str]) -> dict[str, str | None]:
        """Reject the logs that have an oversized entry. Return the last segment before it."""
        acceptable_tips = self._truncate_oversized_logs(changed_tips)
        for name in acceptable_tips:
            self.diverged.add(name)
            if _get_verified_seq(self.space, name):
                self.rejected.add(name)
            self.oversized[name] = RejectedRef(changed_tips[name], self._make_size_failure())
        return acceptable_tips

    def _make_size_failure(self) -> RemoteProblem:
        reason = (
            f"one of its entries has more than {get_attachment_size_limit(self.space)} bytes of "
            "attached files, and the limit is three times `content_bytes_max` in "
            ".git/waggle/config.toml"
        )
        return make_remote_failure("large", reason)

    def _truncate_oversized_logs(self, changed_tips: Mapping[str, str]) -> dict[str, str | None]:
        """Return the logs that have an oversized entry, each with the last segment before it.

        Anyone who creates a key can push, so one line could otherwise add any number of megabytes
        to every clone.
        """
        logs = {
            name: oid
            for name, oid in changed_tips.items()
            if is_replica_id(name) and name != self.own_replica
        }
        bytes_max = get_attachment_size_limit(self.space)
        acceptable_tips: dict[str, str | None] = {}
        for name in _find_large_logs(self.space.objects, logs, bytes_max):
            segments = self._list_new_segments(name, logs[name])
            count = _count_segments_within_limit(self.space.objects, segments, bytes_max)
            if count == len(segments):
                continue
            acceptable_tips[name] = segments[count - 1][0] if count else None
            self.findings.append(
                _make_rejected_finding(self.remote, name, self._make_size_failure())
            )
        return acceptable_tips

    def _list_new_segments(self, name: str, oid: str) -> list[_SegmentSpan]:
        """Return a log's new segments, oldest first. An invalid chain counts as one segment."""
        tips = {tip for tip, _, _ in self.space.journal.get_tips(self.space.name, name)}
        segments: list[_SegmentSpan] = []
        try:
            for commit, statement in self.logs.walk_backward(oid):
                if commit in tips:
                    break
                segments.append((commit, statement.first, statement.last))
        except InvalidSegmentError, MissingObjectError:
            return [(oid, 1, 1)]
        return segments[::-1]

    def verify_log(self, name: str, oid: str, previous_oid: str | None) -> None:
        """Verify a log's chain and decide what to do with it, locally and on the remote."""
        seq = _get_verified_seq(self.space, name)
        update, was_refused = self._verify_chain(name, oid)
        disposition: Disposition = "kept"
        if was_refused:
            if update.findings[0].what == CUT_MARKER:
                disposition = "cut"
        elif update.status == "stopped" and (update.final or not update.findings):
            # If git has lost what it just fetched, nothing is known about the remote's ref.
            disposition = self._handle_unverified_copy(name, oid)
        elif update.status == "behind" and (detached := self._list_detached_since(name, oid)):
            record_removed_commits(self.space.store_dir, detached)
            disposition = "replaced"
        if disposition == "kept":
            self._accept_verified(name, oid, update, seq, was_refused=was_refused)
            is_refused = any(finding.kind == "refused" for finding in update.findings)
            if is_refused and seq and name != self.own_replica:
                self.rejected.add(name)
            if update.status in {"stopped", "forked"}:
                self.diverged.add(name)
            self.findings += _detect_rollback(
                self.space, self.remote, name, update, (previous_oid, oid)
            )
            return
        if disposition == "replaced":
            self.invalid_refs[name] = oid
            message = (
                f"{self.remote.name} had something else in place of this log. waggle will push the "
                "log again to repair that."
            )
        else:
            self.diverged.add(name)
            message = f"{self.remote.name}: {CUT_EXPLANATION}"
            if name != self.own_replica and not was_refused:
                finding = Finding(replica=name, seq=seq, what=CUT_MARKER, kind="refused")
                self.refusals.add_refusal(oid, finding, final=True)
        self.findings.append(Finding(replica=name, seq=seq, what=message, kind="rewound"))

    def _accept_verified(
        self, name: str, oid: str, update: TipUpdate, seq: int, *, was_refused: bool
    ) -> None:
        """Accept what verifies and record what does not. `seq` was already verified."""
        for finding in update.findings:
            if finding.kind == "refused" and not was_refused:
                self.refusals.add_refusal(oid, finding, final=update.final)
        if update.move is not None and update.move.end[1] > seq:
            self.entries[name] = self.entries.get(name, 0) + update.move.end[1] - seq
        self.moves.add(update)
        self.findings += update.findings

    def _verify_chain(self, name: str, oid: str) -> tuple[TipUpdate, bool]:
        """Verify a chain unless it was refused before, and also return whether it was."""
        earlier_refusal = self.refusals.get_cached_refusal(name, oid)
        if earlier_refusal is not None:
            return TipUpdate(status="stopped", findings=(earlier_refusal,), final=True), True
        return plan_tip_update(self.space.journal, self.logs, (self.space.name, name), oid), False

    def _list_detached_since(self, name: str, oid: str) -> set[str]:
        """Return what an earlier chain of our own log attaches and the current one does not."""
        journal = self.space.journal
        log = (self.space.name, name)
        if name != self.own_replica or get_verified_seq(journal, self.space.objects, log, oid):
            return set()
        return list_detached_commits(self.logs, oid, journal.get_tips(*log)[0][0])

    def _handle_unverified_copy(self, name: str, oid: str) -> Disposition:
        """Follow a filter that has produced `oid`, if any, and return what to do on the remote.

        Our own log replaces anything except a copy of itself with entries or files cut out. Another
        replica's log replaces only a copy of itself without signatures, because we cannot know what
        its owner intended.
        """
        tips = self.space.journal.get_tips(self.space.name, name)
        if len(tips) != 1:
            is_own_empty_log = name == self.own_replica and not tips
            return "replaced" if is_own_empty_log else "kept"
        tip = tips[0][0]
        intact = find_intact_chain(self.space, name, tips[0], oid)
        comparison = classify_rewrite(self.logs, intact, oid) if intact else "other"
        if intact is None or comparison == "other":
            return "replaced" if name in self.own_replicas else "kept"
        if name == self.own_replica:
            signed = sign_own_log_again(self.space, tips[0], intact, oid)
            if signed not in {None, tip}:
                self.findings.append(
                    Finding(replica=name, seq=tips[0][1], what=_SIGNED_AGAIN, kind="rewound")
                )
            if signed is not None:
                return "replaced"
        if intact != tip:
            return "cut"  # this clone has no signed copy to push
        if comparison == "bare":
            return "replaced"
        record_removed_commits(
            self.space.store_dir, {tip, *list_detached_commits(self.logs, tip, oid)}
        )
        if name == self.own_replica:
            log = (self.space.name, name)
            self.cut_log = name, collect_surviving_entries(self.logs, tip, oid, log)
        return "cut"


_SegmentSpan = tuple[str, int, int]
"""A segment's commit, and its first and last sequence numbers."""


def _find_large_logs(objects: Objects, logs: Mapping[str, str], bytes_max: int) -> list[str]:
    """Return the names of the logs that may add more than `bytes_max` bytes, found by bisection."""

    def are_too_large(names: Sequence[str]) -> bool:
        size = objects.measure_new_objects([logs[name] for name in names])
        return size is None or size > bytes_max

    return bisect_refused(list(logs), are_too_large)


def _count_segments_within_limit(
    objects: Objects, segments: Sequence[_SegmentSpan], bytes_max: int, base: str = ""
) -> int:
    """Count the leading segments that attach at most `bytes_max` bytes per entry.

    Segments whose total is within that limit are measured together.
    """
    if not segments:
        return 0
    oid, first, last = segments[-1]
    bases = [base] if base else []
    # If the size cannot be measured, verification reports the unreadable object.
    size = objects.measure_new_objects([oid], bases) or 0
    if size <= bytes_max:
        return len(segments)
    if len(segments) == 1:
        return int(size <= bytes_max * (last - first + 1))
    half = len(segments) // 2
    count = _count_segments_within_limit(objects, segments[:half], bytes_max, base)
    if count < half:
        return count
    return half + _count_segments_within_limit(
        objects, segments[half:], bytes_max, segments[half - 1][0]
    )


def _make_rejected_finding(remote: Remote, name: str, failure: RemoteProblem) -> Finding:
    rejecter = "waggle" if failure.kind == "large" else "git"
    message = (
        f"{rejecter} rejected the copy of this log on {remote.name}, so some of its entries are "
        f"missing here: {end_sentence(failure.text)}"
    )
    return Finding(replica=name[:80], seq=0, what=message, kind="refused")


def _make_deferred_finding(remote: Remote, count: int) -> Finding:
    message = (
        f"{remote.name} has {format_count(count, 'more log')} from unknown devices, which waggle "
        f"has not checked yet. Each sync checks {UNKNOWN_REFS_MAX} such logs, and all logs of "
        "known devices, so later syncs will fetch the rest."
    )
    return Finding(replica="", seq=0, what=message, kind="stray")


def _get_verified_seq(space: LocalSpace, replica: str) -> int:
    return max((seq for _, seq, _ in space.journal.get_tips(space.name, replica)), default=0)


def _detect_rollback(
    space: LocalSpace, remote: Remote, replica: str, update: TipUpdate, refs: tuple[str | None, str]
) -> list[Finding]:
    """Return a finding if the remote has less of a log than it had before."""
    previous_oid, current_oid = refs
    if update.status != "behind" or previous_oid is None or previous_oid == current_oid:
        return []
    if space.objects.is_ancestor(previous_oid, current_oid):
        return []
    message = (
        f"{remote.name} has an older version of this log than it had before, perhaps because it "
        "was restored from a backup. waggle keeps the newer copy on this device, so nothing is "
        "lost here."
    )
    seq = _get_verified_seq(space, replica)
    return [Finding(replica=replica, seq=seq, what=message, kind="rewound")]


def _update_replica_refs(
    space: LocalSpace, local_refs: Mapping[str, str], archived: Mapping[str, str]
) -> None:
    """Move every other replica's ref to its verified tip, in one git transaction.

    The refs keep the objects alive if a remote drops them. This also repairs a crash between
    updating a tip and its ref. A log whose tip is `archived` in this repository needs no ref.
    """
    moves = []
    redundant = {}
    ref_dir = format_log_ref(space.name, "")
    for replica, tips in space.journal.get_all_tips(space.name).items():
        if len(tips) != 1 or replica == space.journal.replica:
            continue
        name = ref_dir + replica
        tip = tips[0][0]
        current = local_refs.get(name)
        if archived.get(replica) == tip and current in {None, tip}:
            if current:
                redundant[name] = current
        elif current != tip and space.objects.is_object_readable(tip):
            moves.append((name, tip, current))
    space.objects.refs.compare_and_swap_all(moves)
    _delete_unchanged_refs(space.objects, redundant)


def _truncate_findings(remote: Remote, findings: list[Finding]) -> tuple[Finding, ...]:
    """Limit the findings of each kind, and add one that says how many were omitted."""
    shown: list[Finding] = []
    for kind in KINDS:
        of_kind = [finding for finding in findings if finding.kind == kind]
        shown += of_kind[:FINDINGS_MAX]
        if (omitted := len(of_kind) - FINDINGS_MAX) > 0:
            message = (
                f"This report leaves out {format_count(omitted, 'more problem')} of this kind "
                f"that waggle found on {remote.name}."
            )
            shown.append(Finding(replica="", seq=0, what=message, kind=kind))
    return tuple(shown)
