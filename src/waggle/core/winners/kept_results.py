"""Let a task's candidates stay valid after an edit that only corrects its text."""

from __future__ import annotations

from msgspec import UNSET
from msgspec.structs import replace

from waggle.core.log.space import LocalSpace
from waggle.core.state import prompts
from waggle.core.state.task_entries import SUPERSEDED_MAX, TaskEdit
from waggle.core.state.tasks import Task
from waggle.core.winners.chosen_answers import (
    AnswerReader,
    find_outdated_candidates,
    list_current_hashes,
)
from waggle.core.winners.text_versions import hash_text


def keep_results(space: LocalSpace, task: Task, edit: TaskEdit, prompt: str = "") -> TaskEdit:
    """Return `edit` so that it leaves the work on `task` valid. `prompt` is its full prompt.

    An edit without text instead declares the newest out-of-date candidates valid.
    """
    kept = {*list_current_hashes(space, task)}
    if (edit.title, edit.prompt, edit.note, edit.state) == (UNSET,) * 4:
        kept.update([*find_outdated_candidates(space, task).values()][-1:])
    if edit.prompt is UNSET:
        prompt = task.body.prompt and prompts.load_full_prompt(space, task)
    note = edit.note
    if note is UNSET:
        note = prompts.load_trusted_note(space, task)
    answers = AnswerReader(space).read_text_version(task).answers
    text_hash = hash_text(prompt or edit.title or task.body.title, note, *answers)
    return replace(edit, text_hash=text_hash, keeps=tuple(sorted(kept))[:SUPERSEDED_MAX])
