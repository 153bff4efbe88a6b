"""What an edit of a task must contain, and which earlier writes it supersedes."""

from __future__ import annotations

from collections.abc import Iterable

from waggle.base.errors import WaggleError
from waggle.base.utils.ids import normalize_id_prefix, require_unique_match
from waggle.base.utils.text import shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state import tasks
from waggle.core.state.fields import is_bookkeeping, read_write_ids
from waggle.core.state.task_entries import SUPERSEDED_MAX, Field


def select_superseded_writes(
    space: LocalSpace, writer: str, task: str, names: Iterable[Field], supersedes: Iterable[str]
) -> tuple[str, ...]:
    """Return the writes that an edit of the fields `names` by `writer` supersedes.

    These are the task's original entry, the same agent's writes, workers' bookkeeping, and those in
    `supersedes`: id prefixes, optionally separated by commas, or `all` for every current write.
    Another agent's write is superseded only by name, because a writer that has not seen it cannot
    have judged it.

    Raises `not_found` if an id matches no write to this task, and `ambiguous` if it matches
    several.
    """
    db = space.refresh_view()
    fields = tasks.read_task_fields(db, task)
    write_ids = read_write_ids(db, task)
    arguments = {argument.strip() for part in supersedes for argument in part.split(",")} - {""}
    include_all = "all" in arguments
    hint = (
        f"Run `waggle task show {shorten_id(task)} --json`, and pass its `seen` value, which lists "
        "the edits that you have seen."
    )
    named_ids = set()
    for prefix in map(normalize_id_prefix, sorted(arguments - {"all"})):
        matches = [write_id for write_id in write_ids if write_id.startswith(prefix)]
        named_ids.add(require_unique_match(prefix, matches, "edit of this task", hint))
    superseded: dict[str, None] = {}
    for name in names:
        for head in fields[name].heads:
            is_named = include_all or head.id in named_ids
            if is_named or head.id == task or head.by == writer or is_bookkeeping(name, head):
                superseded[head.id] = None
    return tuple(superseded)[:SUPERSEDED_MAX]


def require_task_text(title: str, prompt: str) -> None:
    """Raise `invalid` if an agent would get only white space as its task."""
    if not (prompt or title).strip():
        raise WaggleError(
            "invalid",
            "the text that agents would get for this task is blank; nothing was changed",
            "Describe the work in the prompt, or in the title of a task that has no prompt.",
        )
