"""Clones of one project, whose workers a test can stop or kill."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import psutil
import pytest
from tests.support.race.workspace import InProcessWorkspace, RunningCommand, wait_until

AGENT = 'import os\nexec(os.environ["WAGGLE_PROMPT"].partition("\\n\\n")[0])\n'


class Clones(InProcessWorkspace):
    """A lead and a second clone that share a remote. The agent runs its task's text as code."""

    def connect(self) -> None:
        self.hub, self.other = self.directory / "hub.git", self.directory / "other"
        self.git("clone", "-q", "--bare", ".", str(self.hub))
        self.git("remote", "add", "origin", str(self.hub))
        self.git("clone", "-q", str(self.hub), str(self.other))
        self.choose_origin(self.repo_root, self.other)
        self.devices = [self.json("init", cwd=here)["replica"] for here in (None, self.other)]
        self.work = ("work", "--agent", self.write_agent("agent", AGENT), "--test", "true")

    def trust_each_other(self) -> None:
        for here, device in zip((self.other, None), self.devices, strict=True):
            self.json("members", "trust", device, "--operator", "--reason", "mine", cwd=here)

    def add_tasks(self, *codes: str) -> None:
        for code in codes:
            self.json("task", "add", "a task", "--prompt", code)
        self.json("sync")

    def add_task_in_halves(self, then: str = "") -> None:
        """Add a task that only an agent with the first agent's progress can finish."""
        self.trust_each_other()
        first = f"open('half', 'w').close(); {self.mark_script('half').strip()}"
        code = f"{first}\n{then}import signal; signal.pause()"
        self.add_tasks(f"open('rest', 'w').close() if os.path.exists('half') else exec({code!r})")

    def start_half_done_task(self, then: str = "") -> RunningCommand:
        """Start a worker in the second clone, and wait until it has done half of a task."""
        self.add_task_in_halves(then)
        worker = self.start(*self.work, cwd=self.other)
        wait_until(lambda: self.count_marks("half") > 0, "the agent has done half of the task")
        return worker

    def finish_on_lead(self) -> None:
        outcome = self.waggle(*self.work, "--json")
        assert (outcome.status, outcome.result["started"]) == (0, 1), outcome
        files = self.git("ls-tree", "--name-only", "waggle/next").split()
        assert {"half", "rest"} <= {*files}, files

    def set_push_hook(self, script: str) -> None:
        hook = self.hub / "hooks" / "pre-receive"
        hook.parent.mkdir(exist_ok=True)
        (draft := hook.with_suffix(".new")).write_text(f"#!/bin/sh\n{script}\n")
        draft.chmod(0o755)
        draft.replace(hook)


@pytest.fixture
def clones(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Iterator[Clones]:
    created = Clones(tmp_path, monkeypatch, capfd)
    created.connect()
    yield created
    created.close()


def signal_process_tree(worker: RunningCommand, signum: int) -> None:
    """Signal a worker and all its descendants, as a batch scheduler does."""
    root = psutil.Process(worker.process.pid)
    for process in (root, *root.children(recursive=True)):
        with suppress(psutil.NoSuchProcess):
            process.send_signal(signum)
