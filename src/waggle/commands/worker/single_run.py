"""Run one agent as a worker would, so that its candidate can join the integration branch."""

from __future__ import annotations

import contextlib
import os

from msgspec.structs import replace

from waggle.agents.races.orchestration import get_race_dir
from waggle.agents.races.race_status import IN_PROGRESS_MARKER
from waggle.agents.runs.attempt import build_agent_identity
from waggle.agents.runs.submission import Publish
from waggle.commands.context import Context
from waggle.commands.landing.suites import build_tests
from waggle.commands.race.launch import RaceEnvironment, build_race_environment, run_race
from waggle.commands.race.request import RaceRequest
from waggle.commands.test_config import (
    load_queue_settings,
    resolve_test_config,
    reuse_saved_options,
)
from waggle.errors import WaggleError
from waggle.space import Draft
from waggle.state.remarks import list_comments_for_run
from waggle.state.runs import Run, RunEnd, list_runs, list_worker_runs
from waggle.state.tasks import Task
from waggle.workqueue.integration.branch_tests import QueueTests
from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.integration.model import AttemptPlan
from waggle.workqueue.settings import policy
from waggle.workqueue.settings.test_config import TestConfig
from waggle.workqueue.workers.delivery import Delivery, DeliveryContext, ReviewPolicy


def run_single_attempt(context: Context, task: Task, previous_candidate: str, slot: int) -> None:
    """Run an agent that continues from `previous_candidate`, and test it as the queue would.

    Raise `environment` if the tests cannot run on this machine, and `interrupted` if the run is
    stopped.
    """
    try:
        _execute_attempt(context, task, previous_candidate, slot)
    except WaggleError as error:
        if error.code != "interrupted":
            raise
        raise WaggleError(
            "interrupted",
            "the agent was stopped; the previous candidate is unchanged",
            "Run the command again to restart the agent.",
        ) from error
    finally:
        end_abandoned_runs(context, task)
        with contextlib.suppress(FileNotFoundError):  # it exists only if the run was stopped
            os.remove(context.space.get_run_path(task.id, IN_PROGRESS_MARKER))


def _execute_attempt(context: Context, task: Task, previous_candidate: str, slot: int) -> None:
    tests, config = _load_queue_tests(context, task)
    review = policy.read_policy(context.repository, tests.onto).policy
    delivery_context = DeliveryContext(
        space=context.space,
        by=context.agent,
        tests=tests,
        reviews=ReviewPolicy(explain_operator_review=review.explain_required_review),
        listen=context.on_event,
        session=context.environ.get("WAGGLE_SESSION"),
    )
    previous = load_queue_state(context.space, tests.branch_commands).candidates[previous_candidate]
    planned = (
        queue_run
        for queue_run in list_worker_runs(context.space.refresh_view())
        if queue_run.candidate == previous_candidate
    )
    dependencies = next((queue_run.stood_on for queue_run in planned), ())

    def make_publisher(run: Run) -> Publish:
        plan = AttemptPlan(
            task=task.id,
            agent=run.command,
            base=run.base or "",
            based_on=dependencies,
            held_for=previous.held_for,
            message=previous.message,
        )
        return Delivery(delivery_context, task, run, plan).publish

    test_env = context.run_async(tests.runner.environments.prepare(previous.commit))
    # The queue's tests judge the candidate, so the race itself runs only the task's setup.
    config = replace(config, settings=replace(config.settings, setup=None))
    environment = RaceEnvironment(config=config, test_env=test_env)
    race, _ = run_race(context, task, RaceRequest(), environment, (slot,), make_publisher)
    race.remove_run_dirs()


def _load_queue_tests(context: Context, task: Task) -> tuple[QueueTests, TestConfig]:
    """Return the queue's tests as local workers run them, after a baseline run on the target."""
    settings, onto = load_queue_settings(context)
    options = reuse_saved_options(context, settings)
    config = resolve_test_config(context, options, onto, detect_in="")
    test_env = build_race_environment(context, config, RaceRequest(), task.id).test_env
    directory = get_race_dir(context.worktrees_dir, context.space, task)
    tests = build_tests(context, test_env, config.settings, directory)
    context.run_async(tests.establish_baseline(onto))
    return tests, config


def end_abandoned_runs(context: Context, task: Task) -> None:
    """Mark a task's interrupted single runs as stopped, since nothing else will resume them.

    The caller must ensure that none of them is still running.
    """
    space = context.space
    for run in list_runs(space.refresh_view(), task.id, space.replica):
        is_abandoned = run.status is None and not run.is_resumable_by_race
        if is_abandoned and list_comments_for_run(
            space.refresh_view(), task.id, space.replica, run.slot
        ):
            body = RunEnd(task=task.id, slot=run.slot, status="stopped", note="it was stopped")
            space.append(Draft(body=body), build_agent_identity(run, None))
