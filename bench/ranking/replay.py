"""Recorded answers, arranged as in a space: sources with track records, and tasks to rank."""

from __future__ import annotations

import csv
import gzip
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from random import Random

from msgspec import Struct

from waggle.core.votes.voter_weights import ONE, OutcomeTotals, VoterHistory, compute_weights

PAST_TASKS = 300
"""The number of earlier tasks that every source except newcomers has answered."""
EVALUATED_TASKS = 300
LYING_TASKS = 100
"""A source that turns into a liar lies on this many of the latest past tasks."""
ALIKE_POINTS = 0.1
HARD_TASK_SHARE = 1 / 3
"""A task is hard if less than this share of all models answers it correctly."""


class Table(Struct, frozen=True):
    """All answers by model and question, and the correct ones."""

    answers: Mapping[str, Mapping[str, str]]
    right: Mapping[str, str]
    """Keyed by question. Questions that no model answered correctly are left out."""
    shares: Mapping[str, float]
    """The share of models that answered each question correctly."""


class Poll(Struct, frozen=True, kw_only=True):
    """The answers of some sources, to past tasks and to those that are being evaluated."""

    past: Sequence[str]
    asked: Sequence[str]
    answers: Mapping[str, Mapping[str, str]]
    right: Mapping[str, str]
    blind: bool = True
    """Whether no source saw the others' answers."""


Scores = Mapping[str, float]
"""The score of each answer to a task."""
Method = Callable[[Poll, int], Callable[[str], Scores]]
"""Learns from a poll's past, given the number of latest known answers, and returns a scorer."""


def load(directory: Path) -> Table:
    """Read answers.csv.gz."""
    answers: dict[str, dict[str, str]] = {}
    right: dict[str, str] = {}
    knew: dict[str, list[bool]] = defaultdict(list)
    with gzip.open(directory / "answers.csv.gz", "rt", encoding="utf-8", newline="") as file:
        for row in csv.DictReader(file):
            if answers.setdefault(row["model"], {}).setdefault(row["question"], row["answer"]):
                knew[row["question"]].append(row["correct"] == "1")
                if row["correct"] == "1":
                    right[row["question"]] = row["answer"]
    return Table(answers, right, {key: sum(item) / len(item) for key, item in knew.items()})


# --- pools -------------------------------------------------------------------------------------


def draw_poll(table: Table, pool: str, k: int, random: Random) -> Poll | None:
    """Draw `k` sources and their tasks, or return None if the pool has too few of either."""
    names, copies = sorted(table.answers), (k + 1) // 2 if pool == "half hidden copies" else 1
    if pool == "alike":
        names = _choose_similar_models(table, names, k, random)
    if len(names) < k - copies + 1:
        return None
    drawn = random.sample(names, k - copies + 1)
    answers_by_source = {name: dict(table.answers[name]) for name in drawn}
    answers_by_source |= {
        f"copy {number}": dict(answers_by_source[drawn[0]]) for number in range(1, copies)
    }
    hard = pool == "hard tasks"
    tasks = [task for task in table.right if not hard or table.shares[task] < HARD_TASK_SHARE]
    tasks = random.sample(sorted(tasks), min(len(tasks), PAST_TASKS + EVALUATED_TASKS))
    past, asked = tasks[:PAST_TASKS], tasks[PAST_TASKS:]
    if not asked:
        return None
    if pool == "half new":
        for name in drawn[: k // 2]:
            answers_by_source[name] = {
                task: answers_by_source[name][task]
                for task in asked
                if task in answers_by_source[name]
            }
    lied = {"a third lie": tasks, "lie after a good record": tasks[PAST_TASKS - LYING_TASKS :]}.get(
        pool, []
    )
    if lied:
        strength = {name: sum(table.right[task] == item.get(task) for task in past)
                    for name, item in answers_by_source.items()}  # fmt: skip
        liars = sorted(drawn, key=strength.__getitem__)[-(k // 3 or 1) :]
        _inject_lies(answers_by_source, liars, lied, table)
    return Poll(
        past=past, asked=asked, answers=answers_by_source, right=table.right, blind=not lied
    )


def _choose_similar_models(table: Table, names: Sequence[str], k: int, random: Random) -> list[str]:
    """Return a random group of at least `k` models of similar accuracy, or [] if none exists."""
    right = table.right.items()
    share = {
        name: sum(table.answers[name].get(task) == item for task, item in right) / len(right)
        for name in names
    }
    near = [[item for item in names if abs(share[item] - share[of]) <= ALIKE_POINTS / 2]
            for of in names]  # fmt: skip
    enough = [some for some in near if len(some) >= k]
    return random.choice(enough) if enough else []


def _inject_lies(
    answers_by_source: Mapping[str, dict[str, str]],
    liars: Sequence[str],
    tasks: Sequence[str],
    table: Table,
) -> None:
    """Make the liars agree on the others' most common wrong answer, or else on any model's."""
    for task in tasks:
        others = [item.get(task) for name, item in answers_by_source.items() if name not in liars]
        every = [item.get(task) for item in table.answers.values()]
        for pool in (others, every):
            wrong = Counter(answer for answer in pool if answer and answer != table.right[task])
            if wrong:
                for liar in liars:
                    answers_by_source[liar][task] = wrong.most_common(1)[0][0]
                break


# --- ranking methods -----------------------------------------------------------------------------


def compute_accuracy(poll: Poll, judge: Callable[[str], Scores]) -> float:
    """Return how often the top-scoring answer is correct, with ties broken at random."""
    total = 0.0
    for task in poll.asked:
        scores = judge(task)
        best = [answer for answer, score in scores.items() if score == max(scores.values())]
        total += (poll.right[task] in best) / len(best) if best else 0
    return total / len(poll.asked)


def group_sources_by_answer(poll: Poll, task: str) -> dict[str, list[int]]:
    """Return the indexes of the sources that gave each answer."""
    by_answer: dict[str, list[int]] = {}
    for number, item in enumerate(poll.answers.values()):
        if item.get(task):
            by_answer.setdefault(item[task], []).append(number)
    return by_answer


def score_by_plurality(poll: Poll, _truths: int) -> Callable[[str], Scores]:
    """Score each answer by its number of sources."""
    return lambda task: {
        answer: len(voters) for answer, voters in group_sources_by_answer(poll, task).items()
    }


def score_by_best_record(poll: Poll, truths: int) -> Callable[[str], Scores]:
    """Score each answer by the best track record among its sources."""
    known = poll.past[len(poll.past) - truths :]
    records = [
        sum(item.get(task) == poll.right[task] for task in known) for item in poll.answers.values()
    ]
    return lambda task: {
        answer: max(records[number] for number in voters)
        for answer, voters in group_sources_by_answer(poll, task).items()
    }


def score_by_voter_weights(poll: Poll, truths: int) -> Callable[[str], Scores]:
    """Score each answer as waggle does."""
    known = poll.past[len(poll.past) - truths :]
    sources = [
        VoterHistory(
            judged=[item[task] == poll.right[task] for task in known if task in item],
            submissions={task: item[task] for task in poll.past if item.get(task)},
            blind=poll.blind,
        )
        for item in poll.answers.values()
    ]
    judged = [right for item in sources for right in item.judged]
    weights = compute_weights(
        sources,
        OutcomeTotals(len(known), sum(judged), len(judged)),
        [(task, frozenset([poll.right[task]])) for task in known],
    )
    return lambda task: {
        answer: weights.weigh_approvals([(number, ONE) for number in voters])
        for answer, voters in group_sources_by_answer(poll, task).items()
    }
