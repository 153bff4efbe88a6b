"""Tells the user what a worker waits for, once each time that the wait begins."""

from __future__ import annotations

from collections.abc import Mapping

from waggle.workqueue.workers.worker_setup import WorkerContext


class WaitReporter:
    """Remembers only what still applies, so a wait that returns on another day is news again."""

    def __init__(self, context: WorkerContext) -> None:
        self.block_reason = ""
        """The last reported reason that no agents start."""
        self._notify = context.notify
        self._budget_window_ms = 0
        self._skipped = ""
        self._delays: Mapping[str, str] = {}

    def report_block(self, reason: str, budget_window_ms: int) -> bool:
        """Report why no agents start, or that they can again, and return whether that was news.

        `budget_window_ms` is the start of the window whose budget is used up, or 0. Other devices
        can use up the next one before this worker has seen any of it.
        """
        is_new_window = budget_window_ms not in {0, self._budget_window_ms}
        self._budget_window_ms = budget_window_ms
        if reason == self.block_reason and not is_new_window:
            return False
        self.block_reason = reason
        if reason:
            self._notify("warning", reason, "")
        else:
            self._notify("going_on", "Agents can start again.", "")
        return True

    def report_skipped_tasks(self, reason: str) -> None:
        """Report why the worker leaves ready tasks. `reason` is "" if it leaves none."""
        if reason and reason != self._skipped:
            self._notify("warning", reason, "")
        self._skipped = reason

    def report_delays(self, reasons_by_task: Mapping[str, str]) -> None:
        """Report why each task cannot start until later."""
        for task, reason in reasons_by_task.items():
            if self._delays.get(task) != reason:
                self._notify("waiting", reason, task)
        self._delays = reasons_by_task
