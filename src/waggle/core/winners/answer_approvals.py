"""Which answer a person has chosen: in a signed ruling, or by finishing its task with it."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from waggle.base.utils.clock import timestamp_to_millis
from waggle.core.log.view.snapshot import ViewSnapshot
from waggle.core.state.fields import get_task_state_candidate, is_bookkeeping, is_edited
from waggle.core.state.tasks import Task, read_task_fields
from waggle.core.votes.ballot import Ballot


class Approval(Struct, frozen=True):
    """A person's choice among the answers to a question."""

    answer: str | None = None
    made_ms: int = 0
    is_signed: bool = False
    """Whether an operator has signed it. Any agent on a trusted device can run `task done`."""


def find_latest_approval(view: ViewSnapshot, tasks: Sequence[Task], ballot: Ballot) -> Approval:
    """Return what a person has chosen last for one of `tasks`. It may name no answer."""
    ruling = next(iter(ballot.rulings), None)
    results = filter(None, (find_named_result(view, task) for task in tasks))
    named = max(results, key=lambda result: (result.made_ms, result.answer), default=None)
    if named and (ruling is None or named.made_ms >= ruling.made):
        return named
    if ruling is None:
        return Approval()
    return Approval(ruling.candidate, ruling.made, is_signed=True)


def find_named_result(view: ViewSnapshot, task: Task) -> Approval | None:
    """Return what `task done --result` has named on a person's trusted device."""
    if task.body.needs_person or not is_edited(view.db, task.id, "state"):
        return None
    fields = read_task_fields(view.db, task.id, "state")
    state = fields["state"].latest_head
    candidate = get_task_state_candidate(fields)
    if candidate is None or is_bookkeeping("state", state):
        return None
    if not view.may_decide(state.by, state.at):
        return None
    return Approval(candidate, timestamp_to_millis(state.at))
