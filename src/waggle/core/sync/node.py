"""A replica's sync daemon, which publishes new entries, receives others' and syncs through git.

One process serves all the replica's spaces. The daemon is never required: every command works
without it, and `waggle sync` does the rest.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

import msgspec

from waggle.base.errors import WaggleError
from waggle.base.git.remote import Remote, compute_project_id, get_remote_url
from waggle.base.git.transport import Transport
from waggle.base.utils.user_dirs import get_cache_dir
from waggle.base.utils.waiting import wait_at_most
from waggle.core.log.journal.config import (
    Config,
    convert_settings_to_struct,
    find_unknown_settings,
    format_unknown_settings,
)
from waggle.core.log.journal.wakeup import WakeupListener, hold_daemon_lock
from waggle.core.log.space import LocalSpace
from waggle.core.state.presence import FailureDetector
from waggle.core.sync.first_push import announce_first_push
from waggle.core.sync.git_sync import Exchanged, GitSync, Report
from waggle.core.sync.gossip import encode_segments
from waggle.core.sync.heartbeats import DAEMON_INTERVAL_MS, AgentKey, LiveHeartbeats
from waggle.core.sync.peer import Peer, make_loop_waker
from waggle.core.sync.rate_limit import Backoff, choose_relay_daemon, compute_sync_interval_s
from waggle.core.sync.space_session import (
    DaemonConfig,
    DaemonEvent,
    DaemonEventKind,
    Executors,
    SpaceSession,
)
from waggle.core.sync.upkeep import upload_content
from waggle.core.sync.wire import TOPIC_HEARTBEAT, TOPIC_SEGMENT
from waggle.core.sync.withheld_commits import publish_withheld_commits
from waggle.core.sync.zenoh import LiveSettings, find_unavailability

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
        self._runtime = next(iter(sessions.values())).space.runtime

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
            while (delay_s := schedule.next_sync_s - loop.time()) > 0:
                schedule.has_news.clear()
                await wait_at_most(schedule.has_news.wait(), delay_s)

    def _draw_jitter(self) -> float:
        return int.from_bytes(self._runtime.entropy(4), "big") / 2**32

    async def _sync_space(
        self, name: str, remote: Remote | None, *, send_only: bool = False
    ) -> Sequence[Exchanged]:
        """Sync one space with one remote, or only commit its journal if `remote` is None."""
        local_space = self._sessions[name].space
        daemons = self._peer.list_connected_replicas(name) | {local_space.replica}
        transport = Transport(
            local_space.repository.common_dir,
            local_space.objects.git.environ,
            self._config.timeout_s,
        )

        def should_relay(remote: Remote, replica: str) -> bool:
            return choose_relay_daemon(remote, replica, daemons) == local_space.replica

        def warn(text: str) -> None:
            self._report(DaemonEvent(kind="warning", text=text, space=name))

        def run_sync(space: LocalSpace) -> tuple[Report, list[bytes]]:
            remotes = [] if remote is None else [remote]
            publish_withheld_commits(space, remotes)
            # A failed upload is left for `waggle sync` to report.
            upload_content(space, remotes, self._config.timeout_s)
            git_sync = GitSync(
                space,
                transport,
                hidden=space.get_distrusted_replicas(),
                should_relay=should_relay,
                heartbeat_interval_ms=DAEMON_INTERVAL_MS,
                on_first_push=partial(announce_first_push, warn),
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


POLL_INTERVAL_S = 0.25
"""How often the daemon polls for changes that no wake-up announced."""
HELLO_INTERVAL_S = 5.0
"""How often the daemon announces its log heads."""


class StepRunner:
    """Runs a daemon's step function on every wake-up, and periodically.

    Steps run as event loop callbacks, because a task that awaits an event starts one iteration
    later.
    """

    def __init__(self) -> None:
        self._step: Callable[[], bool] | None = None
        """None unless `run` is running."""
        self._failed: asyncio.Future[None]

    def wake(self) -> None:
        """Run a step immediately. Call this on the event loop's thread."""
        if self._step is None:
            return
        try:
            if self._step():
                asyncio.get_running_loop().call_soon(self.wake)
        except Exception as error:  # noqa: BLE001 - `run` raises it
            self._step = None
            self._failed.set_exception(error)

    async def run(self, step: Callable[[], bool]) -> None:
        """Run steps until canceled or one raises. A step returns whether to run another."""
        self._step = step
        self._failed = asyncio.get_running_loop().create_future()
        try:
            while not self._failed.done():
                self.wake()
                await asyncio.wait([self._failed], timeout=POLL_INTERVAL_S)
            self._failed.result()
        finally:
            self._step = None


