"""One worker's part in the goals of its target. There is no leader.

Each call derives everything from the log and a snapshot, and writes in single transactions, so a
worker can be killed at any point. The queue runs the tasks and the questions like any others.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress

from msgspec import Struct
from msgspec.structs import replace

from waggle.agents.records.steering import GOAL_WRITER
from waggle.base.errors import BusyError, HeldError, InvalidError, LimitError
from waggle.base.utils.sqlite import hold_lock
from waggle.base.utils.text import WITHHELD_TEXT, format_count, sanitize_line
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state import prompts
from waggle.core.state.start_gate import find_start_block
from waggle.core.state.tasks import Task, build_state_edit, list_tasks_by_id
from waggle.workqueue.goals import questions, rounds
from waggle.workqueue.goals.facts import GoalReading, IsOverBudget, hash_basis, read_goal
from waggle.workqueue.goals.question_edit import build_question_edit
from waggle.workqueue.goals.questions import TaskResult
from waggle.workqueue.goals.reports import describe_end
from waggle.workqueue.goals.results import (
    find_latest_text,
)
from waggle.workqueue.goals.rule import GoalDecision, decide_goal
from waggle.workqueue.integration.goal_chains import (
    Goal,
    list_goals,
    read_person_decision,
    was_reopened,
)
from waggle.workqueue.integration.goal_outcomes import count_wanted_tasks, is_outdated
from waggle.workqueue.integration.surplus_sets import may_fill_slot
from waggle.workqueue.records.goals import (
    GoalCheck,
    GoalReport,
    find_latest_report,
    list_checks,
)
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.taskfile.list_plan import ImportStep

CHECKS_MAX = 2
"""How often a device checks the same results. Each check can ask the question again."""
REASON_CHARS_MAX = 1000
MISSING_CHARS_MAX = 300
_PURSUER = Agent(name=GOAL_WRITER)


class DueCheck(Struct, frozen=True, kw_only=True):
    """A goal whose tasks have all ended, and whose question lacks their results."""

    goal: Goal
    basis: str
    results: tuple[TaskResult, ...]


class GoalPursuer:
    """Advances each goal as far as the log allows, and says which ones need a check."""

    def __init__(
        self, space: LocalSpace, notify: Callable[[str, str], None], labels: Sequence[str] = ()
    ) -> None:
        """Store the dependencies. `notify` gets a message and the question that it is about."""
        self._space = space
        self._notify = notify
        self._labels = frozenset(labels)
        self._decided: dict[str, tuple[GoalReport, bool]] = {}
        """This worker's last decision on each question, and whether the log's was outdated."""
        self.given_up: dict[str, str] = {}
        """Why this worker has left a goal, by its question."""

    def advance(self, snapshot: Snapshot, is_over_budget: IsOverBudget) -> list[DueCheck]:
        """Add rounds and reports, and return the checks that are due."""
        if self._space.is_enrolled:
            return []
        due = []
        for goal in list_goals(self._space.read_snapshot()):
            if goal.question in self.given_up or not self._needs_attention(goal, snapshot):
                continue
            with self._give_up_if_refused(goal):
                if check := self._advance_goal(goal, snapshot, is_over_budget):
                    due.append(check)
        return due

    @contextmanager
    def _give_up_if_refused(self, goal: Goal) -> Iterator[None]:
        """Leave `goal` if the log refuses an entry for it. That must not stop other work."""
        try:
            yield
        except (HeldError, InvalidError, LimitError) as error:
            self._give_up(goal, f"{error.message}. {error.next_step}")

    def _give_up(self, goal: Goal, reason: str) -> None:
        self.given_up[goal.question] = f"it cannot be advanced on this device: {reason}"
        self._notify(self.given_up[goal.question], goal.question)

    def _needs_attention(self, goal: Goal, snapshot: Snapshot) -> bool:
        if goal.question not in snapshot.tasks and goal.question not in snapshot.settled:
            return False  # it is for another target, or newer than the snapshot
        if any(task in snapshot.tasks for task in (*goal.tasks, *goal.questions)):
            return True
        report = find_latest_report(self._space.read_snapshot(), goal.question)
        return report is None or report.body.state == "working" or report.body.limit == "budget"

    def _advance_goal(
        self, goal: Goal, snapshot: Snapshot, is_over_budget: IsOverBudget
    ) -> DueCheck | None:
        space = self._space
        view = space.read_snapshot()
        question = list_tasks_by_id(view.db, [goal.question])[0]
        person_decision, decided_on = read_person_decision(view, goal)
        if person_decision == "dropped":
            self._drop_unfinished_tasks(goal, snapshot, decided_on)
        if person_decision or not self._labels.issubset(question.body.labels):
            return None
        reading = read_goal(space, goal, question, snapshot, is_over_budget)
        decision = decide_goal(reading.facts)
        self._report(goal, self._build_report(goal, decision, reading))
        if not decision.action or find_start_block(space):
            return None
        if decision.action == "add_round":
            self._add_round(goal, question, reading.next_steps, decision.reason)
            return None
        own_checks = list_checks(view.own, question.id)
        if sum(check.basis == reading.basis for check in own_checks) >= CHECKS_MAX:
            self._give_up(goal, "another device keeps finding other results for its tasks")
            return None
        return DueCheck(goal=goal, basis=reading.basis, results=reading.results)

    def _build_report(self, goal: Goal, decision: GoalDecision, reading: GoalReading) -> GoalReport:
        if decision.state == "working":
            return GoalReport(question=goal.question)
        missing = reading.missing if decision.state == "stopped" else []
        return GoalReport(
            question=goal.question,
            state=decision.state,
            limit=decision.limit,
            reason=self._make_safe(decision.reason, REASON_CHARS_MAX),
            missing=tuple(self._make_safe(part, MISSING_CHARS_MAX) for part in missing),
            chosen=reading.chosen,
            commit=reading.commit,
            wanted=count_wanted_tasks(self._space.refresh_view(), goal),
        )

    # --- writing ---------------------------------------------------------------------------------

    def record_check(self, due: DueCheck, commit: str, test_failure: str) -> None:
        """Record how the goal's test did on `commit`, and let the question be asked."""
        with self._give_up_if_refused(due.goal):
            self._append_check(due, commit, test_failure)

    def _append_check(self, due: DueCheck, commit: str, test_failure: str) -> None:
        space, goal = self._space, due.goal
        db = space.refresh_view()
        question = list_tasks_by_id(db, [goal.question])[0]
        text = find_latest_text(space, goal)
        if not question.visible or hash_basis(space, goal, question, due.results) != due.basis:
            return  # a person has acted while the test ran
        failure = self._make_safe(test_failure, REASON_CHARS_MAX)
        check = GoalCheck(
            question=question.id,
            basis=due.basis,
            commit=commit,
            passed=bool(goal.test) and not test_failure,
            failure=failure,
        )
        results = [
            replace(result, report=self._make_safe(result.report, questions.REPORT_CHARS_MAX))
            for result in due.results
        ]
        note = questions.build_note(
            prompts.load_trusted_note(space, question), results, goal.test, failure
        )
        # The edit comes first, because the check releases the question.
        edit = build_question_edit(space, question, goal, results, text, note)
        space.append_all([*edit, Draft(body=check)], _PURSUER)
        outcome = ""
        if goal.test:
            outcome = f"; its test did not pass: {failure}" if failure else "; its test passed"
        self._notify(
            f"round {len(goal.rounds)} of {goal.rounds_max} has ended{outcome}", question.id
        )

    def _add_round(self, goal: Goal, question: Task, steps: Sequence[ImportStep], why: str) -> None:
        space = self._space
        # Another worker in this clone is adding it, and this one sees that in its next snapshot.
        with suppress(BusyError), hold_lock(space.store_dir, "goals", wait_ms=0):
            if may_fill_slot(space.read_snapshot(), rounds.name_next_slot(goal)):
                added = rounds.add_next_round(space, _PURSUER, goal, question, steps)
                self._notify(
                    f"{why}; round {len(goal.rounds) + 1} of {goal.rounds_max} has "
                    f"{format_count(len(steps), 'task')}",
                    added,
                )

    def _drop_unfinished_tasks(self, goal: Goal, snapshot: Snapshot, question: str) -> None:
        """Drop the tasks of a dropped goal that have no result, unless a person reopened them."""
        db = self._space.refresh_view()
        edits = []
        for task in list_tasks_by_id(db, (*goal.tasks, goal.question)):
            scheduled = snapshot.tasks.get(task.id)
            has_result = scheduled is None or scheduled.candidate or scheduled.state == "done"
            is_open = task.visible and task.state == "open"
            if is_open and not has_result and not was_reopened(db, task.id):
                edits.append(Draft(body=build_state_edit(db, task.id, "dropped")))
        if edits:
            self._space.append_all(edits, _PURSUER)
            count = format_count(len(edits), "unfinished task")
            self._notify(f"it was dropped, and with it {count}", question)

    def _report(self, goal: Goal, report: GoalReport) -> None:
        """Record `report` if it is news. Workers with different budgets must not argue."""
        latest = find_latest_report(self._space.read_snapshot(), report.question)
        recorded = latest.body if latest else GoalReport(question=report.question)
        has_ended = latest is not None and recorded.state != "working"
        must_renew = bool(latest and has_ended and is_outdated(self._space, goal, latest))
        last = self._decided.get(report.question)
        self._decided[report.question] = report, must_renew
        if last == (report, must_renew):
            return
        if report != recorded or must_renew:
            self._space.append(Draft(body=report), _PURSUER)
        is_news = report != (last[0] if last else recorded)
        if is_news and report.state != "working":
            self._notify(describe_end(report, len(goal.rounds), goal.rounds_max), report.question)

    def _make_safe(self, text: str, chars_max: int) -> str:
        """Return `text` as one line that the log accepts."""
        line = sanitize_line(text, chars_max)
        return WITHHELD_TEXT if self._space.scan_for_secrets(line, place="reason") else line
