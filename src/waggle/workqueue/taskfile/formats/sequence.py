"""Turns the order of a plan's steps into dependencies."""

from __future__ import annotations

from waggle.core.state.task_entries import DEPENDS_MAX
from waggle.workqueue.taskfile.formats.model import SourceTask

_GROUP_MAX = DEPENDS_MAX // 2
"""The most steps in one parallel group, so that the next step can depend on all of them."""


class StepSequence:
    """Makes each step wait for the step, or the group of parallel steps, before it."""

    def __init__(self) -> None:
        self._previous: list[SourceTask] = []
        self._group: list[SourceTask] = []
        self._group_name: str | None = None

    def add_step(self, task: SourceTask, parallel_group: str | None = None) -> None:
        """Set `task.after`. Consecutive steps with the same `parallel_group` run together."""
        joins_group = parallel_group is not None and parallel_group == self._group_name
        if not joins_group or len(self._group) == _GROUP_MAX:
            self._close_group()
        task.after = tuple(step.reference for step in self._previous)
        self._group_name = parallel_group
        if not task.optional and task.status not in {"cancelled", "deferred"}:
            self._group.append(task)

    def _close_group(self) -> None:
        # A step that was done out of order must not release the steps after it.
        if _has_unfinished_step(self._group) or (
            self._group and not _has_unfinished_step(self._previous)
        ):
            self._previous = self._group
        self._group = []


def _has_unfinished_step(steps: list[SourceTask]) -> bool:
    return any(step.status != "done" for step in steps)
