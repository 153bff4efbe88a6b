"""Refuses an agent's name that could mean candidates of several tasks."""

from __future__ import annotations

from waggle.base.errors import WaggleError
from waggle.base.words import few, quoted, short
from waggle.choice import candidates
from waggle.space import LocalSpace
from waggle.state import tasks

CHOICES_SHOWN = 10


def refuse_ambiguous_name(
    space: LocalSpace, name: str, candidate: str, *, newest_race: bool
) -> None:
    """Raise `ambiguous` if `name`, the author of `candidate`, may also mean another task's.

    A race that is closed is out of the question. A queue's task never is, because its candidate
    can be rejected even after it has landed. With `newest_race`, other races are out of the
    question too.
    """
    db = space.fresh()
    author = candidates.origin(db, candidate).author
    by_task = {candidates.task_of(db, other): other for other in candidates.ids_of(db, author)}
    by_task[candidates.task_of(db, candidate)] = candidate
    choices = [
        f"{short(by_task[task.id])} for task {short(task.id)} {quoted(task.body.title, 40)}"
        for task in sorted(tasks.some(db, by_task), key=lambda task: -task.at)
        if by_task[task.id] == candidate
        or (
            task.visible
            and (
                (task.state == "open" and not newest_race)
                or candidates.origin(db, by_task[task.id]).worked
            )
        )
    ]
    if len(choices) > 1:
        raise WaggleError(
            "ambiguous",
            f"{name} has candidates for {len(choices)} tasks: {few(choices, CHOICES_SHOWN)}",
            "Nothing was done. Repeat the command with the id of the candidate that you mean.",
        )
