"""Properties of the rate limit, for many devices and random failures."""

from __future__ import annotations

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from waggle.base.git.remote_errors import FailureKind, RemoteProblem, make_remote_failure
from waggle.core.sync.rate_limit import (
    HOSTED_INTERVAL_S,
    INTERVAL_S_MAX,
    JITTER,
    LOCAL_INTERVAL_S,
    OFFLINE_INTERVAL_S_MAX,
    PUSH_BURST,
    PUSH_DEBT_MAX,
    SELF_HOSTED_INTERVAL_S,
    Allowance,
    Backoff,
    compute_sync_interval_s,
    compute_worker_delay_s,
    spend_pushes,
)

PUSHES_A_MINUTE_MAX = 6
"""What GitHub recommends for one repository (docs.github.com, "Repository limits")."""
KINDS: tuple[FailureKind, ...] = ("limited", "slow", "offline", "denied", "busy", "broken")
events = st.lists(
    st.none()
    | st.builds(make_remote_failure, st.sampled_from(KINDS), st.just("x"), st.integers(0, 4000)),
    max_size=40,
)
pauses = st.floats(LOCAL_INTERVAL_S, 5000)


def apply_outcomes(backoff: Backoff, outcomes: list[RemoteProblem | None]) -> Backoff:
    for outcome in outcomes:
        backoff = backoff.adjust_after_sync(outcome)
    return backoff


@pytest.mark.parametrize(
    ("address", "interval_s"),
    [
        ("/srv/git/x.git", LOCAL_INTERVAL_S),
        ("file:///srv/git/x.git", LOCAL_INTERVAL_S),
        ("http://localhost:8080/x", LOCAL_INTERVAL_S),
        ("http://127.0.0.1:8080/x", LOCAL_INTERVAL_S),
        ("http://[::1]:8080/x", LOCAL_INTERVAL_S),
        ("ssh://git@[::1]/x", LOCAL_INTERVAL_S),
        ("http://127.0.0.1.example.org/x", SELF_HOSTED_INTERVAL_S),
        ("git@git.example.org:team/x.git", SELF_HOSTED_INTERVAL_S),
        ("https://github.com.example.org/x", SELF_HOSTED_INTERVAL_S),
        ("https://notgithub.com/x", SELF_HOSTED_INTERVAL_S),
        ("https://github.com/team/x.git", 3 * HOSTED_INTERVAL_S),
        ("HTTPS://GitHub.com/team/x.git", 3 * HOSTED_INTERVAL_S),
        ("https://user:p@ss@github.com/team/x.git", 3 * HOSTED_INTERVAL_S),
        ("git@github.com:team/x.git", 3 * HOSTED_INTERVAL_S),
        ("ssh://git@ssh.github.com:443/team/x.git", 3 * HOSTED_INTERVAL_S),
        ("git@ssh.dev.azure.com:v3/team/project/x", 3 * HOSTED_INTERVAL_S),
        ("https://team.visualstudio.com/project/_git/x", 3 * HOSTED_INTERVAL_S),
        ("https://git-codecommit.eu-west-1.amazonaws.com/v1/repos/x", 3 * HOSTED_INTERVAL_S),
        ("ssh://git-codecommit.cn-north-1.amazonaws.com.cn/v1/repos/x", 3 * HOSTED_INTERVAL_S),
        ("codecommit::eu-west-1://team@x", 3 * HOSTED_INTERVAL_S),
        ("codecommit://x", 3 * HOSTED_INTERVAL_S),
        ("https://ec2-192-0-2-1.compute-1.amazonaws.com/x", SELF_HOSTED_INTERVAL_S),
        ("", SELF_HOSTED_INTERVAL_S),
    ],
)
def test_interval_depends_on_the_host(address: str, interval_s: float) -> None:
    assert compute_sync_interval_s(address, 3) == interval_s


@given(interval_s=pauses, outcomes=events, jitter=st.floats(0, 1, exclude_max=True))
def test_delay_stays_between_the_base_and_the_maximum(
    interval_s: float, outcomes: list[RemoteProblem | None], jitter: float
) -> None:
    delay_s = apply_outcomes(Backoff(base_interval_s=interval_s), outcomes).compute_delay_s(jitter)
    assert interval_s <= delay_s <= max(interval_s, INTERVAL_S_MAX) * (1 + JITTER)


