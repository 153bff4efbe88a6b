"""A worker's health and metrics, and their text in the Prometheus exposition format."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import get_args

from waggle.core.events import EndStatus, Event
from waggle.workqueue.scheduling.scheduler import TaskState


class WorkerMetrics:
    """Counts what a worker does. Any thread may record or read.

    Labels come only from waggle's own fixed vocabularies, so no title or secret can appear.
    """

    def __init__(self, now_ms: Callable[[], int], health_timeout_s: float) -> None:
        self._now_ms = now_ms
        self._health_timeout_s = health_timeout_s
        self._lock = threading.Lock()
        self._started_ms = self._refreshed_ms = now_ms()
        self._pause_s = 0.0
        self._running = 0
        self._tasks = Counter[str]()
        self._events = Counter[str]()
        self._runs = Counter[str]()
        self._verdicts = Counter[str]()

    def record_refresh(self, task_states: Iterable[str], running: int) -> None:
        """Record that the worker's loop has refreshed its snapshot."""
        with self._lock:
            self._refreshed_ms = self._now_ms()
            self._tasks, self._running = Counter(task_states), running

    def record_pause(self, pause_s: float) -> None:
        """Record how long the loop intends to wait, which does not count as being stuck."""
        with self._lock:
            self._pause_s = pause_s

    def record_event(self, event: Event) -> None:
        """Count a progress event."""
        with self._lock:
            self._events[event.event] += 1
            if event.event == "ended" and event.status:
                self._runs[event.status] += 1
            if event.event == "ended" and event.verdict:
                self._verdicts[event.verdict] += 1

    def explain_unhealthy(self) -> str:
        """Return why the worker is unhealthy, or "" if it is healthy."""
        with self._lock:
            silent_s = (self._now_ms() - self._refreshed_ms) / 1000
            if silent_s <= self._pause_s + self._health_timeout_s:
                return ""
        return f"the worker has not refreshed the queue for {silent_s:.0f} s"

    def format_exposition(self) -> str:
        """Return all metrics in the Prometheus text format."""
        is_healthy = not self.explain_unhealthy()
        with self._lock:
            events = self._events
            tasks = _label_counts("state", self._tasks, get_args(TaskState))
            runs = _label_counts("status", self._runs, get_args(EndStatus))
            verdicts = _label_counts("verdict", self._verdicts, ())
            started_s, refreshed_s = self._started_ms / 1000, self._refreshed_ms / 1000
            metrics: list[tuple[str, str, float | Mapping[str, int]]] = [
                ("healthy", "1 if /healthz passes, otherwise 0.", int(is_healthy)),
                ("start_time_seconds", "When the worker started.", started_s),
                ("last_refresh_time_seconds", "When it last refreshed the queue.", refreshed_s),
                ("tasks", "Tasks in the shared queue, by state.", tasks),
                ("running_attempts", "Attempts that this worker is running.", self._running),
                ("runs_started_total", "Agent runs that it started.", events["started"]),
                ("runs_ended_total", "Agent runs that ended, by status.", runs),
                ("verdicts_total", "Verdicts on its agents' runs, by kind.", verdicts),
                ("warnings_total", "Warnings that it printed.", events["warning"]),
            ]
        return "".join(_format_metric(*metric) for metric in metrics)


def _label_counts(label: str, counts: Counter[str], known: Iterable[str]) -> dict[str, int]:
    """Return `counts` by label text. `known` values appear even at zero, so that rates work."""
    return {f'{{{label}="{value}"}}': counts[value] for value in sorted({*known, *counts})}


def _format_metric(suffix: str, description: str, value: float | Mapping[str, int]) -> str:
    name, kind = f"waggle_{suffix}", "counter" if suffix.endswith("_total") else "gauge"
    samples = value.items() if isinstance(value, Mapping) else [("", value)]
    lines = [f"# HELP {name} {description}", f"# TYPE {name} {kind}"]
    lines += [f"{name}{labels} {sample}" for labels, sample in samples]
    return "\n".join(lines) + "\n"
