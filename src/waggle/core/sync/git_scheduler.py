"""When the sync daemon commits the journal, and fetches from and pushes to each remote."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Mapping, Sequence

from waggle.base.errors import WaggleError
from waggle.base.git.remote import Remote
from waggle.base.git.remote_errors import redact_credentials
from waggle.base.git.transport import Transport
from waggle.base.utils.waiting import wait_at_most
from waggle.core.log.journal.wakeup import read_watcher_notes
from waggle.core.log.space import LocalSpace
from waggle.core.sync.git_sync import Exchanged, GitSync, Report
from waggle.core.sync.gossip import encode_segments
from waggle.core.sync.heartbeats import DAEMON_INTERVAL_MS
from waggle.core.sync.peer import Peer
from waggle.core.sync.rate_limit import Backoff, choose_relay_daemon, compute_sync_interval_s
from waggle.core.sync.space_session import (
    DaemonConfig,
    DaemonEvent,
    Executors,
    SpaceSession,
)
from waggle.core.sync.upkeep import POLL_FOR_WATCHERS, upload_content
from waggle.core.sync.wire import TOPIC_SEGMENT
from waggle.core.sync.withheld_commits import publish_withheld_commits

COMMIT_INTERVAL_S = 1.0
"""How often the journal is committed if there are no remotes."""
IDLE_INTERVALS_MAX = 9
"""The most intervals that are added to the delay while a remote has nothing new."""


class GitSyncScheduler:
    """Commits, fetches and pushes all spaces of a daemon while `run` is running.

    Each remote has its own interval, which is shorter when there are new entries.
    """

    def __init__(
        self,
        config: DaemonConfig,
        sessions: Mapping[str, SpaceSession],
        peer: Peer,
        executors: Executors,
        wake: Callable[[], None],
        report: Callable[[DaemonEvent], None],
    ) -> None:
        self._config = config
        self._sessions = sessions
        self._peer = peer
        self._executors = executors
        self._wake = wake
        self._report = report
        self._uncommitted: set[str] = set()
        self._schedules = [
            _RemoteSchedule(remote, address)
            for remote, address in zip(config.remotes, config.addresses, strict=True)
        ]
        first_space = next(iter(sessions.values())).space
        self._runtime = first_space.runtime
        self._store_dir = first_space.store_dir

    def notify_new_entries(self, space: str) -> None:
        """Record that a space has entries to commit and push."""
        self._uncommitted.add(space)
        for schedule in self._schedules:
            schedule.expedite()

    async def run(self) -> None:
        """Sync until canceled. Each remote has its own task, so none waits for another."""
        if not self._schedules:
            await self._commit_periodically()
        async with asyncio.TaskGroup() as group:
            for schedule in self._schedules:
                group.create_task(self._sync_remote_forever(schedule))

    async def _commit_periodically(self) -> None:
        """Commit the journal periodically, since there is no remote whose sync would do it."""
        while True:
            names, self._uncommitted = self._uncommitted, set()
            for name in sorted(names):
                await self._sync_space(name, None)
            await asyncio.sleep(COMMIT_INTERVAL_S)

    async def _sync_remote_forever(self, schedule: _RemoteSchedule) -> None:
        loop = asyncio.get_running_loop()
        while True:
            results: list[Exchanged] = []
            send_only = not schedule.begin_sync(loop.time())
            for name in self._sessions:
                results += await self._sync_space(name, schedule.remote, send_only=send_only)
            devices = 1 + max(
                len(self._peer.list_connected_replicas(name)) for name in self._sessions
            )
            schedule.reschedule_after_sync(
                results, devices * len(self._sessions), loop.time(), self._draw_jitter()
            )
            if schedule is self._schedules[0] and not any(item.trouble for item in results):
                await self._poll_for_watchers(schedule.remote)
            await self._wait_for_next_sync(schedule)

    async def _wait_for_next_sync(self, schedule: _RemoteSchedule) -> None:
        loop = asyncio.get_running_loop()
        while (delay_s := schedule.next_sync_s - loop.time()) > 0:
            # A worker leaves its polling to the daemon, which then may not slow down when idle.
            if read_watcher_notes(self._store_dir):
                schedule.end_idle_delay()
                delay_s = schedule.next_sync_s - loop.time()
            schedule.has_news.clear()
            await wait_at_most(schedule.has_news.wait(), min(delay_s, schedule.interval_s))

    async def _poll_for_watchers(self, remote: Remote) -> None:
        """Look for the changes on remotes, other than in the logs, that watchers wait for."""
        notes = read_watcher_notes(self._store_dir)
        if not notes:
            return

        def poll(space: LocalSpace) -> None:
            for run in space.registry.load_extensions(POLL_FOR_WATCHERS):
                run(space, transport, notes)

        name, session = next(iter(self._sessions.items()))
        transport = self._create_transport(session.space)
        try:
            await self._executors.run_on_space_thread(f"git-{remote.cache_key}", name, poll)
        except WaggleError as error:
            text = f"{error.message}. {error.next_step}"
            self._report(DaemonEvent(kind="trouble", text=text, space=name))
        finally:
            transport.cancel()

    def _require_still_chosen(self, space: LocalSpace, remote: Remote) -> None:
        """Raise if a person has withdrawn `remote` or repointed it since the daemon started."""
        if self._config.follows_choice and remote not in space.resolve_remotes((), os.curdir):
            raise WaggleError(
                "not_allowed",
                f"waggle no longer syncs with {redact_credentials(remote.name)}, because the log's "
                "remotes have changed",
                "To use the present ones, restart `waggle up`, or the program that syncs.",
            )

    def _create_transport(self, space: LocalSpace) -> Transport:
        common_dir = space.repository.common_dir
        return Transport(common_dir, space.objects.git.environ, self._config.timeout_s)

    def _draw_jitter(self) -> float:
        return int.from_bytes(self._runtime.entropy(4), "big") / 2**32

    async def _sync_space(
        self, name: str, remote: Remote | None, *, send_only: bool = False
    ) -> Sequence[Exchanged]:
        """Sync one space with one remote, or only commit its journal if `remote` is None."""
        local_space = self._sessions[name].space
        daemons = self._peer.list_connected_replicas(name) | {local_space.replica}
        transport = self._create_transport(local_space)

        def should_relay(remote: Remote, replica: str) -> bool:
            return choose_relay_daemon(remote, replica, daemons) == local_space.replica

        def run_sync(space: LocalSpace) -> tuple[Report, list[bytes]]:
            remotes = []
            if remote is not None:
                self._require_still_chosen(space, remote)
                remotes = [remote]
            publish_withheld_commits(space, remotes)
            # A failed upload is left for `waggle sync` to report.
            upload_content(space, remotes, self._config.timeout_s)
            git_sync = GitSync(
                space,
                transport,
                hidden=space.get_distrusted_replicas(),
                should_relay=should_relay,
                heartbeat_interval_ms=DAEMON_INTERVAL_MS,
            )
            sync_report = git_sync.send(remotes) if send_only else git_sync.sync(remotes)
            oids = [segment.oid for segment in git_sync.committed]
            return sync_report, encode_segments(space, space.replica, oids)

        try:
            track = "" if remote is None else remote.cache_key
            report, segments = await self._executors.run_on_space_thread(
                f"git-{track}", name, run_sync
            )
        except WaggleError as error:
            text = f"{error.message}. {error.next_step}"
            self._report(DaemonEvent(kind="trouble", text=text, space=name))
            self._uncommitted.add(name)
            return ()
        finally:
            transport.cancel()  # a daemon that is stopping does not wait for a host
        self._sessions[name].publish(TOPIC_SEGMENT, segments)
        self._wake()
        if any(result.received or result.pushed or result.trouble for result in report.remotes):
            self._report(DaemonEvent(kind="synced", text="", space=name, report=report))
        return report.remotes


class _RemoteSchedule:
    """When to sync with a remote: at its rate limit after changes, and less often when idle."""

    def __init__(self, remote: Remote, address: str) -> None:
        self.remote = remote
        self._address = address
        self._backoff = Backoff(base_interval_s=compute_sync_interval_s(address, 1))
        self._idle_count = 0
        self.has_news = asyncio.Event()
        self._earliest_s = self.next_sync_s = self._receive_s = 0.0
        self._only_sent = False

    def begin_sync(self, now: float) -> bool:
        """Return whether the sync that starts now also receives.

        New local entries bring a sync forward only to send. The sync after that one receives, so
        that a steady writer still gets the others' entries.
        """
        self._only_sent = now < self._receive_s and not self._only_sent
        return not self._only_sent

    @property
    def interval_s(self) -> float:
        """The shortest time between two syncs."""
        return self._backoff.interval_s

    def end_idle_delay(self) -> None:
        """Receive as early as the rate limit allows, even if the remote has had nothing new."""
        self.next_sync_s = min(self.next_sync_s, self._earliest_s)
        self._receive_s = min(self._receive_s, self._earliest_s)

    def expedite(self) -> None:
        """Schedule the next sync as early as the rate limit allows, for new local entries."""
        self._idle_count = 0
        self.next_sync_s = min(self.next_sync_s, self._earliest_s)
        self.has_news.set()

    def reschedule_after_sync(
        self, results: Sequence[Exchanged], client_count: int, now: float, jitter: float
    ) -> None:
        """Schedule the next sync. `client_count` (devices times spaces) shares the limit."""
        has_changes = self._only_sent or any(result.received or result.pushed for result in results)
        failure = next((result.trouble for result in results if result.trouble is not None), None)
        if has_changes:
            self._idle_count = 0
        else:
            self._idle_count = min(self._idle_count + 1, IDLE_INTERVALS_MAX)
        doublings = self._backoff.adjust_after_sync(failure).doublings
        self._backoff = Backoff(
            base_interval_s=compute_sync_interval_s(self._address, client_count),
            doublings=doublings,
        )
        delay_s = self._backoff.compute_delay_s(jitter)
        self._earliest_s = now + delay_s
        intervals = 1
        if failure is None:
            intervals += self._idle_count
        self.next_sync_s = now + delay_s * intervals
        self._receive_s = self.next_sync_s
