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
from waggle.base.utils.text import format_count, join_sentences
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state import prompts
from waggle.core.state.start_gate import find_start_block
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.tasks import Task, build_state_edit, list_tasks_by_id, read_task_fields
from waggle.workqueue.goals import questions, rounds
from waggle.workqueue.goals.answers import read_answer
from waggle.workqueue.goals.facts import GoalReading, IsOverBudget, hash_basis, read_goal
from waggle.workqueue.goals.goal_test import REASON_CHARS_MAX, make_safe_line
from waggle.workqueue.goals.question_edit import build_question_edit
from waggle.workqueue.goals.questions import TaskResult
from waggle.workqueue.goals.reports import describe_end, describe_run, format_skips
from waggle.workqueue.goals.results import CheckedWork
from waggle.workqueue.goals.rule import GoalDecision, decide_goal
from waggle.workqueue.goals.text import read_goal_text
from waggle.workqueue.integration.goal_chains import (
    Goal,
    find_first_run,
    find_goal,
    list_goals,
    read_person_decision,
    was_restored,
)
from waggle.workqueue.integration.goal_outcomes import (
    count_wanted_tasks,
    is_check_undone,
    is_last_check_undone,
    is_outdated,
)
from waggle.workqueue.integration.goal_steering import (
    has_unapplied_steering,
    read_late_instructions,
    read_wanted_review,
)
from waggle.workqueue.integration.surplus_sets import may_fill_slot, withdraw_surplus_sets
from waggle.workqueue.records.goals import (
    GoalCheck,
    GoalReport,
    GoalRun,
    find_latest_report,
    list_timed_checks,
)
from waggle.workqueue.records.task_sets import TaskSetWithdraw
from waggle.workqueue.scheduling.snapshot import Snapshot
from waggle.workqueue.taskfile.list_plan import ImportStep

CHECKS_MAX = 2
"""How often a device checks the same results. Each check can ask the question again."""
MISSING_CHARS_MAX = 300
_PURSUER = Agent(name=GOAL_WRITER)


class DueCheck(Struct, frozen=True, kw_only=True):
    """A goal whose tasks have all ended, and whose question lacks their results."""

    goal: Goal
    basis: str
    results: tuple[TaskResult, ...]