class SyncDaemon:
    """One replica's sync daemon. Start it with `serve`."""

    def __init__(
        self,
        open_space: Callable[[str], LocalSpace],
        config: DaemonConfig,
        report: Callable[[DaemonEvent], None] = lambda _: None,
        *,
        make_detector: Callable[[], FailureDetector[AgentKey]],
    ) -> None:
        """Set up the daemon. `make_detector` creates the failure detector of each space."""
        self.config = config
        self.report = report
        self.sessions: dict[str, SpaceSession] = {}
        """The session of each space, while the daemon runs."""
        self._live_heartbeats: dict[str, LiveHeartbeats] = {}
        self._make_detector = make_detector
        self._open_space = open_space

    @asynccontextmanager
    async def serve(self) -> AsyncIterator[SyncDaemon]:
        """Run within this context. Raises `busy` if this replica already has a daemon."""
        loop = asyncio.get_running_loop()
        runner = StepRunner()
        async with AsyncExitStack() as stack:
            spaces = [stack.enter_context(self._open_space(name)) for name in self.config.spaces]
            first_space = spaces[0]
            stack.enter_context(hold_daemon_lock(first_space.store_dir))
            replica = first_space.replica
            wakeup = WakeupListener(first_space.store_dir)
            stack.callback(wakeup.close)
            self.peer = Peer(
                self.config.live,
                self.config.project,
                replica,
                self.config.spaces,
                make_loop_waker(loop, runner.wake),
            )
            stack.push_async_callback(asyncio.to_thread, self.peer.close)
            executors = Executors(self._open_space)
            for space in spaces:
                session = SpaceSession(space, self.peer, executors, runner.wake, self.report)
                stack.callback(session.close)
                self.sessions[space.name] = session
                self._live_heartbeats[space.name] = LiveHeartbeats(space, self._make_detector())
            self._open_peer()

            def on_wakeup() -> None:
                wakeup.drain()  # drain first, so that any later signal wakes the daemon again
                runner.wake()

            loop.add_reader(wakeup.fileno(), on_wakeup)
            stack.callback(loop.remove_reader, wakeup.fileno())
            self._emit_event("open", f"replica {replica[:12]}, project {self.config.project}")
            scheduler = GitSyncScheduler(
                self.config, self.sessions, self.peer, executors, runner.wake, self.report
            )
            await stack.enter_async_context(executors.run())
            for coroutine in (
                runner.run(partial(self._run_step, scheduler)),
                self._publish_hellos_forever(),
                scheduler.run(),
            ):
                executors.start_task(coroutine)
            yield self
        self._emit_event(
            "closed", "nothing is lost; all commands keep working without the sync daemon"
        )

    def _open_peer(self) -> None:
        """Connect to other daemons. Without Zenoh, use only git unless a network is configured."""
        error = find_unavailability()
        if error is None:
            self.peer.open()
            return
        if self.config.live.is_networked:
            raise error
        self._emit_event("warning", f"{error.message}; entries are exchanged only through git")
        self._emit_event("warning", error.next_step)

    def _emit_event(self, kind: DaemonEventKind, text: str) -> None:
        self.report(DaemonEvent(kind=kind, text=text))

    def _run_step(self, scheduler: GitSyncScheduler) -> bool:
        """Run one step, and return whether more work may be waiting for the next one."""
        has_received = self._handle_messages_and_requests()
        if has_received:
            self._fold_new_entries()
            self._publish_new_entries(scheduler)
        else:
            self._publish_new_entries(scheduler)
            self._fold_new_entries()
        self._publish_and_monitor_heartbeats()
        for session in self.sessions.values():
            session.trim_live_buffer()
        return has_received

    def _publish_new_entries(self, scheduler: GitSyncScheduler) -> None:
        for name, session in self.sessions.items():
            if session.publish_new_entries():
                scheduler.notify_new_entries(name)

    def _fold_new_entries(self) -> None:
        for session in self.sessions.values():
            session.fold_new_entries()

    def _publish_and_monitor_heartbeats(self) -> None:
        """Publish new heartbeats and update the suspicions of silent agents."""
        now_s = asyncio.get_running_loop().time()
        for name, live_heartbeats in self._live_heartbeats.items():
            self.sessions[name].publish(
                TOPIC_HEARTBEAT, live_heartbeats.collect_new_messages(now_s)
            )
            live_heartbeats.update_suspicions(now_s)

    def _handle_messages_and_requests(self) -> bool:
        """Handle a batch of queued messages and requests. Return whether there were any.

        The peer queues nothing for spaces that are not served.
        """
        events = self.peer.take_events()
        queries = self.peer.take_queries()
        for event in events:
            if event.kind == TOPIC_HEARTBEAT:
                self._live_heartbeats[event.space].receive_message(
                    event.data, asyncio.get_running_loop().time()
                )
            else:
                self.sessions[event.space].handle_event(event)
        for query in queries:
            self.sessions[query.space].respond_to_request(query)
        return bool(events or queries)

    async def _publish_hellos_forever(self) -> None:
        while True:
            for name, session in self.sessions.items():
                session.announce_log_heads()
                session.publish(
                    TOPIC_HEARTBEAT, self._live_heartbeats[name].get_messages_to_resend()
                )
            await asyncio.sleep(HELLO_INTERVAL_S)


