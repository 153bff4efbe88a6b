"""What a worker does next: pure decisions, on branches and logs that are made up."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from waggle.work.branch import Branch, PlacedCommit
from waggle.work.laying import NewCommit
from waggle.work.model import Attempt, Holder, TaskResult, Work, WorkTask
from waggle.work.schedule import (
    ALONE_MS,
    KNOWN,
    MISFITS,
    PAUSES_MS,
    TRIES,
    Culprit,
    TreeToTest,
    ground,
    is_begun,
    joinable,
    next_test,
    resting,
    standings,
    startable,
)

STEP = NewCommit(changes=(), message="", name="", email="", at_s=0)


def work(passing: str = "", failing: str = "", results: int = 0) -> Work:
    """Give a log with a task, its results, and what the tests said of trees that letters name."""
    made = [
        TaskResult(id=f"r{at}", task="t", at=at, base="", commit="", author="a/b", accepted=True)
        for at in range(1, results + 1)
    ]
    return Work(
        tasks={"t": WorkTask(id="t", at=0, title="")},
        results={one.id: one for one in made},
        passing=frozenset(passing),
        failing=frozenset(failing),
    )


@pytest.mark.parametrize(
    ("passing", "failing", "expected"),
    [
        ("a", "", TreeToTest(8)),  # all of it first
        ("ai", "", None),
        ("a", "i", TreeToTest(4)),  # then by halves
        ("a", "e", TreeToTest(2)),  # also where results have come since: they never stop coming
        ("ad", "e", Culprit(4)),
        ("ae", "c", TreeToTest(8)),  # mended by a later one
        ("", "b", TreeToTest(0)),
        ("", "a", Culprit(0)),
    ],
)
def test_the_branch_is_tested_until_the_culprit_is_found(
    passing: str, failing: str, expected: object
) -> None:
    assert next_test("abcdefghi", work(passing, failing)) == expected


def test_two_devices_look_for_the_culprit_in_different_places() -> None:
    assert next_test("abcdefghi", work("a", "i"), "e") == TreeToTest(2)
    assert next_test("abcdefghi", work("a", "i"), "ec") == TreeToTest(6)


def test_who_did_not_fit_starts_from_what_it_met() -> None:
    """On an older part, it would make the same change again, and collide again."""
    placed = tuple(PlacedCommit(step=STEP, result=str(n)) for n in range(4))
    branch = Branch(onto="", placed=placed, beside={"t": 3})
    task = WorkTask(id="t", at=0, title="")
    assert ground("abcde", branch, work("abc"), task) is None
    assert ground("abcde", branch, work("abcd"), task) == 3
    assert ground("abcde", branch, work("abc"), WorkTask(id="other", at=0, title="")) == 2


def test_only_a_client_that_could_not_work_rests() -> None:
    """One that its worker stopped may start again at once."""
    attempt = Attempt(task="t", replica="a", slot=1, agent="x", vendor="x", at=0, outcome="paused")
    assert resting([attempt], "a", 1) == {}
    assert resting([replace(attempt, at_limit=True, until_ms=9)], "a", 1) == {"x": 9}
    assert [*resting([replace(attempt, at_limit=True)], "a", 1)] == ["x"]


def test_who_has_begun_goes_on_though_its_claim_was_later() -> None:
    """One that was killed before it claimed the task anew has not."""
    attempt = Attempt(task="t", replica="b", slot=1, agent="x", vendor="x", at=5)
    log = replace(work(), attempts=(attempt,))
    assert is_begun(log, "t", {"b": 4})
    assert not is_begun(log, "t", {"b": 6})
    assert not is_begun(log, "t", {})


def test_a_task_whose_results_never_fit_fails_in_the_end() -> None:
    def state(results: int) -> str:
        log = work(results=results)
        unfit = dict.fromkeys(log.results, "collides")
        return standings(log, Branch(onto="", unfit=unfit), 0)["t"].state

    assert state(TRIES * MISFITS - 1) == "ready"
    assert state(TRIES * MISFITS) == "failed"


def test_two_that_met_the_same_are_not_fitted_in_at_once() -> None:
    """Else they meet each other, and one of them was paid for in vain."""
    tasks = {name: WorkTask(id=name, at=0, title="") for name in "tuv"}
    (made,) = work(results=1).results.values()
    results = {name: replace(made, id=name, task=name) for name in tasks}
    log = replace(work(), tasks=tasks, results=results, holders={"t": HOLDER})
    unfit = {"t": "collides in a", "u": "collides in a", "v": "collides in b"}
    found = standings(log, Branch(onto="", unfit=unfit), 0)
    assert [found[name].state for name in "tuv"] == ["running", "ready", "ready"]
    assert [one.task for one in startable(log, found, 0)] == ["v"]


# --- a second agent at a task --------------------------------------------------------------------

FIRST = Attempt(task="t", replica="a", slot=1, agent="x", vendor="x", at=1)
HOLDER = Holder("a/worker-1", 10 * ALONE_MS)


def may_join(
    now_ms: int = ALONE_MS,
    *others: Attempt,
    first: Attempt = FIRST,
    holder: Holder = HOLDER,
    assignee: str | None = None,
    until_ms: int | None = None,
) -> bool:
    """Tell whether a free agent joins the one that is at work on the only task."""
    task = WorkTask(id="t", at=0, title="", assignee=assignee)
    log = replace(work(), tasks={"t": task}, attempts=(*others, first), holders={"t": holder})
    found = standings(log, Branch(onto=""), now_ms)
    return bool(joinable(log, found, now_ms, until_ms))


def test_a_free_agent_joins_one_that_has_worked_for_a_while() -> None:
    assert may_join()
    assert not may_join(ALONE_MS - 1)


def test_a_task_has_two_agents_at_most_and_no_third_after_them() -> None:
    assert not may_join(holder=replace(HOLDER, is_joined=True))
    gone = replace(FIRST, replica="b", outcome="paused", ended_ms=1)
    assert not may_join(ALONE_MS, gone)
    before = replace(FIRST, replica="b", outcome="paused")
    assert may_join(ALONE_MS, before)


def test_nobody_joins_where_somebody_said_who_works() -> None:
    assert not may_join(assignee="x")
    assert not may_join(holder=replace(HOLDER, writer="a/claude"))  # a person's own agent


def test_nobody_joins_who_would_have_to_stop_before_it_is_done() -> None:
    assert may_join(until_ms=2 * ALONE_MS + 1)
    assert not may_join(until_ms=2 * ALONE_MS)


def test_nobody_joins_an_attempt_that_is_nearly_over() -> None:
    """Unless it takes much longer than such attempts do."""
    took = replace(FIRST, task="other", outcome="done", ended_ms=3 * ALONE_MS)
    assert may_join(ALONE_MS, *[took] * KNOWN)
    assert not may_join(2 * ALONE_MS, *[took] * KNOWN)
    assert may_join(2 * ALONE_MS, *[took] * (KNOWN - 1))
    assert may_join(6 * ALONE_MS, *[took] * KNOWN)


def test_the_last_try_of_a_task_is_not_doubled() -> None:
    failed = replace(FIRST, replica="b", outcome="spent")
    assert may_join(ALONE_MS, *[failed] * (TRIES - 2))
    assert not may_join(ALONE_MS, *[failed] * (TRIES - 1))


def test_a_failure_beside_another_attempt_starts_no_pause() -> None:
    """It is spent all the same; the pause begins when the last of them has failed."""
    one = replace(FIRST, outcome="spent", ended_ms=5)
    other = replace(one, replica="b", outcome="paused", ended_ms=9)

    def standing(*attempts: Attempt) -> tuple[int, int]:
        found = standings(replace(work(), attempts=attempts), Branch(onto=""), 9)["t"]
        return found.spent, found.ready_ms

    assert standing(one) == (1, 5 + PAUSES_MS[0])
    assert standing(one, other) == (1, 0)
    assert standing(one, replace(other, outcome="spent")) == (2, 9 + PAUSES_MS[0])


# --- the order of starts -------------------------------------------------------------------------


def list_startable(log: Work) -> str:
    now_ms = PAUSES_MS[-1]
    return "".join(
        one.task for one in startable(log, standings(log, Branch(onto=""), now_ms), now_ms)
    )


def test_tasks_start_by_priority_and_then_in_written_order() -> None:
    written = (("c", 5), ("a", 5), ("d", 1), ("b", 5))
    tasks = {
        name: WorkTask(id=name, at=at, title="", priority=priority)
        for at, (name, priority) in enumerate(written)
    }
    assert list_startable(Work(tasks=tasks, results={})) == "dcab"


def test_a_retry_waits_for_earlier_tasks_that_workers_have() -> None:
    tasks = {name: WorkTask(id=name, at=at, title="") for at, name in enumerate("stu")}
    log = Work(tasks=tasks, results={}, attempts=(replace(FIRST, outcome="spent"),))
    holder = replace(HOLDER, until_ms=2 * PAUSES_MS[-1])
    assert list_startable(log) == "su"
    assert list_startable(replace(log, holders={"s": holder})) == "u"
    assert list_startable(replace(log, holders={"s": replace(holder, writer="a/ann")})) == "tu"


def test_a_dependency_that_merged_to_nothing_blocks_nobody() -> None:
    task = WorkTask(id="u", at=0, title="", depends=("t",))
    assert ground("a", Branch(onto="", taken={"t": "r1"}), work("a"), task) == 0
