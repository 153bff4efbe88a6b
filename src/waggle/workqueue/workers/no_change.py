"""Checks an agent's reply that a task needs no change, if no person will decide on it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_test_names
from waggle.core.state.tasks import Task
from waggle.workqueue.integration.answer_tasks import filter_tasks_that_may_need_no_change
from waggle.workqueue.integration.branch_tests import QueueTests

NAMES_SHOWN_MAX = 5


def build_no_change_check(
    tests: QueueTests, task: Task, base: str
) -> Callable[[], Awaitable[str]] | None:
    """Return the check of such a reply on `base`, or None if a person decides on it."""
    view = tests.runner.space.read_snapshot()
    if task.body.review or not filter_tasks_that_may_need_no_change(view, [task.id]):
        return None
    return partial(_explain_failing_test, tests, task, base)


async def _explain_failing_test(tests: QueueTests, task: Task, base: str) -> str:
    """Return how the task's own tests show that `base` needs a change, or "" if they do not.

    This becomes part of the run's note, which the next agent's prompt quotes.
    """
    # The project's tests have their baseline, which excuses or reports what fails on the target.
    commands = tuple(command for command in task.body.tests if command not in tests.commands)
    if not commands:
        return ""
    try:
        run = (await tests.build_runner(commands).test_commit(base, "base")).suite
    except WaggleError as error:
        return f"the task's test could not be run: {error.message}"
    if run.setup_error:
        return f"the task's test could not be run: {run.setup_error}"
    if run.failing:
        return f"the task's test fails: {format_test_names(sorted(run.failing), NAMES_SHOWN_MAX)}"
    return "" if run.is_complete else "the task's test did not run to its end"
