"""`import --routine`, which adds the tasks of a routine outside its schedule."""

from __future__ import annotations

from waggle.base.errors import WaggleError
from waggle.base.utils.text import join_sentences
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.device.store_setup import ensure_store
from waggle.interfaces.commands.tasks.shared_attempts import fetch_logs, send_log
from waggle.workqueue.integration.remote_branches import STALL_S
from waggle.workqueue.integration.target import Target, fetch_target_branch
from waggle.workqueue.integration.work_settings import WorkSettings, load_settings
from waggle.workqueue.routines.manual_runs import ManualRun, require_schedule
from waggle.workqueue.routines.schedules import read_schedules
from waggle.workqueue.scheduling.status_cache import is_worker_running
from waggle.workqueue.taskfile.writer import PlannedChange


def preview_run(context: Context, name: str) -> list[PlannedChange]:
    """Return the tasks that `run_now` would add for the routine `name`."""
    target = _fetch_primary_target(context)
    steps = require_schedule(read_schedules(context.repository, target.commit), target, name).steps
    names = {step.index: f"line {step.item.line}" for step in steps}
    return [
        PlannedChange(
            action="add",
            title=step.item.title,
            state="open",
            name=names[step.index],
            depends=[names[index] for index in step.depends],
        )
        for step in steps
    ]


def run_now(context: Context, name: str) -> tuple[list[str], list[str]]:
    """Add a period of the routine `name`, and return its tasks and the notes for the user."""
    ensure_store(context)
    space = context.space
    space.refuse_if_invited("run routines")
    # Its tasks order effects with the authority of the target's file, and agents cost money.
    context.load_operator_key()
    notes = [
        join_sentences(
            failure,
            "Another device may be running this routine too. To find out, run `waggle sync`.",
        )
        for failure in fetch_logs(context)
    ]
    target = _fetch_primary_target(context)
    if target.is_stale:
        raise WaggleError(
            "not_run",
            f"the routine was not run, because waggle could not fetch {target.name}, whose "
            ".waggle.toml defines it",
            f"Run the command again once `git fetch {target.remote}` works.",
        )
    run = ManualRun(space, target, name, notes.append)
    tasks = run.add_tasks(context.environ, context.get_stored_idempotency_key())
    send_log(context, "The routine's tasks were added.")
    if not is_worker_running(space.store_dir):
        notes.append(
            "No worker is running in this clone. To have agents do these tasks here, run `waggle "
            "work`."
        )
    return tasks, notes


def _fetch_primary_target(context: Context) -> Target:
    repository = context.repository
    onto = (load_settings(repository.store_dir) or WorkSettings()).onto
    return fetch_target_branch(repository, onto, context.environ, list_timeout_s=STALL_S)
