"""Tasks and candidates that named agents write into a real space."""

from __future__ import annotations

from waggle.core.log.format.entry import Agent
from waggle.core.log.space import Draft, LocalSpace
from waggle.core.state.tasks import TaskAdd
from waggle.core.votes import candidates
from waggle.core.votes.ballot import BallotCandidate
from waggle.core.votes.candidates import Candidate
from waggle.core.winners import leaderboard

RACE = Agent(name="waggle-race")
CLAUDE, CODEX = Agent(name="claude", model="m"), Agent(name="codex")


def add_task(space: LocalSpace, title: str = "x") -> str:
    return space.append(Draft(body=TaskAdd(title=title)), RACE).id


def publish_candidate(
    space: LocalSpace, task: str, by: Agent, result: str, *, raced: bool = False
) -> str:
    body = Candidate(task=task, text=result, result=result * 32, raced=raced)
    return space.append(Draft(body=body), by).id


def get_candidate(space: LocalSpace, candidate: str) -> BallotCandidate:
    task = candidates.get_task_id(space.refresh_view(), candidate)
    return leaderboard.load_ballot(space, task).get_candidate(candidate)
