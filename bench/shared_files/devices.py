"""Two clones of one remote whose daemons synchronize the file, and what their saves show."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from bench.shared_files.notes import STAMP_LINE, strip_stamp
from waggle.base.git.locate import find_repository
from waggle.core.files.merged_text import read_blob_text
from waggle.core.log.space import LocalSpace
from waggle.core.state.file_saves import list_file_saves
from waggle.interfaces.registry import REGISTRY
from waggle.interfaces.system import create_runtime

FILE = "MEMORY.md"
TIMEOUT_S = 120.0


class Devices:
    """The two clones, with helpers that run commands in them."""

    def __init__(self, directory: Path, text: str, *, stamp: bool) -> None:
        self.has_stamp = stamp
        self.runtime = directory / "run"
        self.runtime.mkdir(parents=True)
        hub = directory / "hub.git"
        self._git(directory, "init", "-q", "--bare", "-b", "main", str(hub))
        self.clones = [directory / name for name in ("one", "two")]
        for clone in self.clones:
            self._git(directory, "clone", "-q", str(hub), str(clone))
            self._git(clone, "config", "user.name", "Bee")
            self._git(clone, "config", "user.email", "bee@example.invalid")
            if clone == self.clones[0]:
                self._git(clone, "commit", "-q", "--allow-empty", "-m", "begin")
                self._git(clone, "push", "-q", "origin", "HEAD:main")
            self.waggle(clone, "init", "--remote", "origin")
        (self.clones[0] / FILE).write_text(text, "utf-8")
        if stamp:  # the second device must learn this from the log
            self.waggle(self.clones[0], "share", FILE)
        else:
            self.waggle(self.clones[0], "share", "--no-stamp", FILE)
        self.waggle(self.clones[1], "share", FILE)

    def _git(self, directory: Path, *args: str) -> None:
        subprocess.run(("git", *args), cwd=directory, check=True, capture_output=True)

    def _build_environ(self) -> dict[str, str]:
        return {**os.environ, "XDG_RUNTIME_DIR": str(self.runtime), "WAGGLE_AGENT": "bee"}

    def waggle(self, clone: Path, *args: str) -> dict[str, Any]:
        """Run a waggle command and return its JSON result."""
        result = subprocess.run(
            (sys.executable, "-m", "waggle", *args, "--json"),
            cwd=clone, env=self._build_environ(), capture_output=True, text=True, check=True,
        )  # fmt: skip
        output: dict[str, Any] = json.loads(result.stdout)
        return output

    @contextmanager
    def run_daemons(self) -> Iterator[None]:
        """Run a sync daemon on each device within this context."""
        with ExitStack() as stack:
            for clone in self.clones:
                log = stack.enter_context((clone.parent / f"{clone.name}.log").open("w"))
                argv = (sys.executable, "-m", "waggle", "up")
                daemon = subprocess.Popen(
                    argv, cwd=clone, env=self._build_environ(), stdout=log, stderr=subprocess.STDOUT
                )
                stack.callback(daemon.wait)
                stack.callback(daemon.terminate)
            self.wait_until_settled()
            yield

    def wait_until_settled(self) -> str:
        """Wait until both files are equal, saved and, if required, stamped. Return the text."""
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            states = [
                (file_status["state"], file_status["saves"])
                for clone in self.clones
                for file_status in self.waggle(clone, "files")["files"]
            ]
            if len(states) == len(self.clones) and len({*states}) == 1:
                texts = [(clone / FILE).read_text("utf-8") for clone in self.clones]
                lacks_stamp = self.has_stamp and not all(map(STAMP_LINE.search, texts))
                if len({*map(strip_stamp, texts)}) == 1 and not lacks_stamp:
                    return texts[0]
            if time.monotonic() > deadline:
                raise TimeoutError(f"the devices did not converge: {states}")
            time.sleep(1)

    def trace_lines(self, marks: Sequence[str]) -> dict[str, str]:
        """Describe the save that added or removed each line. Empty if no save contained it."""
        histories = dict.fromkeys(marks, "")
        with LocalSpace(
            find_repository(str(self.clones[0]), {}), "main", REGISTRY, create_runtime()
        ) as space:
            for save in list_file_saves(space.refresh_view(), FILE):
                base_text, saved_text = (
                    read_blob_text(space, oid) or "" for oid in (save.base, save.text)
                )
                for mark in marks:
                    if mark in saved_text and not histories[mark]:
                        histories[mark] = f"first appeared in save {save.id}"
                    elif mark in base_text and mark not in saved_text:
                        histories[mark] = f"went missing in save {save.id}"
        return histories
