"""How often the rule is right on the recorded answers of real models."""

from __future__ import annotations

import asyncio
import csv
import gzip
from collections import defaultdict
from collections.abc import Sequence
from enum import StrEnum
from pathlib import Path
from random import Random
from statistics import fmean

from msgspec import Struct

import waggle
from bench.decide.processes import create_project
from bench.decide.rule_replay import TERMS, Outcome, decide_in_space, follow_rule, take_majority
from bench.decide.tables import format_table
from bench.speed.timing import report_progress

MAJORITY_SAMPLES = 7
STRONG_RANKS = slice(0, 8)
MIDDLING_RANKS = slice(6, 18)
HARD_SHARE = 1 / 3
"""A question is hard if less than this share of all models answers it correctly."""
GOAL_PERCENT = 81
GOAL_SAMPLES = 3


class Row(StrEnum):
    """The rows of the table. All but the samples are percentages."""

    ONE_SAMPLE = "Right with one sample"
    MAJORITY = "Right with the majority of seven"
    BEST_MODEL = "Right with the best model alone, known afterwards"
    WITH_LEADER = "Lead 2: right if an open question takes its leader"
    OPEN_AS_WRONG = "Lead 2: right if an open question counts as wrong"
    SAMPLES = "Lead 2: mean samples"
    OPEN = "Lead 2: stays open"
    DECIDED = "Lead 2: right among the decided"
    LEADER_OF_OPEN = "Lead 2: leader right among the open"


class Recording(Struct, frozen=True):
    """The recorded answers."""

    answers: dict[str, dict[str, str]]
    """By model and question. An empty answer is a reply without one."""
    right: dict[str, str]
    """By question. Those that no model has answered correctly are missing."""

    def is_right(self, question: str, answer: str | None) -> bool:
        return bool(answer) and answer == self.right.get(question)

    def count_right(self, models: Sequence[str], questions: Sequence[str]) -> int:
        return sum(
            self.is_right(question, self.answers[model].get(question))
            for model in models
            for question in questions
        )

    def build_reply(self, model: str, question: str) -> str:
        """Return a reply whose evidence differs from that of every other model."""
        answer = self.answers[model].get(question)
        if not answer:
            return ""
        return f"ANSWER: {answer}\n\nThis is the reasoning of {model}."


class Population(Struct, frozen=True):
    """The models that are asked, and their questions."""

    name: str
    models: Sequence[str]
    questions: Sequence[str]


class Trial(Struct, frozen=True):
    """One question with its replies, in the order in which every method gets them."""

    question: str
    replies: Sequence[str]


def read_recording(path: Path) -> Recording:
    """Read the gzip-compressed CSV file at `path`."""
    answers: dict[str, dict[str, str]] = defaultdict(dict)
    right = {}
    with gzip.open(path, "rt", encoding="utf-8", newline="") as file:
        for row in csv.DictReader(file):
            answers[row["model"]][row["question"]] = row["answer"]
            if row["correct"] == "1":
                right[row["question"]] = row["answer"]
    if len(answers) < MIDDLING_RANKS.stop:
        raise SystemExit(f"{path} has {len(answers)} models, but needs {MIDDLING_RANKS.stop}.")
    return Recording(dict(answers), right)


def list_populations(recording: Recording) -> list[Population]:
    """Return the populations that have questions. The goal is for the first."""
    questions = sorted(set().union(*recording.answers.values()))
    models = sorted(recording.answers)
    models.sort(key=lambda model: -recording.count_right([model], questions))
    hard_limit = HARD_SHARE * len(models)
    hard = [item for item in questions if recording.count_right(models, [item]) < hard_limit]
    populations = [
        Population("8 strong models", models[STRONG_RANKS], questions),
        Population("12 middling models", models[MIDDLING_RANKS], questions),
        Population("8 strong, hard questions", models[STRONG_RANKS], hard),
    ]
    return [population for population in populations if population.questions]


def draw_trials(recording: Recording, population: Population, random: Random) -> list[Trial]:
    """Return every question once, each with its own random order of models."""
    trials = []
    for question in population.questions:
        models = random.sample(population.models, TERMS.attempts)
        trials.append(Trial(question, [recording.build_reply(name, question) for name in models]))
    return trials


