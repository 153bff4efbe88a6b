"""Reads the model from a view, for this device: what devices say that nobody trusts is left out."""

from __future__ import annotations

import sqlite3
from collections.abc import Collection, Iterable, Mapping, Sequence

import msgspec

from waggle.agents import clients
from waggle.base.clock import millis
from waggle.base.ids import blake2b
from waggle.base.words import counted
from waggle.choice import candidates, rulings
from waggle.choice.candidates import LandableResult
from waggle.choice.verdicts import Verdict, read_verdicts
from waggle.space import LocalSpace
from waggle.state import branch, claims, pauses, runs, task_lists
from waggle.state import tasks as task_set
from waggle.state.agent_questions import list_questions
from waggle.state.branch import TreeTestResult
from waggle.state.fields import touched
from waggle.state.runs import LatestCheckpoint, PlannedRun
from waggle.state.tasks import Task
from waggle.view.trust import believed
from waggle.work.doubles import find_doubles
from waggle.work.model import (
    GATE_VERSION,
    NEWER_GATE,
    WORKER,
    Attempt,
    Holder,
    Outcome,
    TaskResult,
    Work,
    WorkTask,
)

FRUITLESS_MS = 60_000
_REVIEW = "the task asks for a person"


def tests_digest(commands: Sequence[str]) -> str:
    """Name some test commands: what was said of a tree by other tests is no answer."""
    text = "\0".join((f"gate {GATE_VERSION}", *commands))
    return blake2b(text.encode(), digest_size=16).hexdigest()


def read_checks(
    db: sqlite3.Connection, digest: str, replicas: Collection[str], failures_since_ms: int
) -> list[TreeTestResult]:
    """Return what `replicas` recorded about trees, without failures before `failures_since_ms`."""
    checks = branch.checks(db, digest, replicas)
    return [check for check in checks if not check.exit or millis(check.at) >= failures_since_ms]


def read_work(space: LocalSpace, tests: Sequence[str]) -> Work:
    """All that the log says of tasks and results; `tests` are the branch's own."""
    db, now_ms = space.fresh(), space.outside.now_ms()
    trusted = believed(db, space.replica)
    listed = task_lists.listed(db, -1, removed=True)
    results = _results(
        db, trusted, {one.id for one in listed if one.body.review}, tests_digest(tests)
    )
    overruled = (result for result in results.values() if result.approved_after_blame)
    failures_since_ms = max((result.approved_at for result in overruled), default=0)
    checks = read_checks(db, tests_digest(tests), trusted, failures_since_ms)
    passing = frozenset(one.tree for one in checks if not one.exit)
    test_counts: dict[str, dict[str, int]] = {}
    for check in checks:
        if not check.exit and check.ran is not None:
            test_counts.setdefault(check.tree, {})[check.replica] = check.ran
    attempts = _attempts(db, trusted, results)
    return Work(
        tasks=_tasks(
            db, listed, trusted, results, {one.task for one in attempts}, find_doubles(space)
        ),
        results=results,
        attempts=attempts,
        holders={
            task: Holder(found[0].by, found[0].ends_ms, millis(found[0].at), len(found) > 1)
            for task, found in claims.by_task(db, now_ms).items()
        },
        passing=passing,
        failing=frozenset(one.tree for one in checks if one.exit) - passing,
        failures_since_ms=failures_since_ms,
        test_counts=test_counts,
        excused={check.tree: _name_failures(check) for check in checks if not check.exit},
        paused=_paused(db),
    )


def _name_failures(check: TreeTestResult) -> tuple[str, ...]:
    return check.failing or ((counted(check.fails, "test"),) if check.fails else ())


def _paused(db: sqlite3.Connection) -> str | None:
    held = pauses.paused(db)
    return None if held is None else held.reason or "no reason given"


# --- results -------------------------------------------------------------------------------------


