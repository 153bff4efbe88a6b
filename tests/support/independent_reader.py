"""Devices whose logs the independent reader in examples/reader reads."""

from __future__ import annotations

import runpy
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.conftest import git
from tests.support.race.workspace import CommandOutcome

import waggle
from waggle.base.git.locate import find_repository
from waggle.core.log.format.entry import Agent, Body
from waggle.core.log.format.line import encode_body
from waggle.core.log.journal.journal import PendingLine
from waggle.core.log.space import Draft, LocalSpace
from waggle.interfaces.registry import REGISTRY
from waggle.interfaces.system import create_runtime

INVALID, UNSUPPORTED = 1, 3
ROOT = Path(__file__).parents[2]
READER = ROOT / "examples" / "reader" / "read_log.py"
PROMPT = "What is  6 × 7?\n- [x] Be brief."  # noqa: RUF001 - the text hash must handle any text
Read = Callable[..., CommandOutcome]


@pytest.fixture(scope="module")
def reader_main() -> Callable[[list[str]], int]:
    return runpy.run_path(str(READER))["main"]


@pytest.fixture
def read(reader_main: Callable[[list[str]], int], capfd: pytest.CaptureFixture[str]) -> Read:
    """Return a function that runs the reader in this process."""

    def run(*arguments: object) -> CommandOutcome:
        capfd.readouterr()
        status = reader_main([str(argument) for argument in arguments])
        return CommandOutcome(status, *capfd.readouterr())

    return run


class Team:
    """Four devices with one operator and one remote. The operator trusts all but `stranger`."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory = directory
        self.hub = directory / "hub.git"
        git(directory, "init", "-q", "--bare", str(self.hub))
        self.devices: dict[str, waggle.Space] = {}
        self.replicas: dict[str, str] = {}
        for name in ("laptop", "desktop", "server", "stranger"):
            git(directory, "init", "-q", name)
            git(directory / name, "remote", "add", "origin", str(self.hub))
            self.devices[name] = stack.enter_context(waggle.open(directory / name, init=True))
            self.devices[name].init(remote=["origin"])
            with self.open_store(name) as store:
                self.replicas[name] = store.replica
                (self.operator,) = store.config.operators
        self.laptop = self.devices["laptop"]
        for name in ("laptop", "desktop", "server"):
            self.laptop.members.trust(self.replicas[name], reason="ours")

    def open_store(self, name: str) -> LocalSpace:
        repository = find_repository(str(self.directory / name), {})
        return LocalSpace(repository, "main", REGISTRY, create_runtime())

    def append(self, name: str, body: Body, agent: str = "eve") -> None:
        """Write an entry that no command would write."""
        with self.open_store(name) as store:
            store.append(Draft(body=body), Agent(name=agent))

    def append_unknown_kind(self, name: str, subject: str) -> None:
        """Write an entry as a later version might."""
        encoded = encode_body("future.idea", {"name": "eve"}, {"subject": subject})
        with self.open_store(name) as store:
            store.journal.append("main", [PendingLine(encoded)], store.runtime.now_ms())

    def sync(self, *names: str) -> None:
        for name in names:
            self.devices[name].sync()

    def ask(self, **options: object) -> str:
        """Add a question on the laptop, and return its id."""
        options = {"prompt": PROMPT, "lead": 2, **options}
        return self.laptop.task.add("Multiply", answer=True, **options).task.id

    def answer(self, name: str, agent: str, question: str, text: str) -> str:
        return self.devices[name].publish(question, text=text, by=agent).candidate.id

    def count(self, read: Read, question: str) -> CommandOutcome:
        """Have the reader count `question` from the remote."""
        return read(self.hub, "--question", question, "--operator", self.operator)

    def compare_winners(self, read: Read, question: str) -> str:
        """Assert that the reader and the laptop name one winner, and return the reader's output."""
        choice = self.laptop.choose(question)
        if choice.answers.chosen:
            expected = f"chosen: {choice.winner.id}"
        elif choice.winner:
            expected = f"leading, but not chosen: {choice.winner.id}"
        else:
            expected = "no answer is eligible"
        outcome = self.count(read, question)
        assert outcome.status == 0, outcome
        assert outcome.out.splitlines()[-1] == expected
        return outcome.out


@pytest.fixture
def team(tmpfs_path: Path) -> Iterator[Team]:
    with ExitStack() as stack:
        yield Team(tmpfs_path, stack)
