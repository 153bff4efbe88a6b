"""Devices that commit the file, merge a hub's branch with git's union driver, and push."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Self

from bench.file_traces.device import IDLE_S, Device, SimulatedClock


class UnionHub:
    """The branch that all devices push to."""

    def __init__(self, directory: Path, text: str) -> None:
        self.text = text
        self._directory = directory

    def merge(self, ours: str, base: str) -> None:
        """Merge the change from `base` to `ours` into the branch."""
        if ours in {base, self.text}:
            return
        if self.text == base:
            self.text = ours
            return
        versions = {"ours": ours, "base": base, "theirs": self.text}
        for name, text in versions.items():
            (self._directory / name).write_text(text, "utf-8")
        argv = ("git", "merge-file", "--stdout", "--union", *versions)
        self.text = subprocess.check_output(argv, cwd=self._directory, text=True)


class UnionDevice(Device):
    """A clone that does all its work when it pulls."""

    def __init__(self, hub: UnionHub, clock: SimulatedClock) -> None:
        self._hub = hub
        self._clock = clock
        self._text = hub.text
        self._base = hub.text
        self._changed_at_s = 0.0

    def peek(self) -> str:
        """Return the file's text."""
        return self._text

    def write(self, text: str, *, by_rename: bool) -> None:  # noqa: ARG002 - git sees no difference
        """Replace the file's text."""
        self._text = text
        self._changed_at_s = self._clock.get_time_s()

    def scan(self) -> None:
        """Do nothing, because the file is committed right before a merge."""

    def synchronize(self) -> None:
        """Do nothing, because a merge updates the file."""

    def pull(self, other: Self) -> None:  # noqa: ARG002 - everything passes through the hub
        """Commit, merge and push, unless the file has just been written."""
        if self._clock.get_time_s() - self._changed_at_s >= IDLE_S:
            self._hub.merge(self._text, self._base)
            self._text = self._hub.text
            self._base = self._hub.text


def create_union_devices(
    directory: Path, clock: SimulatedClock, text: str, count: int
) -> list[UnionDevice]:
    """Return `count` clones of a hub that has `text`."""
    hub = UnionHub(directory, text)
    return [UnionDevice(hub, clock) for _ in range(count)]
