"""The totals of `status` in a project without a queue. They count the states that it shows."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from waggle.core.log.space import LocalSpace
from waggle.core.state.claims import read_working_claims
from waggle.core.state.task_lists import map_open_tasks_to_blockers
from waggle.core.state.task_stage import ENDED_STAGES, FINISHED_STAGES, TaskStage, count_stages
from waggle.core.state.tasks import list_tasks_by_id
from waggle.interfaces.commands.states.stage_reader import read_stages


def count_all_stages(
    space: LocalSpace, known: Mapping[str, TaskStage], mentioned: Iterable[str], done_count: int
) -> dict[str, int]:
    """Count the tasks by stage, given the `known` stages and how many the log has as done.

    A backlog is large, so only the tasks that the report has `mentioned` are loaded. Nothing has
    happened to the others beyond what the log stores about them.
    """
    db = space.refresh_view()
    shown = list_tasks_by_id(db, dict.fromkeys([*known, *mentioned]))
    stages = read_stages(space, [task for task in shown if task.id not in known])
    stages.update(known)
    blockers = map_open_tasks_to_blockers(db)
    others = [task for task in blockers if task not in stages]
    # The claim that only reserves a task for its assignee does not mean that anyone has started.
    claimed = read_working_claims(db, space.runtime.now_ms())
    for task in others:
        if task in claimed:
            stages[task] = "claimed"
        elif blockers[task]:
            stages[task] = "waiting"
        else:
            stages[task] = "ready"
    counts = count_stages(stages.values())
    shown_done_count = sum(task.visible and task.state == "done" for task in shown)
    if done_count > shown_done_count:
        counts["done"] = counts.get("done", 0) + done_count - shown_done_count
    return counts


def format_task_totals(counts: Mapping[str, int]) -> str:
    """Return the line that says how many tasks are open, in which stages, and how many are done."""
    unfinished = {stage: count for stage, count in counts.items() if stage not in ENDED_STAGES}
    summary = f"{sum(unfinished.values())} open"
    if unfinished:
        summary += f" ({', '.join(f'{count} {stage}' for stage, count in unfinished.items())})"
    if conflicts := counts.get("conflict"):
        summary += f", {conflicts} in conflict"
    done_count = sum(counts.get(stage, 0) for stage in FINISHED_STAGES)
    return f"tasks: {summary}, {done_count} done. To list them, run `waggle task list`."
