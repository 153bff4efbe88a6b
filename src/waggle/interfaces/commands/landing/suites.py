"""Build the queue's test environment for the commands that use it while no worker runs."""

from __future__ import annotations

import os
from functools import partial

from msgspec.structs import replace

from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_count, shorten_id
from waggle.core.log.space import Draft
from waggle.core.state.tasks import Task
from waggle.interfaces.commands.context import Context
from waggle.testrunner.runs.runner import TestEnvironment
from waggle.testrunner.runs.settings import TestSettings
from waggle.testrunner.setup.environments import EnvironmentCache
from waggle.testrunner.suites.suite_runner import SuiteRunner
from waggle.workqueue.goals.branch_runs import describe_waiver, run_met_goal_test
from waggle.workqueue.goals.needs import read_goal_needs
from waggle.workqueue.integration.branch_tests import QueueTests, build_queue_tests
from waggle.workqueue.integration.goal_chains import list_goals
from waggle.workqueue.integration.goal_failures import explain_goal_failure
from waggle.workqueue.integration.model import BranchPrefix
from waggle.workqueue.integration.work_settings import WorkSettings
from waggle.workqueue.records.branch import TreeCheck
from waggle.workqueue.settings.precedence import (
    build_environment,
    resolve_test_config,
    reuse_saved_options,
)
from waggle.workqueue.settings.task_suite import build_task_suite


def build_tests(
    context: Context, test_env: TestEnvironment, settings: TestSettings, directory: str
) -> QueueTests:
    """Return the tests that `settings` names, which check out trees below `directory`."""
    on_setup = partial(context.emit, "set_up")
    return build_queue_tests(context.space, test_env, settings, directory, on_setup)


async def build_tests_and_run_baseline(
    context: Context, settings: WorkSettings, target_commit: str, name: str
) -> QueueTests:
    """Return the tests that `settings` names, after a baseline run on `target_commit`.

    `name` keeps the directories of different commands apart. Raises `environment` if the tests
    cannot run on this machine.
    """
    directory = _get_command_dir(context, name)
    config = resolve_test_config(
        context.checkout,
        context.space,
        reuse_saved_options(context.checkout, context.space, settings),
        target_commit,
    )
    test_env = build_environment(context.checkout, context.space, config, runs_queue_branch=True)
    tests = build_tests(context, test_env, config.settings, directory)
    if not tests.has_result_for(target_commit):
        context.emit(
            "testing",
            f"commit {target_commit[:12]} without the agents' changes, to see which tests already "
            "fail",
        )
    context.space.append(Draft(body=await tests.establish_baseline(target_commit)), context.agent)
    return tests


def run_and_record_tests(
    context: Context, work_settings: WorkSettings, prefix: BranchPrefix
) -> TreeCheck:
    """Test the tip of `prefix`, and record and return the outcome of the project's tests.

    Raise `failed` if it passes those, but not the test of a met goal.
    """
    if prefix.due_goals:
        readable = (*work_settings.readable, *read_goal_needs(context.space).readable)
        work_settings = replace(work_settings, readable=readable)

    async def test_tip() -> TreeCheck:
        tests = await build_tests_and_run_baseline(context, work_settings, prefix.onto, "land")
        changes = format_count(len(prefix.candidates), "change")
        subject = f"the merged result of {changes}" if prefix.candidates else "the revert"
        context.emit("testing", f"{subject}, before landing")
        check = await tests.run_on_branch(prefix)
        context.space.append(Draft(body=check), context.agent)
        if not check.exit:
            await _require_goal_tests_pass(context, tests, prefix)
        return check

    return context.run_async(test_tip())


async def _require_goal_tests_pass(
    context: Context, tests: QueueTests, prefix: BranchPrefix
) -> None:
    goals = list_goals(context.space.read_snapshot())
    for goal in (goal for goal in goals if goal.question in prefix.due_goals):
        context.emit(
            "testing",
            f"whether the goal {shorten_id(goal.question)}, which was already met, still passes "
            "its test",
        )
        run = await run_met_goal_test(tests, goal, prefix.tip)
        context.space.append(Draft(body=run), context.agent)
        if not run.passed:
            raise WaggleError(
                "failed",
                "nothing landed, because the changes would break a goal that was already met (task "
                f"{shorten_id(goal.question)}). {explain_goal_failure(run.failure).rstrip('.')}",
                "To find the change that breaks the goal and have an agent redo it, run `waggle "
                f"work`. {describe_waiver(goal.question)}",
            )


def build_winner_suite(context: Context, task: Task) -> SuiteRunner:
    """Return the tests of the race `task`, for the landing of its winner."""
    return build_task_suite(
        context.checkout, context.space, task, _get_command_dir(context, "land")
    )


def build_hook_sandbox(
    context: Context, settings: WorkSettings, target_commit: str
) -> TestEnvironment:
    """Return the sandbox in which commit hooks run on changes for `target_commit`."""
    options = reuse_saved_options(
        context.checkout, context.space, settings, requires_variables=False
    )
    config = resolve_test_config(context.checkout, context.space, options, target_commit)
    return build_environment(  # most projects have no hooks
        context.checkout, context.space, config, runs_queue_branch=True, starts_programs="maybe"
    )


def open_hook_environments(
    context: Context, settings: WorkSettings, target_commit: str
) -> tuple[EnvironmentCache, str]:
    """Return the environments for the commit hooks of a landing, and the directory they run in."""
    directory = _get_command_dir(context, "land")
    environments = EnvironmentCache(
        build_hook_sandbox(context, settings, target_commit),
        settings.setup,
        directory,
        context.space.get_run_path("land"),
        lambda message: context.emit("testing", message),
    )
    return environments, directory


def _get_command_dir(context: Context, name: str) -> str:
    return os.path.join(context.worktrees_dir, context.space.replica[:12], name)
