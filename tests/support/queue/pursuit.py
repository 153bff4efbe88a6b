"""A goal on a store without agents, for which a test acts as the worker."""

from __future__ import annotations

from msgspec.structs import replace
from tests.support.queue.answering import answer_question
from tests.support.queue.project_life import WORKER, ProjectLife

from waggle.agents.records.runs import RunEnd, RunPlan
from waggle.core.ledger.requests import OfferedEffect
from waggle.core.state.task_entries import TaskAdd
from waggle.core.state.tasks import find_task
from waggle.workqueue.effects.facts import FactReader, list_needed_tasks
from waggle.workqueue.effects.rule import decide_effect
from waggle.workqueue.goals import rounds
from waggle.workqueue.goals.goal_status import list_goal_statuses
from waggle.workqueue.goals.pursuer import GoalPursuer
from waggle.workqueue.goals.results import find_work_to_check
from waggle.workqueue.integration.goal_chains import list_goals
from waggle.workqueue.records.goals import GoalEdit, GoalRun
from waggle.workqueue.scheduling.retries import ATTEMPTS_MAX


class Pursuit(ProjectLife):
    """A goal whose first round has two tasks."""

    def __init__(self, world, test=None):
        super().__init__(world)
        self.test_failure, self.is_over_budget = "", False
        self.test_outcome = {}
        self.pursuer = GoalPursuer(self.space, lambda _message, _task: None)
        terms = rounds.GoalTerms(text="Describe the fruits", rounds_max=2, test=test)
        first = [self.add(), self.add()]
        rounds.add_first_round(self.space, WORKER, "key", terms, first, TaskAdd(title="template"))

    @property
    def goal(self):
        (goal,) = list_goals(self.space.read_snapshot())
        return goal

    def read_task(self, task):
        return find_task(self.space.refresh_view(), task)

    def work(self):
        """Do as a worker until nothing changes, and return the goal's status if it has one."""
        written = ...
        while written is not self.space.last_written:
            written, snapshot = self.space.last_written, self.refresh()
            for due in self.pursuer.advance(snapshot, lambda _task: self.is_over_budget):
                work = find_work_to_check(snapshot, due.results, has_tests=False)
                self.pursuer.record_check(due, work, self.run_test(work.commit))
        return next(iter(list_goal_statuses(self.space)), None)

    def run_test(self, commit, **outcome):
        """Return the record of a run of the goal's test on `commit`, if it has a test."""
        if not self.goal.test:
            return None
        return GoalRun(
            question=self.goal.first_question,
            terms=self.goal.test_terms.digest,
            tree=self.git("rev-parse", f"{commit}^{{tree}}"),
            passed=not self.test_failure,
            failure=self.test_failure,
            **{**self.test_outcome, **outcome},
        )

    def edit_goal(self, **terms):
        self.append(GoalEdit(question=self.goal.first_question, **terms))

    def close(self):
        """Do as `task done` does for a person."""
        self.edit(self.goal.question, state="done")
        self.edit_goal(closes=True)

    def finish_round(self):
        candidates = [self.publish(task) for task in self.goal.rounds[-1].tasks]
        self.work()
        return candidates

    def answer(self, text):
        assert self.read_state(self.goal.question) == "ready"
        answer_question(self.space, self.goal.question, text)
        return self.work()

    def fail(self, task):
        base, on = self.git("rev-parse", "main"), self.read_task(task).body.depends
        results = [self.refresh().branch.candidate_by_task[other] for other in on]
        given = tuple(filter(None, (*results, *self.refresh().queue.tasks[task].given_answers)))
        for slot in range(1, ATTEMPTS_MAX + 1):
            self.append(RunPlan(task=task, slot=slot, name="a", command="a", base=base, on=given))
            self.append(RunEnd(task=task, slot=slot, status="crashed", duration_ms=99_000))

    def read_state(self, task):
        return self.refresh().list_states()[task]

    def explain_effect_wait(self, task):
        """Return what the effect of `task` waits for, or "" if it would be requested."""
        effect = self.read_task(task)
        needed = list_needed_tasks(self.space, [effect])
        snapshot = self.take_snapshot(is_read_only=True, is_complete=False, including=needed)
        reader = FactReader(self.space, self.merges, snapshot, {task})
        facts = reader.read_facts(effect, OfferedEffect(run=("true",)), {}, "")
        return decide_effect(replace(facts, order_problem=None), now_ms=0).reason
