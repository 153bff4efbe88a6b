"""When a worker's transfers run, and how long anything waits for them."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from waggle.base.utils.waiting import wait_at_most
from waggle.core.sync import daemon_link
from waggle.core.sync.rate_limit import HOSTED_INTERVAL_S, PUSH_BURST
from waggle.workqueue.workers import repeated_job, reservations
from waggle.workqueue.workers.background_sync import SyncOutcome
from waggle.workqueue.workers.log_link import LogLink
from waggle.workqueue.workers.repeated_job import RepeatedJob
from waggle.workqueue.workers.transfers import FRESH_S, SyncBarrier

NEVER_S = 1e6
HOSTED = SyncOutcome(has_remote=True, delay_s=NEVER_S, push_interval_s=HOSTED_INTERVAL_S, pushes=1)


class GatedJob:
    """A job whose runs end when the test says so."""

    def __init__(self):
        self.started, self.endings = asyncio.Queue(), asyncio.Queue()
        self.job = RepeatedJob(self._run, lambda: None)
        self.job.start(NEVER_S)

    async def _run(self, is_requested):
        self.started.put_nowait(is_requested)
        if error := await self.endings.get():
            raise error
        return NEVER_S

    async def finish_run(self, run):
        self.endings.put_nowait(None)
        await self.job.wait_for_run(run)


def test_request_is_served_only_by_a_run_that_starts_after_it():
    async def check():
        gated = GatedJob()
        first = gated.job.request_run()
        await gated.started.get()
        second, third = gated.job.request_run(), gated.job.request_run()
        await gated.finish_run(first)
        assert not second.has_ended
        await gated.finish_run(second)
        assert third.has_ended
        assert gated.started.qsize() == 1

    asyncio.run(check())


def test_nothing_waits_for_a_stalled_job_until_a_run_is_quick_again(monkeypatch):
    async def check():
        gated = GatedJob()
        monkeypatch.setattr(repeated_job, "STALL_S", 0)
        slow = gated.job.request_run()
        assert not await gated.job.wait_briefly(slow)
        await gated.finish_run(slow)
        monkeypatch.setattr(repeated_job, "STALL_S", NEVER_S)
        quick = gated.job.request_run()
        assert not await gated.job.wait_briefly(quick)
        await gated.finish_run(quick)
        assert not gated.job.is_stalled

    asyncio.run(check())


def test_error_of_a_run_reaches_whoever_waits():
    async def check():
        gated = GatedJob()
        gated.endings.put_nowait(KeyError("broken"))
        await gated.job.wait_briefly(gated.job.request_run())

    with pytest.raises(KeyError, match="broken"):
        asyncio.run(check())


def test_barrier_passes_once_and_only_just_after_a_sync_for_the_same_subject():
    async def check():
        gated = GatedJob()
        transfers = SimpleNamespace(has_remote=True, jobs=[gated.job], snapshot_s=0.0)
        barrier = SyncBarrier(transfers)

        async def sync_and_take_snapshot(delay_s=0.0):
            run = gated.job.request_run()
            await gated.finish_run(run)
            transfers.snapshot_s = run.ended_s + delay_s

        assert not barrier.try_to_pass("tip")
        await sync_and_take_snapshot(-0.001)
        assert not barrier.try_to_pass("tip"), "the snapshot was begun before the sync ended"
        transfers.snapshot_s += FRESH_S + 1
        assert not barrier.try_to_pass("tip"), "the sync is too old"
        await sync_and_take_snapshot()
        assert not barrier.try_to_pass("another tip")
        await sync_and_take_snapshot()
        assert barrier.try_to_pass("another tip")
        assert not barrier.try_to_pass("another tip")

    asyncio.run(check())


def start_link(monkeypatch, *outcomes, peers=("other",)):
    found = daemon_link.Peers(frozenset(peers), has_open_invitation=False)
    monkeypatch.setattr(daemon_link, "find_peers", lambda _space: found)
    monkeypatch.setattr(daemon_link, "read_daemon_scope", lambda _store_dir: None)
    sync = Mock(side_effect=outcomes)
    link = LogLink(MagicMock(sync=sync), Mock(), lambda: None)
    link.job.start(NEVER_S)
    return link, sync


def test_claims_are_delayed_once_their_pushes_have_used_up_the_burst(monkeypatch):
    async def check():
        link, sync = start_link(monkeypatch, *[HOSTED] * 100)
        while link.compute_claim_delay_s() == 0:
            await link.exchange_claims()
        assert sync.call_count == PUSH_BURST + 1

    asyncio.run(check())


def test_device_without_peers_does_not_sync_for_a_claim(monkeypatch):
    async def check():
        link, sync = start_link(monkeypatch, peers=())
        await link.exchange_claims()
        assert not sync.called

    asyncio.run(check())


@pytest.mark.parametrize("reaches_all_peers", [True, False])
def test_claim_goes_through_git_unless_the_daemon_reaches_all_peers(monkeypatch, reaches_all_peers):
    async def check():
        link, sync = start_link(monkeypatch, HOSTED)
        scope = MagicMock()
        scope.spaces.__contains__.return_value = True
        monkeypatch.setattr(daemon_link, "read_daemon_scope", lambda _store_dir: scope)
        exchange = AsyncMock(return_value=reaches_all_peers)
        monkeypatch.setattr(daemon_link, "request_live_exchange", exchange)
        await link.exchange_claims()
        assert sync.called != reaches_all_peers

    asyncio.run(check())


def test_worker_leaves_polling_to_a_daemon_unless_its_own_last_sync_failed(monkeypatch):
    async def check():
        failed = SyncOutcome(has_remote=True, delay_s=NEVER_S, has_failed=True)
        link, sync = start_link(monkeypatch, failed, HOSTED)
        turns = asyncio.Queue()
        loop = asyncio.get_running_loop()

        def read_scope(_store_dir):
            loop.call_soon_threadsafe(turns.put_nowait, None)
            return Mock()  # it covers everything

        monkeypatch.setattr(daemon_link, "read_daemon_scope", read_scope)
        await link.job.wait_for_run(link.job.request_run())
        await turns.get()
        for _ in range(4):  # each turn begins once the one before has ended
            link.job.schedule_within(0)
            await turns.get()
        assert sync.call_count == 2

    asyncio.run(check())


def test_host_that_throttles_is_not_asked_even_for_a_claim(monkeypatch):
    async def check():
        throttled = SyncOutcome(has_remote=True, delay_s=NEVER_S, is_throttled=True)
        link, sync = start_link(monkeypatch, throttled)
        for _ in range(3):
            await link.exchange_claims()
        assert sync.call_count == 1

    asyncio.run(check())


def test_stalled_ledger_is_asked_once_and_its_late_reservation_is_released():
    async def check():
        loop, answer, released = asyncio.get_running_loop(), asyncio.Event(), asyncio.Event()
        context = Mock(unreserve=lambda _task: loop.call_soon_threadsafe(released.set))
        context.reserve.side_effect = lambda _task: asyncio.run_coroutine_threadsafe(
            answer.wait(), loop
        ).result()
        reserver = reservations.Reserver(context, asyncio.Event())
        assert await reserver.reserve("first", 0)
        assert await reserver.reserve("second", 0)
        await reserver.release("first")
        assert not released.is_set()
        answer.set()
        assert await wait_at_most(released.wait(), 90)
        assert context.reserve.call_count == 1

    asyncio.run(check())
