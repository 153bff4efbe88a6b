"""A replica's sync daemon, which publishes new entries, receives others' and syncs through git.

One process serves all the replica's spaces. The daemon is never required: every command works
without it, and `waggle sync` does the rest.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import partial

import msgspec

from waggle.base.errors import BusyError, WaggleError
from waggle.base.git.remote import Remote, compute_project_id, get_remote_url
from waggle.base.utils import local_files
from waggle.base.utils.user_dirs import get_cache_dir
from waggle.core.log.journal.config import (
    Config,
    convert_settings_to_struct,
    find_unknown_settings,
    format_unknown_settings,
)
from waggle.core.log.journal.wakeup import (
    WakeupListener,
    hold_daemon_lock,
    is_daemon_in_program,
    is_daemon_running,
)
from waggle.core.log.space import LocalSpace
from waggle.core.state.presence import FailureDetector
from waggle.core.sync import daemon_link
from waggle.core.sync.git_scheduler import GitSyncScheduler
from waggle.core.sync.heartbeats import AgentKey, LiveHeartbeats
from waggle.core.sync.live_exchange import ExchangeServer
from waggle.core.sync.peer import Peer, make_loop_waker
from waggle.core.sync.space_session import (
    DaemonConfig,
    DaemonEvent,
    DaemonEventKind,
    Executors,
    SpaceSession,
)
from waggle.core.sync.wire import TOPIC_HEARTBEAT
from waggle.core.sync.zenoh import LiveSettings, find_unavailability

POLL_INTERVAL_S = 0.25
"""How often the daemon polls for changes that no wake-up announced."""
LOCAL_DISCOVERY_SUFFIX = "-l"
"""Ends the discovery directory of daemons without a remote. A socket's path must be short."""
STANDBY_INTERVAL_S = 1.0
"""How often a process that stands by checks that the daemon is still running."""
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
        is_up: bool = False,
    ) -> None:
        """Set up the daemon, for `waggle up` if `is_up` and otherwise for a program.

        `make_detector` creates the failure detector of each space.
        """
        self._is_up = is_up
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
            stack.enter_context(hold_daemon_lock(first_space.store_dir, is_up=self._is_up))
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
            stack.enter_context(daemon_link.publish_scope(first_space.store_dir, self._get_scope()))
            exchanges = ExchangeServer(self.sessions, self.peer, executors, wakeup)

            def on_wakeup() -> None:
                # Drain first, so that any later signal wakes the daemon again.
                datagrams = wakeup.drain()
                runner.wake()
                exchanges.start_requested_exchanges(datagrams)

            self._emit_event("open", f"device {replica[:12]}, project {self.config.project}")
            if self._is_up and self.config.follows_choice and not self.config.remotes:
                self._emit_event(
                    "open",
                    "No git remote was chosen for the log, so this daemon syncs only directly with "
                    "others. To choose one, run `waggle init --remote REMOTE`, and restart it.",
                )
            scheduler = GitSyncScheduler(
                self.config, self.sessions, self.peer, executors, runner.wake, self.report
            )
            await stack.enter_async_context(executors.run())
            loop.add_reader(wakeup.fileno(), on_wakeup)
            stack.callback(loop.remove_reader, wakeup.fileno())
            for coroutine in (
                runner.run(partial(self._run_step, scheduler)),
                self._publish_hellos_forever(),
                scheduler.run(),
            ):
                executors.start_task(coroutine)
            yield self
        self._emit_event(
            "closed",
            "The sync daemon has stopped. Nothing is lost, and all commands keep working without "
            "it.",
        )

    @asynccontextmanager
    async def serve_or_stand_by(self, store_dir: str) -> AsyncIterator[None]:
        """Run within this context, or leave that to the replica's daemon for as long as it runs.

        A program raises `busy` if that daemon does not serve the first of the spaces, and `up` does
        if that daemon may be another `up`.
        """
        async with AsyncExitStack() as stack:
            try:
                await stack.enter_async_context(self.serve())
            except BusyError:
                if not is_daemon_running(store_dir):
                    raise
                if not self._is_up:
                    daemon_link.require_served_space(store_dir, self.config.spaces[0])
                elif is_daemon_in_program(store_dir):
                    self._report_standby(store_dir)
                else:
                    raise
                executors = await stack.enter_async_context(Executors(self._open_space).run())
                executors.start_task(self._take_over_when_free(store_dir))
            yield

    def _report_standby(self, store_dir: str) -> None:
        """Say that a program syncs in place of `up`, and whether it leaves anything out."""
        self._emit_event(
            "open",
            "A program is already running the sync daemon, with its own settings. `waggle up` does "
            "everything else now, and takes over the syncing when that program ends.",
        )
        scope = daemon_link.read_daemon_scope(store_dir)
        if scope is None:  # the program is still starting
            return
        for space in self.config.spaces:
            if not scope.covers(space, self.config.remotes):
                self._emit_event(
                    "warning",
                    f"That program leaves out the space {space} or one of the remotes. To sync "
                    "them now, restart the program while `waggle up` is running.",
                )

    async def _take_over_when_free(self, store_dir: str) -> None:
        while True:
            await asyncio.sleep(STANDBY_INTERVAL_S)
            if not is_daemon_running(store_dir):
                with suppress(BusyError):  # another process was faster
                    async with self.serve():
                        await asyncio.Future()

    def _get_scope(self) -> daemon_link.DaemonScope:
        remotes = tuple(remote.cache_key for remote in self.config.remotes)
        return daemon_link.DaemonScope(pid=os.getpid(), spaces=self.config.spaces, remotes=remotes)

    def _open_peer(self) -> None:
        """Connect to other daemons. Without Zenoh, use only git unless a network is configured."""
        error = find_unavailability()
        if error is None:
            self.peer.open()
            return
        if self.config.live.is_networked:
            raise error
        self._emit_event(
            "warning", f"This device will sync only through git, which is slower: {error.message}."
        )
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