@given(outcomes=st.lists(st.sampled_from(["offline", "slow"]), min_size=20))
def test_unreachable_remote_is_retried_soon(outcomes: list[FailureKind]) -> None:
    backoff = apply_outcomes(
        Backoff(base_interval_s=LOCAL_INTERVAL_S),
        [make_remote_failure(kind, "away") for kind in outcomes],
    )
    assert OFFLINE_INTERVAL_S_MAX <= backoff.interval_s < 2 * OFFLINE_INTERVAL_S_MAX


@given(interval_s=pauses, outcomes=events, refused=events.filter(any))
def test_failure_never_shortens_the_interval_and_successes_reset_it(
    interval_s: float, outcomes: list[RemoteProblem | None], refused: list[RemoteProblem | None]
) -> None:
    backoff = apply_outcomes(Backoff(base_interval_s=interval_s), outcomes)
    slower = apply_outcomes(backoff, [outcome for outcome in refused if outcome is not None])
    assert slower.interval_s >= backoff.interval_s
    assert apply_outcomes(slower, [None] * 20) == Backoff(base_interval_s=interval_s)


@given(interval_s=st.floats(LOCAL_INTERVAL_S, INTERVAL_S_MAX / 4), other=st.sampled_from(KINDS[1:]))
def test_rate_limit_response_backs_off_more_than_other_failures(
    interval_s: float, other: FailureKind
) -> None:
    """A single success undoes only one step of that backoff."""
    limited = Backoff(base_interval_s=interval_s).adjust_after_sync(
        make_remote_failure("limited", "x")
    )
    failed = Backoff(base_interval_s=interval_s).adjust_after_sync(make_remote_failure(other, "x"))
    assert limited.interval_s > failed.interval_s
    assert limited.interval_s > limited.adjust_after_sync(None).interval_s > interval_s


@given(interval_s=pauses, outcomes=events, wait_s=st.integers(1, 4000))
def test_delay_requested_by_the_host_is_honored(
    interval_s: float, outcomes: list[RemoteProblem | None], wait_s: int
) -> None:
    backoff = apply_outcomes(
        Backoff(base_interval_s=interval_s),
        [*outcomes, make_remote_failure("limited", "x", wait_s)],
    )
    assert backoff.interval_s >= min(wait_s, INTERVAL_S_MAX)


@given(devices=st.integers(1, 60), seed=st.integers(0, 2**32), minutes=st.integers(1, 60))
def test_all_devices_together_stay_within_the_recommended_push_rate(
    devices: int, seed: int, minutes: int
) -> None:
    rng = random.Random(seed)
    backoff = Backoff(
        base_interval_s=compute_sync_interval_s("https://github.com/team/x.git", devices)
    )
    pushes = 0
    for _ in range(devices):
        at = rng.random() * backoff.base_interval_s
        while at < 60 * minutes:
            pushes += 1
            at += backoff.compute_delay_s(rng.random())
    assert pushes <= PUSHES_A_MINUTE_MAX * minutes + devices


def test_worker_waits_as_long_as_a_throttling_host_asks() -> None:
    throttled = make_remote_failure("limited", "too many requests", wait_s=60)
    assert compute_worker_delay_s("git@git.example:p.git", 1, throttled, 0) >= 60


@given(st.lists(st.tuples(st.floats(0, 40), st.integers(1, 3), st.booleans()), max_size=60))
def test_pushes_that_wait_for_their_allowance_keep_to_the_hosts_rate(steps) -> None:
    allowance, now_s, total = Allowance(burst_s=0, debt_s_max=0), 0.0, 0
    for pause_s, pushes, is_urgent in steps:
        now_s += pause_s
        wait_s = allowance.compute_wait_s(now_s, is_urgent=is_urgent)
        assert wait_s <= PUSH_DEBT_MAX * HOSTED_INTERVAL_S + 1e-6
        now_s += wait_s
        allowance = spend_pushes(allowance, HOSTED_INTERVAL_S, now_s, pushes)
        total += pushes
        assert total <= PUSHES_A_MINUTE_MAX * now_s / 60 + PUSH_DEBT_MAX + 1e-6


def test_only_a_host_makes_an_urgent_push_wait_and_only_after_a_burst() -> None:
    def compute_wait_s(interval_s: float, pushes: int) -> float:
        allowance = spend_pushes(Allowance(burst_s=0, debt_s_max=0), interval_s, 0, pushes)
        return allowance.compute_wait_s(0, is_urgent=True)

    assert compute_wait_s(HOSTED_INTERVAL_S, PUSH_BURST) == 0
    assert compute_wait_s(HOSTED_INTERVAL_S, PUSH_BURST + 1) == HOSTED_INTERVAL_S
    assert compute_wait_s(LOCAL_INTERVAL_S, 1000) == 0