def score_trials(recording: Recording, trials: Sequence[Trial]) -> dict[Row, list[float]]:
    """Return, for each row of the table, its value in every trial that it applies to."""
    scores: dict[Row, list[float]] = {row: [] for row in Row}
    for trial in trials:
        ruled = follow_rule(trial.replies)
        compared: dict[Row, Outcome] = {
            Row.ONE_SAMPLE: take_majority(trial.replies[:1]),
            Row.MAJORITY: take_majority(trial.replies[:MAJORITY_SAMPLES]),
            Row.WITH_LEADER: ruled,
            Row.DECIDED if ruled.is_decided else Row.LEADER_OF_OPEN: ruled,
        }
        for row, outcome in compared.items():
            scores[row].append(100 * recording.is_right(trial.question, outcome.answer))
        scores[Row.OPEN_AS_WRONG].append(scores[Row.WITH_LEADER][-1] if ruled.is_decided else 0)
        scores[Row.OPEN].append(0 if ruled.is_decided else 100)
        scores[Row.SAMPLES].append(ruled.samples)
    return scores


async def check_against_space(work_dir: Path, trials: Sequence[Trial]) -> int:
    """Assert that `space.decide` ends `trials` as the replay does. Return how many stay open."""
    still_open = 0
    with waggle.open(create_project(work_dir), init=True) as space:
        for number, trial in enumerate(trials):
            real = await decide_in_space(space, f"trial-{number}", trial.replies)
            replayed = follow_rule(trial.replies)
            assert real == replayed, f"decide gives {real}, but the replay {replayed}: {trial}"
            still_open += not real.is_decided
    return still_open


def measure_accuracy(work_dir: Path, data: Path, draws: int, checked: int, seed: int) -> str:
    """Replay `data` `draws` times, with `checked` questions of each population in a real space."""
    recording = read_recording(data)
    populations = list_populations(recording)
    columns = []
    subset = []
    for population in populations:
        report_progress(f"Replaying {population.name}...")
        random = Random(seed)
        trials = []
        for _ in range(draws):
            trials.extend(draw_trials(recording, population, random))
        scores = score_trials(recording, trials)
        best = max(
            recording.count_right([name], population.questions) for name in population.models
        )
        scores[Row.BEST_MODEL].append(100 * best / len(population.questions))
        columns.append({row: fmean(values) for row, values in scores.items() if values})
        subset.extend(random.sample(trials, min(checked, len(trials))))
    still_open = asyncio.run(check_against_space(work_dir, subset))

    rows = [["Questions", *(f"{len(population.questions):,}" for population in populations)]]
    for row in Row:
        cells = [_format_cell(column, row) for column in columns]
        rows.append([row, *cells])
    goal_rows = [_format_goal_row(columns[0], row) for row in (Row.WITH_LEADER, Row.OPEN_AS_WRONG)]
    parts = [
        format_table(["Measure", *(population.name for population in populations)], rows),
        format_table((populations[0].name, "Result", "Goal", "Met"), goal_rows),
        (
            f"Each question was drawn {draws} times, with seed {seed}. `space.decide` agreed with "
            f"the replay on all {len(subset)} that it was given, of which {still_open} stayed open."
        ),
    ]
    return "\n\n".join(parts)


def _format_cell(column: dict[Row, float], row: Row) -> str:
    if row not in column:
        return "none"
    if row == Row.SAMPLES:
        return f"{column[row]:.2f}"
    return f"{column[row]:.1f} %"


def _format_goal_row(column: dict[Row, float], row: Row) -> list[str]:
    percent, samples = column[row], column[Row.SAMPLES]
    if percent >= GOAL_PERCENT and samples <= GOAL_SAMPLES:
        verdict = "yes"
    elif round(percent) >= GOAL_PERCENT and round(samples) <= GOAL_SAMPLES:
        verdict = "only after rounding"
    else:
        verdict = "no"
    result = f"{percent:.1f} % with {samples:.2f} samples"
    return [row, result, f"{GOAL_PERCENT} % with {GOAL_SAMPLES} samples", verdict]
