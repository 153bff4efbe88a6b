"""A worker says once what it waits for, and again when that wait returns."""

from types import SimpleNamespace

import pytest

from waggle.workqueue.workers.wait_reports import WaitReporter


@pytest.fixture
def messages():
    return []


@pytest.fixture
def reporter(messages):
    return WaitReporter(SimpleNamespace(notify=lambda _event, text, _task: messages.append(text)))


def test_budget_is_reported_once_in_each_window_even_without_a_break(reporter, messages):
    news = [reporter.report_block("used up", window_ms) for window_ms in (1, 1, 2, 2)]
    reporter.report_block("", 0)
    reporter.report_block("", 0)
    assert news == [True, False, True, False]
    assert messages == ["used up", "used up", "Agents can start again."]


def test_delay_is_reported_again_after_it_has_ended(reporter, messages):
    for delays in ({"a": "due"}, {"a": "due"}, {}, {"a": "due"}):
        reporter.report_delays(delays)
    assert messages == ["due", "due"]