def load_live_settings(
    config: Config, environ: Mapping[str, str], *, has_remote: bool = True
) -> LiveSettings:
    """Return the live sync settings, or raise `invalid` if they are malformed.

    By default, this user's clones on this machine discover each other through a private directory.
    """
    try:
        settings = convert_settings_to_struct(config.live, LiveSettings)
    except ValueError as error:
        message = f"config.toml, [live]: {error}"
        raise WaggleError(
            "invalid", message, "Correct that setting in .git/waggle/config.toml."
        ) from error
    if settings.meeting is not None:
        return settings
    directory = get_discovery_dir(environ)
    if not (has_remote or settings.is_networked):
        # A daemon forwards every log that it receives, so a log that must stay on this machine
        # meets only the daemons whose own logs stay here too.
        directory += LOCAL_DISCOVERY_SUFFIX
    return msgspec.structs.replace(settings, meeting=directory)


def get_discovery_dir(environ: Mapping[str, str]) -> str:
    """Return the directory through which this user's daemons on this machine find each other."""
    runtime_dir = environ.get("XDG_RUNTIME_DIR")
    if runtime_dir and os.path.isdir(runtime_dir):
        return local_files.DAEMON_ADDRESSES.get_path(runtime_dir)
    return local_files.FALLBACK_ADDRESSES.get_path(get_cache_dir(environ))


def create_daemon(  # noqa: PLR0913 - the arguments are independent
    open_space: Callable[[str], LocalSpace],
    spaces: Sequence[str],
    cwd: str,
    environ: Mapping[str, str],
    *,
    remote_names: Sequence[str] = (),
    offline: bool = False,
    timeout_s: float = 120.0,
    report: Callable[[DaemonEvent], None] = lambda _: None,
    is_up: bool = False,
) -> SyncDaemon:
    """Return a sync daemon for `spaces` that is not running yet.

    Raises `invalid` or `environment` for bad settings.
    """
    with open_space(spaces[0]) as space:
        git = space.objects.git
        config = space.read_sync_settings()
        remotes = []
        if not offline:
            remotes = _resolve_remotes(space, remote_names, cwd)
        has_remote = bool(remotes or space.list_log_remotes())
        daemon_config = DaemonConfig(
            project=config.project or compute_project_id(git),
            live=load_live_settings(config, environ, has_remote=has_remote),
            spaces=tuple(spaces),
            remotes=tuple(remotes),
            addresses=tuple(get_remote_url(space.objects.git, remote) for remote in remotes),
            follows_choice=not (remote_names or offline),
            timeout_s=timeout_s,
        )
        if unknown_keys := find_unknown_settings(config.live, LiveSettings):
            report(
                DaemonEvent(
                    kind="warning",
                    text=f"config.toml, [live]: {format_unknown_settings(unknown_keys)}",
                )
            )
    return SyncDaemon(open_space, daemon_config, report, make_detector=FailureDetector, is_up=is_up)


def _resolve_remotes(space: LocalSpace, remote_names: Sequence[str], cwd: str) -> list[Remote]:
    try:
        return space.resolve_remotes(remote_names, cwd)
    except WaggleError as error:
        if remote_names or error.code != "environment":
            raise
        return []  # a daemon is useful even without a remote
