"""A worker pauses and polls within the forge's rate limit, and can be stopped meanwhile."""

from __future__ import annotations

from collections.abc import Callable
from unittest.mock import Mock

import pytest

from waggle.forge.pacer import Pacer
from waggle.interfaces.commands.forge.poller import ForgePoller
from waggle.interfaces.commands.forge.rounds import ForgeSynced
from waggle.workqueue.settings.forge_settings import ForgeSettings

FORGE = ForgeSettings(kind="gitlab", url="https://forge.test", repository="o/r")
NOW_MS = 1_800_000_000_000


def run_round(
    act: Callable[[ForgePoller, Pacer], object], until_ms: int | None = None
) -> ForgePoller:
    context, factory = Mock(), Mock()
    context.runtime.now_ms.return_value = NOW_MS
    factory.get_policy().forge = FORGE

    class Poller(ForgePoller):
        def _reconcile(self, _options: object, pacer: Pacer) -> ForgeSynced:
            act(self, pacer)
            return ForgeSynced()

    poller = Poller(context, factory, "worker", Mock())
    poller.run_round(Mock(until_ms=until_ms))
    return poller


@pytest.mark.parametrize("has_limit", [False, True])
def test_costly_idle_polls_are_slowed_only_under_a_limit(*, has_limit: bool) -> None:
    def spend(_poller: ForgePoller, pacer: Pacer) -> None:
        pacer.charged_requests = 500
        pacer.has_seen_limit = has_limit

    assert (run_round(spend).interval_s > FORGE.poll_seconds) == has_limit


def test_a_worker_that_is_stopped_or_past_its_end_does_not_pause() -> None:
    outcomes = []

    def pause_and_stop(poller: ForgePoller, pacer: Pacer) -> None:
        outcomes.append(pacer.pause(0))
        poller.stop_waiting()
        outcomes.append(pacer.pause(60))

    run_round(pause_and_stop)
    run_round(pause_and_stop, until_ms=NOW_MS - 600_000)
    assert outcomes == [True, False, False, False]
