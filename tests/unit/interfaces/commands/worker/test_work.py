"""The exit status of `waggle work`."""

from __future__ import annotations

from waggle.base.errors import EXIT_FAILED, EXIT_PARTIAL
from waggle.interfaces.commands.landing.output import BranchShape
from waggle.interfaces.commands.worker.work import QueueRunResult, _get_exit_status


def test_unpushed_results_take_precedence_over_a_failed_task() -> None:
    branch = BranchShape(
        onto="main", base="", tip="", tested=True, results=[], taken_back=[], unfit=[], stuck="",
        tasks=[], counts={"failed": 1},
    )  # fmt: skip
    for pushed, status in ((True, EXIT_FAILED), (False, EXIT_PARTIAL)):
        result = QueueRunResult(started=1, landed=[], branch=branch, pushed=pushed)
        assert _get_exit_status(result) == status
