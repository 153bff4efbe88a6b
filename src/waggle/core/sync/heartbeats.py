"""Replicate heartbeats, live through the sync daemon or through git as one parentless commit.

    refs/waggle-beats/<space>/<replica>    locally only our own, on a remote everyone's

Each commit replaces the last, so heartbeats leave no history: a replaced commit is unreachable and
`git gc` removes it. A record becomes a git object only during a sync, and only if the remote does
not already have it. Heartbeats travel in the same fetch and push as the logs. No device relays
another's heartbeats.

An incoming record is untrusted until it is verified, and only a higher counter is accepted. A
remote that was rolled back therefore changes nothing here and receives the newer record again.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING

from waggle.base.errors import WaggleError
from waggle.base.git.commit_objects import encode_commit
from waggle.base.git.remote import Remote, select_refs_under
from waggle.base.git.remote_errors import RemoteProblem, make_remote_failure
from waggle.base.git.subprocess_git import SEGMENT_OBJECT_BYTES_MAX, MissingObjectError
from waggle.base.git.transport import RefPushResult
from waggle.base.utils.ids import is_replica_id
from waggle.base.utils.model import Model
from waggle.core.log.format.heartbeat import (
    FILE_BYTES_MAX,
    Heartbeat,
    SignedHeartbeats,
    decode_record,
    encode_record_file,
    parse_record_file,
    sign_heartbeats,
)
from waggle.core.log.format.segment import format_commit_identity
from waggle.core.log.journal.heartbeats import (
    DetectorState,
    HeartbeatStore,
    MergeResult,
    ReceivedHeartbeat,
)
from waggle.core.sync import wire
from waggle.core.sync.wire import WireError

if TYPE_CHECKING:
    from waggle.base.git.libgit2 import Objects
    from waggle.core.log.space import LocalSpace
    from waggle.core.state.presence import FailureDetector, Suspicion


REFS = "refs/waggle-beats"
HEARTBEATS_FILE = "beats.jsonl"
DAEMON_INTERVAL_MS = 60_000
"""How often the daemon exchanges heartbeats with a remote. Each exchange can leave a pack.

A lease that must stay visible through git alone has to be longer than this.
"""
SYNC_LOCK_WAIT_MS = 5000
"""How long a sync waits for a process that is writing a heartbeat."""
_COMMIT_HEADER = re.compile(rb"tree [0-9a-f]{40}\n(author|parent) ")
"""Matches the start of a commit object."""


class HeartbeatsExchanged(Model, frozen=True, kw_only=True):
    """The heartbeats exchanged between this store and one remote in one sync."""

    fresh: int = 0
    """The number of agents' heartbeats that were new to this device."""
    refused: Mapping[str, str] = {}
    """Why records were rejected, by the replica name that the remote gives them."""
    pushed: bool = False
    """Whether this replica's record was pushed to the remote."""
    trouble: RemoteProblem | None = None
    """Why the remote rejected the record, or why this store could not process it."""


Carried = HeartbeatsExchanged  # the released name


def get_heartbeat_ref_dir(remote: Remote, space: str) -> str:
    """Return the remote's ref prefix for the heartbeats of `space`, with a trailing slash."""
    return f"{remote.prefix}-beats/{space}/"