def _results(
    db: sqlite3.Connection, trusted: Collection[str], asks: Collection[str], digest: str
) -> dict[str, TaskResult]:
    """Results that may count; `asks` are the tasks whose results need a person."""
    laid = candidates.to_lay(db, trusted)
    chosen, blamed = branch.chosen(db, trusted), branch.read_blame(db, GATE_VERSION, trusted)
    decided = {one.task for one in laid if one.id in chosen}
    words = _OperatorsWords(db, {one.task for one in laid})
    verdicts = read_verdicts(db, [one.id for one in laid], trusted)
    found = {}
    for one in laid:
        approved_at, rejected_at = words.on(one)
        review = "" if one.review == NEWER_GATE else one.review
        review = review or (_REVIEW if one.task in asks and one.worked else "")
        verdict = verdicts.get(one.id)
        is_accepted = (
            one.id in chosen or one.worked == 2 or (one.worked == 3 and one.task in decided)
        )
        found[one.id] = TaskResult(
            id=one.id,
            task=one.task,
            at=one.at,
            base=one.base,
            commit=one.commit,
            author=one.author,
            person=one.person or "",
            # A commit hook may reject it as late as at landing.
            accepted=is_accepted and not (verdict and verdict.kind == "failed"),
            chosen=one.id in chosen,
            review=review,
            approved_at=approved_at,
            rejected_at=rejected_at,
            blame=blamed.get(one.id),
            rejection=words.find_reason(one) if rejected_at > approved_at else "",
            verdict=verdict,
            promised_tests=_find_promised_tests(verdict, digest, is_approved=approved_at > 0),
            message=one.message or "",
            held_for=one.held_for,
            repeats=one.repeats,
        )
    return found


def _find_promised_tests(verdict: Verdict | None, digest: str, *, is_approved: bool) -> int | None:
    if verdict is None:
        # An older version did not count, but without an approval it let no test be removed.
        return None if is_approved else 0
    return verdict.test_count_change if verdict.counted_with == digest else None


class _OperatorsWords:
    """What operators said of results: approved, rejected, or none of a task's good enough."""

    def __init__(self, db: sqlite3.Connection, tasks: Iterable[str]) -> None:
        self._ruled = {task: rulings.of_task(db, task) for task in rulings.ruled(db, tasks)}
        self._rejected = rulings.rejected(db)
        self._db = db

    def find_reason(self, result: LandableResult) -> str:
        """Return the operator's reason for rejecting `result`, or all candidates of its task."""
        rejection = rulings.rejections(self._db, result.task).get(result.id)
        blanket = (ruling for ruling in self._ruled.get(result.task, ()) if not ruling.candidate)
        ruling = rejection or next(blanket, None)
        return ruling.reason if ruling else ""

    def on(self, one: LandableResult) -> tuple[int, int]:
        """When a result was approved last, and when it was rejected."""
        approved, rejected = 0, self._rejected.get(one.id, 0)
        for ruling in self._ruled.get(one.task, ()):
            if ruling.candidate == one.id:
                approved = max(approved, ruling.made)
            elif ruling.candidate is None and one.at >> 16 <= ruling.made:
                rejected = max(rejected, ruling.made)
        return approved, rejected


# --- tasks ---------------------------------------------------------------------------------------


def _tasks(
    db: sqlite3.Connection,
    listed: Sequence[Task],
    trusted: Collection[str],
    results: Mapping[str, TaskResult],
    tried: Collection[str],
    doubles: Collection[str],
) -> dict[str, WorkTask]:
    found, edited = {}, touched(db, [one.id for one in listed])
    for one in listed:
        found[one.id] = WorkTask(
            id=one.id,
            at=one.at,
            title=one.body.title,
            priority=one.body.priority,
            depends=one.body.depends,
            labels=one.body.labels,
            assignee=one.body.assignee,
            dropped=one.state == "dropped" or not one.visible or one.id in doubles,
            done_by_hand=one.state == "done" and _is_done_by_hand(db, one, results),
            edited_at=_edited_at(db, one) if one.id in tried else 0,
            ours=one.by.partition("/")[0] in trusted
            and (one.id not in edited or _is_edited_by(db, one, trusted)),
        )
    return found


