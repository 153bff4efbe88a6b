"""What nobody may do to a question that a program has reserved for a person.

Any agent can edit a task or publish an answer. Neither would decide such a question, but it could
hide the question, or have the person answer something other than what the program has asked.
"""

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Collection

from msgspec import UNSET

from waggle.base.errors import WaggleError
from waggle.base.utils.ids import get_writer_replica
from waggle.base.utils.text import shorten_id
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.fields import is_edited
from waggle.core.state.task_entries import TaskEdit
from waggle.core.state.task_lists import read_open_reserved_authors
from waggle.core.state.tasks import Task


def refuse_if_reserved(task: Task, refusal: str) -> None:
    """Raise `not_allowed` if `task` needs a person. `refusal` says what did not happen."""
    if not task.body.needs_person:
        return
    name = shorten_id(task.id)
    raise WaggleError(
        "not_allowed",
        f"{refusal}, because a program has reserved question {name} for a person",
        "If you are an agent, leave the question as it is, and tell your user that it is waiting. "
        "If you are the person, give or correct the answer under your own name, in the web UI or "
        "with the `approve` command.",
    )


def count_untrusted_questions(view: ViewSnapshot, shown: Collection[str]) -> dict[str, int]:
    """Count, by untrusted device, its open questions for a person, apart from those `shown`.

    Such a question is not shown while it builds on an answer of that device.
    """
    untrusted = frozenset(view.list_untrusted())
    if not untrusted:
        return {}
    authors = read_open_reserved_authors(view.db)
    devices = (get_writer_replica(by) for task, by in authors.items() if task not in shown)
    return Counter(device for device in devices if device in untrusted)


def require_allowed_edit(task: Task, edit: TaskEdit) -> None:
    """Raise `not_allowed` if `edit` would finish the reserved `task`, or change what it asks."""
    terms = (edit.title, edit.prompt, edit.note, edit.depends, edit.review, edit.assignee)
    if edit.state == "done" or any(value is not UNSET for value in terms):
        refuse_if_reserved(task, "nothing was changed")


def require_original_text(db: sqlite3.Connection, task: Task) -> None:
    """Raise `not_allowed` if the text of `task` was edited, as an older version would allow."""
    if not (is_edited(db, task.id, "title") or is_edited(db, task.id, "prompt")):
        return
    name = shorten_id(task.id)
    raise WaggleError(
        "not_allowed",
        f"no answer to question {name} can be used, because someone has edited its text, so the "
        "person would answer another question than this call asks",
        f"To ask the original question again, run `waggle task edit {name} --state dropped`, and "
        "then repeat the call.",
    )
