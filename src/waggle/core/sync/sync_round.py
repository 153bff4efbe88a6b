"""The state machine that decides what to fetch from and push to one remote.

A `SyncRound` chooses the next action from the result of the previous one, without git, threads or
a clock. round_actions.py performs the actions.

A round can begin by sending, which deals only with this store's own logs. It tries a conditional
push first, and otherwise checks and then pushes (send_check.py). Anything unexpected about these
logs is left to the rest of the round, which fetches before it pushes.

Each replica pushes its own log, whatever is in its place. A ref that was deleted or rolled back is
advanced again. A ref that does not verify as that log is replaced, provided that it has not changed
since it was fetched. Any other log that a remote lacks is relayed to it byte for byte.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Literal

from msgspec import Struct

from waggle.base.git.remote_errors import REMOTE_WIDE_KINDS, RemoteProblem, make_remote_failure
from waggle.base.git.transport import FetchResult, PushResult
from waggle.core.sync.receive import ReceiveResult

PUSHES_MAX = 6
"""The number of pushes to one remote in one sync.

It allows a first push, one under a new identity, one for other replicas' logs, and those needed to
clear a ref that is in the way.
"""

Order = Literal["fetch_first", "send_first", "send_only"]
"""Whether a round begins by sending, and whether it also receives."""


class LocalTips(Struct, frozen=True):
    """This store's replica id, and the newest verified segment of each log."""

    own: str
    logs: Mapping[str, str]


class CheckOwnLogs(Struct, frozen=True):
    """Action: list this store's own logs on the remote, and commit the journal if that is safe."""


class OwnLogsResult(Struct, frozen=True, kw_only=True):
    """What a remote has of this store's own logs."""

    failure: RemoteProblem | None = None
    remote_tips: Mapping[str, str] = {}
    diverged: frozenset[str] = frozenset()
    """The logs that end in a commit that is not verified here."""
    needs_fetch: bool = False
    """Whether this replica's log cannot be sent without a closer look."""


class ConditionalPush(Struct, frozen=True):
    """Action: push this replica's log if the remote's ref is unchanged, and commit if it was."""


class ConditionalPushResult(Struct, frozen=True, kw_only=True):
    """The outcome of a conditional push. Both fields are None if it could not be tried."""

    failure: RemoteProblem | None = None
    accepted: OwnLogsResult | None = None
    """What the remote has after it accepted the push."""


class Fetch(Struct, frozen=True):
    """Action: fetch the remote's logs."""


class Receive(Struct, frozen=True):
    """Action: verify what was fetched, even if it is partial, and commit the journal."""


class Push(Struct, frozen=True):
    """Action: update refs on the remote."""

    refs: Mapping[str, str]
    """The new commit for each ref. An empty string deletes the ref."""
    expected: Mapping[str, str]
    """The refs that may be replaced or deleted, provided that they still point to this commit."""


class Done(Struct, frozen=True):
    """Action: stop, because nothing is left to do or nothing can be done."""


