"""When a worker may finish a task whose agent has only edited shared files."""

from __future__ import annotations

from waggle.agents.records.runs import Run, list_runs
from waggle.agents.reviews.shared_only_results import finish_shared_only_task
from waggle.core.state.claims import list_active_claims
from waggle.core.state.tasks import find_task
from waggle.testrunner.suites.suite_run import SuiteRun
from waggle.workqueue.integration.model import AttemptPlan
from waggle.workqueue.workers.task_runner import AttemptContext


async def finish_if_shared_only(attempts: AttemptContext, plan: AttemptPlan, claim: str) -> None:
    """Apply that rule after the agents under `claim` have ended, unless more attempts are due."""
    space, tests = attempts.space, attempts.delivery.tests
    if not plan.agent or not space.read_snapshot().has_entries("files"):
        return
    db = space.refresh_view()
    task = find_task(db, plan.task)
    active = list_active_claims(db, task.id, space.runtime.now_ms())
    if any(other.id != claim and not other.placeholder for other in active):
        return
    if sum(not run.is_pending for run in list_runs(db, task.id)) < task.body.attempts:
        return

    async def run_base_tests(run: Run) -> SuiteRun:
        runner = (await tests.with_extra_commands(task.body.tests)).runner
        return (await runner.test_commit(run.base or plan.base, "base")).suite

    attempts.bases.append(plan.base)  # keeps its environment
    try:
        await finish_shared_only_task(space, task.id, run_base_tests, attempts.listen)
    finally:
        attempts.bases.remove(plan.base)
