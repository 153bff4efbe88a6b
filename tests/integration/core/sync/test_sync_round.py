"""`SyncRound` against an in-memory remote and stores: logs arrive whatever happens.

Set `ROUND_SEED=N` to repeat one simulation. A log is a string that only grows, and a segment's id
is the log so far, so every prefix is an earlier state.
"""

from __future__ import annotations

import os
import random
from collections import Counter
from collections.abc import Sequence

from waggle.base.git.remote_errors import FailureKind, make_remote_failure
from waggle.base.git.transport import FetchResult, PushResult, RefPushResult
from waggle.core.sync.receive import ReceiveResult
from waggle.core.sync.sync_round import (
    PUSHES_MAX,
    CheckOwnLogs,
    ConditionalPush,
    ConditionalPushResult,
    Done,
    Fetch,
    LocalTips,
    OwnLogsResult,
    Push,
    Receive,
    SyncRound,
)

SIMULATIONS = 2000
STEPS = 14
STEPS_MAX = 4 * PUSHES_MAX
"""The step limit for one round."""
FAILURE_KINDS: Sequence[FailureKind] = ("offline", "slow", "denied", "busy")


class Hub:
    """A remote, with its refs and its configuration."""

    def __init__(self, rng: random.Random) -> None:
        self.refs: dict[str, str] = {}
        self.denies_rewinds = rng.random() < 0.2
        """Whether refs may only move forward. They can still be deleted."""

    def push(self, push: Push) -> dict[str, RefPushResult]:
        results = {}
        for name, oid in push.refs.items():
            refusal = self._find_refusal(name, oid, push.expected.get(name))
            if refusal is None and oid:
                self.refs[name] = oid
            elif refusal is None:
                del self.refs[name]
            results[name] = RefPushResult(
                oid=oid, failure=refusal and make_remote_failure(refusal, "")
            )
        return results

    def _find_refusal(self, name: str, oid: str, expected: str | None) -> FailureKind | None:
        current = self.refs.get(name)
        if expected is not None and current != expected:
            return "rewound"
        if any(ref.startswith(f"{name}/") for ref in self.refs) and oid:
            return "layout"
        forward = current is None or oid.startswith(current)
        return (
            "rewound" if oid and not forward and (expected is None or self.denies_rewinds) else None
        )


class Store:
    """A store with its own and others' logs, which verifies what a remote has."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.logs = {name: f"{name}:"}

    @property
    def tips(self) -> LocalTips:
        return LocalTips(self.name, dict(self.logs))

    def receive(self, remote_tips: dict[str, str]) -> ReceiveResult:
        diverged, invalid_refs = set(), {}
        for name, oid in remote_tips.items():
            local_log = self.logs.get(name, "")
            if oid.startswith(f"{name}:"):
                self.logs[name] = max(local_log, oid, key=len)
            elif name == self.name:
                invalid_refs[name] = oid
            else:
                diverged.add(name)
        return ReceiveResult(
            remote_tips=remote_tips, diverged=frozenset(diverged), invalid_refs=invalid_refs
        )


class Simulation:
    """Stores, a hub and the faults between them, all derived from one seed."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.hub = Hub(self.random)
        self.stores = [Store(name) for name in "abc"]
        self.count: Counter[str] = Counter()
        self.faults = 0.3
        self.unseen: set[str] = set()
        """The logs that were damaged since the last fetch and that no push has repaired."""

    def run(self) -> None:
        for _ in range(STEPS):
            store = self.random.choice(self.stores)
            store.logs[store.name] += "x"
            self.sync(store)
            if self.random.random() < self.faults:
                self.damage_random_log()

    def damage_random_log(self) -> None:
        """Delete a log on the hub, roll it back, or put something else in its place."""
        name = self.random.choice("abc")
        inside = f"{name}/x"
        previous = self.hub.refs.pop(name, "")
        self.hub.refs.pop(inside, None)
        self.unseen.add(name)
        kind = self.random.choice(("gone", "back", "junk", "inside"))
        self.count[kind] += 1
        if kind == "back" and len(previous) > 2:
            self.hub.refs[name] = previous[:-1]
        elif kind == "junk":
            self.hub.refs[name] = f"junk {self.random.random()}"
        elif kind == "inside":
            self.hub.refs[inside] = "junk"

    def sync(self, store: Store) -> SyncRound:
        """Run a round while the hub is damaged, requests fail and the store keeps writing."""
        sync_round, wakes = SyncRound(), 1
        result: FetchResult | ReceiveResult | PushResult | None = None
        remote_tips: dict[str, str] = {}
        for _ in range(STEPS_MAX):
            action = sync_round.next_action(result, store.tips)
            if isinstance(action, Done):
                if not wakes:
                    self.check_invariant(store, sync_round)
                    return sync_round
                result, wakes = None, wakes - 1
            elif isinstance(action, Receive):
                result = store.receive(remote_tips)
            else:
                assert not isinstance(action, CheckOwnLogs | ConditionalPush), (
                    "these rounds fetch first"
                )
                result = self.execute_action(store, action)
                if result == FetchResult(failure=None):
                    remote_tips = dict(self.hub.refs)
        raise AssertionError("the round does not end")

    def execute_action(self, store: Store, action: Fetch | Push) -> FetchResult | PushResult:
        """Execute a fetch or a push, with random faults."""
        failure = None
        if self.random.random() < self.faults / 3:
            failure = make_remote_failure(self.random.choice(FAILURE_KINDS), "")
        if isinstance(action, Fetch):
            self.unseen.clear()
            return FetchResult(failure=failure)
        if self.random.random() < self.faults / 3:
            self.damage_random_log()
        if self.random.random() < self.faults:
            store.logs[store.name] += "y"
        results = {} if failure else self.hub.push(action)
        self.unseen -= {name for name, ref_result in results.items() if ref_result.failure is None}
        return PushResult(failure=failure, refs=results)

    def check_invariant(self, store: Store, sync_round: SyncRound) -> None:
        """Assert that after a round without an error, the remote has the store's own log."""
        self.count["trouble" if sync_round.error else "well"] += 1
        if sync_round.error is None and store.name not in self.unseen:
            assert self.hub.refs.get(store.name) == store.logs[store.name]

    def assert_convergence(self) -> None:
        """Assert that without faults, two syncs per store replicate everything."""
        self.faults = 0
        for store in self.stores * 2:
            assert self.sync(store).error is None
        written = {store.name: store.logs[store.name] for store in self.stores}
        assert all(store.logs == written for store in self.stores)
        assert self.hub.refs == written