class SyncRound:
    """The state machine for one remote in one sync.

    Invariant: when it is done without an error, the remote has this replica's log up to its tip, or
    accepts no logs at all.

    Logs have their names from the remote, which are replica ids or whatever an untrusted device
    pushed.
    """

    def __init__(
        self,
        should_relay: Callable[[str], bool] = lambda _replica: True,
        hidden: frozenset[str] = frozenset(),
        *,
        accepts_logs: bool = True,
        order: Order = "fetch_first",
    ) -> None:
        """Start a round. `should_relay` selects the other replicas' logs to push.

        The logs in `hidden` are never pushed. If `accepts_logs` is false, the remote is only
        fetched from.
        """
        self._should_relay = should_relay
        self._hidden = hidden
        self._accepts_logs = accepts_logs
        self._has_started = self._has_extra_refs = False
        self._diverged: frozenset[str] = frozenset()
        self._invalid_refs: dict[str, str] = {}
        self._refused: dict[str, RemoteProblem] = {}
        """The logs whose push was refused. Those of other replicas are not retried in this sync."""
        self._replace_attempts: set[str] = set()
        """The commits that the remote refused to replace. Their ref is deleted first instead."""
        self._push_count = 0
        self._send_failure: tuple[str, RemoteProblem] | None = None
        """The replica whose log the remote refused before the fetch, and why."""
        self.order = order
        self.is_sending = order != "fetch_first"
        """Whether the round has dealt only with this store's own logs so far."""
        self.checked = False
        self.fetched = False
        self.remote_tips: dict[str, str] = {}
        """The remote's logs as far as they are known, each with its newest segment."""
        self.pushed: set[str] = set()
        self.error: RemoteProblem | None = None

    def next_action(self, result: ActionResult | None, tips: LocalTips) -> _Action:
        """Return the next action, given the result of the previous one.

        The first `None` starts the round. A later one checks whether other remotes delivered
        something that this one lacks.
        """
        if isinstance(result, ConditionalPushResult):
            return self._handle_conditional_push_result(result, tips)
        if isinstance(result, OwnLogsResult):
            return self._handle_check_result(result, tips)
        if isinstance(result, FetchResult):
            self.error = result.failure
            self.fetched = result.failure is None
            return Receive()
        if isinstance(result, PushResult):
            if self.is_sending:
                return self._handle_send_result(result, tips)
            return self._handle_push_result(result, tips)
        return self._plan_next_transfer(result, tips)

    def _plan_next_transfer(self, result: ReceiveResult | None, tips: LocalTips) -> _Action:
        """Return the first action of the round, or the push of whatever the remote lacks."""
        if result is not None:
            self.remote_tips = dict(result.remote_tips)
            self._diverged = result.diverged
            self._invalid_refs = dict(result.invalid_refs)
            self._has_extra_refs = result.has_extra_refs
        elif not self._has_started:
            self._has_started = True
            return self._choose_first_action(tips)
        # Another remote may have made this store take a new identity, whose log this one lacks.
        if self.is_sending:
            return self._plan_send(tips)
        return self._plan_push(tips)

    def _choose_first_action(self, tips: LocalTips) -> _Action:
        if not self.is_sending:
            return Fetch()
        if tips.own in self._hidden:
            return CheckOwnLogs()
        return ConditionalPush()

    def _handle_conditional_push_result(
        self, result: ConditionalPushResult, tips: LocalTips
    ) -> _Action:
        """Continue as after a check if the push was accepted, and otherwise make that check."""
        failure = result.failure
        if result.accepted is not None:
            self._push_count += 1
            self.pushed.add(tips.own)
            return self._handle_check_result(result.accepted, tips)
        if failure is not None and failure.kind == "slow":  # do not wait for it a second time
            return self._handle_check_result(OwnLogsResult(failure=failure), tips)
        if failure is not None and _is_final(failure):
            self._send_failure = tips.own, failure
        return CheckOwnLogs()

    def _handle_check_result(self, result: OwnLogsResult, tips: LocalTips) -> _Action:
        if result.failure is not None:
            self.error = result.failure
            if self.order == "send_only":
                return Done()
            self.is_sending = False
            return Receive()  # a fetch would fail too, but logs may have been pushed to us
        self.checked = True
        if result.needs_fetch:
            return self._stop_sending()
        self.remote_tips.update(result.remote_tips)
        self._diverged = result.diverged
        return self._plan_send(tips)

    def _plan_send(self, tips: LocalTips) -> Push | Fetch | Done:
        push = self._compute_ref_updates(tips)
        if not push.refs or self.error is not None or self._push_count >= PUSHES_MAX:
            return self._finish_sending()
        if self._send_failure and self._send_failure[0] in push.refs:
            return self._give_up_sending(*self._send_failure)
        self._push_count += 1
        return push

    def _handle_send_result(self, result: PushResult, tips: LocalTips) -> Fetch | Done:
        """Record the push of this store's own logs, and fetch if that may resolve a failure."""
        failures = {name: item.failure for name, item in result.refs.items() if item.failure}
        for name in result.refs.keys() - failures.keys():
            self._record_ref_update(name, result.refs[name].oid)
        failure = result.failure or next(iter(failures.values()), None)
        if failure is None:
            return self._finish_sending()
        if not _is_final(failure) or (failures and [*result.refs] != [tips.own]):
            return self._stop_sending()
        return self._give_up_sending(tips.own, failure)

    def _give_up_sending(self, replica: str, failure: RemoteProblem) -> Fetch | Done:
        if self.order == "send_only":
            self.error = failure
        self._send_failure = replica, failure
        return self._finish_sending()

    def _finish_sending(self) -> Fetch | Done:
        if self.order == "send_only":
            return Done()
        return self._stop_sending()

    def _stop_sending(self) -> Fetch:
        self.is_sending = False
        return Fetch()

    def _plan_push(self, tips: LocalTips) -> Push | Done:
        if self.error is not None or not self._accepts_logs:
            return Done()
        push = self._compute_ref_updates(tips)
        send_failure = None
        if self._send_failure and self._send_failure[0] in push.refs.keys() - push.expected.keys():
            # The host has just refused this push, and asking again would only add to its load.
            refused, send_failure = self._send_failure
            others = {}
            if send_failure.refusal:
                others = {name: oid for name, oid in push.refs.items() if name != refused}
            else:
                self._has_extra_refs = False
            push = Push(refs=others, expected=push.expected)
        if not push.refs and not self._has_extra_refs:
            self.error = send_failure
            return Done()
        if self._push_count >= PUSHES_MAX:
            if any(name.partition("/")[0] == tips.own for name in push.refs):
                self.error = self._refused.get(tips.own) or make_remote_failure(
                    "busy", "other devices are pushing at the same time"
                )
            self.error = self.error or send_failure
            return Done()
        self._push_count += 1
        self._has_extra_refs = False
        return push

    def _compute_ref_updates(self, tips: LocalTips) -> Push:
        refs = {}
        expected = {}
        occupied = {name.partition("/")[0] for name in self.remote_tips if "/" in name}
        for replica, oid in tips.logs.items():
            is_own = replica == tips.own
            if self.remote_tips.get(replica) == oid or replica in self._diverged | self._hidden:
                continue
            must_push = is_own or replica in self._invalid_refs
            if not is_own and (
                replica in self._refused or not (must_push or self._should_relay(replica))
            ):
                continue
            if replica in occupied:  # git cannot have a ref and a directory with the same name
                nested_refs = [name for name in self.remote_tips if name.startswith(f"{replica}/")]
                refs.update(dict.fromkeys(nested_refs, ""))
                expected.update({name: self.remote_tips[name] for name in nested_refs})
                continue
            refs[replica] = oid
            if replica in self._invalid_refs:
                expected[replica] = self._invalid_refs[replica]
                if is_own and expected[replica] in self._replace_attempts:
                    refs[replica] = ""
        return Push(refs=refs, expected=expected)

    def _handle_push_result(self, result: PushResult, tips: LocalTips) -> _Action:
        """Record a push's result, and fetch again if this replica's own log was refused.

        That means that a copy of this store wrote it, another process is pushing the same commit,
        or the host will not let go of what is there. If another replica's log is refused, someone
        else has advanced it in the meantime.
        """
        self.error = result.failure
        should_refetch = False
        has_other_logs = any(
            outcome.failure and name.partition("/")[0] != tips.own
            for name, outcome in result.refs.items()
        )
        for name, outcome in result.refs.items():
            if outcome.failure is None:
                self._record_ref_update(name, outcome.oid)
                continue
            self._refused[name.partition("/")[0]] = outcome.failure
            if name.partition("/")[0] != tips.own:
                continue
            replaced = self._invalid_refs.get(name)
            should_refetch = should_refetch or outcome.failure.kind in {"rewound", "busy"}
            if replaced is not None and replaced not in self._replace_attempts:
                self._replace_attempts.add(replaced)
                should_refetch = True
            # A host's hook refuses a push as a whole, so another log may be the reason.
            if not (outcome.failure.refusal and has_other_logs):
                self.error = self.error or outcome.failure
        if should_refetch and result.failure is None and self._push_count < PUSHES_MAX:
            return Fetch()
        return self._plan_push(tips)

    def _record_ref_update(self, name: str, oid: str) -> None:
        self._invalid_refs.pop(name, None)
        if oid:
            self.remote_tips[name] = oid
            self.pushed.add(name)
        else:
            self.remote_tips.pop(name, None)


def _is_final(failure: RemoteProblem) -> bool:
    """Return whether a push would fail in the same way after a fetch."""
    return bool(failure.refusal) or failure.kind in REMOTE_WIDE_KINDS


_Action = ConditionalPush | CheckOwnLogs | Fetch | Receive | Push | Done
ActionResult = ConditionalPushResult | OwnLogsResult | FetchResult | ReceiveResult | PushResult
