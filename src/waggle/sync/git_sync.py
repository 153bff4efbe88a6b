"""One sync: send this store's log, then fetch and verify the others, and push what remotes lack.

`GitSync` runs one `SyncRound` (sync_round.py) per remote, concurrently, so a slow or unreachable
remote delays no other. A send also checks our own ref (send_check.py): if a remote has
entries of ours that this store never wrote, the store is a copy and takes a new identity before it
commits anything. Journaled entries do not wait for an unresponsive host, however.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from waggle.errors import WaggleError
from waggle.git.locate import LOG_REF_PREFIX
from waggle.git.private_refs import LEGACY_PREFIXES, migrate_legacy_refs
from waggle.git.remote import (
    LocalState,
    Mirror,
    Remote,
    load_mirror,
    save_mirror,
    select_refs_under,
)
from waggle.git.remote_errors import RemoteProblem
from waggle.git.transport import FetchResult, PushResult, Transport
from waggle.log.entry import Agent
from waggle.logstore.commit import CommittedSegment, LostSegmentError, format_log_ref
from waggle.logstore.tips import Finding
from waggle.ranking import candidates
from waggle.ranking.candidates import ATTACHED_COMMITS_MAX, AttachedCommits
from waggle.space import Draft, LocalSpace
from waggle.store import unpushed
from waggle.sync import send_check
from waggle.sync.heartbeats import HeartbeatsExchanged
from waggle.sync.receive import ReceiveResult, get_attachment_size_limit, verify_and_accept_logs
from waggle.sync.refused_log import list_refused_replicas
from waggle.sync.remote_sync import RemoteSync
from waggle.sync.replication_status import save_remote_statuses
from waggle.sync.sync_round import (
    ActionResult,
    CheckOwnLogs,
    ConditionalPush,
    ConditionalPushResult,
    Done,
    Order,
    OwnLogsResult,
    Push,
    Receive,
    SyncRound,
)
from waggle.sync.trial_push import passes_trial_push
from waggle.utils.model import Model
from waggle.utils.text import format_count, format_size, sanitize_line

CONCURRENT_REMOTES_MAX = 8
"""The number of remotes that are contacted concurrently."""
COMMIT_WAIT_S = 5.0
"""How long journaled entries wait for a remote's response before they are committed."""
LOCAL_REMOTE = Remote(name="this repository", location=".", cache_key="here", prefix=LOG_REF_PREFIX)
SYNC_AGENT = Agent(name="waggle-sync")
"""The author of the entries that publish the commits of earlier candidates."""


def publish_withheld_commits(
    space: LocalSpace,
    remotes: Sequence[Remote],
    confirm: Callable[[Sequence[str]], bool] = lambda _withheld: False,
    *,
    retry: bool = False,
) -> list[str]:
    """Append entries that publish withheld commits (store/unpushed.py).

    A commit is published if its history has been pushed in the meantime, or if the user agrees
    through `confirm`; return the others. A failed trial push is repeated only with `retry`.
    """
    withheld = unpushed.list_withheld_commits(space.objects, space.name)
    untried = unpushed.list_withheld_commits(space.objects, space.name, "untried")
    remaining = _filter_unpushed(space, remotes, withheld) if withheld else []
    if remaining and (space.config.unpushed == "publish" or confirm(remaining)):
        remaining = []
    cleared = [commit for commit in dict.fromkeys((*withheld, *untried)) if commit not in remaining]
    if not cleared:
        return remaining
    # The candidate's append may have failed after its commit was withheld.
    proposed = [
        commit
        for commit in candidates.filter_candidate_commits(space.refresh_view(), cleared)
        if commit not in untried or passes_trial_push(space, remotes, commit, retry=retry)
    ]
    for start in range(0, len(proposed), ATTACHED_COMMITS_MAX):
        batch = tuple(proposed[start : start + ATTACHED_COMMITS_MAX])
        space.append(
            Draft(body=AttachedCommits(commits=batch), commits=batch, with_past=True), SYNC_AGENT
        )
    unpushed.delete_withheld_refs(space.objects, space.name, {*cleared} & {*withheld})
    unpushed.delete_withheld_refs(space.objects, space.name, {*proposed} & {*untried}, "untried")
    return remaining


