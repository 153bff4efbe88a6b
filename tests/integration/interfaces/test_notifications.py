"""Each item is notified once, in a real log and on a clock that the test moves."""

from __future__ import annotations

import threading

import pytest
from tests.support.attention import open_context, send_notifications
from tests.support.queue.project_life import ProjectLife

from waggle.base.actions import Reason
from waggle.core.log.format.entry import Agent
from waggle.core.log.journal.web_url import save_public_url
from waggle.core.log.space import Draft
from waggle.core.state.effects import EffectRequest
from waggle.core.state.pauses import WorkPause
from waggle.interfaces.commands.attention import outbox, reader
from waggle.interfaces.commands.attention.outbox import Outbox
from waggle.workqueue.attention.items import build_item
from waggle.workqueue.attention.notifications import (
    REMINDER_MS,
    RETRY_DELAYS_MS,
    SEPARATE_MAX,
    SETTLE_MS,
)
from waggle.workqueue.attention.sightings import GONE_MS


class NotifyingWorker:
    def __init__(self, life):
        self.life = life
        self.is_delivering = True
        self.sent = []
        self.outbox = Outbox(self._deliver)

    def _deliver(self, notification):
        self.sent.append(notification)
        return self.is_delivering

    def run_for(self, duration_ms):
        """Wake up only when the outbox asks for it, and return what was sent."""
        clock, self.sent = self.life.world.clock, []
        end_ms = clock() + duration_ms
        while (due_ms := self.outbox.send_due(open_context(self.life.space))) and due_ms <= end_ms:
            clock.advance_ms(max(1, due_ms - clock()))
        clock.advance_ms(max(0, end_ms - clock()))
        return self.sent


@pytest.fixture
def life(world):
    return ProjectLife(world)


def add_review(life):
    task = life.add(review=True)
    life.publish(task)
    return task


def test_an_item_is_sent_once_also_after_a_restart_and_links_to_its_page(life):
    save_public_url(life.space.store_dir, "https://desk.example.net")
    add_review(life)
    (sent,) = NotifyingWorker(life).run_for(3 * REMINDER_MS)
    assert (sent.event, sent.url) == ("review", f"https://desk.example.net/item/{sent.item}")
    assert f"`waggle approve {sent.candidate[:8]}`" in sent.action
    assert "`" not in sent.message
    assert send_notifications(life.space) == []


def test_an_item_that_blocks_work_is_sent_again_each_day_until_it_is_gone(life):
    life.add()
    life.decide(WorkPause, reason="a freeze")
    worker = NotifyingWorker(life)
    assert [item.is_reminder for item in worker.run_for(REMINDER_MS)] == [False]
    (reminder,) = NotifyingWorker(life).run_for(REMINDER_MS // 2)
    assert (reminder.kind, reminder.is_reminder) == ("paused", True)
    assert reminder.message.startswith("This still waits for you.")
    assert "a freeze" in reminder.message
    life.decide(WorkPause, over=True)
    assert worker.run_for(2 * REMINDER_MS) == []


def test_an_item_with_a_time_in_its_cause_is_not_sent_again_on_the_next_day(life):
    request = EffectRequest(offer="deploy", effect="deploy-1", within_s=3 * REMINDER_MS // 1000)
    life.space.append(Draft(body=request), Agent(name="ant"))
    (sent,) = send_notifications(life.space)
    life.world.clock.advance_ms(REMINDER_MS + SETTLE_MS)
    assert send_notifications(life.space) == []
    (item,) = reader.read_attention(open_context(life.space)).items
    assert (item.id, item.cause) == (sent.item, sent.cause)
    assert "Jan 2026" in item.cause


def test_a_failed_notification_is_tried_again_until_it_succeeds(life):
    add_review(life)
    worker = NotifyingWorker(life)
    worker.is_delivering = False
    assert len(worker.run_for(SETTLE_MS + sum(RETRY_DELAYS_MS[:2]) + 100)) == 3
    worker.is_delivering = True
    assert len(worker.run_for(REMINDER_MS)) == 1


def test_an_item_that_vanishes_immediately_is_not_sent(life):
    task = add_review(life)
    worker = NotifyingWorker(life)
    assert worker.run_for(1) == []
    life.edit(task, state="dropped")
    assert worker.run_for(REMINDER_MS) == []


@pytest.mark.parametrize(("gone_ms", "count"), [(GONE_MS, 1), (GONE_MS // 2, 0)])
def test_an_item_without_a_time_is_sent_again_after_it_was_gone(life, monkeypatch, gone_ms, count):
    def count_sent(*items):
        monkeypatch.setattr(reader, "list_attention_items", lambda _facts: items)
        return len(send_notifications(life.space))

    item = build_item("unpushed", life.space.replica, "Not sent", Reason("1 candidate"))
    assert (count_sent(item), count_sent(item), count_sent()) == (1, 0, 0)
    life.world.clock.advance_ms(gone_ms)
    assert (count_sent(), count_sent(item), count_sent(item)) == (0, count, 0)


def test_an_item_that_arises_again_is_sent_again_although_nobody_saw_it_gone(life):
    needed = life.add()
    life.add(depends=(needed,))
    for _ in range(2):
        life.edit(needed, state="dropped")
        assert [sent.kind for sent in send_notifications(life.space)] == ["dependency"]
        life.edit(needed, state="open")


def test_an_idle_worker_sends_what_arises_without_a_new_entry(life, monkeypatch):
    monkeypatch.setattr(outbox, "IDLE_LOOK_S", 0.01)
    monkeypatch.setattr(outbox, "IDLE_CPU_SHARE_MAX", 1)
    monkeypatch.setattr(outbox, "CPU_SHARE_MAX", 1)
    looks = threading.Semaphore(0)
    monkeypatch.setattr(Outbox, "send_due", lambda *_args, **_options: looks.release())
    with outbox.run_outbox(open_context(life.space), bool) as thread:
        thread.check()
        assert all(looks.acquire(timeout=30) for _ in range(3))
        thread.finish()


def test_many_items_are_one_message_apart_from_the_reviews_of_the_workers_own_agents(life):
    own, *others = (add_review(life) for _ in range(SEPARATE_MAX + 2))
    worker = NotifyingWorker(life)
    worker.outbox.own_tasks.add(own)
    separate, summary = worker.run_for(REMINDER_MS)
    assert (separate.event, separate.task) == ("review", own)
    assert (summary.event, {item.task for item in summary.items}) == ("summary", {*others})
    assert send_notifications(life.space) == []