def test_every_log_arrives_despite_faults() -> None:
    fixed_seed = os.environ.get("ROUND_SEED")
    total: Counter[str] = Counter()
    for seed in [int(fixed_seed)] if fixed_seed else range(SIMULATIONS):
        simulation = Simulation(seed)
        try:
            simulation.run()
            simulation.assert_convergence()
        except BaseException as error:
            error.add_note(f"repeat: ROUND_SEED={seed} pytest {__file__}")
            raise
        total.update(simulation.count)
    if not fixed_seed:
        assert (
            min(total[kind] for kind in ("gone", "back", "junk", "inside", "trouble", "well")) > 0
        )


def advance_past_receive(
    sync_round: SyncRound, result: ReceiveResult, tips: LocalTips
) -> Push | Done:
    """Take a round through fetch and receive, and return its next action."""
    assert sync_round.next_action(None, tips) == Fetch()
    assert sync_round.next_action(FetchResult(failure=None), tips) == Receive()
    action = sync_round.next_action(result, tips)
    assert isinstance(action, Push | Done)
    return action


def test_copied_store_pushes_its_new_log_and_leaves_the_old_one() -> None:
    result = ReceiveResult(remote_tips={"a": "a:of another self"}, diverged=frozenset("a"))
    assert advance_past_receive(
        SyncRound(), result, LocalTips("b", {"a": "a:x", "b": "b:x"})
    ) == Push({"b": "b:x"}, {})


def test_only_assigned_logs_are_relayed_and_never_hidden_ones() -> None:
    tips = LocalTips("a", {name: f"{name}:x" for name in "abcd"})
    sync_round = SyncRound(lambda replica: replica != "b", frozenset("c"))
    assert advance_past_receive(sync_round, ReceiveResult(remote_tips={}), tips) == Push(
        {"a": "a:x", "d": "d:x"}, {}
    )


def test_heartbeats_alone_are_pushed_once() -> None:
    tips = LocalTips("a", {"a": "a:x"})
    sync_round = SyncRound()
    assert advance_past_receive(
        sync_round, ReceiveResult(remote_tips=dict(tips.logs), has_extra_refs=True), tips
    ) == Push({}, {})
    assert sync_round.next_action(PushResult(failure=None, refs={}), tips) == Done()


def test_nothing_is_pushed_to_a_fetch_only_remote() -> None:
    assert (
        advance_past_receive(
            SyncRound(accepts_logs=False),
            ReceiveResult(remote_tips={}),
            LocalTips("a", {"a": "a:x"}),
        )
        == Done()
    )


def fail_conditional_push(sync_round: SyncRound, kind: FailureKind, tips: LocalTips) -> object:
    """Start a round whose first push fails, and return its next action."""
    assert sync_round.next_action(None, tips) == ConditionalPush()
    result = ConditionalPushResult(failure=make_remote_failure(kind, ""))
    return sync_round.next_action(result, tips)


def test_send_does_not_wait_twice_for_a_silent_remote() -> None:
    sync_round = SyncRound(order="send_only")
    assert fail_conditional_push(sync_round, "slow", LocalTips("a", {"a": "a:x"})) == Done()
    assert sync_round.error is not None


def test_sync_receives_from_a_host_that_throttles_its_push() -> None:
    sync_round, tips = SyncRound(order="send_first"), LocalTips("a", {"a": "a:xx"})
    assert fail_conditional_push(sync_round, "limited", tips) == CheckOwnLogs()
    assert sync_round.next_action(OwnLogsResult(remote_tips={"a": "a:x"}), tips) == Fetch()
    assert sync_round.next_action(FetchResult(failure=None), tips) == Receive()
    assert sync_round.next_action(ReceiveResult(remote_tips={"a": "a:x"}), tips) == Done()
    assert sync_round.error == make_remote_failure("limited", "")


def test_distrusted_device_does_not_push_its_log() -> None:
    sync_round = SyncRound(hidden=frozenset("a"), order="send_only")
    tips = LocalTips("a", {"a": "a:x"})
    assert sync_round.next_action(None, tips) == CheckOwnLogs()
    assert sync_round.next_action(OwnLogsResult(), tips) == Done()
