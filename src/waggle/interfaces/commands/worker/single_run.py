"""Run one agent as a worker would, so that its candidate can join the integration branch."""

from __future__ import annotations

import asyncio
import contextlib

from waggle.agents.command_lines import expand_home
from waggle.agents.races import feedback, race_status
from waggle.agents.races.orchestration import get_race_dir
from waggle.agents.races.single_attempt import (
    execute_with_lock,
    record_stop,
)
from waggle.agents.records.runs import Run, list_worker_runs
from waggle.agents.runs.attempt import AttemptRunner
from waggle.agents.runs.client_sandbox import create_login_manager
from waggle.agents.runs.run_context import RunContext, RunOptions
from waggle.base.errors import WaggleError
from waggle.base.utils.text import shorten_id
from waggle.core.events import Event
from waggle.core.state.tasks import Task
from waggle.core.winners.leaderboard import load_briefing
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.landing.suites import build_tests
from waggle.interfaces.commands.race.broker_launcher import BrokerLauncher
from waggle.interfaces.commands.race.launch import announce_runs
from waggle.interfaces.commands.results.ci_steps import update_ci_steps
from waggle.workqueue.integration.branch_tests import QueueTests
from waggle.workqueue.integration.loader import load_queue_state
from waggle.workqueue.integration.model import AttemptPlan, QueuedCandidate
from waggle.workqueue.settings import allow_list, policy
from waggle.workqueue.settings.precedence import (
    build_environment,
    load_queue_settings,
    resolve_test_config,
    reuse_saved_options,
)
from waggle.workqueue.workers.delivery import Delivery, DeliveryContext
from waggle.workqueue.workers.reviewers import Reviewers


def run_single_attempt(context: Context, task: Task, previous_candidate: str, slot: int) -> None:
    """Run an agent that continues from `previous_candidate`, and test it as the queue would.

    Raise `environment` if the tests cannot run on this machine, and `interrupted` if the run is
    stopped.
    """
    (run,) = race_status.select_runs(context.space, task, [slot])
    try:
        if run.is_pending:  # otherwise an idempotency key was repeated
            _prepare_and_execute(context, task, run, previous_candidate)
    except (KeyboardInterrupt, asyncio.CancelledError) as error:
        raise WaggleError(
            "interrupted",
            "the agent was stopped before it had finished its revision. The previous candidate is "
            "unchanged",
            "To restart the agent, send your comments again with `waggle remark "
            f"{shorten_id(previous_candidate)} TEXT`.",
        ) from error
    finally:
        (run,) = race_status.select_runs(context.space, task, [slot])
        if run.status is None and not race_status.is_race_running(context.space, task.id):
            record_stop(context.space, run)
        context.space.commit_journal()


def _prepare_and_execute(context: Context, task: Task, run: Run, previous_candidate: str) -> None:
    space = context.space
    settings, onto = load_queue_settings(context.checkout, context.space, task.id)
    settings = update_ci_steps(context, settings, onto)
    # The worker's target can have stricter settings than the branch that is checked out.
    target_policy = policy.read_policy(context.repository, onto)
    policy.require_allowed_agent(target_policy, expand_home(run.command))
    config = resolve_test_config(
        context.checkout,
        context.space,
        reuse_saved_options(context.checkout, context.space, settings),
        onto,
        detect_in="",
    )
    base_env = build_environment(context.checkout, context.space, config, task=task.id)
    allow_list.announce_allow_list(context.checkout, base_env.sandbox)
    options = RunOptions(
        directory=get_race_dir(context.worktrees_dir, space, task),
        jobs=1,
        timeout_s=config.agent_timeout_s,
        session=context.environ.get("WAGGLE_SESSION"),
    )
    tests = build_tests(context, base_env, config.settings, options.directory)
    context.run_async(tests.establish_baseline(onto))
    previous = load_queue_state(space, tests.branch_commands).candidates[previous_candidate]
    environments = tests.runner.environments
    test_env = context.run_async(environments.prepare(run.base or previous.base))
    announce_runs(context, task, test_env)
    context.on_event(
        Event(event="planned", task=task.id, slot=run.slot, agent=run.name, status=run.status)
    )
    prompt, earlier = feedback.build_prompt_and_earlier_work(space, task, run, tests.commands)
    with contextlib.closing(BrokerLauncher(context, task.id)) as brokers:
        attempt = AttemptRunner(
            space,
            task,
            run,
            options,
            RunContext(
                test_env=test_env,
                brokers=brokers,
                logins=create_login_manager(test_env),
                prepare_environment=environments.prepare,
            ),
            context.on_event,
            prompt,
            publish=_build_delivery(context, task, run, previous, tests).publish,
            earlier=earlier,
        )
        context.run_async(execute_with_lock(attempt))


def _build_delivery(
    context: Context, task: Task, run: Run, previous: QueuedCandidate, tests: QueueTests
) -> Delivery:
    """Return a worker's delivery for `run`, with the dependencies and message of `previous`."""
    was_reviewed = load_briefing(context.space, previous.id).review is not None
    delivery_context = DeliveryContext(
        space=context.space,
        by=context.agent,
        tests=tests,
        reviewers=Reviewers(context.space),
        policy=policy.read_policy(context.repository, tests.onto),
        defers_reviews=was_reviewed or previous.is_review_owed,
        listen=context.on_event,
        session=context.environ.get("WAGGLE_SESSION"),
    )
    queue_runs = list_worker_runs(context.space.refresh_view())
    plan = AttemptPlan(
        task=task.id,
        agent=run.command,
        base=run.base or "",
        based_on=next((item.based_on for item in queue_runs if item.candidate == previous.id), ()),
        held_for=previous.held_for,
        message=previous.message,
    )
    return Delivery(delivery_context, task, run, plan)
