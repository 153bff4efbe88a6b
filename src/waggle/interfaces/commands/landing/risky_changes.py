"""The high-risk changes among those that have landed, and the text that names them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from waggle.base.utils.model import Model
from waggle.base.utils.text import shorten_id, shorten_prose
from waggle.core.log.space import LocalSpace
from waggle.core.state.tasks import find_task
from waggle.core.votes.briefings import read_highest_risks
from waggle.core.votes.candidates import list_tasks_of

TITLE_CHARS_MAX = 60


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


def format_risky_changes(changes: Sequence[RiskyChange]) -> Iterator[str]:
    """Yield a line for each of the landed `changes`."""
    for change in changes:
        title = shorten_prose(change.title, TITLE_CHARS_MAX)
        yield f"landed with high risk: {title} (`waggle show {shorten_id(change.result)}`)"
