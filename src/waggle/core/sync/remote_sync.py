"""What one sync knows about one remote while it runs."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property

from msgspec.structs import replace

from waggle.base.git.remote import Mirror, Remote, load_mirror, save_mirror
from waggle.base.git.removed_commits import load_removed_commits
from waggle.core.log.space import LocalSpace
from waggle.core.log.storage.tips import Finding
from waggle.core.state.replicas import is_distrusted
from waggle.core.sync.heartbeats import GitHeartbeatSync
from waggle.core.sync.receive import ReceiveResult
from waggle.core.sync.replication_status import RemoteStatus, read_raw_remote_statuses
from waggle.core.sync.send_check import (
    ConditionalSend,
    list_own_replicas,
    prepare_conditional_send,
    read_own_tips,
)
from waggle.core.sync.sync_round import ActionResult, LocalTips, OwnLogsResult, SyncRound


class RemoteSync:
    """The state of one remote in one sync: its round, and the data for its report."""

    def __init__(
        self, space: LocalSpace, remote: Remote, round_: SyncRound, heartbeat_interval_ms: int
    ) -> None:
        self._space = space
        self._heartbeat_interval_ms = heartbeat_interval_ms
        self.remote = remote
        self.ref_dir = remote.get_ref_dir(space.name)
        self.archive_dir = remote.get_archive_dir(space.name)
        self.round = round_
        self.received: dict[str, int] = {}
        self.findings: dict[tuple[str, str], Finding] = {}
        self.rejected: frozenset[str] = frozenset()
        self.conditional_send: ConditionalSend | None = None
        """The conditional push that is under way."""

    @cached_property
    def mirror(self) -> Mirror:
        """The remote's cached refs. A send does not load them, since they grow with the fleet."""
        return load_mirror(self._space.store_dir, self.remote, self._space.name)

    @cached_property
    def heartbeats(self) -> GitHeartbeatSync:
        return GitHeartbeatSync(self._space, self.remote, self._heartbeat_interval_ms)

    @property
    def only_sends(self) -> bool:
        """Whether this is a send that has not needed a fetch."""
        return self.round.order == "send_only" and self.round.is_sending

    def read_pushable_tips(self, result: ActionResult | None) -> LocalTips:
        """Return the tips of the unforked logs that the round may push after `result`.

        A history filter may have pruned a log, or cut something out of it that must stay out.
        """
        space = self._space
        if self.round.is_sending:
            tips = read_own_tips(space)
        else:
            logs = space.journal.get_all_tips(space.name)
            tips = {replica: ends[0][0] for replica, ends in logs.items() if len(ends) == 1}
        on_remote: Mapping[str, str] = self.round.remote_tips
        if isinstance(result, (OwnLogsResult, ReceiveResult)):
            on_remote = result.remote_tips
        removed = load_removed_commits(space.store_dir)
        pushable = {
            replica: oid
            for replica, oid in tips.items()
            if on_remote.get(replica) == oid
            or (oid not in removed and space.objects.is_object_readable(oid))
        }
        return LocalTips(space.journal.replica, pushable)

    def prepare_conditional_send(self) -> ConditionalSend | None:
        """Prepare a push that is its own check, if that is possible."""
        # Heartbeats share the push. They are forced, so a copied store must find out before.
        if self.only_sends or not self.heartbeats.has_unsent_record(self.mirror.refs):
            self.conditional_send = prepare_conditional_send(
                self._space, self._read_saved_status(), self.round.remote_tips
            )
        return self.conditional_send

    def build_status(self, own_seq: int, now_ms: int) -> RemoteStatus:
        """Return the status to save for a remote that has `own_seq` of this replica's entries."""
        error = self.round.error
        tips = self.round.remote_tips
        failure_kind: str | None = None
        next_step = ""
        done_ms = 0
        if error:
            failure_kind = error.kind
            if error.refusal:
                next_step = error.next_step
        # Nobody expects the rest of a log that the operator has ended.
        elif not all(is_distrusted(self._space, replica) for replica in self.rejected):
            failure_kind = "refused"
        elif not self.only_sends:  # a send receives nothing
            done_ms = now_ms
        status = RemoteStatus(
            tried_ms=now_ms,
            done_ms=done_ms,
            trouble=failure_kind,
            next_step=next_step,
            replica=self._space.journal.replica,
            own=own_seq,
            logs=len(tips),
            takes=self.remote.can_push,
            own_tips={name: tips[name] for name in list_own_replicas(self._space) if name in tips},
        )
        if not self.only_sends:
            return status
        saved = self._read_saved_status()
        if saved is None:
            return status
        # A send keeps what only earlier syncs have found out.
        if saved.replica == status.replica and not self.round.checked:
            own_seq = saved.own
        logs = max(saved.logs, status.logs)
        return replace(status, own=own_seq, logs=logs, done_ms=saved.done_ms)

    def _read_saved_status(self) -> RemoteStatus | None:
        statuses = read_raw_remote_statuses(self._space.store_dir, self._space.name)
        return statuses.get(self.remote.name)

    def update_mirror(self, mirror: Mirror) -> None:
        """Replace the remote's cached refs, also for later syncs."""
        self.mirror = mirror
        save_mirror(self._space.store_dir, self.remote, self._space.name, mirror)

    def record_received(self, received: ReceiveResult) -> None:
        for replica, count in received.entries.items():
            self.received[replica] = self.received.get(replica, 0) + count
        self.findings.update(
            {(finding.replica, finding.what): finding for finding in received.findings}
        )
        self.rejected = received.rejected

    def warn_about_other_prefix(self, prefix: str) -> None:
        if prefix:
            problem = (
                f"{self.remote.name} has waggle logs under the git refs {prefix}, but this device "
                "looks elsewhere, so it does not get that work."
            )
            remedy = f'To use those logs, set `prefix = "{prefix}"` in .git/waggle/config.toml.'
            self.findings["", prefix] = Finding(
                replica="", seq=0, what=f"{problem} {remedy}", kind="stray"
            )
