"""A project on one device whose tasks tell a scripted agent what to do."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.race.workspace import CommandOutcome, InProcessWorkspace

from waggle.workqueue.scheduling import retries
from waggle.workqueue.workers import branch_gate

AGENT = """
import os
exec(os.environ["WAGGLE_PROMPT"].partition("\\n\\n")[0])
"""
CHECK_SCRIPT = """
import glob, os
taken = [open(path).read().strip() for path in sorted(glob.glob("numbers/*"))]
assert len({*taken}) == len(taken), f"a number is taken twice: {taken}"
assert not glob.glob("broken*"), "something is broken"
for one in glob.glob("tests/needs/*"):
    assert os.path.exists(os.path.basename(one)), f"{one} is not there"
"""
"""A test that fails when two changes merge cleanly but conflict semantically."""


class QueueProject(InProcessWorkspace):
    """A project whose agent runs the text of its task as code."""

    def work(self, *args: str, status: int = 0) -> CommandOutcome:
        agent = self.write_agent("agent", AGENT)
        ran = self.waggle("work", "--agent", agent, *args, "--json")
        assert ran.status == status, ran
        return ran

    def task(self, title: str, *args: str) -> str:
        task_id: str = self.json("task", "add", title, *args)["task"]["id"]
        return task_id

    def clone(self) -> Path:
        """Return a second device's clone, connected through a shared remote."""
        hub, other = self.directory / "hub.git", self.directory / "other"
        self.git("clone", "-q", "--bare", ".", str(hub))
        self.git("remote", "add", "origin", str(hub))
        self.git("clone", "-q", str(hub), str(other))
        self.choose_origin(self.repo_root, other)
        return other

    def trust_each_other(self, other: Path) -> None:
        """Make both devices trust each other, and sync them."""
        for here, there in ((self.repo_root, other), (other, self.repo_root)):
            device = self.json("init", cwd=there)["replica"]
            self.json("members", "trust", device, "--operator", "--reason", "mine", cwd=here)
            self.json("sync", cwd=here)

    def files(self, commit: str = "waggle/next") -> set[str]:
        return set(self.git("ls-tree", "-r", "--name-only", commit).splitlines())


@pytest.fixture
def queue_project(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Iterator[QueueProject]:
    created = QueueProject(tmp_path, monkeypatch, capfd)
    created.commit({"tests/check.py": CHECK_SCRIPT, "numbers/one": "1\n"})
    created.json("init")
    monkeypatch.setattr(retries, "RETRY_DELAYS_MS", (0, 0, 0))
    monkeypatch.setattr(branch_gate, "RETRY_DELAY_S", 0.0)
    yield created
    created.close()


TEST = ("--test", "python3 -S tests/check.py")
