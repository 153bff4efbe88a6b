"""Compare a task's candidates after a command has tested one of them."""

from __future__ import annotations

from waggle.agents.reviews.comparison import compare_candidates, warn_if_not_compared
from waggle.core.state.tasks import Task
from waggle.interfaces.commands.context import Context
from waggle.testrunner.suites.suite_runner import SuiteRunner


def compare_with_rivals(context: Context, suite: SuiteRunner, task: Task) -> None:
    """Compare the candidates of `task` that have not been compared, if this device can test it."""
    if suite.commands or not task.body.tests:
        with warn_if_not_compared(lambda message: context.emit("warning", message, task.id)):
            context.run_async(
                compare_candidates(
                    suite, task, lambda message: context.emit("checking", message, task.id)
                )
            )