def _filter_unpushed(
    space: LocalSpace, remotes: Sequence[Remote], commits: Sequence[str]
) -> list[str]:
    """Return the `commits` that have ancestors that no remote has."""
    # Git has no remote-tracking refs in a bare clone, or if only a commit was fetched.
    transport = Transport(space.repository.common_dir, space.objects.git.environ, COMMIT_WAIT_S)
    remote_refs = [transport.list_refs(item, ("refs/heads/", "refs/tags/")) for item in remotes]
    remote_commits = [
        oid for item in remote_refs if not isinstance(item, RemoteProblem) for oid in item.values()
    ]
    publishable = unpushed.filter_publishable(
        space.objects.list_unpublished_commits(commits, remote_commits), commits
    )
    return [commit for commit in commits if commit not in publishable]


class Exchanged(Model, frozen=True, kw_only=True):
    """What this store and one remote exchanged in one sync."""

    remote: str
    fetched: bool
    received: Mapping[str, int]
    """The number of new, verified entries, by replica."""
    pushed: tuple[str, ...]
    """The replicas whose logs the remote now has as far as they are verified here."""
    own: int
    """The sequence number up to which the remote is known to have this replica's log."""
    takes: bool = True
    """Whether logs are pushed to this remote at all."""
    untaken: tuple[str, ...] = ()
    """The known replicas whose logs on the remote contain something that was rejected."""
    findings: tuple[Finding, ...]
    trouble: RemoteProblem | None
    beats: HeartbeatsExchanged = HeartbeatsExchanged()
    """The heartbeats that were exchanged. They are not entries."""
    checked: bool = False
    """Whether the remote answered the check of this replica's log that is part of a send."""


class FirstPush(Model, frozen=True, kw_only=True):
    """What is about to be published to a remote that has never had this replica's log."""

    remote: str
    entries: int
    bytes: int
    """Its size on this disk, including the commits of candidates."""


First = FirstPush  # the released name


def describe_first_push(push: FirstPush) -> tuple[str, ...]:
    """Return the lines that announce `push`, what it makes visible, and how to prevent that."""
    size = f"{format_count(push.entries, 'entry')}, {format_size(push.bytes)}"
    return (
        f"sending this device's log to {sanitize_line(push.remote, 80)} for the first time: {size}",
        "its readers will see your prompts, candidates (also of earlier races) and checkpoints",
        "to keep everything local, set `local_only = true` in .git/waggle/config.toml",
    )


def announce_first_push(emit: Callable[[str], object], push: FirstPush) -> None:
    """Pass each line that announces `push` to `emit`."""
    for line in describe_first_push(push):
        emit(line)


class Report(Model, frozen=True, kw_only=True):
    """The result of one sync."""

    space: str
    replica: str
    was: str | None
    """The previous replica id, if this store had to take a new one."""
    sealed: int
    """The number of entries that this sync committed."""
    head: int
    """The last sequence number of this replica's log."""
    remotes: tuple[Exchanged, ...]


_JobResult = dict[str, str] | RemoteProblem | FetchResult | PushResult
"""The refs that a check listed or its failure, or the result of a fetch or a push."""
_Job = Callable[[], _JobResult]
"""One run of git, executed on a worker thread."""


