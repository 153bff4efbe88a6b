"""One sync: send this store's log, then fetch and verify the others, and push what remotes lack.

`GitSync` runs one `SyncRound` (sync_round.py) per remote, concurrently, so a slow or unreachable
remote delays no other. A send also checks our own ref (send_check.py): if a remote has
entries of ours that this store never wrote, the store is a copy and takes a new identity before it
commits anything. Journaled entries do not wait for an unresponsive host, however.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait

from waggle.base.errors import WaggleError
from waggle.base.git.remote import (
    Remote,
    load_mirror,
)
from waggle.base.git.remote_errors import RemoteProblem
from waggle.base.git.transport import Transport
from waggle.base.utils.model import Model
from waggle.core.log.journal.wakeup import wake_watchers
from waggle.core.log.space import LocalSpace
from waggle.core.log.storage.commit import CommittedSegment, LostSegmentError
from waggle.core.log.storage.tips import Finding
from waggle.core.sync import send_check
from waggle.core.sync.first_push import (
    First,  # noqa: F401 - older pickles look for it here
    FirstPush,
)
from waggle.core.sync.heartbeats import HeartbeatsExchanged
from waggle.core.sync.refused_log import list_refused_replicas
from waggle.core.sync.remote_sync import RemoteSync
from waggle.core.sync.replication_status import save_remote_statuses
from waggle.core.sync.round_actions import GitJobResult, RoundActions
from waggle.core.sync.sync_round import (
    Order,
    SyncRound,
)

CONCURRENT_REMOTES_MAX = 8
"""The number of remotes that are contacted concurrently."""
COMMIT_WAIT_S = 5.0
"""How long journaled entries wait for a remote's response before they are committed."""


class Exchanged(Model, frozen=True, kw_only=True):
    """What this store and one remote exchanged in one sync."""

    remote: str
    """The name of the remote."""
    fetched: bool
    """Whether the fetch from the remote succeeded."""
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
    """The problems that were found in the remote's logs."""
    trouble: RemoteProblem | None
    """Why the exchange with the remote failed, if it did."""
    beats: HeartbeatsExchanged = HeartbeatsExchanged()
    """The heartbeats that were exchanged. They are not entries."""
    checked: bool = False
    """Whether the remote answered the check of this replica's log that is part of a send."""


class Report(Model, frozen=True, kw_only=True):
    """The result of one sync."""

    space: str
    """The name of the space."""
    replica: str
    """The id of the device."""
    was: str | None
    """The previous replica id, if this store had to take a new one."""
    sealed: int
    """The number of entries that this sync committed."""
    head: int
    """The last sequence number of this replica's log."""
    remotes: tuple[Exchanged, ...]
    """What was exchanged with each remote."""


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
        `on_first_push` is called before a remote gets this device's log for the first time.
        """
        self.space = space
        self.transport = transport
        self.hidden = hidden
        self.should_relay = should_relay
        self.heartbeat_interval_ms = heartbeat_interval_ms
        self._actions = RoundActions(space, transport, hidden, on_first_push)

    @property
    def committed(self) -> Sequence[CommittedSegment]:
        """The log segments that were committed during the sync."""
        return self._actions.committed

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
        has_committed = all(item.only_sends and item.round.checked for item in remote_syncs)
        if not remote_syncs or not has_committed:
            self._commit_journal_or_raise(remote_syncs)
        replica = self.space.replica
        reports = tuple(map(self._build_remote_report, remote_syncs))
        self._save_remote_status(remote_syncs, reports)
        if any(item.received for item in reports):
            wake_watchers(self.space.store_dir)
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
        order: Order = "fetch_first"
        if remote.can_push and tips and send_check.has_unsent_entries(self.space, tips):
            order = "send_first"
        remote_sync = self._make_remote_sync(remote, order)
        remote_sync.mirror = mirror
        remote_sync.round.remote_tips = tips
        return remote_sync

    def _make_remote_sync(self, remote: Remote, order: Order) -> RemoteSync:
        refused = list_refused_replicas(self.space, remote)

        def should_relay(replica: str) -> bool:
            return replica not in refused and self.should_relay(remote, replica)

        round_ = SyncRound(should_relay, self.hidden, accepts_logs=remote.can_push, order=order)
        return RemoteSync(self.space, remote, round_, self.heartbeat_interval_ms)

    def _commit_journal_or_raise(self, remote_syncs: Sequence[RemoteSync]) -> None:
        try:
            self._actions.committed += self.space.commit_journal()
        except LostSegmentError as error:
            if not all(remote_sync.round.fetched for remote_sync in remote_syncs):
                raise
            raise WaggleError(
                error.code,
                f"{error.message}. None of the remotes that waggle contacted has the missing part "
                "of the log",
                "Run `waggle sync PATH` with the path of another device's clone that has it. If "
                "there is none, clone the project again and run `waggle init` there.",
            ) from error

    def _run_rounds(
        self,
        pool: ThreadPoolExecutor,
        remote_syncs: Sequence[RemoteSync],
        report: Callable[[Exchanged], None],
    ) -> None:
        running: dict[Future[GitJobResult], RemoteSync] = {}

        def submit_next_job(remote_sync: RemoteSync, result: GitJobResult | None) -> bool:
            job = self._actions.advance_round(remote_sync, result)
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
                self._actions.commit_journal()
            # Follow the order of submission, because that of the set is not deterministic.
            for future in [pending for pending in running if pending in finished]:
                remote_sync = running.pop(future)
                if not submit_next_job(remote_sync, future.result()):
                    report(self._build_remote_report(remote_sync))
            if not running:
                # What came from the last remote may be new to the first.
                for remote_sync in remote_syncs:
                    submit_next_job(remote_sync, None)

    def _build_remote_report(self, remote_sync: RemoteSync) -> Exchanged:
        own = self.space.journal.replica
        own_seq = send_check.get_seq_on_remote(self.space, own, remote_sync.round.remote_tips)
        heartbeats = HeartbeatsExchanged()
        if not remote_sync.only_sends:
            heartbeats = remote_sync.heartbeats.build_report()
        return Exchanged(
            remote=remote_sync.remote.name,
            fetched=remote_sync.round.fetched,
            received=dict(remote_sync.received),
            pushed=tuple(sorted(remote_sync.round.pushed)),
            own=own_seq,
            takes=remote_sync.remote.can_push,
            untaken=tuple(sorted(remote_sync.rejected)),
            findings=tuple(remote_sync.findings.values()),
            trouble=remote_sync.round.error,
            beats=heartbeats,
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
