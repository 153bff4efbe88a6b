"""Devices that keep the file's lines in a pycrdt (Yjs) array, behind a file watcher."""

from __future__ import annotations

from difflib import SequenceMatcher
from typing import Self

import pycrdt

from bench.file_traces.device import IDLE_S, Device, SimulatedClock


class CrdtDevice(Device):
    """A watcher that turns each change of the file into operations on a document."""

    def __init__(self, number: int, clock: SimulatedClock) -> None:
        self._clock = clock
        # The id orders concurrent insertions, so a random one would make runs differ.
        self._document = pycrdt.Doc(client_id=number + 1)
        self._lines = self._document.get("lines", type=pycrdt.Array)
        self._text = ""
        self._scanned_text = ""
        self._changed_at_s = 0.0
        self._change_count = 0
        self._pulled_counts: dict[CrdtDevice, int] = {}
        self._inbox: list[CrdtDevice] = []

    def peek(self) -> str:
        """Return the file's text."""
        return self._text

    def write(self, text: str, *, by_rename: bool) -> None:  # noqa: ARG002 - the watcher sees both
        """Replace the file's text."""
        self._text = text
        self._changed_at_s = self._clock.get_time_s()

    def scan(self) -> None:
        """Apply the difference between the document and the file to the document."""
        if self._text == self._scanned_text:
            return
        new_lines = self._text.splitlines(keepends=True)
        matcher = SequenceMatcher(None, list(self._lines), new_lines, autojunk=False)
        # Working backwards keeps the earlier positions valid.
        for tag, start, end, new_start, new_end in reversed(matcher.get_opcodes()):
            if tag == "equal":
                continue
            if end > start:
                del self._lines[start:end]
            for index, line in enumerate(new_lines[new_start:new_end], start):
                self._lines.insert(index, line)
        self._scanned_text = self._text
        self._change_count += 1

    def synchronize(self) -> None:
        """Merge the documents that have changed, unless the file has just been written."""
        is_idle = self._clock.get_time_s() - self._changed_at_s >= IDLE_S
        if is_idle and self._text == self._scanned_text:
            while self._inbox:
                self.merge(self._inbox.pop())

    def merge(self, other: CrdtDevice) -> None:
        """Merge the document of `other`, and write the result to the file."""
        self._document.apply_update(other._document.get_update(self._document.get_state()))
        self._text = "".join(self._lines)
        self._scanned_text = self._text

    def pull(self, other: Self) -> None:
        """Note that `other` has changes to merge, if it has."""
        if self._pulled_counts.get(other, 0) != other._change_count:
            self._pulled_counts[other] = other._change_count
            self._inbox.append(other)


def create_crdt_devices(clock: SimulatedClock, text: str, count: int) -> list[CrdtDevice]:
    """Return `count` devices whose documents descend from one that has `text`."""
    origin = CrdtDevice(count, clock)
    origin.write(text, by_rename=False)
    origin.scan()
    devices = [CrdtDevice(number, clock) for number in range(count)]
    for device in devices:
        device.merge(origin)
    return devices
