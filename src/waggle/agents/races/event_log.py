"""A timestamped log of a task's progress events, stored next to the agents' transcripts.

Listeners receive each event once. This log makes events available later and to other processes. It
is best effort: if it cannot be written, the work continues. `timeline` reads it.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterator
from typing import Literal

import msgspec

from waggle.agents.records.runs import RunPhase, list_open_runs
from waggle.base.errors import WaggleError
from waggle.base.utils.files import write_private_file
from waggle.base.utils.parsing import prepare_type
from waggle.base.utils.text import sanitize_line
from waggle.core.events import PHASE_BY_EVENT, Event
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace

EVENTS_FILE = "events.jsonl"
EVENT_LOG_BYTES_MAX = 1024 * 1024
"""A log that grows beyond this size is thinned out to about half."""
_FREQUENT_EVENT_PREFIXES = (b'{"event":"doing"', b'{"event":"checkpoint"')
"""The line prefixes of frequent events. Thinning drops every second one."""


class LoggedEvent(Event, frozen=True, kw_only=True, omit_defaults=True):
    """An event with its timestamp."""

    at_ms: int
    """Unix time in milliseconds."""
    pid: int = 0
    """The process of the race or worker."""


def wrap_with_event_log(
    space: LocalSpace, on_event: Callable[[Event], None]
) -> Callable[[Event], None]:
    """Return a listener that logs each event in its task's directory and then calls `on_event`.

    Only the phases of runs go into the permanent log, which other devices read.
    """
    phases: dict[tuple[str, int], str | None] = {}

    def record_phase(event: Event, slot: int) -> None:
        is_over = event.event in {"check", "reviewed", "unfinished"}
        phase = "over" if is_over else PHASE_BY_EVENT.get(event.event)
        if event.event == "ended":
            phases.pop((event.task, slot), None)
        # A resumed race also announces the runs that have already ended.
        elif phase and phase != phases.get((event.task, slot)) and event.status in {None, "paused"}:
            phases[event.task, slot] = phase
            if phase == "waiting":
                body = RunPhase(task=event.task, slot=slot, phase="tests", waits=True)
            else:
                body = RunPhase(task=event.task, slot=slot, phase=phase)
            with contextlib.suppress(WaggleError):  # on a full disk, the agent matters more
                space.append(Draft(body=body), Agent(name=event.agent or "waggle"))

    def log_and_forward(event: Event) -> None:
        if event.task:
            _append_event(
                space.get_run_path(event.task, EVENTS_FILE), event, space.runtime.now_ms()
            )
        if event.slot is not None:
            record_phase(event, event.slot)
        on_event(event)

    return log_and_forward


def record_race_state(space: LocalSpace, task: str, state: Literal["alive", "over"]) -> None:
    """Tell other devices that this one's race on `task` still runs, or that it has ended."""
    with contextlib.suppress(WaggleError):  # this must not hide why the race ended
        for run in list_open_runs(space.refresh_view(), 0, task):
            if run.replica == space.replica and run.is_race:
                body = RunPhase(task=task, slot=run.slot, phase=state)
                space.append(Draft(body=body), Agent(name=run.name))


def _append_event(path: str, event: Event, now_ms: int) -> None:
    fields = msgspec.structs.asdict(event)
    fields |= {"task": "", "title": None, "log": None}  # implied by the file's location
    if event.message is not None:
        fields["message"] = sanitize_line(event.message)
    row = msgspec.json.encode(LoggedEvent(**fields, at_ms=now_ms, pid=os.getpid())) + b"\n"
    try:
        fd = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
        try:
            os.write(fd, row)
            size = os.fstat(fd).st_size
        finally:
            os.close(fd)
        if size > EVENT_LOG_BYTES_MAX:
            _shrink_event_log(path)
    except OSError, WaggleError:
        return  # the disk is full or no agent has run here; the race does not need the log


def _shrink_event_log(path: str) -> None:
    """Drop half of the frequent events, and then the oldest events if that is not enough."""
    with open(path, "rb") as file:
        rows = file.readlines()
    frequent_count = 0
    kept_rows = []
    for row in rows:
        frequent_count += row.startswith(_FREQUENT_EVENT_PREFIXES)
        if frequent_count % 2 or not row.startswith(_FREQUENT_EVENT_PREFIXES):
            kept_rows.append(row)
    size = sum(map(len, kept_rows))
    while size > EVENT_LOG_BYTES_MAX * 3 // 4:
        size -= len(kept_rows.pop(0))
    write_private_file(path, b"".join(kept_rows).decode(errors="replace"))


def read_events(space: LocalSpace, task: str) -> Iterator[LoggedEvent]:
    """Yield the logged events of `task` in order, or nothing if it has no log."""
    try:
        with open(space.get_run_path(task, EVENTS_FILE), "rb") as file:
            rows = file.readlines()
    except OSError:
        return  # the task ran on another device, or predates event logs
    for row in rows:
        try:
            yield _decode_event(row)
        except msgspec.DecodeError, UnicodeDecodeError:
            continue  # truncated by a crash, or written by a newer version


_decode_event = msgspec.json.Decoder(prepare_type(LoggedEvent)).decode
