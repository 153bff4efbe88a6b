"""The replay of one trace on the devices of any system, and the counts that result."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Sequence
from itertools import permutations
from random import Random

from msgspec import Struct, structs

from bench.file_traces.device import Device, SimulatedClock
from bench.file_traces.edits import LineRecord, find_marks
from bench.file_traces.traces import Event, Trace
from bench.shared_files.notes import STAMP_LINE, strip_stamp

_START_S = 9
"""The devices exchange the initial text during this time, before any writer starts."""
_OVERTIME_S = 200
"""The time after the last turn has begun. It exceeds the longest thought."""
_FINAL_SYNC_S = 30
_BUSY_S = 13
"""Daemons are simulated for this long after each event, which is enough to spread a write."""
_DAEMON_PULL_INTERVAL_S = 5
_COMMAND_INTERVAL_S = 30
_COMMAND_DURATION_S = 4
_COMMAND_PULL_INTERVAL_S = 2


class Counts(Struct, frozen=True, kw_only=True):
    """What became of the lines of one or more traces."""

    traces: int = 0
    written: int = 0
    lost_silently: int = 0
    """Lines that a scan saw, nobody removed on purpose, and neither the file nor a report has."""
    lost_reported: int = 0
    overwritten: int = 0
    """Lines that are missing because another write replaced them before any scan."""
    reported: int = 0
    false_alarms: int = 0
    """Reported lines that were removed on purpose."""
    surplus: int = 0
    """Copies of a line beyond the first."""
    removed: int = 0
    undone: int = 0
    """Lines that were deleted or reworded on purpose, and are in the final text."""
    diverged: int = 0
    """Traces after which the devices have different texts."""
    stamped: int = 0
    """Traces after which every device's file has a stamp."""

    @property
    def lost(self) -> int:
        """The lost lines, whether reported or not."""
        return self.lost_silently + self.lost_reported

    def __add__(self, other: Counts) -> Counts:
        theirs = structs.asdict(other)
        ours = structs.asdict(self)
        return Counts(**{name: count + theirs[name] for name, count in ours.items()})


class TraceReplay:
    """Plays the events of a trace, and synchronizes the devices between them."""

    def __init__(
        self, trace: Trace, record: LineRecord, clock: SimulatedClock, devices: Sequence[Device]
    ) -> None:
        self._trace = trace
        self._workload = trace.workload
        self._record = record
        self._clock = clock
        self._devices = devices
        self._buffers: dict[int, str] = {}
        """The text that each writer last read or wrote."""
        self._scanned_marks: set[str] = set()
        self._busy_until_s = _START_S
        self._end_s = trace.workload.duration_s + _OVERTIME_S

    def run(self) -> Counts:
        """Play the whole trace and count the outcome."""
        events = deque(self._trace.events)
        for second in range(self._end_s):
            while events and events[0].at_s < second:
                self._play_event(events.popleft())
                self._busy_until_s = second + _BUSY_S
            self._clock.elapsed_s = second
            if self._is_sync_running(second):
                self._synchronize_devices(second)
        return self._count_outcome()

    def _play_event(self, event: Event) -> None:
        self._clock.elapsed_s = event.at_s
        device = self._devices[event.writer % len(self._devices)]
        habit = self._workload.habits[event.writer]
        if event.action == "read":
            if habit != "append":
                self._buffers[event.writer] = device.read()
            return
        random = Random(event.edit_seed)
        if habit == "append":
            text = device.peek() + self._record.create_line(random)
        else:
            text = self._record.edit_text(self._buffers[event.writer], random, habit)
            self._buffers[event.writer] = text
        device.write(text, by_rename=habit in {"editor", "tool"})
        if self._workload.has_daemon:
            self._scan(device)

    def _scan(self, device: Device) -> None:
        self._scanned_marks.update(find_marks(device.peek()))
        device.scan()

    def _is_sync_running(self, second: int) -> bool:
        """Return whether a daemon has work or, without daemons, whether a command is running."""
        if second < _START_S or second > self._end_s - _FINAL_SYNC_S:
            return True
        reconnected_at_s = self._workload.duration_s * 2 // 3
        if 0 <= second - reconnected_at_s < _BUSY_S:
            return True
        if self._workload.has_daemon:
            return second <= self._busy_until_s
        return second % _COMMAND_INTERVAL_S < _COMMAND_DURATION_S

    def _synchronize_devices(self, second: int) -> None:
        has_daemon = self._workload.has_daemon
        for device in self._devices:
            if second < 2 or not has_daemon:  # a daemon scans when it starts and after a write
                self._scan(device)
            device.synchronize()
        pull_interval_s = _DAEMON_PULL_INTERVAL_S if has_daemon else _COMMAND_PULL_INTERVAL_S
        if second < _START_S or second % pull_interval_s == 0:
            for device, other in permutations(self._list_online_devices(second), 2):
                device.pull(other)

    def _list_online_devices(self, second: int) -> Sequence[Device]:
        """Return the connected devices. A third one is offline for the middle third of a trace."""
        duration_s = self._workload.duration_s
        if duration_s / 3 < second < duration_s * 2 / 3:
            return self._devices[:2]
        return self._devices

    def _count_outcome(self) -> Counts:
        texts = [device.peek() for device in self._devices]
        copies = Counter(find_marks(texts[0]))
        removed = self._record.removed
        missing = self._record.written - removed - copies.keys()
        lost = missing & self._scanned_marks
        reported: set[str] = set()
        for device in self._devices:
            reported.update(find_marks("\n".join(device.list_reported_lines())))
        unstamped_texts = {strip_stamp(text) for text in texts}
        return Counts(
            traces=1,
            written=len(self._record.written),
            lost_silently=len(lost - reported),
            lost_reported=len(lost & reported),
            overwritten=len(missing - lost),
            reported=len(reported),
            false_alarms=len(reported & removed),
            surplus=copies.total() - len(copies),
            removed=len(removed),
            undone=len(removed & copies.keys()),
            diverged=int(len(unstamped_texts) > 1),
            stamped=int(all(map(STAMP_LINE.search, texts))),
        )
