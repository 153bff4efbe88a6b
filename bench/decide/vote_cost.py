"""The CPU time of a vote in a space with one question, and in one with many."""

from __future__ import annotations

import asyncio
import itertools
from contextlib import ExitStack
from pathlib import Path

from msgspec import Struct

import waggle
from bench.decide.processes import create_project
from bench.decide.tables import divide_rounds, format_goal_cells, format_table
from bench.decide.waggle_chain import iter_steps
from bench.decide.workload import ScriptedModel, read_cpu_s
from bench.speed.timing import Timer, measure_alternately
from waggle.interfaces.api.space import Space

RATIO_MAX = 1.5
VOTES_PER_ROUND = 20


class VoteCase(Struct, frozen=True, kw_only=True):
    """The questions in the space, and what is measured."""

    is_decided: bool = True
    is_linked: bool = True
    position: int = 0
    """The index of the question whose answer gets the votes."""
    reads_last: bool = False
    """Whether each vote is followed by a read, which would pay for work that it has put off."""


CASES = {
    "Open and unrelated": VoteCase(is_decided=False, is_linked=False),
    "Decided and unrelated": VoteCase(is_linked=False),
    "A decided chain, vote on its last step": VoteCase(position=-1),
    "A decided chain, vote on its first step": VoteCase(),
    "The same, and then `choose` of its last step": VoteCase(reads_last=True),
}


async def add_questions(space: Space, case: VoteCase, count: int) -> list[tuple[str, str]]:
    """Add `count` questions, and return the task and an answer of each."""
    if case.is_decided:
        steps = iter_steps(space, ScriptedModel(), count, is_linked=case.is_linked)
        return [(step.task, step.candidate) async for step in steps]
    questions = []
    for number in range(count):
        task = space.task.add(f"Who owns ticket {number}?", answer=True).task.id
        answer = space.publish(task, text=f"team {number}", by="ann").candidate.id
        questions.append((task, answer))
    return questions


def prepare_votes(space: Space, case: VoteCase, count: int) -> Timer:
    """Fill `space` with `count` questions, and return a timer of the mean vote in a round."""
    questions = asyncio.run(add_questions(space, case, count))
    space.seal()  # or a vote might pay for committing the questions
    _, answer = questions[case.position]
    last_task, _ = questions[-1]
    scores = itertools.cycle(range(60, 100))  # each vote differs from the one that it replaces

    def measure_round() -> float:
        before = read_cpu_s()
        for score in itertools.islice(scores, VOTES_PER_ROUND):
            space.vote(answer, score=score, by="bob")
            if case.reads_last:
                space.choose(last_task)
        return (read_cpu_s() - before) / VOTES_PER_ROUND

    return measure_round


def measure_vote_cost(work_dir: Path, questions: int, repeats: int) -> str:
    """Compare a vote among `questions` questions with one among 1, and return the table."""
    rows = []
    for name, case in CASES.items():
        with ExitStack() as stack:
            timers = []
            for count in (1, 1, questions):
                space = stack.enter_context(waggle.open(create_project(work_dir), init=True))
                timers.append(prepare_votes(space, case, count))
            warm_up, *compared = timers
            warm_up()  # imports modules without touching the measured spaces
            few, many = measure_alternately(repeats, *compared)
        rows.append([name, few, many, *format_goal_cells(divide_rounds(many, few), RATIO_MAX)])
    header = ("Questions", "CPU among 1", f"CPU among {questions:,}", "Ratio", "Goal", "Met")
    return format_table(header, rows)
