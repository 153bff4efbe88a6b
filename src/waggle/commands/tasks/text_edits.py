"""What a change of a task's text means for its runs and candidates."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import UNSET
from msgspec.structs import replace

from waggle.agents.runs import prompts, task_text
from waggle.agents.runs.answer_states import record_answer_states
from waggle.agents.runs.chosen_answers import AnswerReader
from waggle.agents.runs.text_versions import hash_text
from waggle.commands.context import Context
from waggle.commands.status_refresh import refresh_snapshot
from waggle.ranking import candidates
from waggle.state import claims
from waggle.state.runs import list_runs
from waggle.state.task_entries import SUPERSEDED_MAX, TaskEdit
from waggle.state.tasks import Task
from waggle.utils.ids import get_writer_replica
from waggle.utils.text import shorten_id
from waggle.workqueue.scheduling import leaderboard, status_cache


def keep_results(context: Context, task: Task, edit: TaskEdit, prompt: str = "") -> TaskEdit:
    """Return `edit` so that it leaves the work on `task` valid. `prompt` is its full prompt.

    An edit without text instead declares the newest out-of-date candidates valid.
    """
    space = context.space
    kept = {*task_text.list_current_hashes(space, task)}
    if (edit.title, edit.prompt, edit.note, edit.state) == (UNSET,) * 4:
        kept.update([*task_text.find_outdated_candidates(space, task).values()][-1:])
    if edit.prompt is UNSET:
        prompt = task.body.prompt and prompts.load_full_prompt(space, task)
    text_hash = hash_text(
        prompt or edit.title or task.body.title,
        prompts.load_trusted_note(space, task) if edit.note is UNSET else edit.note,
        *AnswerReader(space).read_text_version(task).answers,
    )
    return replace(edit, text_hash=text_hash, keeps=tuple(sorted(kept))[:SUPERSEDED_MAX])


def refresh_task_states(context: Context, *tasks: str) -> None:
    """Refresh the queue of `tasks`, and reopen or close the tasks that it treats differently."""
    record_answer_states(context.space)
    if snapshot := refresh_snapshot(context, *tasks):
        from waggle.workqueue.scheduling import task_states  # slow to load

        task_states.mark_tasks_done_or_reopened(context.space, context.agent, snapshot)


def explain_text_changes(context: Context, tasks: Sequence[Task]) -> list[str]:
    """Return what follows from the new text of each of `tasks` that has been worked on."""
    db, space, effects = context.space.refresh_view(), context.space, []
    holders = claims.group_active_claims_by_task(db, space.runtime.now_ms())
    worked_on = [
        task for task in tasks if task.id in holders or candidates.exist_for_task(db, task.id)
    ]
    if tasks:
        refresh_task_states(context, *(task.id for task in tasks))
    for task in worked_on:
        name = shorten_id(task.id)
        cached = status_cache.find_task(space.store_dir, task.id)
        stored_state = context.resolve_task(task.id).state  # the refresh may have reopened it
        is_open = cached.state != "done" if cached else stored_state == "open"
        if status_cache.find_accepted_candidate(space.store_dir, task.id, landed=True):
            effects.append(f"task {name} has landed, so the new text has no effect; add a new task")
        elif any(
            run.status is None
            for claim in holders.get(task.id, ())
            for run in list_runs(db, task.id, get_writer_replica(claim.by))
        ):
            effects.append(f"task {name} is running; its work continues with the new text")
        elif not is_open:
            effects.append(f"task {name} is done, so the new text has no effect")
        elif outdated := [*task_text.find_outdated_candidates(space, task)]:
            hint = leaderboard.format_revision_hint(space, task.id, outdated[-1])
            outcome = "be chosen" if task.body.wants_answer else "land"
            effects.append(f"the work on task {name} is out of date and cannot {outcome}; {hint}")
    return effects