class GitSync:
    """Runs sync rounds, with git on worker threads and store access on the space's own thread."""

    def __init__(
        self,
        space: LocalSpace,
        transport: Transport,
        *,
        hidden: frozenset[str] = frozenset(),
        should_relay: Callable[[Remote, str], bool] = lambda _remote, _replica: True,
        heartbeat_interval_ms: int = 0,
        on_first_push: Callable[[FirstPush], None] | None = None,
    ) -> None:
        """Prepare a sync. The logs of `hidden` (distrusted) replicas are not transferred.

        `should_relay` decides whether this store pushes another replica's log to a remote.
        Heartbeats are exchanged with a remote at most every `heartbeat_interval_ms`.
        `on_first_push` is called before a remote gets this device's log for the first time. By
        default, that push is announced through `space.on_notice`.
        """
        self.space = space
        self.transport = transport
        self.hidden = hidden
        self.should_relay = should_relay
        self.heartbeat_interval_ms = heartbeat_interval_ms
        notify = space.on_notice
        self.on_first_push = on_first_push or (
            partial(announce_first_push, notify) if notify else None
        )
        self.committed: list[CommittedSegment] = []
        """The log segments that were committed during the sync."""

    def sync(
        self,
        remotes: Sequence[Remote],
        report: Callable[[Exchanged], None] = lambda _exchanged: None,
    ) -> Report:
        """Sync once with all remotes, and call `report` for each as soon as it finishes.

        A remote's failure goes into its report and does not affect the others. Errors from
        committing the journal are raised.
        """
        return self._run([self._start_remote_sync(remote) for remote in remotes], report)

    def send(
        self,
        remotes: Sequence[Remote],
        report: Callable[[Exchanged], None] = lambda _exchanged: None,
    ) -> Report:
        """Push only this store's own logs, and report like `sync`.

        A remote that has something unexpected in their place gets a full sync, which resolves it.
        """
        targets = [remote for remote in remotes if remote.can_push]
        return self._run([self._make_remote_sync(item, "send_only") for item in targets], report)

    def receive(self, remotes: Sequence[Remote]) -> Report:
        """Fetch the logs, and push nothing."""
        remote_syncs = [
            RemoteSync(self.space, remote, SyncRound(accepts_logs=False), 0) for remote in remotes
        ]
        return self._run(remote_syncs, lambda _exchanged: None)

    def _run(
        self, remote_syncs: Sequence[RemoteSync], report: Callable[[Exchanged], None]
    ) -> Report:
        previous_replica = self.space.journal.replica
        with ThreadPoolExecutor(max_workers=CONCURRENT_REMOTES_MAX) as pool:
            try:
                self._run_rounds(pool, remote_syncs, report)
            except BaseException:
                self.transport.cancel()
                raise
        # A send that reached its remotes has just committed the journal.
        if not (
            remote_syncs and all(item.only_sends and item.round.checked for item in remote_syncs)
        ):
            self._commit_journal_or_raise(remote_syncs)
        replica = self.space.replica
        reports = tuple(map(self._build_remote_report, remote_syncs))
        self._save_remote_status(remote_syncs, reports)
        return Report(
            space=self.space.name,
            replica=replica,
            was=previous_replica if previous_replica != replica else None,
            sealed=sum(segment.last - segment.first + 1 for segment in self.committed),
            head=self.space.journal.get_head(self.space.name)[0],
            remotes=reports,
        )

    def _start_remote_sync(self, remote: Remote) -> RemoteSync:
        mirror = load_mirror(self.space.store_dir, remote, self.space.name)
        tips = mirror.get_refs_under(remote.get_ref_dir(self.space.name))
        # The first sync with a remote fetches first, to notice logs under another prefix.
        sends_first = remote.can_push and tips and send_check.has_unsent_entries(self.space, tips)
        remote_sync = self._make_remote_sync(remote, "send_first" if sends_first else "fetch_first")
        remote_sync.mirror, remote_sync.round.remote_tips = mirror, tips
        return remote_sync

    def _make_remote_sync(self, remote: Remote, order: Order) -> RemoteSync:
        refused = list_refused_replicas(self.space, remote)

        def should_relay(replica: str) -> bool:
            return replica not in refused and self.should_relay(remote, replica)

        round_ = SyncRound(should_relay, self.hidden, accepts_logs=remote.can_push, order=order)
        return RemoteSync(self.space, remote, round_, self.heartbeat_interval_ms)

    def commit_journal(self) -> None:
        """Commit the journaled entries. A copied store takes its new identity here.

        A segment of our own log that git has lost may still arrive from another remote.
        """
        with suppress(LostSegmentError):  # the sync's final commit reports it
            self.committed += self.space.commit_journal()

    def _commit_journal_or_raise(self, remote_syncs: Sequence[RemoteSync]) -> None:
        try:
            self.committed += self.space.commit_journal()
        except LostSegmentError as error:
            if not all(remote_sync.round.fetched for remote_sync in remote_syncs):
                raise
            raise WaggleError(
                error.code,
                f"{error.message}; none of the remotes that were contacted has it",
                "Run `waggle sync PATH` with the path of another device's clone that has it. If "
                "there is none, clone the project again and run `waggle init` there.",
            ) from error

    def _run_rounds(
        self,
        pool: ThreadPoolExecutor,
        remote_syncs: Sequence[RemoteSync],
        report: Callable[[Exchanged], None],
    ) -> None:
        running: dict[Future[_JobResult], RemoteSync] = {}

        def submit_next_job(remote_sync: RemoteSync, result: _JobResult | None) -> bool:
            applied = None if result is None else self._apply_job_result(remote_sync, result)
            job = self._advance_round(remote_sync, applied)
            if job is not None:
                running[pool.submit(job)] = remote_sync
            return job is not None

        for remote_sync in remote_syncs:
            submit_next_job(remote_sync, None)
        timeout_s: float | None = COMMIT_WAIT_S
        while running:
            finished, _ = wait(running, timeout=timeout_s, return_when=FIRST_COMPLETED)
            timeout_s = None
            if not finished:
                self.commit_journal()
            # Follow the order of submission, because that of the set is not deterministic.
            for future in [pending for pending in running if pending in finished]:
                remote_sync = running.pop(future)
                if not submit_next_job(remote_sync, future.result()):
                    report(self._build_remote_report(remote_sync))
            if not running:
                # What came from the last remote may be new to the first.
                for remote_sync in remote_syncs:
                    submit_next_job(remote_sync, None)

    def _apply_job_result(self, remote_sync: RemoteSync, result: _JobResult) -> ActionResult:
        """Record in the store what a git job did, and return the result for the round."""
        if isinstance(result, RemoteProblem):
            return OwnLogsResult(failure=result)
        if isinstance(result, PushResult):
            self.space.runtime.on_crash_point("pushed")
            pushed = self._apply_push_result(remote_sync, result)
            send, remote_sync.conditional_send = remote_sync.conditional_send, None
            return self._commit_if_accepted(send, pushed) if send else pushed
        self.space.runtime.on_crash_point("fetched")
        if isinstance(result, dict):
            return self._check_and_commit(remote_sync, result)
        remote_sync.mirror = result.mirror
        remote_sync.warn_about_other_prefix(result.other_prefix)
        return result

    def _advance_round(self, remote_sync: RemoteSync, result: ActionResult | None) -> _Job | None:
        """Advance a round with `result` until it needs a git job or is done."""
        while True:
            action = remote_sync.round.next_action(result, remote_sync.read_pushable_tips(result))
            if isinstance(action, Receive):
                result = self._receive_fetched(remote_sync)
            elif isinstance(action, ConditionalPush):
                if send := remote_sync.prepare_conditional_send():
                    return self._make_conditional_push_job(remote_sync.remote, send)
                result = ConditionalPushResult()
            elif isinstance(action, Push):
                return self._make_push_job(remote_sync, action)
            elif isinstance(action, CheckOwnLogs):
                return self._make_check_job(remote_sync)
            elif isinstance(action, Done):
                return None
            else:
                return self._make_fetch_job(remote_sync)

    def _make_conditional_push_job(self, remote: Remote, send: send_check.ConditionalSend) -> _Job:
        name = remote.get_ref_dir(self.space.name) + send.tip.replica
        return partial(self.transport.push, remote, {name: send.tip.oid}, {name: send.expected_oid})

    def _commit_if_accepted(
        self, send: send_check.ConditionalSend, result: PushResult
    ) -> ConditionalPushResult:
        outcome = result.refs.get(send.tip.replica)
        if outcome is None or outcome.failure is not None:
            return ConditionalPushResult(failure=outcome.failure if outcome else result.failure)
        self.committed += self.space.commit_prepared_tip(send.tip)
        return ConditionalPushResult(accepted=send.accepted)

    def _make_check_job(self, remote_sync: RemoteSync) -> _Job:
        ref_dir = remote_sync.remote.get_ref_dir(self.space.name)
        names = [ref_dir + replica for replica in send_check.list_own_replicas(self.space)]
        names.append(remote_sync.remote.get_archive_dir(self.space.name))
        if not remote_sync.only_sends:
            own = self.space.journal.replica
            names += [prefix + own for prefix in remote_sync.heartbeats.get_fetch_prefixes()]
        return partial(self.transport.list_refs, remote_sync.remote, names)

    def _check_and_commit(self, remote_sync: RemoteSync, refs: Mapping[str, str]) -> OwnLogsResult:
        """Check the listed `refs`, and commit the journal unless this store may be a copy."""
        listed_tips = select_refs_under(remote_sync.remote.get_ref_dir(self.space.name), refs)
        archives = select_refs_under(remote_sync.remote.get_archive_dir(self.space.name), refs)
        result = send_check.check_own_logs(
            self.space, listed_tips, remote_sync.round.remote_tips, has_archive=bool(archives)
        )
        if result.needs_fetch:
            return result
        try:
            self.committed += self.space.commit_journal()
        except LostSegmentError:
            return replace(result, needs_fetch=True)  # the remote may still have the segment
        if not remote_sync.only_sends:
            # Our heartbeats share the push, unless the remote has a record that we must see first.
            own = self.space.journal.replica
            names = [prefix + own for prefix in remote_sync.heartbeats.get_fetch_prefixes()]
            if all(refs.get(name) == remote_sync.mirror.refs.get(name) for name in names):
                remote_sync.heartbeats.adopt_fetched_and_prepare_push(refs)
        return result

    def _make_fetch_job(self, remote_sync: RemoteSync) -> _Job:
        ref_prefixes = [
            remote_sync.remote.get_ref_dir(self.space.name),
            remote_sync.remote.get_archive_dir(self.space.name),
            *remote_sync.heartbeats.get_fetch_prefixes(),
        ]
        local_state = LocalState(
            mirror=remote_sync.mirror,
            members={self.space.journal.replica, *self.space.journal.get_all_tips(self.space.name)},
            hidden=self.hidden,
            entry_bytes=get_attachment_size_limit(self.space),
        )
        return partial(self.transport.fetch, remote_sync.remote, ref_prefixes, local_state)

    def _receive_fetched(self, remote_sync: RemoteSync) -> ReceiveResult:
        # A fetch that failed midway may have delivered some objects, which are still usable.
        refs = self._read_log_refs()
        migrate_legacy_refs(self.space.objects.refs, refs)
        if self._receive_local_pushes(refs):
            refs = self._read_log_refs()
        received = verify_and_accept_logs(
            self.space,
            remote_sync.remote,
            refs,
            remote_sync.round.remote_tips,
            remote_sync.mirror,
            self.hidden,
        )
        ref_prefix = remote_sync.remote.get_ref_dir(self.space.name)
        self._update_mirror(
            remote_sync,
            remote_sync.mirror.with_refs_marked_bad(
                {ref_prefix + name: size for name, size in received.oversized.items()}
            ),
        )
        remote_sync.record_received(received)
        self.space.runtime.on_crash_point("received")
        self.commit_journal()
        if remote_sync.round.fetched and remote_sync.remote.can_push:
            remote_sync.heartbeats.adopt_fetched_and_prepare_push(remote_sync.mirror.refs)
        return replace(received, has_extra_refs=bool(remote_sync.heartbeats.get_refs_to_push()))

    def _read_log_refs(self) -> dict[str, str]:
        return self.space.objects.refs.list_refs(
            format_log_ref(self.space.name, ""), *LEGACY_PREFIXES
        )

    def _receive_local_pushes(self, refs: Mapping[str, str]) -> bool:
        """Receive the logs that were pushed into this repository. Return whether any were.

        A clone of this repository syncs with it like with any other remote.
        """
        journal, ref_prefix = self.space.journal, LOCAL_REMOTE.get_ref_dir(self.space.name)
        known_tips = {
            oid for tips in journal.get_all_tips(self.space.name).values() for oid, _, _ in tips
        }
        others = {
            name: oid
            for name, oid in select_refs_under(ref_prefix, refs).items()
            if oid not in known_tips
        }
        for replica in (journal.replica, *journal.list_former_replicas(), *self.hidden):
            others.pop(replica, None)
        new_refs = {ref_prefix + name: oid for name, oid in others.items()}
        if new_refs:
            verify_and_accept_logs(
                self.space, LOCAL_REMOTE, refs, {}, Mirror(refs=new_refs), self.hidden
            )
        return bool(new_refs)

    def _update_mirror(self, remote_sync: RemoteSync, mirror: Mirror) -> None:
        remote_sync.mirror = mirror
        save_mirror(self.space.store_dir, remote_sync.remote, self.space.name, mirror)

    def _make_push_job(self, remote_sync: RemoteSync, push: Push) -> _Job:
        own = self.space.journal.replica
        is_first = bool(push.refs.get(own)) and own not in remote_sync.round.remote_tips
        if self.on_first_push and is_first:
            remote_commits = [*remote_sync.mirror.refs.values()]
            tracking_prefix = f"refs/remotes/{remote_sync.remote.name}/"
            size = self.space.objects.measure_disk_usage_excluding(
                [push.refs[own]], tracking_prefix, older=remote_commits
            )
            entries = self.space.journal.get_head(self.space.name)[0]
            self.on_first_push(
                FirstPush(remote=remote_sync.remote.name, entries=entries, bytes=size)
            )
        ref_prefix = remote_sync.remote.get_ref_dir(self.space.name)
        refs = {ref_prefix + name: oid for name, oid in push.refs.items()}
        expected = {ref_prefix + name: oid for name, oid in push.expected.items()}
        if not remote_sync.only_sends:
            refs = {**remote_sync.heartbeats.get_refs_to_push(), **refs}
        job = partial(self.transport.push, remote_sync.remote, refs, expected)
        return (
            partial(self._push_and_check_visible, remote_sync.remote, ref_prefix + own, job)
            if is_first
            else job
        )

    def _push_and_check_visible(
        self, remote: Remote, name: str, push: Callable[[], PushResult]
    ) -> PushResult:
        """Push this replica's log for the first time, and check that others can fetch it."""
        pushed = push()
        ref_result = pushed.refs.get(name)
        hidden_failure = (
            self.transport.detect_hidden_ref(remote, name)
            if ref_result and ref_result.failure is None
            else None
        )
        if ref_result is None or hidden_failure is None:
            return pushed
        return replace(
            pushed, refs={**pushed.refs, name: replace(ref_result, failure=hidden_failure)}
        )

    def _apply_push_result(self, remote_sync: RemoteSync, result: PushResult) -> PushResult:
        """Update the mirror after a push, and return the result for the logs only, by name."""
        if remote_sync.only_sends:
            ref_dir = remote_sync.remote.get_ref_dir(self.space.name)
            return replace(result, refs=select_refs_under(ref_dir, result.refs))
        accepted = {
            ref: ref_result.oid
            for ref, ref_result in result.refs.items()
            if ref_result.failure is None
        }
        updates = {ref: oid.removeprefix("+") for ref, oid in accepted.items()}
        self._update_mirror(remote_sync, remote_sync.mirror.with_updated_refs(updates))
        logs = select_refs_under(
            remote_sync.remote.get_ref_dir(self.space.name),
            remote_sync.heartbeats.record_push_outcomes(result.refs),
        )
        return PushResult(failure=result.failure, refs=logs)

    def _build_remote_report(self, remote_sync: RemoteSync) -> Exchanged:
        return Exchanged(
            remote=remote_sync.remote.name,
            fetched=remote_sync.round.fetched,
            received=dict(remote_sync.received),
            pushed=tuple(sorted(remote_sync.round.pushed)),
            own=send_check.get_seq_on_remote(
                self.space, self.space.journal.replica, remote_sync.round.remote_tips
            ),
            takes=remote_sync.remote.can_push,
            untaken=tuple(sorted(remote_sync.rejected)),
            findings=tuple(remote_sync.findings.values()),
            trouble=remote_sync.round.error,
            beats=HeartbeatsExchanged()
            if remote_sync.only_sends
            else remote_sync.heartbeats.build_report(),
            checked=remote_sync.round.checked,
        )

    def _save_remote_status(
        self, remote_syncs: Sequence[RemoteSync], reports: Sequence[Exchanged]
    ) -> None:
        """Save each remote's outcome for later commands."""
        now_ms = self.space.runtime.now_ms()
        statuses = {
            report.remote: remote_sync.build_status(report.own, now_ms)
            for remote_sync, report in zip(remote_syncs, reports, strict=True)
        }
        save_remote_statuses(self.space.store_dir, self.space.name, statuses)