def _is_done_by_hand(db: sqlite3.Connection, task: Task, results: Mapping[str, TaskResult]) -> bool:
    """Tell whether somebody said so, and not a worker of its own result.

    That one counts as long as the result does. One that was taken from a race is in the user's own
    files, and comes to the target with them.
    """
    state = task_set.fields_of(db, task.id)["state"].shown
    _, result = msgspec.json.decode(state.value)
    if result not in results:
        return True
    one, is_by_worker = results[result], f"/{WORKER}" in state.by
    return not (is_by_worker or one.accepted or one.approved_at or one.rejected_at)


def _edited_at(db: sqlite3.Connection, task: Task) -> int:
    """When what is asked of agents changed last."""
    fields = task_set.fields_of(db, task.id)
    shown = (fields[name].shown for name in ("title", "prompt", "note"))
    return max((one.at for one in shown if one.id != task.id), default=0)


def _is_edited_by(db: sqlite3.Connection, task: Task, trusted: Collection[str]) -> bool:
    """Tell whether all that agents are told comes from devices that are trusted."""
    fields = task_set.fields_of(db, task.id)
    shown = (fields["title"].shown, fields["prompt"].shown)
    return all(one.by.partition("/")[0] in trusted for one in shown)


# --- attempts ------------------------------------------------------------------------------------


def _attempts(
    db: sqlite3.Connection, trusted: Collection[str], results: Mapping[str, TaskResult]
) -> tuple[Attempt, ...]:
    planned = [one for one in runs.worked(db) if one.replica in trusted]
    saved: dict[tuple[str, str, str], LatestCheckpoint] = {}
    for task in {one.task for one in planned}:
        for point in runs.checkpoints(db, task):
            saved[task, point.writer.partition("/")[0], point.run] = point
    questions = {
        (asked.task, asked.replica, asked.slot): asked for asked in list_questions(db, trusted)
    }
    found = []
    for one in planned:
        question = questions.get((one.task, one.replica, one.slot))
        result = results.get(one.candidate or "")
        outcome = "asked" if question and one.status else _outcome(one, result)
        rejected = result if result and result.accepted and result.rejected else None
        last = saved.get((one.task, one.replica, f"run-{one.slot}"))
        note = one.note
        if not note and outcome == "spent" and result and result.verdict:
            note = result.verdict.reason
        found.append(
            Attempt(
                task=one.task,
                replica=one.replica,
                slot=one.slot,
                agent=one.name,
                vendor=vendor_of(one.command),
                at=one.at,
                stood_on=frozenset(one.stood_on),
                outcome=outcome,
                ended_ms=one.ended_at >> 16,
                fruitless=_is_fruitless(one) and question is None,
                note=f"the operator rejected it: {rejected.rejection}" if rejected else note,
                question=question,
                is_unfinished=one.status in {"crashed", "timeout"} and question is None,
                is_rejected=rejected is not None or _was_refused(result),
                at_limit=one.status == "paused",
                until_ms=one.until or 0,
                refits=one.refits,
                checkpoint=last.commit if last else None,
                worked_ms=(last.at - one.at >> 16) if last else 0,
            )
        )
    return tuple(found)


def _was_refused(result: TaskResult | None) -> bool:
    """Return whether a candidate was tested and failed for another reason than a failing test."""
    verdict = result.verdict if result else None
    if verdict is None or verdict.kind != "failed":
        return False
    return verdict.test_count_change is not None and not verdict.failing_tests


def _is_fruitless(run: PlannedRun) -> bool:
    changed_nothing = run.status in {"empty", "crashed"} and run.candidate is None
    return changed_nothing and run.duration_ms < FRUITLESS_MS


def _outcome(one: PlannedRun, result: TaskResult | None) -> Outcome:
    if one.status is None:
        return "running"
    if one.status in {"paused", "stopped"}:
        return "paused"
    return "done" if result is not None and result.accepted and not result.rejected else "spent"


def vendor_of(command: str) -> str:
    """Whose limits an agent meets: a known client's name, or its program's."""
    return clients.from_log(command).vendor
