"""Says which stops and removals of a task a message or an edit has just lifted."""

from __future__ import annotations

from collections.abc import Iterator

from waggle.base.utils.text import join_sentences, shorten_id
from waggle.core.log.space import LocalSpace
from waggle.core.state import removals
from waggle.core.state.decision_text import describe_lifted


def describe_lifted_task_noes(space: LocalSpace, task: str, entry: str) -> Iterator[str]:
    """Yield a text on each kind of no to `task` that the new `entry` lifts."""
    view = space.read_snapshot()
    matters = {}
    if removals.list_kept_tasks(view.db, [task]):
        matters["task remove"] = removals.read_removal_decisions(view, task)
    if view.has_entries("steering"):
        from waggle.agents.records.steering import read_stop_decisions  # slow to load

        matters["stop"] = read_stop_decisions(view, task)
    for command, decisions in matters.items():
        is_yes = any(yes.id == entry for yes in decisions.yeses)
        if is_yes and (texts := describe_lifted(decisions, "this task", view.replica)):
            # Someone may only have meant to note why the task has to wait.
            consequence = (
                "Its agent or its effect can now start. If you do not want that, run "
                f"`waggle {command} {shorten_id(task)}` again."
            )
            yield join_sentences(*texts, consequence)
