"""A worker's scheduling decisions, on constructed branches and queue states."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from waggle.base.utils.clock import make_timestamp
from waggle.core.votes.verdicts import Verdict
from waggle.isolation.merge.tree_merge import NewCommit
from waggle.testrunner.verdicts.verdict import format_failing
from waggle.workqueue.integration.bisection import (
    Culprit,
    TreeToTest,
    find_base_index,
    find_next_bisect_step,
)
from waggle.workqueue.integration.branch import Branch, BranchCommit
from waggle.workqueue.integration.model import (
    Attempt,
    ClaimHolder,
    QueuedCandidate,
    QueuedTask,
    QueueState,
)
from waggle.workqueue.scheduling.joining import (
    DURATION_SAMPLES_MIN,
    JOIN_DELAY_MS,
    list_joinable_tasks,
)
from waggle.workqueue.scheduling.retries import ATTEMPTS_MAX, CONFLICTS_PER_FAILURE, RETRY_DELAYS_MS
from waggle.workqueue.scheduling.scheduler import ScheduledTask, compute_task_states
from waggle.workqueue.scheduling.start_order import (
    find_deferred_retries,
    has_started_since_claim,
    list_startable_tasks,
)

STEP = NewCommit(changes=(), message="", name="", email="", at_s=0)


def make_queue_state(passing: str = "", failing: str = "", results: int = 0) -> QueueState:
    """Return a state with one task, its candidates, and test results for one-letter trees."""
    candidates = [
        QueuedCandidate(
            id=f"r{at}", task="t", at=at, base="", commit="", author="a/b", accepted=True
        )
        for at in range(1, results + 1)
    ]
    return QueueState(
        tasks={"t": QueuedTask(id="t", at=0, title="")},
        candidates={item.id: item for item in candidates},
        passing=frozenset(passing),
        failing=frozenset(failing),
    )


@pytest.mark.parametrize(
    ("passing", "failing", "expected"),
    [
        ("a", "", TreeToTest(8)),  # the tip first
        ("ai", "", None),
        ("a", "i", TreeToTest(4)),  # then bisect
        ("a", "e", TreeToTest(2)),  # even if more candidates have arrived, since they never stop
        ("ad", "e", Culprit(4)),
        ("ae", "c", TreeToTest(8)),  # fixed by a later candidate
        ("", "b", TreeToTest(0)),
        ("", "a", Culprit(0)),
    ],
)
def test_the_branch_is_tested_until_the_culprit_is_found(
    passing: str, failing: str, expected: object
) -> None:
    assert find_next_bisect_step("abcdefghi", make_queue_state(passing, failing)) == expected


def test_two_devices_bisect_at_different_points() -> None:
    assert find_next_bisect_step("abcdefghi", make_queue_state("a", "i"), "e") == TreeToTest(2)
    assert find_next_bisect_step("abcdefghi", make_queue_state("a", "i"), "ec") == TreeToTest(6)


def test_bisection_tries_a_suspect_first() -> None:
    states = [("a", ""), ("a", "f"), ("ae", "f"), ("af", "")]
    steps = [
        find_next_bisect_step("abcdefghi", make_queue_state(*item), (), [5]) for item in states
    ]
    assert steps == [TreeToTest(5), TreeToTest(4), Culprit(5), TreeToTest(8)]


def test_rebase_starts_from_the_commit_it_conflicted_with() -> None:
    """On an older prefix it would make the same change and conflict again."""
    placed = tuple(BranchCommit(new_commit=STEP, candidate=str(n)) for n in range(4))
    branch = Branch(onto="", commits=placed, rebase_depths={"t": 3})
    task = QueuedTask(id="t", at=0, title="")
    assert find_base_index("abcde", branch, make_queue_state("abc"), task) is None
    assert find_base_index("abcde", branch, make_queue_state("abcd"), task) == 3
    assert (
        find_base_index(
            "abcde", branch, make_queue_state("abc"), QueuedTask(id="other", at=0, title="")
        )
        == 2
    )


def test_tasks_start_from_accepted_work_unless_a_failure_puts_it_in_doubt() -> None:
    candidates = {
        name: QueuedCandidate(id=name, task=name, at=0, base="", commit="", author="")
        for name in "xyz"
    }
    placed = tuple(BranchCommit(new_commit=STEP, candidate=name) for name in "xyz")

    def find_base(passing, failing="", **others):
        queue_state = replace(make_queue_state(passing, failing), candidates=candidates | others)
        return find_base_index("abcd", Branch(onto="", commits=placed), queue_state, None)

    blamed_rival = replace(candidates["y"], id="w", breaks=True)
    assert find_base("a") == 3
    assert find_base("ab", "d") == 1
    assert find_base("a", w=blamed_rival) == 1
    assert find_base("ac", w=blamed_rival) == 3


def test_started_attempt_continues_although_its_claim_was_later() -> None:
    """An attempt that was killed before the task was claimed again does not count as started."""
    attempt = Attempt(task="t", replica="b", slot=1, agent="x", vendor="x", at=5)
    queue_state = replace(make_queue_state(), attempts=(attempt,))
    assert has_started_since_claim(queue_state, "t", {"b": 4})
    assert not has_started_since_claim(queue_state, "t", {"b": 6})
    assert not has_started_since_claim(queue_state, "t", {})


def test_task_whose_candidates_always_conflict_eventually_fails() -> None:
    def state(results: int) -> str:
        queue_state = make_queue_state(results=results)
        excluded = dict.fromkeys(queue_state.candidates, "collides")
        return compute_task_states(queue_state, Branch(onto="", excluded=excluded), 0)["t"].state

    assert state(ATTEMPTS_MAX * CONFLICTS_PER_FAILURE - 1) == "ready"
    assert state(ATTEMPTS_MAX * CONFLICTS_PER_FAILURE) == "failed"


def fail_task(note: str, verdict: Verdict | None = None) -> ScheduledTask:
    """Return the only task after all its attempts have failed with `note` and `verdict`."""
    tried = QueuedCandidate(
        id="r", task="t", at=1, base="", commit="", author="a/b", verdict=verdict
    )
    attempt = replace(FIRST, outcome="spent", note=note, candidate="r" if verdict else None)
    queue_state = replace(
        make_queue_state(),
        candidates={"r": tried} if verdict else {},
        attempts=(attempt,) * ATTEMPTS_MAX,
    )
    scheduled = compute_task_states(queue_state, Branch(onto=""), 0)["t"]
    assert scheduled.state == "failed"
    return scheduled


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        (("test_a", "test_b", "test_c"), "3 tests fail: test_a, test_b, test_c."),
        (("adds tax", "rounds up", "sums"), "3 tests fail: adds tax, rounds up, sums."),
        (("a", "b", "c", "d", "e"), "5 tests fail: a, b, c and 2 more."),
        (("test_a",), "1 test fails: test_a."),
    ],
)
def test_failed_task_counts_its_failing_tests_and_then_names_them(
    names: tuple[str, ...], expected: str
) -> None:
    stored = format_failing(names)
    verdict = Verdict(kind="failed", reason=stored, failing_tests=names)
    scheduled = fail_task(f"{stored}\nE   assert 1 == 2", verdict)
    assert scheduled.reason.endswith(expected)
    assert scheduled.failure_clause == f"{ATTEMPTS_MAX} attempts, last: {stored}"


@pytest.mark.parametrize(
    "start", ["made no changes; last message: ", "the setup command `make` exited with 2:\n"]
)
def test_failed_task_shows_the_end_of_the_output(start: str) -> None:
    output = "\n".join(["Welcome", *["still working on it"] * 80, "error: the disk is full"])
    reason = fail_task(start + output).reason
    assert "error: the disk is full" in reason
    assert "Welcome" not in reason


def test_candidates_with_the_same_conflict_are_not_rebased_concurrently() -> None:
    """Otherwise they would conflict with each other, and one rebase would be wasted."""
    tasks = {name: QueuedTask(id=name, at=0, title="") for name in "tuv"}
    (candidate,) = make_queue_state(results=1).candidates.values()
    results = {name: replace(candidate, id=name, task=name) for name in tasks}
    queue_state = replace(
        make_queue_state(), tasks=tasks, candidates=results, holders={"t": HOLDER}
    )
    excluded = {"t": "collides in a", "u": "collides in a", "v": "collides in b"}
    states = compute_task_states(queue_state, Branch(onto="", excluded=excluded), 0)
    assert [states[name].state for name in "tuv"] == ["running", "ready", "ready"]
    assert [item.task for item in list_startable_tasks(queue_state, states, 0)] == ["v"]


# --- joining a running task ----------------------------------------------------------------------

FIRST = Attempt(task="t", replica="a", slot=1, agent="x", vendor="x", at=1)
HOLDER = ClaimHolder("a/worker-1", 10 * JOIN_DELAY_MS)


def may_join(
    now_ms: int = JOIN_DELAY_MS,
    *others: Attempt,
    first: Attempt = FIRST,
    holder: ClaimHolder = HOLDER,
    assignee: str | None = None,
    until_ms: int | None = None,
) -> bool:
    """Return whether an idle agent joins the one that is working on the only task."""
    task = QueuedTask(id="t", at=0, title="", assignee=assignee)
    queue_state = replace(
        make_queue_state(), tasks={"t": task}, attempts=(*others, first), holders={"t": holder}
    )
    states = compute_task_states(queue_state, Branch(onto=""), now_ms)
    return bool(list_joinable_tasks(queue_state, states, now_ms, until_ms))


def test_idle_agent_joins_an_attempt_after_a_delay() -> None:
    assert may_join()
    assert not may_join(JOIN_DELAY_MS - 1)


def test_task_is_joined_at_most_once() -> None:
    assert not may_join(holder=replace(HOLDER, is_joined=True))
    gone = replace(FIRST, replica="b", outcome="paused", ended_ms=1)
    assert not may_join(JOIN_DELAY_MS, gone)
    before = replace(FIRST, replica="b", outcome="paused")
    assert may_join(JOIN_DELAY_MS, before)


def test_task_whose_change_is_being_judged_is_not_joined() -> None:
    delivering = replace(FIRST, is_delivering=True)
    assert not may_join(first=delivering)
    same_race = replace(FIRST, slot=2, at=2)
    assert not may_join(JOIN_DELAY_MS, delivering, first=same_race)


def test_attempt_that_was_killed_during_its_tests_counts_only_if_it_is_resumed() -> None:
    killed = replace(FIRST, is_delivering=True)
    holder = replace(HOLDER, since_ms=1000)
    assert not may_join(2 * JOIN_DELAY_MS, first=killed, holder=holder)
    successor = replace(FIRST, slot=2, at=make_timestamp(1001))
    assert may_join(2 * JOIN_DELAY_MS, killed, first=successor, holder=holder)


def test_assigned_or_manually_claimed_task_is_not_joined() -> None:
    assert not may_join(assignee="x")
    assert not may_join(holder=replace(HOLDER, writer="a/claude"))  # a person's own agent


def test_agent_does_not_join_if_it_would_have_to_stop_early() -> None:
    assert may_join(until_ms=2 * JOIN_DELAY_MS + 1)
    assert not may_join(until_ms=2 * JOIN_DELAY_MS)


def test_attempt_that_is_nearly_finished_is_not_joined() -> None:
    """The exception is an attempt that takes much longer than usual."""
    took = replace(FIRST, task="other", outcome="done", ended_ms=3 * JOIN_DELAY_MS)
    assert may_join(JOIN_DELAY_MS, *[took] * DURATION_SAMPLES_MIN)
    assert not may_join(2 * JOIN_DELAY_MS, *[took] * DURATION_SAMPLES_MIN)
    assert may_join(2 * JOIN_DELAY_MS, *[took] * (DURATION_SAMPLES_MIN - 1))
    assert may_join(6 * JOIN_DELAY_MS, *[took] * DURATION_SAMPLES_MIN)


def test_last_attempt_of_a_task_is_not_joined() -> None:
    failed = replace(FIRST, replica="b", outcome="spent")
    assert may_join(JOIN_DELAY_MS, *[failed] * (ATTEMPTS_MAX - 2))
    assert not may_join(JOIN_DELAY_MS, *[failed] * (ATTEMPTS_MAX - 1))


def test_failure_during_another_attempt_starts_no_backoff() -> None:
    """It still counts as a failure, but the backoff starts when the last attempt has failed."""
    first = replace(FIRST, outcome="spent", ended_ms=5)
    other = replace(first, replica="b", outcome="paused", ended_ms=9)

    def get_failures_and_ready_time(*attempts: Attempt) -> tuple[int, int]:
        states = compute_task_states(
            replace(make_queue_state(), attempts=attempts), Branch(onto=""), 9
        )["t"]
        return states.failures, states.ready_ms

    assert get_failures_and_ready_time(first) == (1, 5 + RETRY_DELAYS_MS[0])
    assert get_failures_and_ready_time(first, other) == (1, 0)
    assert get_failures_and_ready_time(first, replace(other, outcome="spent")) == (
        2,
        9 + RETRY_DELAYS_MS[0],
    )


# --- start order ---------------------------------------------------------------------------------


def list_startable(queue_state: QueueState) -> str:
    now_ms = RETRY_DELAYS_MS[-1]
    return "".join(
        item.task
        for item in list_startable_tasks(
            queue_state, compute_task_states(queue_state, Branch(onto=""), now_ms), now_ms
        )
    )


def test_tasks_start_by_priority_and_then_in_written_order() -> None:
    written = (("c", 5), ("a", 5), ("d", 1), ("b", 5))
    tasks = {
        name: QueuedTask(id=name, at=at, title="", priority=priority)
        for at, (name, priority) in enumerate(written)
    }
    assert list_startable(QueueState(tasks=tasks, candidates={})) == "dcab"


def test_a_retry_waits_for_earlier_tasks_that_workers_have() -> None:
    tasks = {name: QueuedTask(id=name, at=at, title="") for at, name in enumerate("stu")}
    queue_state = QueueState(
        tasks=tasks, candidates={}, attempts=(replace(FIRST, outcome="spent"),)
    )
    holder = replace(HOLDER, until_ms=2 * RETRY_DELAYS_MS[-1])
    assert list_startable(queue_state) == "su"
    assert list_startable(replace(queue_state, holders={"s": holder})) == "u"
    assert (
        list_startable(replace(queue_state, holders={"s": replace(holder, writer="a/ann")})) == "tu"
    )


@pytest.mark.parametrize(("order", "deferred"), [("st", {"t"}), ("ts", set())])
def test_a_retry_is_reported_as_deferred_only_behind_an_earlier_task(
    order: str, deferred: set[str]
) -> None:
    tasks = {name: QueuedTask(id=name, at=at, title="") for at, name in enumerate(order)}
    attempts = (replace(FIRST, outcome="spent"),)
    queue_state = QueueState(tasks=tasks, candidates={}, attempts=attempts)
    states = compute_task_states(queue_state, Branch(onto=""), 0)
    assert find_deferred_retries(queue_state, states) == deferred


def test_dependency_with_an_empty_merge_does_not_block() -> None:
    task = QueuedTask(id="u", at=0, title="", depends=("t",))
    assert (
        find_base_index(
            "a", Branch(onto="", candidate_by_task={"t": "r1"}), make_queue_state("a"), task
        )
        == 0
    )
