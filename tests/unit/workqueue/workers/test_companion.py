"""When a worker runs its companion's rounds, and which of them it reports."""

from __future__ import annotations

import asyncio
import threading
from unittest.mock import MagicMock

import pytest

from waggle.workqueue.workers.companion import CompanionRunner


@pytest.mark.parametrize("is_abandoned", [False, True])
def test_only_a_finished_round_is_reported(*, is_abandoned: bool) -> None:
    """Stopping a worker kills the round's git commands, which is no problem to warn about."""
    has_started, may_end = threading.Event(), threading.Event()

    def run_round(_options: object) -> None:
        has_started.set()
        may_end.wait()

    companion = MagicMock(interval_s=1.0, run_round=run_round)

    async def run_worker() -> None:
        runner = CompanionRunner(MagicMock(companion=companion, now_ms=lambda: 0), asyncio.Event())
        runner.start_round_if_due(MagicMock(), MagicMock())
        await asyncio.to_thread(has_started.wait)
        if is_abandoned:
            runner.abandon_round()
        may_end.set()
        await runner.wait_for_round()

    asyncio.run(run_worker())
    assert companion.report_round.called != is_abandoned
    assert companion.stop_waiting.called == is_abandoned


def test_a_revision_that_fails_during_a_round_needs_another_round() -> None:
    snapshot = MagicMock()
    snapshot.queue.attempts = []

    async def run_worker() -> None:
        context = MagicMock(companion=MagicMock(interval_s=1.0), now_ms=lambda: 0)
        runner = CompanionRunner(context, asyncio.Event())
        await runner.finish(snapshot, MagicMock())
        assert runner.is_up_to_date(snapshot)
        snapshot.queue.attempts = [MagicMock(revises="candidate", outcome="spent")]
        assert not runner.is_up_to_date(snapshot)

    asyncio.run(run_worker())
