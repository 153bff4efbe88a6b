"""The health check and metrics of a worker, over HTTP."""

from __future__ import annotations

import pytest
from tests.conftest import FakeClock
from tests.support.fleet.metrics import fetch_page, read_metrics

from waggle.base.errors import WaggleError
from waggle.core.events import Event
from waggle.workqueue.monitoring.metrics import WorkerMetrics
from waggle.workqueue.monitoring.metrics_server import parse_listen_address, serve_metrics


def test_health_fails_while_the_loop_is_stuck_but_not_while_it_pauses() -> None:
    clock = FakeClock()
    metrics = WorkerMetrics(clock, health_timeout_s=60)
    with serve_metrics("0", metrics) as url:
        assert url.startswith("http://127.0.0.1:")
        metrics.record_pause(100)
        clock.advance_ms(160_000)
        assert fetch_page(url, "/healthz") == (200, "ok\n")
        clock.advance_ms(1000)
        status, reason = fetch_page(url, "/healthz")
        assert (status, reason) == (503, "the worker has not refreshed the queue for 161 s\n")
        assert read_metrics(url)["waggle_healthy"] == 0
        metrics.record_refresh([], 0)
        assert fetch_page(url, "/healthz?probe")[0] == 200
        assert fetch_page(url, "/")[0] == 404


def test_metrics_count_tasks_and_runs() -> None:
    metrics = WorkerMetrics(FakeClock(), health_timeout_s=60)
    metrics.record_refresh(["ready", "ready", "done"], 1)
    metrics.record_event(Event(event="started", task="a"))
    metrics.record_event(Event(event="ended", task="a", status="done", verdict="verified"))
    with serve_metrics("0", metrics) as url:
        samples = read_metrics(url)
    expected = {
        "waggle_tasks ready": 2,
        "waggle_tasks failed": 0,
        "waggle_running_attempts": 1,
        "waggle_runs_started_total": 1,
        "waggle_runs_ended_total done": 1,
        "waggle_verdicts_total verified": 1,
    }
    assert samples.items() >= expected.items()


@pytest.mark.parametrize(
    ("text", "address"),
    [("9464", ("127.0.0.1", 9464)), ("localhost:1", ("localhost", 1)), ("[::1]:80", ("::1", 80))],
)
def test_an_address_is_on_loopback_unless_it_names_a_host(
    text: str, address: tuple[str, int]
) -> None:
    assert parse_listen_address(text) == address


@pytest.mark.parametrize("text", ["", ":80", "localhost", "65536", "-1", "::1:80", "a b:1"])
def test_a_malformed_address_is_a_usage_error(text: str) -> None:
    with pytest.raises(WaggleError) as raised:
        parse_listen_address(text)
    assert raised.value.code == "usage"