def load_live_settings(config: Config, environ: Mapping[str, str]) -> LiveSettings:
    """Return the live sync settings, or raise `invalid` if they are malformed.

    By default, this user's clones on this machine discover each other through a private directory.
    """
    table = {} if config.local_only else config.live
    try:
        settings = convert_settings_to_struct(table, LiveSettings)
    except ValueError as error:
        message = f"config.toml, [live]: {error}"
        raise WaggleError("invalid", message, "Correct that setting.") from error
    if settings.meeting is not None:
        return settings
    return msgspec.structs.replace(settings, meeting=get_discovery_dir(environ))


def get_discovery_dir(environ: Mapping[str, str]) -> str:
    """Return the directory through which this user's daemons on this machine find each other."""
    runtime_dir = environ.get("XDG_RUNTIME_DIR")
    if runtime_dir and os.path.isdir(runtime_dir):
        return os.path.join(runtime_dir, "waggle")
    return os.path.join(get_cache_dir(environ), "waggle-up")


def create_daemon(
    open_space: Callable[[str], LocalSpace],
    spaces: Sequence[str],
    cwd: str,
    environ: Mapping[str, str],
    *,
    remote_names: Sequence[str] = (),
    offline: bool = False,
    timeout_s: float = 120.0,
    report: Callable[[DaemonEvent], None] = lambda _: None,
) -> SyncDaemon:
    """Return a sync daemon for `spaces` that is not running yet.

    Raises `invalid` or `environment` for bad settings.
    """
    with open_space(spaces[0]) as space:
        git = space.objects.git
        config = space.config
        remotes = []
        if not offline:
            remotes = _resolve_remotes(space, remote_names, cwd)
        daemon_config = DaemonConfig(
            project=config.project or compute_project_id(git),
            live=load_live_settings(config, environ),
            spaces=tuple(spaces),
            remotes=tuple(remotes),
            addresses=tuple(get_remote_url(space.objects.git, remote) for remote in remotes),
            timeout_s=timeout_s,
        )
        if unknown_keys := find_unknown_settings(config.live, LiveSettings):
            report(
                DaemonEvent(
                    kind="warning",
                    text=f"config.toml, [live]: {format_unknown_settings(unknown_keys)}",
                )
            )
    return SyncDaemon(open_space, daemon_config, report, make_detector=FailureDetector)


def _resolve_remotes(space: LocalSpace, remote_names: Sequence[str], cwd: str) -> list[Remote]:
    try:
        return space.resolve_remotes(remote_names, cwd)
    except WaggleError as error:
        if remote_names or error.code != "environment":
            raise
        return []  # a daemon is useful even without a remote
