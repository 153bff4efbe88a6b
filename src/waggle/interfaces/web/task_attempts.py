"""The runs of a task, with what their agents printed last."""

from __future__ import annotations

from msgspec import Struct

from waggle.base.utils.process import read_last_lines
from waggle.core.state.tasks import Task
from waggle.interfaces.commands.context import Context
from waggle.interfaces.commands.results import show

OUTPUT_LINES_MAX = 40
"""How many of an agent's last output lines are shown."""


class FailedAttempt(Struct, frozen=True, kw_only=True):
    """An agent run, with the end of its output."""

    agent: str
    status: str
    duration_ms: int
    note: str
    output: str


def list_attempts(context: Context, task: Task) -> list[FailedAttempt]:
    """Return the runs of `task`, each with the end of its output."""
    return [
        FailedAttempt(
            agent=item["agent"],
            status=item["status"],
            duration_ms=item["duration_ms"],
            note=show.format_run_note(item),
            output=read_last_lines(item["log"], OUTPUT_LINES_MAX) if item["log"] else "",
        )
        for item in show.show(context, task.id).runs
    ]