class GitHeartbeatSync:
    """Exchanges heartbeats with one remote in one sync. Use it from the space's thread."""

    def __init__(self, space: LocalSpace, remote: Remote, interval_ms: int = 0) -> None:
        """Prepare the exchange, which is skipped if one took place within `interval_ms`."""
        self._ref_prefix = get_heartbeat_ref_dir(remote, space.name)
        """The prefix of the heartbeat refs on the remote."""
        self._space = space
        self._heartbeats = HeartbeatStore(space.store_dir, space.name, SYNC_LOCK_WAIT_MS)
        self._now_ms = space.runtime.now_ms()
        self._track = remote.cache_key
        self._ref = ""
        """The name of this replica's heartbeat ref on the remote."""
        self._remote_oid: str | None = None
        """The commit that the remote has for this replica's record."""
        self._local_oid: str | None = None
        """The commit that it should have. None before the fetch, or if there is no record."""
        self._new_count = 0
        self._refused: dict[str, str] = {}
        self._pushed = False
        self._error: RemoteProblem | None = None
        self._is_due = False
        with self._capture_errors():
            self._is_due = self._heartbeats.is_exchange_due(
                remote.cache_key, self._now_ms, interval_ms
            )

    @contextmanager
    def _capture_errors(self) -> Iterator[None]:
        """Record a local heartbeat error instead of raising it, so that the logs still sync."""
        try:
            yield
        except WaggleError as error:
            if error.code == "busy":
                self._error = make_remote_failure("busy", error.message)
            else:
                self._error = make_remote_failure("broken", error.message)

    def get_fetch_prefixes(self) -> list[str]:
        """Return the ref prefix to fetch in addition to that of the logs, if any."""
        return [self._ref_prefix] if self._is_due else []

    def has_unsent_record(self, refs: Mapping[str, str]) -> bool:
        """Return whether a remote with `refs` is to get this replica's record in this sync."""
        with self._capture_errors():
            if self._is_due and (signed := get_own_signed_record(self._space, self._heartbeats)):
                remote_oid = refs.get(self._ref_prefix + signed.replica)
                return _commit_own_record(self._space, signed) != remote_oid
        return False

    def adopt_fetched_and_prepare_push(self, refs: Mapping[str, str]) -> None:
        """Adopt the fetched heartbeat records, and prepare ours for the push."""
        if self._is_due:
            with self._capture_errors():
                self._receive_refs(refs)

    def _receive_refs(self, refs: Mapping[str, str]) -> None:
        remote_records = select_refs_under(self._ref_prefix, refs)
        for name, oid in remote_records.items():
            adoption = self._adopt_remote_record(name, oid)
            self._new_count += len(adoption.new_heartbeats)
            if adoption.status == "refused":
                self._refused[name[:80]] = adoption.reason
        signed = get_own_signed_record(self._space, self._heartbeats)
        if signed is not None:
            self._ref = f"{self._ref_prefix}{signed.replica}"
            self._local_oid = _commit_own_record(self._space, signed)
            self._remote_oid = remote_records.get(signed.replica)
        self._heartbeats.record_exchange(self._track, self._now_ms)

    def _adopt_remote_record(self, name: str, oid: str) -> MergeResult:
        """Adopt the record that the remote has under `name`."""
        if not is_replica_id(name):
            return MergeResult(status="refused", reason="its name is not a device id")
        if not self._space.objects.is_object_readable(oid):
            # It was replaced during the fetch. The next sync will get the new one.
            return MergeResult(status="known")
        try:
            signed = parse_record_file(
                _read_record_file(self._space.objects, oid), self._space.name, name
            )
        except (ValueError, MissingObjectError) as error:
            return MergeResult(status="refused", reason=f"it is not a heartbeat record: {error}")
        return adopt_record(self._space, self._heartbeats, signed, live=False)

    def get_refs_to_push(self) -> dict[str, str]:
        """Return our heartbeat ref and its new commit, if the remote is out of date.

        The plus sign forces the update, because a record's commit has no parent.
        """
        if (
            self._local_oid is None
            or self._local_oid == self._remote_oid
            or self._error is not None
        ):
            return {}
        return {self._ref: f"+{self._local_oid}"}

    def record_push_outcomes(
        self, outcomes: Mapping[str, RefPushResult]
    ) -> dict[str, RefPushResult]:
        """Record the push outcome of our heartbeat ref and return those of the other refs."""
        outcome = outcomes.get(self._ref)
        if outcome is not None and self._local_oid is not None:
            self._error = outcome.failure
            self._pushed = outcome.failure is None
        if self._pushed and self._local_oid is not None and self._remote_oid != self._local_oid:
            self._remote_oid = self._local_oid
        return {ref: ref_outcome for ref, ref_outcome in outcomes.items() if ref != self._ref}

    def build_report(self) -> HeartbeatsExchanged:
        return HeartbeatsExchanged(
            fresh=self._new_count, refused=self._refused, pushed=self._pushed, trouble=self._error
        )


def get_own_signed_record(space: LocalSpace, heartbeats: HeartbeatStore) -> SignedHeartbeats | None:
    """Return this replica's record, signing it if needed, or None if it has no heartbeats."""
    owner = space.owner
    if unsigned := heartbeats.get_unsigned_record(owner.replica):
        counter, latest = unsigned
        signed = sign_heartbeats(owner.get_private_key(), space.name, counter, latest)
        heartbeats.save_signed_record(signed, counter)
        return signed
    return heartbeats.get_signed_record(owner.replica)


