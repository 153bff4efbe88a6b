"""Rejects an agent name that could refer to candidates of several tasks."""

from __future__ import annotations

from waggle.base.errors import WaggleError
from waggle.base.utils.text import format_truncated_list, quote_untrusted, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state import tasks
from waggle.core.votes import candidates
from waggle.core.votes.ballot import find_candidate_by_agent

MAX_CHOICES_SHOWN = 10


def refuse_ambiguous_name(
    space: LocalSpace, name: str, candidate: str, *, newest_race: bool
) -> None:
    """Raise `ambiguous` if `name`, the author of `candidate`, also matches another task.

    Closed races are ignored. Queue tasks always match, because their candidates can be rejected
    even after landing. With `newest_race`, other open races are ignored too.
    """
    db = space.refresh_view()
    author = candidates.get_origin(db, candidate).author
    by_task = {
        candidates.get_task_id(db, other): other
        for other in candidates.list_ids_by_author(db, author)
    }
    by_task[candidates.get_task_id(db, candidate)] = candidate
    choices = [
        f"{shorten_id(by_task[task.id])} for task {shorten_id(task.id)} "
        f"{quote_untrusted(task.body.title, 40)}"
        for task in sorted(tasks.list_tasks_by_id(db, by_task), key=lambda task: -task.at)
        if by_task[task.id] == candidate
        or (
            task.visible
            and (
                (task.state == "open" and not newest_race)
                or candidates.get_origin(db, by_task[task.id]).is_from_worker
            )
        )
    ]
    if len(choices) > 1:
        raise WaggleError(
            "ambiguous",
            f"waggle cannot tell which candidate you mean, because {name} has candidates for "
            f"{len(choices)} tasks: {format_truncated_list(choices, MAX_CHOICES_SHOWN)}",
            "Nothing was changed. Repeat the command with the id of the candidate you want.",
        )


def find_candidate_of_agent(space: LocalSpace, name: str, task: str, id_error: WaggleError) -> str:
    """Return the candidate of the agent `name` for `task`. `id_error` says why it is no id."""
    candidate = find_candidate_by_agent(space.read_snapshot(), task, name)
    if candidate is not None:
        return candidate
    if id_error.code != "invalid":
        raise id_error
    raise WaggleError(
        "invalid",
        f"{name!r} is neither an id nor the name of an agent with a candidate for task "
        f"{shorten_id(task)}",
        f"To list that task's candidates, run `waggle show {shorten_id(task)}`. For a candidate "
        "of another task, use its id.",
    ) from id_error
