"""Build the test suite of one task for the commands that judge its candidates."""

from __future__ import annotations

from collections.abc import Sequence

from waggle.commands import sandbox_options
from waggle.commands.context import Context
from waggle.state.tasks import Task
from waggle.testrunner.settings import DEFAULT_TEST_TIMEOUT_S, TestSettings
from waggle.testrunner.suite_runner import SuiteRunner


def build_task_suite(
    context: Context,
    task: Task,
    directory: str,
    *,
    tests: Sequence[str] = (),
    setup: str | None = None,
    results: Sequence[str] = (),
    timeout_s: float | None = None,
) -> SuiteRunner:
    """Return the tests of `task`, which check out trees below `directory`.

    The keyword arguments are command-line options, which override the task's settings.
    """
    environments = sandbox_options.build_environment_cache(context, task, directory, setup)
    settings = TestSettings(
        commands=tuple(tests) or task.body.tests,
        setup=environments.setup_command,
        timeout_s=timeout_s or task.body.timeout_s or DEFAULT_TEST_TIMEOUT_S,
        report_globs=tuple(results) or task.body.results,
    )
    return SuiteRunner(context.space, environments, settings, directory)
