"""The branch's tests: whose result counts, which skips are covered, and when to wait."""

from __future__ import annotations

import pytest

from waggle.core.votes.skipped_tests import SkippedTests
from waggle.core.votes.verdicts import NAMES_MAX, Verdict
from waggle.isolation.merge.tree_merge import NewCommit
from waggle.workqueue.integration.blame import list_unreviewed_skips
from waggle.workqueue.integration.branch import Branch, BranchCommit
from waggle.workqueue.integration.loader import resolve_disagreements, select_skipped_tests
from waggle.workqueue.integration.model import Attempt, QueuedCandidate, QueuedTask, QueueState
from waggle.workqueue.integration.target import Target
from waggle.workqueue.records.branch import Blame, TreeTestResult
from waggle.workqueue.scheduling.scheduler import compute_task_states
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.scheduling.start_order import are_tasks_entangled
from waggle.workqueue.workers.branch_gate import UNBATCHED_RUNS, Urgency, assess_urgency
from waggle.workqueue.workers.worker_setup import WorkerOptions

SKIPPED = "tests/test_app.py::test_total"
RUN_MS = 1_800_000
COMMIT = BranchCommit(
    new_commit=NewCommit(changes=(), message="", name="", email="", at_s=0), candidate="c"
)


def make_candidate(
    verdict: Verdict | None = None, approved_at: int = 0, blame: Blame | None = None
) -> QueuedCandidate:
    return QueuedCandidate(
        id="c",
        task="t",
        at=2,
        base="main",
        commit="",
        author="a/b",
        verdict=verdict,
        approved_at=approved_at,
        blame=blame,
    )


@pytest.mark.parametrize(
    ("history", "passes"),
    [
        ("a+ b+", True),
        ("a- b+", False),
        ("a- b+ c+", False),
        ("b+ a-", False),
        ("a- here+", True),
        ("here+ a-", False),
        ("here- a+", False),
        ("a- here+ b-", False),
    ],
)
def test_only_a_later_local_pass_overrules_a_failure(history: str, *, passes: bool) -> None:
    checks = [
        TreeTestResult("tree", run[:-1], int(run.endswith("-")), 1, 0, (), (), 0, at)
        for at, run in enumerate(history.split())
    ]
    assert {not check.exit for check in resolve_disagreements(checks, "here")} == {passes}


@pytest.mark.parametrize(("other_ran", "is_reported"), [(10, False), (1, True), (None, True)])
def test_skips_are_reported_unless_another_device_ran_more(
    other_ran: int | None, *, is_reported: bool
) -> None:
    here = TreeTestResult("tree", "here", 0, 1, 0, (), (), 0, 1, SkippedTests(count=9))
    other = TreeTestResult("tree", "other", 0, other_ran, 0, (), (), 0, 2)
    for checks in ([here, other], [other, here]):
        assert ("tree" in select_skipped_tests(checks)) == is_reported


@pytest.mark.parametrize(
    ("candidate", "is_covered"),
    [
        (make_candidate(Verdict(kind="needs_review", changed_expectations=(SKIPPED,))), True),
        (make_candidate(Verdict(kind="needs_review", edited_tests=("tests/test_app.py",))), True),
        (
            make_candidate(Verdict(kind="needs_review", changed_expectations=("x",) * NAMES_MAX)),
            True,
        ),
        (make_candidate(Verdict(kind="needs_review", changed_expectations=("other",))), False),
        (make_candidate(Verdict(kind="verified", edited_tests=("tests/test_app.py",))), False),
        (make_candidate(Verdict(kind="verified"), approved_at=1), False),
        (make_candidate(Verdict(kind="verified"), approved_at=1, blame=Blame(0, None)), True),
        (make_candidate(), False),
    ],
)
def test_a_skip_needs_a_review_that_covers_it(
    candidate: QueuedCandidate, *, is_covered: bool
) -> None:
    assert list_unreviewed_skips([SKIPPED], [candidate]) == ([] if is_covered else [SKIPPED])


def assess(
    *,
    is_from_forge: bool = False,
    is_judging: bool = False,
    land: bool = False,
    until_ms: int | None = None,
) -> Urgency:
    queue = QueueState(
        tasks={"t": QueuedTask(id="t", at=0, title="", is_from_forge=is_from_forge)},
        candidates={"c": make_candidate()},
        test_duration_ms=RUN_MS,
    )
    branch = Branch(onto="main", commits=(COMMIT,))
    snapshot = Snapshot(
        queue=queue,
        target=Target(name="main", remote=None, ref="", commit="main"),
        branch=branch,
        tasks={},
        tips=(),
        trees=(),
        review_branch=branch,
        review_tips=(),
        review_trees=(),
    )
    worker = WorkerOptions(agents=("a",), land=land, until_ms=until_ms)
    return assess_urgency(snapshot, worker, 0, expects_candidates=True, is_judging=is_judging)


def test_a_batch_holds_up_no_landing_pull_request_or_end_time() -> None:
    assert assess().next_may_wait
    assert assess(until_ms=UNBATCHED_RUNS * RUN_MS).next_may_wait
    assert assess(until_ms=UNBATCHED_RUNS * RUN_MS - 1, is_judging=True) == Urgency()
    assert assess(is_from_forge=True) == Urgency()
    assert not assess(land=True).next_may_wait
    assert assess(land=True, is_judging=True).next_may_wait


@pytest.mark.parametrize(
    ("branch", "edited_at", "state"),
    [
        (Branch(onto="main"), 0, "failed"),
        (Branch(onto="moved"), 0, "ready"),
        (Branch(onto="main", commits=(COMMIT,)), 0, "ready"),
        (Branch(onto="main"), 3, "ready"),
    ],
)
def test_a_task_that_shares_the_targets_failure_waits_for_a_change(
    branch: Branch, edited_at: int, state: str
) -> None:
    attempt = Attempt(
        task="t", replica="a", slot=1, agent="b", vendor="b", at=1, outcome="spent", candidate="c"
    )
    queue = QueueState(
        tasks={"t": QueuedTask(id="t", at=0, title="", edited_at=edited_at)},
        candidates={"c": make_candidate(Verdict(kind="failed", shares_target_failure=True))},
        attempts=(attempt,),
    )
    assert compute_task_states(queue, branch, 0)["t"].state == state


@pytest.mark.parametrize(
    ("rebased", "taken", "expected"),
    [("aa", "ab", False), ("ab", "abcdef", True), ("ab", "abcdefg", False), ("yz", "ab", False)],
)
def test_tasks_that_often_need_rebases_are_entangled(
    rebased: str, taken: str, *, expected: bool
) -> None:
    attempts = [
        Attempt(task=task, replica="a", slot=1, agent="b", vendor="b", at=1, rebases="c")
        for task in rebased
    ]
    assert are_tasks_entangled(attempts, set(taken)) == expected