def adopt_record(
    space: LocalSpace, heartbeats: HeartbeatStore, signed: SignedHeartbeats, *, live: bool
) -> MergeResult:
    """Adopt a heartbeat record from any source, unless it is invalid or outdated."""
    log_tips = space.journal.get_tips(space.name, signed.replica)
    return heartbeats.store_record_if_newer(
        signed,
        space.runtime.now_ms(),
        live=live,
        own_replica=space.replica,
        is_unknown=not log_tips and signed.replica not in space.live_buffer.get_heads(),
    )


def _read_record_file(objects: Objects, oid: str) -> bytes:
    """Return the record in a parentless commit. Raises `ValueError` or `MissingObjectError`."""
    header = _COMMIT_HEADER.match(objects.read_bytes(oid, SEGMENT_OBJECT_BYTES_MAX))
    if header is None:
        raise ValueError("it is not a waggle commit")
    if header[1] == b"parent":
        raise ValueError("its commit has a parent, which a heartbeat commit must not have")
    return objects.read_file(oid, HEARTBEATS_FILE, FILE_BYTES_MAX)


def _commit_own_record(space: LocalSpace, signed: SignedHeartbeats) -> str:
    """Commit this replica's record deterministically, update its ref, and return the commit."""
    objects = space.objects
    name = f"{REFS}/{space.name}/{signed.replica}"
    latest = max((heartbeat.at for heartbeat in decode_record(signed.body).beats), default=0)
    oid = objects.write_commit(
        encode_commit(
            tree=objects.write_tree({HEARTBEATS_FILE: encode_record_file(signed)}),
            parents=(),
            author=format_commit_identity(signed.replica, latest // 1000),
            text="waggle beats\n",
        )
    )
    if objects.refs.get(name) != oid:
        objects.fsync_objects()
        objects.refs.set_refs({name: oid})
    return oid


CHECK_INTERVAL_S = 1.0
"""How often suspicions are computed."""
SAVE_INTERVAL_S = 60.0
"""How often they are saved even if no level has changed, to keep their intervals."""
DAEMON_LOCK_WAIT_MS = 250
"""How long the sync daemon waits for a process that is writing a heartbeat."""
AgentKey = tuple[str, str]
"""A replica and an agent name."""


class LiveHeartbeats:
    """Publishes, receives and monitors one space's heartbeats for the sync daemon.

    It takes heartbeats and returns messages, and does no network I/O. A lost record is covered by
    the next one, and the last record is repeated periodically for daemons that join late. The
    failure detector sees only live heartbeats and this replica's own, timed by their arrival on the
    daemon's monotonic clock. A heartbeat that comes through git shows how long ago it was made, but
    not an agent's pace.

    The detector (state/presence.py) is passed in, because layers do not import their siblings.
    """

    def __init__(self, space: LocalSpace, detector: FailureDetector[AgentKey]) -> None:
        self.rejected_count = 0
        """The number of messages that were rejected."""
        self.error: WaggleError | None = None
        """The last error from the heartbeat file. Heartbeats resume once it has cleared."""
        self._space = space
        self._heartbeats = HeartbeatStore(space.store_dir, space.name, DAEMON_LOCK_WAIT_MS)
        self._detector = detector
        self._last_published: SignedHeartbeats | None = None
        self._last_mtime_ns = 0
        """The file's modification time when it was last read, in nanoseconds.

        Two changes may share one tick of the file system's clock, so the file is also read
        periodically.
        """
        self._next_read_s = 0.0
        self._counter = 0
        """The highest counter of this replica's heartbeats that the detector has seen."""
        self._next_check_s = self._next_save_s = 0.0
        self._levels: dict[AgentKey, int] = {}
        self._arrivals_ms: dict[AgentKey, int] = {}
        """When each agent's last heartbeat reached the detector, by the wall clock.

        Readers ignore a suspicion that is older than the stored heartbeat, so this time is read
        after the heartbeat was stored. One derived from the monotonic clock can be earlier.
        """
        for state in self._call_or_default(
            self._heartbeats.load_detector_states, list[DetectorState]()
        ):
            detector.restore_intervals((state.replica, state.name), state.intervals_ms)

    def _call_or_default[T](self, action: Callable[[], T], default: T) -> T:
        """Run an operation on the heartbeat file, and return `default` if it fails.

        A heartbeat matters less than the daemon, which must survive a full disk or a process that
        was suspended while writing. The next heartbeat makes up for a missed one.
        """
        try:
            return action()
        except WaggleError as error:
            self.error = error
            return default

    # --- publishing -------------------------------------------------------------------------------

    def collect_new_messages(self, now_s: float) -> list[bytes]:
        """Return this replica's record as a message, if it changed since the last call."""
        mtime_ns = self._get_mtime_ns()
        if mtime_ns == self._last_mtime_ns and now_s < self._next_read_s:
            return []
        self._last_mtime_ns = mtime_ns
        self._next_read_s = now_s + CHECK_INTERVAL_S
        signed = self._call_or_default(
            lambda: get_own_signed_record(self._space, self._heartbeats), None
        )
        if signed is None or signed == self._last_published:
            return []
        self._last_published = signed
        self._track_own_heartbeats(signed.replica, now_s)
        return [wire.encode_message(signed)]

    def get_messages_to_resend(self) -> list[bytes]:
        """Return the last published message, for daemons that missed it or joined late."""
        if self._last_published is None:
            return []
        return [wire.encode_message(self._last_published)]

    def _get_mtime_ns(self) -> int:
        try:
            return os.stat(self._heartbeats.database.path).st_mtime_ns
        except FileNotFoundError:
            return 0

    def _track_own_heartbeats(self, replica: str, now_s: float) -> None:
        received = self._call_or_default(
            self._heartbeats.list_heartbeats, list[ReceivedHeartbeat]()
        )
        own = [record.heartbeat for record in received if record.replica == replica]
        new_heartbeats = [heartbeat for heartbeat in own if heartbeat.counter > self._counter]
        self._counter = max((heartbeat.counter for heartbeat in own), default=self._counter)
        self._record_arrivals(replica, new_heartbeats, now_s)

    # --- receiving --------------------------------------------------------------------------------

    def receive_message(self, data: bytes, now_s: float) -> None:
        """Process a message. An invalid or rejected one is counted and otherwise ignored."""
        try:
            message = wire.decode_message(data)
        except WireError:
            message = None
        if not isinstance(message, SignedHeartbeats) or message.replica == self._space.replica:
            self.rejected_count += 1
            return
        adoption = self._call_or_default(
            lambda: adopt_record(self._space, self._heartbeats, message, live=True),
            MergeResult(status="refused", reason="the heartbeat file cannot be written"),
        )
        self.rejected_count += adoption.status == "refused"
        self._record_arrivals(message.replica, adoption.new_heartbeats, now_s)

    def _record_arrivals(
        self, replica: str, new_heartbeats: Iterable[Heartbeat], now_s: float
    ) -> None:
        for heartbeat in new_heartbeats:
            agent = (replica, heartbeat.name)
            self._detector.record_arrival(agent, now_s, heartbeat.lease)
            self._arrivals_ms[agent] = self._space.runtime.now_ms()

    # --- monitoring -------------------------------------------------------------------------------

    def update_suspicions(self, now_s: float) -> None:
        """Compute the suspicions, and save them for other processes if they have changed."""
        if now_s < self._next_check_s:
            return
        self._next_check_s = now_s + CHECK_INTERVAL_S
        suspicions = self._detector.compute_suspicions(now_s)
        levels = {agent: suspicion.level for agent, suspicion in suspicions.items()}
        if levels == self._levels and (now_s < self._next_save_s or not levels):
            return
        self._levels = levels
        self._next_save_s = now_s + SAVE_INTERVAL_S
        self._call_or_default(lambda: self._save_suspicions(suspicions), None)

    def _save_suspicions(self, suspicions: Mapping[AgentKey, Suspicion]) -> None:
        """Save the suspicions of the agents that are still present, and forget the others."""
        present = {
            (item.replica, item.heartbeat.name) for item in self._heartbeats.list_heartbeats()
        }
        for agent in suspicions.keys() - present:
            self._detector.forget_agent(agent)
        for agent in self._arrivals_ms.keys() - present:
            del self._arrivals_ms[agent]
        self._heartbeats.save_detector_states(
            DetectorState(
                replica=agent[0],
                name=agent[1],
                level=item.level,
                phi_milli=item.phi_milli,
                received_ms=self._arrivals_ms[agent],
                intervals_ms=item.intervals_ms,
            )
            for agent, item in suspicions.items()
            if agent in present
        )
