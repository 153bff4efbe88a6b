"""Says which stops and removals of a task a message or an edit has just lifted."""

from __future__ import annotations

from waggle.core.state import fields, removals
from waggle.core.state.decision_text import describe_lifted
from waggle.interfaces.commands.context import Context


def announce_lifted_noes(context: Context, task: str, entry: str) -> None:
    """Emit a notice for each no to `task` that the new `entry` lifts."""
    view = context.space.read_snapshot()
    matters = []
    if fields.list_removals(view.db, task):
        matters.append(removals.read_removal_decisions(view, task))
    if view.has_entries("steering"):
        from waggle.agents.records.steering import read_stop_decisions  # slow to load

        matters.append(read_stop_decisions(view, task))
    for decisions in matters:
        if any(yes.id == entry for yes in decisions.yeses):
            for text in describe_lifted(decisions, "this task", view.replica):
                context.emit("notice", text)