def _describe_round_end(goal: Goal, run: GoalRun | None) -> str:
    """Return that the latest round of `goal` has ended, and how its test did in `run`."""
    end = f"The tasks of round {len(goal.rounds)} of {goal.rounds_max} have ended."
    # A recorded run from before the work can stand in for that of a round which changed nothing.
    outcome = describe_run(replace(run, is_first=False)) if run else ""
    return join_sentences(end, outcome, "Next, an agent checks whether the goal is met.")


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
        self.unmet: list[Goal] = []
        """The goals that were neither met, nor ended or paused, at the last `advance`."""

    def advance(self, snapshot: Snapshot, is_over_budget: IsOverBudget) -> list[DueCheck]:
        """Add rounds and reports, and return the checks that are due."""
        due = []
        self.unmet = []
        for goal in list_goals(self._space.read_snapshot()):
            if not (self.is_responsible(goal, snapshot) and self._needs_attention(goal, snapshot)):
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
            problem = f"waggle could not record the goal's progress on this device: {error.message}"
            self._give_up(goal, join_sentences(problem, error.next_step))

    def _give_up(self, goal: Goal, reason: str) -> None:
        self.given_up[goal.question] = reason
        self._notify(f"This worker has stopped working on the goal. {reason}", goal.question)

    def is_responsible(self, goal: Goal, snapshot: Snapshot) -> bool:
        """Return whether this worker, whose queue is `snapshot`, may write about `goal`."""
        if self._space.is_enrolled or goal.question in self.given_up:
            return False
        # Otherwise it is for another target, or newer than the snapshot.
        return goal.question in snapshot.tasks or goal.question in snapshot.settled

    def _needs_attention(self, goal: Goal, snapshot: Snapshot) -> bool:
        if any(task in snapshot.tasks for task in (*goal.tasks, *goal.questions)):
            return True
        view = self._space.read_snapshot()
        report = find_latest_report(view, goal.question)
        if report is None or report.body.edits != goal.edits or is_last_check_undone(view, goal):
            return True
        if report.body.state == "working" or report.body.limit == "budget":
            return True
        return has_unapplied_steering(self._space, goal)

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
        if self._end_needless_rounds(goal, snapshot) or self._pass_on_review(goal, question):
            return None
        reading = read_goal(space, goal, question, snapshot, is_over_budget)
        decision = decide_goal(reading.facts)
        if decision.state != "met":
            self.unmet.append(goal)
        first_run = find_first_run(view, goal)
        if first_run and first_run.problem:
            return None  # its tasks are on hold, and `status` says why
        self._report(goal, self._build_report(goal, decision, reading))
        if not decision.action or find_start_block(space):
            return None
        if decision.action == "add_round":
            self._add_round(goal, question, reading.next_steps, decision.reason)
            return None
        return self._build_due_check(goal, reading)

    def _build_due_check(self, goal: Goal, reading: GoalReading) -> DueCheck | None:
        view = self._space.read_snapshot()
        timed = list_timed_checks(view.own, goal.question)
        own_checks = [check for at, check in timed if not is_check_undone(view, at, check)]
        if sum(check.basis == reading.basis for check in own_checks) >= CHECKS_MAX:
            reason = (
                "This device cannot finish checking the goal, because another device keeps "
                "finding different results for the goal's tasks. Check that the devices have "
                "synced and trust the same devices."
            )
            self._give_up(goal, reason)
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
            edits=goal.edits,
            cause=decision.cause,
            uncounted=reading.uncounted if decision.cause else (),
        )

    # --- writing ---------------------------------------------------------------------------------

    def record_run(self, goal: Goal, run: GoalRun) -> None:
        """Record a `run` of the test of `goal` that ends no round."""
        with self._give_up_if_refused(goal):
            self._space.append(Draft(body=run), _PURSUER)

    def record_check(
        self, due: DueCheck, checked: CheckedWork, run: GoalRun | None, *, is_recorded: bool = False
    ) -> None:
        """Record the `run` of the goal's test on `checked`, if it has one, and ask the question.

        The run `is_recorded` if it is an earlier one from the log.
        """
        with self._give_up_if_refused(due.goal):
            self._append_check(due, checked, run, is_recorded=is_recorded)

    def _append_check(
        self, due: DueCheck, checked: CheckedWork, run: GoalRun | None, *, is_recorded: bool
    ) -> None:
        space = self._space
        goal = find_goal(space.read_snapshot(), due.goal.question)
        if goal is None or goal.question != due.goal.question:
            return  # another device has added or ended a round while the test ran
        question = list_tasks_by_id(space.refresh_view(), [goal.question])[0]
        if not question.visible or hash_basis(space, goal, question, due.results) != due.basis:
            return  # a person has acted while the test ran
        failure = run.failure if run else ""
        check = GoalCheck(
            question=question.id,
            basis=due.basis,
            commit=checked.commit,
            borrowed=checked.borrowed,
            passed=run is not None and run.passed,
            failure=failure,
            tree=run.tree if run else None,
        )
        results = [
            replace(
                result,
                report=self._make_safe(result.report, questions.REPORT_CHARS_MAX),
                check=self._make_safe(result.check, questions.REPORT_CHARS_MAX),
            )
            for result in due.results
        ]
        note = questions.build_note(
            prompts.load_trusted_note(space, question),
            results,
            goal.test,
            failure,
            format_skips(run),
            read_late_instructions(space.read_snapshot(), goal),
        )
        if not goal.test:  # then only another answer can show whether a lost change was needed
            note += questions.describe_borrowed_tasks(checked.borrowed)
        # The edit comes first, because the check releases the question.
        edit = build_question_edit(
            space, question, goal, results, read_goal_text(space, goal), note
        )
        records = [Draft(body=check)]
        if run is not None and not is_recorded:
            records.insert(0, Draft(body=run))
        space.append_all([*edit, *records], _PURSUER)
        self._notify(_describe_round_end(goal, run), question.id)

    def _add_round(self, goal: Goal, question: Task, steps: Sequence[ImportStep], why: str) -> None:
        space = self._space
        # Another worker in this clone is adding it, and this one sees that in its next snapshot.
        with suppress(BusyError), hold_lock(space.store_dir, "goals", wait_ms=0):
            if may_fill_slot(space.read_snapshot(), rounds.name_next_slot(goal)):
                added = rounds.add_next_round(space, _PURSUER, goal, question, steps)
                self._notify(
                    f"The goal is not met yet, so waggle added round {len(goal.rounds) + 1} of "
                    f"{goal.rounds_max}, which has {format_count(len(steps), 'task')}. {why}",
                    added,
                )

    def _pass_on_review(self, goal: Goal, question: Task) -> bool:
        """Give `question` the `review` that was set on an earlier one. Return whether it did."""
        view = self._space.read_snapshot()
        review = read_wanted_review(view, goal)
        if review is None or review == question.body.review:
            return False
        heads = read_task_fields(view.db, question.id, "review")["review"].heads
        edit = TaskEdit(task=question.id, over=tuple(head.id for head in heads), review=review)
        self._space.append(Draft(body=edit), _PURSUER)
        return True

    def _end_needless_rounds(self, goal: Goal, snapshot: Snapshot) -> bool:
        """Withdraw the rounds that a no has added, if a yes has won since. Return whether it did.

        Two devices that were apart can each have asked the question.
        """
        space = self._space
        for number in range(1, len(goal.rounds)):
            earlier = replace(goal, rounds=goal.rounds[:number])
            if not self._is_met_without_later_rounds(earlier, goal, snapshot):
                continue
            space.append(Draft(body=TaskSetWithdraw(set=goal.rounds[number].set)), _PURSUER)
            withdraw_surplus_sets(space, _PURSUER)
            message = (
                f"The goal was already met in round {number}, so waggle has withdrawn the tasks "
                "of the later rounds."
            )
            self._notify(message, earlier.question)
            return True
        return False

    def _is_met_without_later_rounds(self, earlier: Goal, goal: Goal, snapshot: Snapshot) -> bool:
        space = self._space
        question = list_tasks_by_id(space.refresh_view(), [earlier.question])[0]
        _, answer = read_answer(space, question)
        if answer is None or answer.conclusion != "yes":
            return False
        # A person may have reworded the goal through a later question.
        if read_goal_text(space, earlier).wording != read_goal_text(space, goal).wording:
            return False
        reading = read_goal(space, earlier, question, snapshot, lambda _task: False)
        return decide_goal(reading.facts).state == "met"

    def _drop_unfinished_tasks(self, goal: Goal, snapshot: Snapshot, question: str) -> None:
        """Drop the tasks of a dropped goal that have no result, unless a person reopened them."""
        db = self._space.refresh_view()
        edits = []
        for task in list_tasks_by_id(db, (*goal.tasks, goal.question)):
            scheduled = snapshot.tasks.get(task.id)
            has_result = scheduled is None or scheduled.candidate or scheduled.state == "done"
            is_open = task.visible and task.state == "open"
            if is_open and not has_result and not was_restored(db, task.id, question):
                edits.append(Draft(body=build_state_edit(db, task.id, "dropped")))
        if edits:
            self._space.append_all(edits, _PURSUER)
            count = format_count(len(edits), "unfinished task")
            self._notify(f"The goal was dropped, so waggle has also dropped its {count}.", question)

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
        return make_safe_line(self._space, text, chars_max)
