"""A clone whose shared files are synchronized, with a clock that advances on demand."""

from __future__ import annotations

import os
from collections.abc import Sequence

from tests.conftest import World

from waggle.core.files.disk import SharedFiles
from waggle.core.files.known_versions import VersionStore
from waggle.core.files.merged_text import compute_merged_text
from waggle.core.files.reader import SharedFileReader
from waggle.core.files.removals import find_removals
from waggle.core.files.synchronizer import FileSynchronizer
from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft
from waggle.core.state.file_modes import FileMode
from waggle.core.state.file_saves import FileSave


class SharingDevice:
    """One device as the sync daemon would run it. `advance` simulates one pass."""

    def __init__(self, world: World, name: str, *shared_paths: str) -> None:
        self.world, self.space = world, world.open_space(name)
        self.root = self.space.repository.work_tree or ""
        self.start()
        for shared_path in shared_paths or ("MEMORY.md", "notes"):
            self.store.add_shared_path(shared_path)

    def start(self) -> None:
        """Start synchronizing, for the first time or after a crash."""
        self.store = VersionStore(self.space.store_dir)
        last_texts = {path: state.text for path, state in self.store.load_file_states().items()}
        now = self.world.clock
        files = SharedFiles(self.root, self.space.store_dir)
        self.reader = SharedFileReader(files, last_texts, lambda: now() / 1000, long_running=True)
        self.synchronizer = FileSynchronizer(self.space, self.store, self.reader)

    def close(self) -> None:
        self.reader.close()
        self.store.close()

    def get_path(self, name: str) -> str:
        return os.path.join(self.root, name)

    def write(self, text: str, name: str = "MEMORY.md") -> None:
        """Write a file as a program would, and let the reader see it immediately."""
        os.makedirs(os.path.dirname(self.get_path(name)), exist_ok=True)
        with open(self.get_path(name), "w", encoding="utf-8", newline="") as file:
            file.write(text)
        self.reader.scan_for_changes(self.store.list_shared_paths())

    def read(self, name: str = "MEMORY.md") -> str | None:
        """Read a file as a program would. Return None if it does not exist."""
        try:
            with open(self.get_path(name), encoding="utf-8", newline="") as file:
                return file.read()
        except FileNotFoundError:
            return None

    def advance(self, seconds: float = 3) -> None:
        """Advance the clock and synchronize the files."""
        self.world.clock.advance_ms(int(seconds * 1000))
        self.reader.scan_for_changes(self.store.list_shared_paths())
        for _ in range(2):  # the first pass saves and the second writes back
            self.synchronizer.sync_files(self.world.clock() / 1000)

    def get_merged_text(self, name: str = "MEMORY.md") -> str | None:
        """Return the text that results from all saves."""
        return compute_merged_text(self.space, self.store, name)

    def set_stamp(
        self, name: str = "MEMORY.md", *, is_on: bool = True, is_default: bool = False
    ) -> None:
        """Turn a stamp on or off for all devices."""
        self.space.append(
            Draft(body=FileMode(path=name, stamp=is_on, is_default=is_default)),
            Agent(name="person"),
        )

    def save_as_older_version(self, base: str | None, text: str) -> None:
        """Append a save as version 0.12.0 does, which records no rules and knows no stamps."""
        texts = {"base": base, "text": text}
        content = {name: value.encode() for name, value in texts.items() if value is not None}
        oids = {name: self.space.objects.write_blob(data) for name, data in content.items()}
        draft = Draft(body=FileSave(path="MEMORY.md", **oids), content=content)
        self.space.append(draft, Agent(name="files"))

    def list_removals(self, name: str = "MEMORY.md") -> list[tuple[str, list[str]]]:
        """Return the reason and the lines of each removal that is reported."""
        removals = find_removals(self.space, self.store, name, since_s=0)
        return [(removal.reason, removal.lines) for removal in removals]

    def list_notices(self) -> list[str]:
        return [notice.message for notice in self.store.list_notices()]


def sync_devices(devices: Sequence[SharingDevice]) -> None:
    """Exchange the saves of all devices and write them back."""
    for device in devices:
        device.advance()
        device.space.commit_journal()
    for device in devices:
        for other in devices:
            if other is not device:
                device.world.fetch_logs(device.space, other.space)
    for device in devices:
        device.advance()
