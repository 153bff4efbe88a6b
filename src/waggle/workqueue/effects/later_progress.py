"""What an effect waits for according to this device's log, once that is ahead of its last report.

This is only shown. The device that offers the effect decides from the target and the ledger.
"""

from __future__ import annotations

from waggle.base.actions import Reason
from waggle.core.log.format.device_labels import format_device
from waggle.core.log.space import LocalSpace
from waggle.core.state.effects import RecordedReport
from waggle.core.state.fields import get_task_state_candidate
from waggle.core.state.tasks import Task, list_tasks_by_id, read_task_fields
from waggle.core.votes.candidates import list_landable
from waggle.workqueue.effects.obstacle_reader import read_reason, read_unmet_titles
from waggle.workqueue.effects.rule import Dependency, explain_unmet_dependency
from waggle.workqueue.integration.goal_outcomes import list_needed_work, list_unmet_questions
from waggle.workqueue.integration.task_targets import find_task_target
from waggle.workqueue.records.branch import read_landing_records


def explain_wait_after(space: LocalSpace, task: Task, report: RecordedReport) -> Reason | None:
    """Return what `task` waits for, or None if no dependency was done or landed after `report`."""
    needed = list_needed_work(space, [task])
    progress = [_read_progress(space, other) for other in needed]
    if all(at < report.at for _, at in progress):
        return None
    dependencies = [dependency for dependency, _ in progress]
    unmet = sorted(list_unmet_questions(space, task.id, needed))
    dependencies += [Dependency(question, "goal_unmet") for question in unmet]
    unlanded = (item.task for item in dependencies if item.state == "unlanded")
    onto = find_task_target(space, next(unlanded, task.id)) or "the target branch"
    titles = read_unmet_titles(space, dependencies)
    if decision := explain_unmet_dependency(dependencies, onto, titles):
        return read_reason(space, task, decision.reason, decision.obstacle, decision.other)
    device = format_device(report.replica)
    return Reason(
        "Everything that this effect needs is done. It now waits for `waggle work` or `waggle "
        f"up` on device {device}, which has not reported on it since then."
    )


def _read_progress(space: LocalSpace, task_id: str) -> tuple[Dependency, int]:
    """Return the state of a dependency, and the timestamp at which it was done or landed, or 0."""
    view = space.read_snapshot()
    task = next(iter(list_tasks_by_id(view.db, [task_id])), None)
    if task is not None and (task.state == "dropped" or not task.visible):
        return Dependency(task_id, "gone"), 0
    changes = {candidate.id for candidate in list_landable(view, [task_id])}
    records = read_landing_records(view, candidates=changes).values()
    landed_at = [item.at for items in records for item in items if item.step == "landed"]
    if landed_at:
        return Dependency(task_id, "met"), min(landed_at)
    if task is None or task.state == "open":
        return Dependency(task_id, "unfinished"), 0
    fields = read_task_fields(view.db, task_id, "state")
    done_at = fields["state"].latest_head.at
    if get_task_state_candidate(fields) in changes:
        return Dependency(task_id, "unlanded"), done_at
    return Dependency(task_id, "met"), done_at
