"""The high-risk changes among those that have landed, and the text that names them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from waggle.base.actions import UserAction
from waggle.base.utils.model import Model
from waggle.base.utils.text import quote_title, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import find_task
from waggle.core.votes.briefings import read_highest_risks
from waggle.core.votes.candidates import list_tasks_of


class RiskyChange(Model, frozen=True, kw_only=True):
    """A candidate whose risk a reviewer graded as high."""

    result: str
    task: str
    title: str


def list_risky_changes(space: LocalSpace, candidates: Sequence[str]) -> tuple[RiskyChange, ...]:
    """Return those of `candidates` whose risk a reviewer graded as high."""
    view = space.read_snapshot()
    risks = read_highest_risks(view, candidates)
    changes = []
    for candidate in candidates:
        if risks.get(candidate) == "high":
            (task,) = list_tasks_of(view.db, [candidate])
            title = find_task(view.db, task).body.title
            changes.append(RiskyChange(result=candidate, task=task, title=title))
    return tuple(changes)


def format_risky_changes(changes: Sequence[RiskyChange]) -> Iterator[str | UserAction]:
    """Yield a sentence for each of the landed `changes`, and the command that shows it."""
    for change in changes:
        yield f"{quote_title(change.title)} has landed, and the reviewer graded it as high risk."
        yield UserAction(
            label="See the change",
            command="show",
            operands=(shorten_id(change.result),),
            outcome="check that change",
            is_reading=True,
        )
