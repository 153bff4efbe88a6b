"""Fresh clones with empty homes that join a pool of workers by invitation."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.race.workspace import CommandOutcome, InProcessWorkspace

from waggle.base.git.locate import find_repository
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.journal import invitation_secret
from waggle.core.log.space import Draft, LocalSpace
from waggle.interfaces import system
from waggle.interfaces.registry import REGISTRY

AGENT = 'import os\nexec(os.environ["WAGGLE_PROMPT"].partition("\\n\\n")[0])\n'


class Fleet(InProcessWorkspace):
    """A lead with a remote, and an agent that runs the text of its task as code."""

    def set_up(self, name: str = "hub.git") -> None:
        self.hub = str(self.directory / name)
        self.git("clone", "-q", "--bare", ".", self.hub)
        self.git("remote", "add", "origin", self.hub)
        self.choose_origin()
        self.agent = self.write_agent("agent", self.mark_script("started") + AGENT)

    def invite(self, *args: str) -> str:
        outcome = self.waggle("members", "invite", "--pool", "ci", *args)
        assert outcome.status == 0, outcome
        (secret,) = outcome.out.splitlines()
        return secret

    def add_task(self, code: str) -> None:
        self.json("task", "add", code)
        self.json("sync")

    def clone(self, name: str, source: str = "") -> Path:
        self.git("clone", "-q", source or self.hub, str(self.directory / name))
        (self.directory / f"{name}-home").mkdir()
        return self.directory / name

    def run_on(self, clone: Path, *args: str, **variables: str) -> CommandOutcome:
        home = f"{clone}-home"
        env = {"HOME": home, "XDG_CONFIG_HOME": f"{home}/.config", **variables}
        return self.waggle(*args, cwd=clone, env=env)

    def work(self, clone: Path, *args: str, **variables: str) -> CommandOutcome:
        command = ("work", "--agent", self.agent, "--test", "true", "--no-box")
        return self.run_on(clone, *command, *args, **variables)

    def forge_entry(self, clone: Path, body: Body) -> str:
        """Append `body` to the log of `clone` without going through a command."""
        repository = find_repository(str(clone), {})
        with LocalSpace(repository, "main", REGISTRY, system.create_runtime()) as space:
            return space.append(Draft(body=body), Agent(name="thief")).id

    def fetch_from(self, clone: Path) -> None:
        sent = self.run_on(clone, "sync", "--send")
        assert sent.status == 0, sent
        self.json("sync")


@pytest.fixture
def fleet(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Iterator[Fleet]:
    created = Fleet(tmp_path, monkeypatch, capfd)
    created.set_up()
    yield created
    created.close()
    invitation_secret.withhold_at_startup()  # the commands ran in this process
