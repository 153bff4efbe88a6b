"""Fixtures for the speed benchmarks: repositories, a plain SQLite baseline, and polls."""

from __future__ import annotations

import os
import random
import sqlite3
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from waggle.base.git.locate import find_repository
from waggle.core.log.format.entry import Agent, get_body_fields
from waggle.core.log.format.line import encode_body
from waggle.core.log.journal.journal import PendingLine
from waggle.core.log.space import Draft, LocalSpace, Runtime
from waggle.core.log.store_creation import initialize_store
from waggle.core.state.tasks import TaskAdd
from waggle.core.votes.candidates import Candidate
from waggle.core.votes.votes import Vote
from waggle.interfaces import system
from waggle.interfaces.registry import REGISTRY

ANN = Agent(name="ann")
_GIT_IDENTITY = {"NAME": "Bench", "EMAIL": "bench@waggle.invalid"}


def isolate_environment(directory: Path) -> None:
    """Keep the user's git and waggle settings from affecting the measurements."""
    for name in [name for name in os.environ if name.startswith(("GIT_", "WAGGLE_"))]:
        del os.environ[name]
    for role in ("AUTHOR", "COMMITTER"):
        os.environ.update({f"GIT_{role}_{field}": value for field, value in _GIT_IDENTITY.items()})
    os.environ["GIT_CONFIG_GLOBAL"] = os.environ["GIT_CONFIG_SYSTEM"] = os.devnull
    os.environ["WAGGLE_WORKTREES"] = str(directory / "worktrees")
    os.environ["WAGGLE_AGENT"] = ANN.name


def run_git(directory: Path, *args: str, data: bytes = b"") -> str:
    """Run git in `directory` and return its output."""
    process = subprocess.run(
        ["git", *args], cwd=directory, input=data, capture_output=True, check=True
    )
    return process.stdout.decode().strip()


def create_repository(directory: Path, runtime: Runtime | None = None) -> Path:
    """Create a repository with a store."""
    directory.mkdir(parents=True)
    run_git(directory, "init", "--quiet")
    initialize_store(
        find_repository(str(directory), os.environ), runtime or system.create_runtime()
    )
    return directory


def open_space(directory: Path, runtime: Runtime | None = None) -> LocalSpace:
    """Open the main space of the repository in `directory`."""
    return LocalSpace(
        find_repository(str(directory), os.environ),
        "main",
        REGISTRY,
        runtime or system.create_runtime(),
    )


class PlainSqlite:
    """The baseline for appends: plain SQLite with the journal's settings and no index."""

    def __init__(self, path: Path) -> None:
        self.db = sqlite3.connect(path, isolation_level=None, timeout=60)
        self.db.execute("PRAGMA journal_mode=WAL")
        self.db.execute("PRAGMA synchronous=FULL")
        self.db.execute("CREATE TABLE IF NOT EXISTS entry(n INTEGER PRIMARY KEY, line BLOB)")

    def insert(self, line: bytes) -> None:
        """Insert one line durably."""
        self.db.execute("INSERT INTO entry(line) VALUES(?)", (line,))


@dataclass(frozen=True, slots=True, kw_only=True)
class Poll:
    """Voters from several families, and the tasks and candidates in the log that they vote on."""

    tasks: tuple[str, ...]
    candidates: tuple[tuple[str, ...], ...]
    """The candidates of each task."""
    voters: int
    families: int

    def get_voter(self, number: int) -> Agent:
        """Return voter `number`. Each family is a model, assigned round-robin."""
        return Agent(name=f"voter-{number:04}", model=f"model-{number % self.families:02}")

    def make_round(self, task: int, number: int, rng: random.Random) -> list[PendingLine]:
        """Return one vote per voter on a task, for a different candidate in each round.

        Given enough voters, every family votes on every candidate within one round, so reads cover
        all cells of the ballot from the first round on.
        """
        choices = self.candidates[task]
        order = list(range(self.voters))
        rng.shuffle(order)
        return [
            encode_vote(
                self.get_voter(voter),
                Vote(
                    candidate=choices[(voter // self.families + number) % len(choices)],
                    score=pick_score(rng),
                ),
            )
            for voter in order
        ]

    def iter_rounds(self, rng: random.Random) -> Iterator[list[PendingLine]]:
        """Yield all rounds, task by task. No voter votes twice on a candidate."""
        for task in range(len(self.tasks)):
            for number in range(len(self.candidates[task])):
                yield self.make_round(task, number, rng)


def pick_score(rng: random.Random) -> int:
    """Return a random score. Most voters approve or reject, and some are in between."""
    return rng.choice((100, 100, 100, 100, 0, 0, rng.randrange(101)))


def encode_vote(by: Agent, vote: Vote) -> PendingLine:
    """Encode a vote as the space does."""
    return PendingLine(encode_body(vote.KIND, by.fields(), get_body_fields(vote)))


def create_poll(space: LocalSpace, tasks: int, candidates: int, voters: int, families: int) -> Poll:
    """Add tasks with candidates by authors from all families."""
    drafts = [Draft(body=TaskAdd(title=f"task {number}")) for number in range(tasks)]
    ids = tuple(written.id for written in space.append_all(drafts, ANN))
    candidate_ids: list[tuple[str, ...]] = []
    for task in ids:
        authored = []
        for number in range(candidates):
            author = Agent(name=f"author-{number:02}", model=f"model-{number % families:02}")
            candidate = Candidate(
                task=task, result=f"{number:032x}", size=100 + number, confidence=number % 101
            )
            authored.append((author, Draft(body=candidate)))
        candidate_ids.append(tuple(space.append(draft, author).id for author, draft in authored))
    return Poll(tasks=ids, candidates=tuple(candidate_ids), voters=voters, families=families)
