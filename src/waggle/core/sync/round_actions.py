"""Performs the actions that a `SyncRound` (sync_round.py) asks for.

An action that needs the network becomes a job, which may run on any thread. Everything that uses
the store happens before or after that job, on the caller's thread.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from waggle.base.git.remote import LocalState, Remote, select_refs_under
from waggle.base.git.remote_errors import RemoteProblem
from waggle.base.git.transport import FetchResult, PushResult, Transport
from waggle.core.log.space import LocalSpace
from waggle.core.log.storage.commit import CommittedSegment, LostSegmentError
from waggle.core.sync import send_check
from waggle.core.sync.first_push import FirstPush, measure_first_push, push_and_check_visible
from waggle.core.sync.local_pushes import receive_local_pushes
from waggle.core.sync.receive import (
    ReceiveResult,
    get_attachment_size_limit,
    verify_and_accept_logs,
)
from waggle.core.sync.remote_sync import RemoteSync
from waggle.core.sync.sync_round import (
    ActionResult,
    CheckOwnLogs,
    ConditionalPush,
    ConditionalPushResult,
    Done,
    OwnLogsResult,
    Push,
    Receive,
)

GitJobResult = dict[str, str] | RemoteProblem | FetchResult | PushResult
"""The refs that a check listed or its failure, or the result of a fetch or a push."""
GitJob = Callable[[], GitJobResult]
"""One run of git, executed on a worker thread."""


class RoundActions:
    """Turns the actions of one sync's rounds into git jobs, and stores their results."""

    def __init__(
        self,
        space: LocalSpace,
        transport: Transport,
        hidden: frozenset[str],
        on_first_push: Callable[[FirstPush], None] | None,
    ) -> None:
        self.space = space
        self.transport = transport
        self.hidden = hidden
        self.on_first_push = on_first_push
        self.committed: list[CommittedSegment] = []
        """The log segments that were committed so far."""

    def advance_round(
        self, remote_sync: RemoteSync, job_result: GitJobResult | None
    ) -> GitJob | None:
        """Advance a round with the result of its last job. Return its next job, if it has one."""
        result = None
        if job_result is not None:
            result = self._apply_job_result(remote_sync, job_result)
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

    def commit_journal(self) -> None:
        """Commit the journaled entries. A copied store takes its new identity here.

        A segment of our own log that git has lost may still arrive from another remote.
        """
        with suppress(LostSegmentError):  # the sync's final commit reports it
            self.committed += self.space.commit_journal()

    def _apply_job_result(self, remote_sync: RemoteSync, result: GitJobResult) -> ActionResult:
        """Record in the store what a git job did, and return the result for the round."""
        if isinstance(result, RemoteProblem):
            return OwnLogsResult(failure=result)
        if isinstance(result, PushResult):
            self.space.runtime.on_crash_point("pushed")
            pushed = self._apply_push_result(remote_sync, result)
            send = remote_sync.conditional_send
            remote_sync.conditional_send = None
            if send:
                return self._commit_if_accepted(send, pushed)
            return pushed
        self.space.runtime.on_crash_point("fetched")
        if isinstance(result, dict):
            return self._check_and_commit(remote_sync, result)
        remote_sync.mirror = result.mirror
        remote_sync.warn_about_other_prefix(result.other_prefix)
        return result

    def _make_conditional_push_job(
        self, remote: Remote, send: send_check.ConditionalSend
    ) -> GitJob:
        name = remote.get_ref_dir(self.space.name) + send.tip.replica
        return partial(self.transport.push, remote, {name: send.tip.oid}, {name: send.expected_oid})

    def _commit_if_accepted(
        self, send: send_check.ConditionalSend, result: PushResult
    ) -> ConditionalPushResult:
        outcome = result.refs.get(send.tip.replica)
        if outcome is None:
            return ConditionalPushResult(failure=result.failure)
        if outcome.failure is not None:
            return ConditionalPushResult(failure=outcome.failure)
        self.committed += self.space.commit_prepared_tip(send.tip)
        return ConditionalPushResult(accepted=send.accepted)

    def _make_check_job(self, remote_sync: RemoteSync) -> GitJob:
        ref_dir = remote_sync.ref_dir
        names = [ref_dir + replica for replica in send_check.list_own_replicas(self.space)]
        names.append(remote_sync.archive_dir)
        if not remote_sync.only_sends:
            own = self.space.journal.replica
            names += [prefix + own for prefix in remote_sync.heartbeats.get_fetch_prefixes()]
        return partial(self.transport.list_refs, remote_sync.remote, names)

    def _check_and_commit(self, remote_sync: RemoteSync, refs: Mapping[str, str]) -> OwnLogsResult:
        """Check the listed `refs`, and commit the journal unless this store may be a copy."""
        listed_tips = select_refs_under(remote_sync.ref_dir, refs)
        archives = select_refs_under(remote_sync.archive_dir, refs)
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

    def _make_fetch_job(self, remote_sync: RemoteSync) -> GitJob:
        ref_prefixes = [
            remote_sync.ref_dir,
            remote_sync.archive_dir,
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
        refs = receive_local_pushes(self.space, self.hidden)
        received = verify_and_accept_logs(
            self.space,
            remote_sync.remote,
            refs,
            remote_sync.round.remote_tips,
            remote_sync.mirror,
            self.hidden,
        )
        ref_prefix = remote_sync.ref_dir
        remote_sync.update_mirror(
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

    def _make_push_job(self, remote_sync: RemoteSync, push: Push) -> GitJob:
        remote = remote_sync.remote
        own = self.space.journal.replica
        is_first = bool(push.refs.get(own)) and own not in remote_sync.round.remote_tips
        if self.on_first_push and is_first:
            self.on_first_push(
                measure_first_push(self.space, remote, remote_sync.mirror, push.refs[own])
            )
        ref_prefix = remote_sync.ref_dir
        refs = {ref_prefix + name: oid for name, oid in push.refs.items()}
        expected = {ref_prefix + name: oid for name, oid in push.expected.items()}
        if not remote_sync.only_sends:
            refs = {**remote_sync.heartbeats.get_refs_to_push(), **refs}
        job = partial(self.transport.push, remote, refs, expected)
        if is_first:
            return partial(push_and_check_visible, self.transport, remote, ref_prefix + own, job)
        return job

    def _apply_push_result(self, remote_sync: RemoteSync, result: PushResult) -> PushResult:
        """Update the mirror after a push, and return the result for the logs only, by name."""
        if remote_sync.only_sends:
            ref_dir = remote_sync.ref_dir
            return replace(result, refs=select_refs_under(ref_dir, result.refs))
        accepted = {
            ref: ref_result.oid
            for ref, ref_result in result.refs.items()
            if ref_result.failure is None
        }
        updates = {ref: oid.removeprefix("+") for ref, oid in accepted.items()}
        remote_sync.update_mirror(remote_sync.mirror.with_updated_refs(updates))
        logs = select_refs_under(
            remote_sync.ref_dir,
            remote_sync.heartbeats.record_push_outcomes(result.refs),
        )
        return PushResult(failure=result.failure, refs=logs)
