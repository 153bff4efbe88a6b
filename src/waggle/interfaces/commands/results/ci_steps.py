"""Bring the queue's steps of CI up to date, for the commands that test while no worker runs."""

from __future__ import annotations

import os

from msgspec.structs import replace

from waggle.core.state.tasks import Task
from waggle.interfaces.commands.context import Context
from waggle.workqueue.integration.work_settings import WorkSettings, save_settings
from waggle.workqueue.settings.ci_trial import CiTrial, add_ci_commands, announce_ci_steps
from waggle.workqueue.settings.policy import read_policy
from waggle.workqueue.settings.precedence import (
    build_environment,
    resolve_test_config,
    reuse_saved_options,
)
from waggle.workqueue.settings.task_suite import load_task_options


def update_ci_steps(context: Context, saved: WorkSettings, target_commit: str) -> WorkSettings:
    """Return `saved` with the steps of CI that can run on `target_commit`, and save any change."""
    if saved.ci_steps is None:
        return saved
    checkout, space = context.checkout, context.space
    project = read_policy(context.repository, target_commit)
    if project.tests:
        return saved
    detected = replace(saved, tests=saved.tests_without_ci, ci_steps=None)
    options = reuse_saved_options(checkout, space, detected, requires_variables=False)
    config = resolve_test_config(checkout, space, options, target_commit)
    trial = CiTrial(
        checkout=checkout,
        space=space,
        test_env=build_environment(checkout, space, config, starts_programs="maybe"),
        settings=config.settings,
        project=project,
        directory=os.path.join(context.worktrees_dir, space.replica[:12], "land"),
    )
    steps = context.run_async(trial.try_steps(target_commit))
    if steps == saved.ci_steps:
        return saved
    announce_ci_steps(checkout, steps, project.skipped)
    current = replace(saved, tests=add_ci_commands(config.settings, steps).commands, ci_steps=steps)
    save_settings(space.store_dir, current)
    return current


def update_task_ci_steps(context: Context, task: Task) -> None:
    """Do that for the queue of `task`. A race keeps the commands with which it began."""
    options, target_commit = load_task_options(context.checkout, context.space, task)
    if isinstance(options, WorkSettings) and target_commit:
        update_ci_steps(context, options, target_commit)
